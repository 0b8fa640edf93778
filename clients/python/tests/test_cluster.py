"""The library on real nodes. The tests with faults are in tests/drivers/libraries."""

import ssl
import subprocess
import sys
import uuid
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import grpc
import pytest
from cassandra import ConsistencyLevel, InvalidRequest, OperationTimedOut
from cassandra.auth import PlainTextAuthProvider
from quorate_cql import Bound, Change, Client, FeedError, FeedReason, Outcome, QuorateError, RequestError, new_key
from quorate_cql.testing import TemporaryCluster


def changes(pages):
    with pages:
        return [event for page in pages for event in page.events if isinstance(event, Change)]


def test_transaction_and_lwt_report_their_condition(quorate):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'")
    insert = "INSERT INTO t (k, v) VALUES (1, 99) IF NOT EXISTS"
    assert [quorate.execute(insert).applied for _ in range(2)] == [True, False]
    assert not quorate.execute(f"EXPLAIN CONSISTENCY {insert}").applied
    take = """BEGIN TRANSACTION LET a = (SELECT v FROM t WHERE k = 1); SELECT a.v;
        IF a.v >= :n THEN UPDATE t SET v -= :n WHERE k = 1; END IF COMMIT TRANSACTION"""
    refused = quorate.execute(take, {"n": 100}, receipt=True)
    assert not refused.applied and refused.one()[0] == 99
    assert refused.receipt.transaction.false_condition and refused.receipt.guarantee("strictly_serializable")
    key = new_key()
    assert all(quorate.execute(take, {"n": 60}, key=key).applied for _ in range(2))
    assert quorate.execute("BEGIN TRANSACTION SELECT v FROM t WHERE k = 1; COMMIT TRANSACTION").one().v == 39


def test_counter_can_be_updated_and_deleted(quorate):
    quorate.execute("CREATE TABLE c (k int PRIMARY KEY, n counter)")
    increment = "UPDATE c SET n = n + 1 WHERE k = ?"
    quorate.execute(increment, [1])
    assert quorate.execute("SELECT n FROM c").one().n == 1
    quorate.execute("DELETE FROM c WHERE k = ?", [1])
    assert quorate.execute("SELECT n FROM c").one() is None


def test_session_pages_and_bounded_reads_have_their_guarantees(quorate):
    quorate.execute("CREATE TABLE t (k int, c int, PRIMARY KEY (k, c))")
    session = quorate.session()
    for c in range(5):
        session.execute("INSERT INTO t (k, c) VALUES (1, ?)", [c], consistency=ConsistencyLevel.ONE, idempotent=True)
    select, options = "SELECT c FROM t WHERE k = 1", {"consistency": ConsistencyLevel.ONE, "receipt": True}
    pages = list(quorate.session(session.token).execute(select, page_size=2, **options).pages())
    assert [[row.c for row in page.current_rows] for page in pages] == [[0, 1], [2, 3], [4]]
    assert all(page.receipt.guarantee("read_your_writes") for page in pages)
    bound = timedelta(milliseconds=200)
    receipt = quorate.execute(select, max_staleness=bound, **options).receipt
    assert receipt.guarantee("bounded_staleness").staleness <= bound


def test_values_are_bound_with_the_types_of_the_current_schema(quorate):
    quorate.execute("CREATE TYPE u (a int)")
    insert = "INSERT INTO t (k, v, u) VALUES (1, ?, ?)"
    for kind in ["int", "float"]:
        quorate.execute("DROP TABLE IF EXISTS t")
        quorate.execute(f"CREATE TABLE t (k int PRIMARY KEY, v {kind}, u frozen<u>)")
        quorate.execute(insert, [7, None])
        assert quorate.execute("SELECT v FROM t").one().v == 7
    quorate.execute("ALTER TYPE u ADD b int")
    quorate.execute(insert, [7, SimpleNamespace(a=1, b=2)])
    assert quorate.execute("SELECT u FROM t").one().u == (1, 2)


def test_bad_requests_fail_without_retries(quorate):
    quorate.retry_timeout = 3600
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v int CHECK v > 0)")
    for cql, text in [("SELEC", "SELEC"), ("SELECT * FROM nil", "nil"), ("INSERT INTO t (k, v) VALUES (1, 0)", "v")]:
        with pytest.raises(RequestError, match=text) as caught:
            quorate.execute(cql)
        assert caught.value.outcome is Outcome.FAILED
    with pytest.raises(TypeError, match="UUID"):
        quorate.execute("SELECT v FROM t", key=str(new_key()))
    for option in ("columns", "streams"):
        with pytest.raises(TypeError, match=option):
            quorate.changes(quorate.driver.keyspace, "t", **{option: "0"})
    with pytest.raises(ValueError, match="ticket"):
        quorate.settle("0x00; DROP TABLE t")
    with pytest.raises(RequestError, match="Invalid") as caught:
        quorate.settle("0x00")
    assert caught.value.outcome is Outcome.INDETERMINATE
    with pytest.raises(FeedError) as refused:
        quorate.changes(quorate.driver.keyspace, "t")
    assert refused.value.reason is FeedReason.NO_FEED
    with pytest.raises(FeedError) as refused:
        quorate.changes(quorate.driver.keyspace, "nil")
    assert refused.value.reason is FeedReason.REFUSED
    with pytest.raises(QuorateError, match="exited"):
        TemporaryCluster(0)


@pytest.mark.parametrize(("options", "text"), [({}, "decoding"), ({"consistency": "ONE"}, "integer")])
def test_error_of_the_drivers_codecs_is_not_retried(quorate, monkeypatch, options, text):
    quorate.retry_timeout = 5
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v timestamp)")
    quorate.execute("INSERT INTO t (k, v) VALUES (1, ?)", [2**60])
    with monkeypatch.context() as patch, pytest.raises(RequestError, match=text):
        patch.setattr(quorate.driver, "execute_async", send := Mock(wraps=quorate.driver.execute_async))
        quorate.execute("SELECT v FROM t", **options)
    assert send.call_count == 1


def test_feed_has_the_drivers_values_and_resumes(quorate):
    quorate.execute('CREATE TYPE "A b" (x int, "Y" frozen<list<text>>)')
    columns = {
        "map<text, frozen<set<int>>>": {"a": {1}},
        "list<double>": [1.5],
        "set<uuid>": {uuid.uuid4()},
        '"A b"': (1, ["z"]),
        "tuple<int, text>": (1, "a"),
        "vector<float, 2>": [1.0, 2.0],
        "timestamp": datetime(2020, 1, 2),
        "date": date(2020, 1, 2),
        "decimal": Decimal("1.50"),
        "varint": 10**30,
        "blob": b"",
        "inet": "10.0.0.1",
        "boolean": False,
    }
    names = [f"v{index}" for index in range(len(columns))]
    definitions = ", ".join(f"{name} {kind}" for name, kind in zip(names, columns, strict=True))
    quorate.execute(f"CREATE TABLE t (k int, c int, {definitions}, PRIMARY KEY (k, c)) WITH cdc = true")
    insert = f"INSERT INTO t (k, c, {', '.join(names)}) VALUES (1, 2{', ?' * len(names)})"
    receipt = quorate.execute(insert, list(columns.values()), receipt=True).receipt
    with quorate.changes(quorate.driver.keyspace, "t", start="oldest", rows=True, stop_at_end=True) as feed:
        pages = list(feed)
    [change] = [event for page in pages for event in page.events]
    assert receipt.change_ids == (change.id,)
    [row] = change.partition.rows
    assert row.current == quorate.execute("SELECT * FROM t").one()._asdict()
    cells = [(cell.column, cell.element, cell.value) for cell in row.cells]
    assert ("v0", "a", {1}) in cells and ("v3", "Y", ["z"]) in cells

    quorate.execute("DELETE FROM t WHERE k = 1 AND c > 1")
    [change] = changes(quorate.changes(quorate.driver.keyspace, "t", cursor=pages[-1].cursor, stop_at_end=True))
    assert (change.partition.ranges[0].start, change.partition.ranges[0].end) == (Bound({"c": 1}, False), None)


def test_value_that_the_driver_cannot_decode_does_not_stop_a_feed(quorate):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v timestamp) WITH cdc = true")
    quorate.execute("INSERT INTO t (k, v) VALUES (1, ?)", [2**60])
    [change] = changes(quorate.changes(quorate.driver.keyspace, "t", start="oldest", stop_at_end=True))
    assert change.partition.rows[0].cells[0].value == (2**60).to_bytes(8)


def test_named_consumer_resumes_after_its_acknowledged_position(quorate):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v int) WITH cdc = {'enabled': true, 'preimage': true}")
    for value, before in [(1, None), (2, {"k": 1, "v": 1})]:
        quorate.execute("INSERT INTO t (k, v) VALUES (1, ?)", [value])
        [change] = changes(quorate.join(quorate.driver.keyspace, "t", "search", start="oldest", stop_at_end=True))
        assert change.partition.rows[0].before.row == before


def test_member_ends_with_the_consumers_resolved_time(quorate):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY) WITH cdc = true")
    quorate.execute("INSERT INTO t (k) VALUES (1)")
    options = {"start": "oldest", "stop_at_end": True, "resolved_every": 1}
    pages = list(quorate.join(quorate.driver.keyspace, "t", "search", **options))
    assert sum(isinstance(event, Change) for page in pages for event in page.events) == 1
    assert pages[-1].resolved is not None


def check_feed(client):
    client.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    client.execute("CREATE TABLE k.t (k int PRIMARY KEY) WITH cdc = true")
    client.execute("INSERT INTO k.t (k) VALUES (1)")
    assert len(changes(client.changes("k", "t", start="oldest", stop_at_end=True))) == 1


def test_statements_and_feeds_use_tls(pytestconfig, tmp_path):
    settings = dict(line.split("=", 1) for line in pytestconfig.getini("quorate_settings"))
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-keyout", key]
    request += ["-addext", f"subjectAltName=IP:{settings.get('listen_address', '127.0.0.1')}", "-out", certificate]
    subprocess.run(request, check=True, capture_output=True)
    settings |= {"client_tls_certificate": certificate, "client_tls_key": key}
    options = {
        "cluster_options": {"ssl_context": ssl.create_default_context(cafile=certificate)},
        "grpc_credentials": grpc.ssl_channel_credentials(certificate.read_bytes()),
    }
    with TemporaryCluster(1, settings=settings) as cluster, cluster.connect(**options) as client:
        check_feed(client)
        with pytest.raises(ValueError, match="grpc_credentials"):
            Client(client.driver).changes("k", "t")


def test_feed_logs_in_with_the_drivers_password(pytestconfig, monkeypatch):
    monkeypatch.setenv("QUORATE_INITIAL_SUPERUSER_PASSWORD", "correct horse")
    settings = dict(line.split("=", 1) for line in pytestconfig.getini("quorate_settings"))
    settings |= {"authentication": "true", "initial_superuser": "ada"}
    login = {"auth_provider": PlainTextAuthProvider("ada", "correct horse")}
    with TemporaryCluster(1, settings=settings) as cluster, cluster.connect(cluster_options=login) as client:
        check_feed(client)
        unknown = Client(client.driver, grpc_addresses=[cluster.nodes[0].grpc], authorization=lambda: "Basic eDp5")
        with pytest.raises(FeedError) as caught:
            unknown.changes("k", "t")
        assert caught.value.reason is FeedReason.REFUSED


def test_cluster_is_deleted_when_its_owner_is_killed(pytestconfig):
    settings = dict(line.split("=", 1) for line in pytestconfig.getini("quorate_settings"))
    owner = f"""import os; from quorate_cql.testing import TemporaryCluster
cluster = TemporaryCluster(1, settings={settings}); print(cluster.directory, flush=True); os.kill(os.getpid(), 9)"""
    # The cluster inherits the standard error, so this also waits for its end.
    result = subprocess.run([sys.executable, "-c", owner], capture_output=True, text=True, timeout=120, check=False)
    assert result.stdout and not Path(result.stdout.strip()).exists(), result.stderr


@pytest.fixture
def lose_reply(quorate, monkeypatch):
    """Returns a function that replaces the result of the next request with an error, after `meanwhile` has run."""

    def lose(error, meanwhile=lambda: None):
        def execute_async(*arguments, **options):
            monkeypatch.undo()
            future = quorate.driver.execute_async(*arguments, **options)
            future.result()
            meanwhile()
            return Mock(result=Mock(side_effect=error), attempted_hosts=future.attempted_hosts, custom_payload=None)

        monkeypatch.setattr(quorate.driver, "execute_async", execute_async)

    return lose


def test_lost_reply_neither_counts_twice_nor_overwrites_a_later_write(quorate, lose_reply):
    quorate.execute("CREATE TABLE c (k int PRIMARY KEY, n counter)")
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v int)")
    lose_reply(OperationTimedOut())
    quorate.execute("UPDATE c SET n = n + 1 WHERE k = ?", [1])
    assert quorate.execute("SELECT n FROM c").one().n == 1
    insert = "INSERT INTO t (k, v) VALUES (1, ?)"
    lose_reply(OperationTimedOut(), lambda: quorate.execute(insert, [2]))
    quorate.execute(insert, [1], idempotent=True)
    assert quorate.execute("SELECT v FROM t").one().v == 2
    lose_reply(OperationTimedOut())
    with pytest.raises(RequestError) as caught:
        quorate.execute(insert, [3])
    assert caught.value.outcome is Outcome.INDETERMINATE


def test_write_without_a_key_is_settled_by_its_ticket(quorate, lose_reply):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY) WITH transactional_mode = 'full'")
    quorate.settle = Mock(return_value=True)
    lose_reply(InvalidRequest('message="CASWriteUnknown: [outcome=indeterminate ticket=0x01]"'))
    with pytest.raises(RequestError) as caught:
        quorate.execute("INSERT INTO t (k) VALUES (1)")
    assert caught.value.outcome is Outcome.APPLIED
    quorate.settle.assert_called_once_with("0x01")


def test_oversized_request_has_failed(quorate):
    quorate.execute("CREATE TABLE t (k int PRIMARY KEY, v blob)")
    with pytest.raises(RequestError, match="too big") as refusal:
        quorate.execute("INSERT INTO t (k, v) VALUES (1, ?)", [bytes(17 << 20)])
    assert refusal.value.outcome is Outcome.FAILED
