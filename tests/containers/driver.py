"""An application on the host: driver.py write|read NODES CONTACT_POINT. The driver has its default settings."""

import sys

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.query import SimpleStatement

action, nodes, contact_point = sys.argv[1], int(sys.argv[2]), sys.argv[3]
with Cluster([contact_point]) as cluster:
    session = cluster.connect(wait_for_all_pools=True)
    assert len(session.get_pool_state()) == nodes, session.get_pool_state()
    if action == "write":
        replication = f"{{'class': 'NetworkTopologyStrategy', 'dc1': {nodes}}}"
        session.execute(f"CREATE KEYSPACE shop WITH replication = {replication}")
        session.execute("CREATE TABLE shop.rows (n int PRIMARY KEY)")
        session.execute(SimpleStatement("INSERT INTO shop.rows (n) VALUES (7)", consistency_level=ConsistencyLevel.ALL))
    rows = session.execute(SimpleStatement("SELECT n FROM shop.rows", consistency_level=ConsistencyLevel.ALL))
    assert [row.n for row in rows] == [7]
