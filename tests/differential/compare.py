"""Sends the same generated statements to Apache Cassandra and Quorate, and compares the answers.

It compares acceptance, error codes, the metadata of markers and results, and the bytes of all rows.
"""

import argparse
import json
import sys
from collections import Counter
from pathlib import Path

import intended
from client import Client, ServerError
from statements import TTL_STEP, episode, searched_rows
from tables import schema

KEYSPACE = "differential"
UNPREPARED = 0x2500


def normalized(column, value):
    """Returns a value as hexadecimal digits, without what depends on the clock."""
    if value is not None and column.startswith("ttl("):
        return f"{-(int.from_bytes(value) // -TTL_STEP)} steps"
    if value is not None and column.startswith("writetime(") and int.from_bytes(value) > 10**12:
        return "now"
    return None if value is None else value.hex()


def answer(client, request):
    """Like a driver, it prepares a statement again if the server has evicted it."""
    for _ in range(100):
        result = attempt(client, request)
        if result.get("error") != UNPREPARED:
            break
    return result


def attempt(client, request):
    try:
        text, values = request.statements[0]
        markers = None
        if values is None:
            columns, rows = client.query(text, request.page_size)
        else:
            identifiers, markers = zip(*(client.prepare(text) for text, _ in request.statements), strict=True)
            data = [[data for _, data in values] for _, values in request.statements]
            if request.batch_kind is None:
                columns, rows = client.execute(identifiers[0], data[0], request.page_size)
            else:
                columns, rows = client.batch(request.batch_kind, list(zip(identifiers, data, strict=True)))
    except ServerError as error:
        return {"error": error.code, "message": str(error)}
    rows = [[normalized(name, value) for (name, _), value in zip(columns, row, strict=True)] for row in rows]
    return {"markers": markers and list(markers), "columns": columns, "rows": rows}


def answers(host, episodes):
    client = Client(host)
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
    client.query(f"DROP KEYSPACE IF EXISTS {KEYSPACE}")
    client.query(f"CREATE KEYSPACE {KEYSPACE} WITH replication = {replication} AND durable_writes = false")
    client.query(f"USE {KEYSPACE}")
    for text in [*schema(), *searched_rows()]:
        client.query(text)
    return [[answer(client, request) for request in requests] for requests in episodes]


def agree(cassandra, quorate):
    return cassandra["error"] == quorate.get("error") if "error" in cassandra else cassandra == quorate


def compare(number, requests, expected, actual, counts):
    """Prints the unintended differences of an episode. It stops where the two servers' data may have diverged."""
    for index, (request, cassandra, quorate) in enumerate(zip(requests, expected, actual, strict=True)):
        counts["compared"] += 1
        if agree(cassandra, quorate):
            continue
        control = expected[index - 1] if request.has_control else None
        reason = intended.reason(request, cassandra, quorate, control, requests[index - 1] if index else "")
        counts[f"intended: {reason}" if reason else "different"] += 1
        if not reason:
            history = [str(earlier) for earlier in requests[:index] if not str(earlier).startswith("SELECT")]
            report = {"episode": number, "request": str(request), "page size": request.page_size}
            print(json.dumps(report | {"cassandra": cassandra, "quorate": quorate, "after": history}))
        is_write = not str(request).startswith("SELECT")
        follows_write = index > 0 and not str(requests[index - 1]).startswith("SELECT")
        if is_write or follows_write:
            return


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cassandra", help="Cassandra's address")
    parser.add_argument("quorate", help="Quorate's address")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--episodes", type=int, default=2200, help="each has about 24 statements")
    parser.add_argument("--at-least", type=int, default=0, help="fail if fewer statements were compared")
    parser.add_argument("--answers", type=Path, help="keep Cassandra's answers in this file, and reuse them")
    arguments = parser.parse_args()

    episodes = [episode(arguments.seed, number) for number in range(arguments.episodes)]
    if arguments.answers and arguments.answers.exists():
        expected = json.loads(arguments.answers.read_text())
    else:
        expected = answers(arguments.cassandra, episodes)
        if arguments.answers:
            arguments.answers.write_text(json.dumps(expected))
    actual = answers(arguments.quorate, episodes)
    counts = Counter(different=0)
    for number, requests in enumerate(episodes):
        compare(number, requests, expected[number], actual[number], counts)
    for name, count in sorted(counts.items()):
        print(f"{count:7} {name}", file=sys.stderr)
    return 1 if counts["different"] or counts["compared"] < arguments.at_least else 0


if __name__ == "__main__":
    sys.exit(main())
