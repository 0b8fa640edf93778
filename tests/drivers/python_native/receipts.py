"""Receipts, session tokens and staleness bounds in custom payloads."""

import json

from cassandra import ConsistencyLevel, InvalidRequest, Unavailable
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement
from common import expect, say

RECEIPT = "quorate-receipt"
SESSION = "quorate-session"


def receipts(session):
    # Protocol version 3 has no payloads.
    if session.cluster.protocol_version < 4:
        return

    def send(cql, level, payload):
        statement = SimpleStatement(cql, consistency_level=level, retry_policy=FallthroughRetryPolicy())
        return session.execute_async(statement, custom_payload={RECEIPT: b"", **payload})

    session.execute("CREATE TABLE single.receipts (k int PRIMARY KEY)")
    insert = "INSERT INTO single.receipts (k) VALUES (1)"
    for level, payload, error in (
        (ConsistencyLevel.TWO, {}, Unavailable),
        (ConsistencyLevel.ONE, {SESSION: b"not a token"}, InvalidRequest),
    ):
        future = send(insert, level, payload)
        try:
            future.result()
        except error:
            expect(json.loads(future.custom_payload[RECEIPT])["outcome"], "failed", "the outcome")
        else:
            raise SystemExit(f"expected {error.__name__}")

    write = send(insert, ConsistencyLevel.ONE, {SESSION: b""})
    write.result()
    payload = {SESSION: write.custom_payload[SESSION], "quorate-max-staleness": b"200ms"}
    read = send("SELECT k FROM single.receipts WHERE k = 1", ConsistencyLevel.ONE, payload)
    expect(read.result().one().k, 1, "the session's row")
    names = {guarantee["name"] for guarantee in json.loads(read.custom_payload[RECEIPT])["guarantees"]}
    expect({"read_your_writes", "bounded_staleness"} - names, set(), "missing guarantees")
    say("receipts: of errors, and of a bounded read in a session")
