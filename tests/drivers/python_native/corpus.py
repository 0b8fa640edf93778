"""Runs the small applications of the corpus and compares what they get with what their files say.

Usage: corpus.py [--write] [--only NAME] HOST...

A file has statements, each ending with `;` at the end of a line. What they should give follows directly:
`--> ` and a row as JSON, one line per row; `--> none` if there are no rows; `--! ` and the message of a
refusal. `--? ` and a JSON array before that binds values to the statement's markers; several of them run
it several times. With --write the files get what the server says, which should be Cassandra.
"""

import argparse
import json
import logging
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from ctypes import c_float
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

from cassandra.cluster import EXEC_PROFILE_DEFAULT, NoHostAvailable
from cassandra.cqltypes import SetType, UserType
from cassandra.protocol import _ProtocolHandler
from cassandra.util import Duration

from common import connected, keyspace, say

CORPUS = Path(__file__).parent.parent / "corpus"
AT_ONCE = 4
# Seconds for one request: schema changes wait for each other.
PATIENCE = 120
WHOLE = ("tinyint", "smallint", "int", "bigint", "varint", "counter")


def compact(value):
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def shortest(value):
    """The shortest number that is the same one in four bytes, as people write it."""
    digits = (float(f"{value:.{count}g}") for count in range(1, 18))
    return next(short for short in digits if c_float(short).value == value)


def shown(kind, value):
    """A value as JSON has it."""
    name = kind.typename
    if value is None:
        return None
    if name in ("list", "set"):
        return [shown(kind.subtypes[0], of) for of in value]
    if name == "map":
        of_key, of_value = kind.subtypes
        pairs = [(shown(of_key, key), shown(of_value, of)) for key, of in value.items()]
        return {key if isinstance(key, str) else compact(key): of for key, of in pairs}
    if issubclass(kind, UserType):
        return {field: shown(of, item) for field, of, item in zip(kind.fieldnames, kind.subtypes, value)}
    if name == "tuple":
        return [shown(of, item) for of, item in zip(kind.subtypes, value)]
    if hasattr(kind, "vector_size"):
        return [shown(kind.subtype, of) for of in value]
    if name in ("float", "double"):
        if value - value != 0:
            return str(value)
        return shortest(value) if name == "float" else value
    if name == "blob":
        return f"0x{value.hex()}"
    if name == "timestamp":
        return value.isoformat(timespec="milliseconds") + "Z"
    return value if isinstance(value, (bool, int)) else str(value)


def bound(kind, value):
    """A value for the driver, of the type that the prepared statement declares."""
    name = kind.typename
    if value is None:
        return None
    if name in ("list", "set"):
        return [bound(kind.subtypes[0], of) for of in value]
    if name == "map":
        of_key, of_value = kind.subtypes
        read = json.loads if of_key.subtypes else str
        return {bound(of_key, read(key)): bound(of_value, of) for key, of in value.items()}
    if issubclass(kind, UserType):
        return tuple(bound(of, value.get(field)) for field, of in zip(kind.fieldnames, kind.subtypes))
    if name == "tuple":
        return tuple(bound(of, item) for of, item in zip(kind.subtypes, value))
    if hasattr(kind, "vector_size"):
        return [bound(kind.subtype, of) for of in value]
    if name in WHOLE:
        return int(value)
    if name in ("float", "double"):
        return float(value)
    if name == "decimal":
        return Decimal(value)
    if name in ("uuid", "timeuuid"):
        return UUID(value)
    if name == "blob":
        return bytes.fromhex(value.removeprefix("0x"))
    if name == "timestamp":
        return datetime.fromisoformat(value.replace("Z", "+00:00"))
    if name == "duration":
        sign, months, days, nanoseconds = re.fullmatch(r"(-?)(\d+)mo(\d+)d(\d+)ns", value).groups()
        return Duration(*(int(sign + part) for part in (months, days, nanoseconds)))
    return value


def refusal(error):
    """What the server said, without what the driver puts around it."""
    if isinstance(error, NoHostAvailable) and error.errors:
        error = next(iter(error.errors.values()))
    told = re.search(r'code=[0-9a-f]{4} \[.*?\] message="(.*)"', str(error), re.DOTALL)
    text = " ".join((told[1] if told else str(error)).split())
    if re.match(r"line \d+:\d+ ", text):
        # How much of the statement is shown differs.
        return "a syntax error"
    # Cassandra lists functions in an order that changes with each start.
    start, listed, functions = text.partition("(known type signatures: ")
    functions = sorted(re.split(r", (?=system\.)", functions.removesuffix(")")))
    return f"{start}{listed}{', '.join(functions)})" if listed else text


def run(session, cql, values):
    """The lines that say what a statement gives."""
    try:
        if values is None:
            result = session.execute(cql)
        else:
            prepared = session.prepare(cql)
            kinds = [column.type for column in prepared.column_metadata]
            result = session.execute(prepared, [bound(*pair) for pair in zip(kinds, values)])
        rows = [compact([shown(*pair) for pair in zip(result.column_types or [], row)]) for row in result]
    except Exception as error:
        return [f"--! {refusal(error)}"]
    return [f"--> {row}" for row in rows] or ["--> none"] * bool(result.column_names)


def pieces(lines):
    """Each run of a statement: its last line's number, its CQL, its values, and the lines expected."""
    found, cql, last = [], [], None
    for number, line in enumerate(lines, 1):
        mark = line[:4]
        if mark in ("--> ", "--! ", "--? "):
            if last is None or cql:
                raise ValueError(f"line {number} belongs to no statement: {line}")
            if mark != "--? ":
                found[-1][3].append(line)
                continue
            values = json.loads(line[4:])
            if found[-1][2] is None:
                found.pop()
            found.append((number, last, values, []))
        elif cql or (line.strip() and not line.startswith("--")):
            cql.append(line)
            batch = cql[0].upper().startswith("BEGIN")
            if line.endswith("APPLY BATCH;" if batch else ";"):
                last, cql = "\n".join(cql).removesuffix(";"), []
                found.append((number, last, None, []))
    if cql:
        raise ValueError(f"a statement without its end: {cql[0]}")
    return found


def application(session, path, replicas, write):
    """Runs one file in a keyspace of its own; gives the number of statements and the differences."""
    lines = path.read_text("utf-8").splitlines()
    session.execute(f"DROP KEYSPACE IF EXISTS {path.stem}")
    keyspace(session, path.stem, replicas)
    own = session.cluster.connect(path.stem, wait_for_all_pools=True)
    # The faster one does not know of `SetType.adapter`.
    own.client_protocol_handler = _ProtocolHandler
    runs, differences, said = pieces(lines), [], {}
    for number, cql, values, expected in runs:
        said[number] = run(own, cql, values)
        if said[number] != expected:
            wanted, got = ("\n    ".join(of) or "nothing" for of in (expected, said[number]))
            differences.append(f"{path.name}:{number}\n  expected\n    {wanted}\n  got\n    {got}")
    own.shutdown()
    if not differences:
        session.execute(f"DROP KEYSPACE {path.stem}")
    if write:
        kept = [(number, line) for number, line in enumerate(lines, 1) if line[:4] not in ("--> ", "--! ")]
        new = [text for number, line in kept for text in (line, *said.get(number, []))]
        path.write_text("\n".join(new) + "\n", "utf-8")
    return len(runs), differences


def main():
    arguments = argparse.ArgumentParser()
    arguments.add_argument("--write", action="store_true")
    arguments.add_argument("--only")
    arguments.add_argument("hosts", nargs="+")
    arguments = arguments.parse_args()
    # It repeats the server's warnings.
    logging.getLogger("cassandra").setLevel(logging.ERROR)
    # The driver would sort sets anew, and we want the server's order.
    SetType.adapter = list
    paths = sorted(CORPUS.glob(f"{arguments.only or '*'}.cql"))
    passed = statements = failed = 0
    with connected(arguments.hosts[0]) as session, ThreadPoolExecutor(AT_ONCE) as threads:
        session.get_execution_profile(EXEC_PROFILE_DEFAULT).request_timeout = PATIENCE
        replicas = min(3, len(arguments.hosts))

        def one(path):
            try:
                return application(session, path, replicas, arguments.write)
            except Exception as error:
                return 1, [f"{path.name}: {refusal(error)}"]

        for count, differences in threads.map(one, paths):
            passed += not differences
            statements += count - len(differences)
            failed += len(differences)
            for difference in differences:
                say(difference)
    say(f"{passed} of {len(paths)} applications, {statements} of {statements + failed} statements passed")
    if failed or not paths:
        sys.exit(1)
    say("done")


if __name__ == "__main__":
    main()
