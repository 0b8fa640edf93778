"""Reserves a seat with Cassandra's Python driver: reserve.py HOST

Each LWT has an idempotency key, so it is applied at most once. docs/develop/retries.md explains the payload.
"""

# mypy: disable-error-code="import-not-found"

import re
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from cassandra import ConsistencyLevel, InvalidRequest
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import FallthroughRetryPolicy

RESERVE = "UPDATE flights.seats SET owner = %s WHERE flight = %s AND seat = %s IF owner = null"
TIMEOUT_SECONDS = 60
FIRST = "quorate-operation-first"
REPEATED = "quorate-operation-repeated"


def outcome_of(error: Exception) -> str:
    """Returns the outcome code of an error. An error without one is indeterminate."""
    codes = re.findall(r"\[outcome=(\w+)", str(error) if isinstance(error, InvalidRequest) else "")
    return codes[-1] if codes else "indeterminate"


def reserve(session: Session, person: str, flight: int, seat: str) -> bool:
    """Returns whether the person got the seat. Retries until that is known."""
    key, mark = uuid.uuid1().bytes, FIRST
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        payload = {"quorate-operation": key, "quorate-outcome": b"", mark: b""}
        try:
            return bool(session.execute(RESERVE, (person, flight, seat), custom_payload=payload).was_applied)
        except Exception as error:
            outcome = outcome_of(error)
            if outcome == "applied":
                return True
            if time.monotonic() > deadline:
                raise
        if outcome == "failed":
            # No attempt with this key takes effect, so begin a new request.
            key, mark = uuid.uuid1().bytes, FIRST
        else:
            mark = REPEATED
        time.sleep(0.1)


def main(host: str) -> None:
    # The driver must not repeat an attempt that is marked as the first.
    profile = ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM, retry_policy=FallthroughRetryPolicy())
    cluster = Cluster([host], execution_profiles={EXEC_PROFILE_DEFAULT: profile})
    session = cluster.connect()
    session.execute(
        "CREATE KEYSPACE IF NOT EXISTS flights WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    session.execute(
        "CREATE TABLE IF NOT EXISTS flights.seats (flight int, seat text, owner text, PRIMARY KEY (flight, seat))"
    )
    flight = int(time.time())  # A new flight, whose seats are all free.
    people = [f"person {number}" for number in range(20)]
    with ThreadPoolExecutor(20) as threads:
        answers = threads.map(lambda person: reserve(session, person, flight, "12A"), people)
        winners = [person for person, has_seat in zip(people, answers, strict=True) if has_seat]
    read = "SELECT owner FROM flights.seats WHERE flight = %s AND seat = '12A'"
    row = session.execute(read, (flight,)).one()
    assert winners == [row.owner], (winners, row)
    print(f"20 people wanted seat 12A, {row.owner} has it")
    cluster.shutdown()


if __name__ == "__main__":
    main(sys.argv[1])
    print("done")
