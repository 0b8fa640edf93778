"""The flights of docs/examples/search: its indexes find what a look at every flight finds. search_flights.py HOST"""

import subprocess
import sys
from collections import namedtuple
from pathlib import Path

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/search"
sys.path.insert(0, str(EXAMPLE))

import database
import flights

COUNT = 3000
Flight = namedtuple("Flight", "origin day departure carrier flight dest delay")
SEARCHES = [
    ({"dest": "SFO"}, lambda it: it.dest == "SFO"),
    ({"origin": "jfk", "dest": "Lax"}, lambda it: (it.origin, it.dest) == ("JFK", "LAX")),
    ({"carrier": "ha"}, lambda it: it.carrier == "HA"),
    ({"late": 0}, lambda it: it.delay is not None and it.delay >= 0),
    (
        {"origin": "EWR", "dest": "ORD", "carrier": "UA", "late": -5},
        lambda it: (it.origin, it.dest, it.carrier) == ("EWR", "ORD", "UA") and it.delay is not None and it.delay >= -5,
    ),
]


def search(host, *words):
    """The lines that the example prints."""
    command = [sys.executable, EXAMPLE / "search.py", "--host", host, *words]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()


def main(host):
    said = search(host, "load-flights", str(COUNT))
    assert said == [f"{COUNT:,} flights"], said
    everything = [Flight(*row) for row in flights.read(COUNT)]

    session = database.connect(host)
    for wanted, holds in SEARCHES:
        expected = sorted(filter(holds, everything))
        rows = flights.find(session, **wanted)
        found = sorted(Flight(**row._asdict() | {"day": row.day.date()}) for row in rows)
        assert expected and found == expected, (wanted, len(found), len(expected))
        print(wanted, len(found))
    session.cluster.shutdown()

    said = search(host, "flights", "--from", "jfk", "--to", "bwi", "--carrier", "mq", "--late", "600")
    assert said == ["1 found; the most delayed:", "2013-01-01 1835  MQ 3944  JFK to BWI   +851 min"], said


if __name__ == "__main__":
    main(sys.argv[1])
    print("done")
