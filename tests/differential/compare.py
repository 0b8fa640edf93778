"""Sends the same generated statements to Apache Cassandra and Quorate, and compares the answers.

It compares acceptance, error codes, the metadata of markers and results, and the bytes of all rows.
"""

import argparse
import json
import sys
from collections import Counter
from pathlib import Path
from random import Random

import batches
import functions
import groups
import intended
import json_rows
import roles
import schema_changes
import statements
import views
from server import Server

# The generator of each area, and its number of episodes. A generator has the functions `setup` and `episode`.
AREAS = {
    "rows": (statements, 2200),
    "roles": (roles, 110),
    "schema": (schema_changes, 50),
    "views": (views, 120),
    "json": (json_rows, 160),
    "groups": (groups, 60),
    "functions": (functions, 120),
    "batches": (batches, 50),
}


def agree(cassandra, quorate):
    if "error" in cassandra:
        return cassandra["error"] == quorate.get("error") and denied_prepare(cassandra) == denied_prepare(quorate)
    return cassandra == quorate


def denied_prepare(answer):
    return answer["error"] == intended.UNAUTHORIZED and answer["markers"] is None


def changes_state(request):
    return not request.is_isolated and not str(request).startswith(("SELECT", "LIST", "DESCRIBE"))


def compare(area, number, requests, expected, actual):
    """Prints the unintended differences of an episode. It stops where the two servers' data may have diverged."""
    counts = Counter()
    for index, (request, cassandra, quorate) in enumerate(zip(requests, expected, actual, strict=True)):
        counts[f"compared: {area}"] += 1
        if agree(cassandra, quorate):
            counts[f"rejected by both: {area}"] += "error" in cassandra
            continue
        control = expected[index - 1] if request.has_control else None
        reason = intended.reason(request, cassandra, quorate, control, requests[index - 1] if index else "")
        counts[f"intended: {reason}" if reason else "different"] += 1
        if not reason:
            report = {"area": area, "episode": number, "role": request.role, "request": str(request)}
            report |= {"page size": request.page_size, "cassandra": cassandra, "quorate": quorate}
            print(json.dumps(report | {"after": list(map(str, filter(changes_state, requests[:index])))}))
        both_failed = "error" in cassandra and "error" in quorate
        is_harmless = both_failed or cassandra.get("rows") == quorate.get("rows")
        if not is_harmless and any(map(changes_state, requests[max(index - 1, 0) : index + 1])):
            break
    return counts


def compare_area(area, arguments):
    generator, count = AREAS[area]
    numbers = range(round(count * arguments.scale))
    episodes = [generator.episode(Random(f"{arguments.seed} {number}"), number) for number in numbers]
    kept = arguments.answers and arguments.answers / f"{area}-{arguments.seed}-{len(episodes)}.json"
    if kept and kept.exists():
        expected = json.loads(kept.read_text())
    else:
        expected = Server(arguments.cassandra, roles.JAVA_BODY).answers(generator.setup(), episodes)
        if kept:
            kept.write_text(json.dumps(expected))
    actual = Server(arguments.quorate, roles.WASM_BODY).answers(generator.setup(), episodes)
    return sum((compare(area, *each) for each in zip(numbers, episodes, expected, actual, strict=True)), Counter())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cassandra", help="Cassandra's address")
    parser.add_argument("quorate", help="Quorate's address")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--areas", nargs="+", choices=AREAS, default=list(AREAS))
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of episodes")
    parser.add_argument("--at-least", type=int, default=0, help="fail if fewer statements of `rows` were compared")
    parser.add_argument("--others-at-least", type=int, default=0, help="the same for the other areas together")
    parser.add_argument("--answers", type=Path, help="keep Cassandra's answers in this directory, and reuse them")
    arguments = parser.parse_args()

    counts = Counter(different=0)
    for area in arguments.areas:
        counts.update(compare_area(area, arguments))
    for name, count in sorted(counts.items()):
        print(f"{count:7} {name}", file=sys.stderr)
    others = sum(counts[f"compared: {area}"] for area in AREAS if area != "rows")
    if counts["compared: rows"] < arguments.at_least or others < arguments.others_at_least:
        return "too few statements were compared"
    return 1 if counts["different"] else 0


if __name__ == "__main__":
    sys.exit(main())
