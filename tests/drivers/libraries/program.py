"""The tasks of scenarios.py, with the Python library."""

import os
import sys
import threading
from datetime import timedelta

import quorate_cql
from cassandra import ConsistencyLevel

client = quorate_cql.connect(
    [os.environ["QUORATE_DEV_HOST"]],
    request_timeout=2,
    cluster_options={"port": int(os.environ["QUORATE_DEV_NATIVE_PORT"])},
    grpc_addresses=os.environ["QUORATE_HOST"].split(","),
)
output = threading.Lock()


def answer(*fields):
    with output:
        print("=", *fields, flush=True)


def transfer(payer, amount):
    try:
        result = client.execute(os.environ["QTEST_TRANSFER"], [payer, amount, payer, payer + 100])
        answer(payer, str(result.applied).lower())
    except quorate_cql.RequestError as error:
        answer(payer, error.outcome)


def report(pages):
    for page in pages:
        partitions = [event.partition for event in page.events if isinstance(event, quorate_cql.Change)]
        answer(page.cursor, *(f"{change.key['id']}:{change.rows[0].cells[0].value}" for change in partitions))


match os.environ["QTEST_TASK"]:
    case "transfer":
        for line in sys.stdin:
            threading.Thread(target=transfer, args=[int(field) for field in line.split()]).start()
    case "session":
        session = client.session()
        options = {"consistency": ConsistencyLevel.ONE, "receipt": True}
        for value in range(1, 21):
            session.execute(os.environ["QTEST_WRITE"], [value], **options)
            own = session.execute(os.environ["QTEST_READ"], **options)
            bounded = client.execute(os.environ["QTEST_READ"], max_staleness=timedelta(seconds=1), **options)
            answer(own.one().value, *(item.name for item in own.receipt.guarantees + bounded.receipt.guarantees))
    case "follow":
        cursor = os.environ["QTEST_CURSOR"] or None
        report(client.changes("bank", "accounts", start="oldest", cursor=cursor, heartbeat_timeout=6))
    case "join":
        report(client.join("bank", "accounts", "audit", start="oldest", lease=10, heartbeat_timeout=6))
