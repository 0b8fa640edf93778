"""Runs statements through the manual's execute_once. tests/drivers/manual/retries.rs describes input and output."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from common import connected
from execute_once import WriteError, execute_once

OUTPUT = threading.Lock()


def answer(session, client, prepared, values):
    try:
        result = execute_once(session, prepared, values)
        is_retried = "quorate-operation-repeated" in result.response_future.message.custom_payload
        fields = (str(result.was_applied).lower(), str(is_retried).lower(), str(result.one()[-1]))
    except WriteError as error:
        fields = (error.outcome, "false", str(error))
    except Exception as error:  # noqa: BLE001 - the thread pool would hide it
        fields = ("unexpected", "false", repr(error))
    with OUTPUT:
        print("\t".join((client, *fields)).replace("\n", " "), flush=True)


def main(host):
    prepared = {}
    with connected(host) as session, ThreadPoolExecutor(32) as threads:
        for line in sys.stdin:
            client, cql, *values = line.rstrip("\n").split("\t")
            if cql not in prepared:
                prepared[cql] = session.prepare(cql)
            threads.submit(answer, session, client, prepared[cql], [int(value) for value in values])


if __name__ == "__main__":
    main(sys.argv[1])
