"""Distributed computing with voted results. Each task gets the right result, although one worker is faulty.

A worker leases one of a task's three slots with a lightweight transaction (LWT). The lease has a TTL, so the slot of a
crashed worker becomes free again. A result is accepted when two different workers have returned it.

The naive variant accepts the first result.
"""

import argparse
import json
import sys
import time
import uuid
from collections import Counter
from typing import Any

from cassandra import ConsistencyLevel  # type: ignore[import-not-found]
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile  # type: ignore[import-not-found]

# An LWT covers one partition, so a task's result is stored with its slots.
TABLE = """CREATE TABLE tasks (
    task int, slot int, lease text, voter text, vote int, result int static, PRIMARY KEY (task, slot))"""
LEASE = "UPDATE tasks USING TTL 3 SET lease = %s WHERE task = %s AND slot = %s IF lease = null AND vote = null"
VOTE = "UPDATE tasks SET voter = %s, vote = %s WHERE task = %s AND slot = %s IF lease = %s"
ACCEPT = "UPDATE tasks SET result = %s WHERE task = %s IF result = null"


def count_primes(limit: int) -> int:
    """The work of a task."""
    return sum(all(number % factor for factor in range(2, number)) for number in range(2, limit))


def run(session: Any, label: str, statement: str, *values: object) -> Any:
    """Executes a statement, and prints its receipt after a label."""
    payload = {"quorate-receipt": b""}
    if statement in (LEASE, VOTE, ACCEPT):
        # With an idempotency key, an LWT is applied once even if the driver resends it.
        payload["quorate-operation"] = uuid.uuid1().bytes
    future = session.execute_async(statement, values, custom_payload=payload)
    result = future.result()
    receipt = json.loads(future.custom_payload["quorate-receipt"])
    if "quorate-operation" in payload and not result.was_applied:
        label += " (not applied)"
    print(f"{label:30}{receipt['outcome']}:", ", ".join(guarantee["name"] for guarantee in receipt["guarantees"]))
    return result


def lease(session: Any, task: int, worker: str) -> int:
    """Waits for a free slot of a task, and leases it."""
    while True:
        for slot in range(3):
            if run(session, "lease slot", LEASE, worker, task, slot).was_applied:
                return slot
        time.sleep(1)


def work(session: Any, task: int, worker: str, votes_needed: int) -> None:
    """Votes once on a task, and accepts its result if enough votes agree."""
    while True:
        slot = lease(session, task, worker)
        vote = count_primes(task) + (1 if worker == "faulty" else 0)
        # If the lease has expired, the slot may belong to another worker, and the vote is rejected.
        if run(session, "vote", VOTE, worker, vote, task, slot, worker).was_applied:
            break
    slots = run(session, "count votes", "SELECT voter, vote FROM tasks WHERE task = %s", task)
    votes = {slot.voter: slot.vote for slot in slots if slot.voter}
    [(result, count)] = Counter(votes.values()).most_common(1)
    if count >= votes_needed:
        run(session, "accept result", ACCEPT, result, task)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("host", nargs="?", default="127.0.0.1", help="the address of a node")
    parser.add_argument("--naive", action="store_true", help="run the variant that breaks the invariant")
    parser.add_argument("--pause", action="store_true", help="wait halfway, so that you can kill a node")
    arguments = parser.parse_args()
    tasks, votes_needed = [100, 1000], 1 if arguments.naive else 2

    profile = ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM)
    with Cluster([arguments.host], execution_profiles={EXEC_PROFILE_DEFAULT: profile}) as cluster:
        session, keyspace = cluster.connect(), f"example_{time.time_ns() // 1000}"
        replication = {"class": "SimpleStrategy", "replication_factor": 3}
        session.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
        session.set_keyspace(keyspace)
        session.execute(TABLE)

        lease(session, tasks[0], "crashed")
        for task in tasks:
            work(session, task, "faulty", votes_needed)
        if arguments.pause:
            input("Kill a node, then press Enter.\n")
        for worker in ["first", "second"]:
            for task in tasks:
                work(session, task, worker, votes_needed)

        results = dict(run(session, "read results", "SELECT DISTINCT task, result FROM tasks").all())
        session.execute(f"DROP KEYSPACE {keyspace}")

    if wrong := [task for task in tasks if results.get(task) != count_primes(task)]:
        print(f"Invariant broken: tasks {wrong} have wrong results.")
        return 3
    print("Invariant holds: each task has the right result.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
