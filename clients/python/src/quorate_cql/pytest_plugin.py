"""The pytest fixtures `quorate_cluster` and `quorate`."""

import uuid
from collections.abc import Iterator

import pytest

from .client import Client
from .testing import TemporaryCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("quorate_nodes", "the number of Quorate nodes", default="3")
    parser.addini("quorate_init", "CQL scripts that run once, when the cluster starts", type="paths")
    parser.addini("quorate_settings", "settings of the nodes, one NAME=VALUE on each line", type="linelist")


@pytest.fixture(scope="session")
def quorate_cluster(pytestconfig: pytest.Config) -> Iterator[TemporaryCluster]:
    """A temporary cluster, which all tests share."""
    lines = (line.partition("=") for line in pytestconfig.getini("quorate_settings"))
    settings = {name.strip(): value.strip() for name, _, value in lines}
    nodes = int(pytestconfig.getini("quorate_nodes"))
    with TemporaryCluster(nodes, init=pytestconfig.getini("quorate_init"), settings=settings) as cluster:
        yield cluster


@pytest.fixture
def quorate(quorate_cluster: TemporaryCluster) -> Iterator[Client]:
    """A client whose current keyspace is new and empty, with up to three replicas."""
    keyspace = f"test_{uuid.uuid4().hex}"
    replication = {"class": "NetworkTopologyStrategy", quorate_cluster.datacenter: min(3, len(quorate_cluster.nodes))}
    with quorate_cluster.connect() as client:
        client.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
        client.driver.set_keyspace(keyspace)
        yield client
        client.execute(f"DROP KEYSPACE IF EXISTS {keyspace}")
