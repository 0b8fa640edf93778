"""What both searches need of the database: a session, many writes at once, and patience with indexes."""

import sys
import time

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent_with_args

STATES = "SELECT keyspace_name, table_name, index_name, is_queryable, is_building, progress FROM system_views.indexes"


def connect(host):
    """A session in the keyspace `search`, which reads and writes at QUORUM."""
    profile = ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM)
    cluster = Cluster([host], execution_profiles={EXEC_PROFILE_DEFAULT: profile})
    session = cluster.connect(wait_for_all_pools=True)
    replicas = min(3, len(cluster.metadata.all_hosts()))
    session.execute(
        "CREATE KEYSPACE IF NOT EXISTS search"
        f" WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    )
    session.set_keyspace("search")
    return session


def write(session, insert, rows):
    """Writes the rows, 64 at a time; gives their number."""
    results = execute_concurrent_with_args(session, session.prepare(insert), rows, 64, results_generator=True)
    return sum(1 for _ in results)


def wait_for_indexes(session, table):
    """Indexes are built in the background, by each node for itself."""
    calm = 0
    while calm < 3:  # an index of vectors that has just grown may be about to begin again
        time.sleep(0.5)
        building = [
            f"{state.index_name} on {host.address}: {state.progress:.0%}"
            for host in session.cluster.metadata.all_hosts()
            for state in session.execute(STATES, host=host)
            if (state.keyspace_name, state.table_name) == ("search", table)
            and (state.is_building or not state.is_queryable)
        ]
        calm = 0 if building else calm + 1
        if building:
            print("building", ", ".join(building), file=sys.stderr)
