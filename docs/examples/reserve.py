"""Reserves a seat with Cassandra's Python driver: reserve.py HOST

Each conditional write has a name. So it happens once, however often this program, or the driver, asks for it.
"""

import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from cassandra import DriverException, InvalidRequest, RequestExecutionException
from cassandra.cluster import Cluster, NoHostAvailable
from cassandra.connection import ConnectionException
from cassandra.protocol import ErrorMessage

RESERVE = "UPDATE flights.seats SET owner = %s WHERE flight = %s AND seat = %s IF owner = null"
PATIENCE = 60
# The driver has no class of its own for "the outcome is unknown": that comes as an ErrorMessage.
MAY_BE_APPLIED = (
    ErrorMessage,
    DriverException,
    RequestExecutionException,
    NoHostAvailable,
    ConnectionException,
)


def decide(session, statement, values):
    """Whether the statement was applied; asks until that is known."""
    name = {"quorate-operation": uuid.uuid1().bytes}
    end = time.monotonic() + PATIENCE
    while True:
        try:
            return session.execute(statement, values, custom_payload=name).was_applied
        except InvalidRequest:
            raise
        except MAY_BE_APPLIED as error:
            if time.monotonic() > end:
                raise
            if "Nothing was written" in str(error):
                name = {"quorate-operation": uuid.uuid1().bytes}
            else:
                name["quorate-operation-repeated"] = b""
            time.sleep(0.1)


def main(host):
    cluster = Cluster([host])
    session = cluster.connect()
    session.execute(
        "CREATE KEYSPACE IF NOT EXISTS flights"
        " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    session.execute(
        "CREATE TABLE IF NOT EXISTS flights.seats"
        " (flight int, seat text, owner text, PRIMARY KEY (flight, seat))"
    )
    flight = int(time.time())  # whose seats are all free
    people = [f"person {number}" for number in range(20)]
    with ThreadPoolExecutor(20) as threads:
        answers = threads.map(lambda person: decide(session, RESERVE, (person, flight, "12A")), people)
        winners = [person for person, has_it in zip(people, answers) if has_it]
    read = "SELECT owner FROM flights.seats WHERE flight = %s AND seat = '12A'"
    row = session.execute(read, (flight,)).one()
    assert winners == [row.owner], (winners, row)
    print(f"20 people wanted seat 12A, {row.owner} has it")
    cluster.shutdown()


if __name__ == "__main__":
    main(sys.argv[1])
    print("done")
