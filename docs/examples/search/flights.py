"""The flights that left New York in 2013. They are kept by airport and day; indexes find them by anything else."""

import csv
import gzip
from datetime import date
from itertools import islice
from pathlib import Path

import database

FILE = Path(__file__).resolve().parents[3] / "scripts/demo/flights.csv.gz"
TABLE = """CREATE TABLE flights (
    origin text, day date, departure int, carrier text, flight int, dest text, delay int,
    PRIMARY KEY ((origin, day), departure, carrier, flight))"""
INSERT = "INSERT INTO flights (origin, day, departure, carrier, flight, dest, delay) VALUES (?, ?, ?, ?, ?, ?, ?)"
INDEXES = [
    "CREATE INDEX ON flights (origin) USING 'sai'",
    "CREATE INDEX ON flights (dest) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}",
    "CREATE INDEX ON flights (carrier) USING 'sai'",
    "CREATE INDEX ON flights (delay) USING 'sai'",
]


def read(count):
    """The first flights of the file, as values for INSERT."""
    with gzip.open(FILE, "rt") as file:
        for row in islice(csv.DictReader(file), count):
            day = date(int(row["year"]), int(row["month"]), int(row["day"]))
            delay = None if row["arr_delay"] == "NA" else int(row["arr_delay"])  # it never arrived
            yield row["origin"], day, int(row["sched_dep_time"]), row["carrier"], int(row["flight"]), row["dest"], delay


def load(session, count):
    session.execute("DROP TABLE IF EXISTS flights")
    session.execute(TABLE)
    written = database.write(session, INSERT, read(count))
    for index in INDEXES:
        session.execute(index)
    database.wait_for_indexes(session, "flights")
    print(f"{written:,} flights")


def find(session, origin=None, dest=None, carrier=None, late=None):
    """The flights of which all is true that is given; `late` is the least delay of the arrival, in minutes."""
    origin, carrier = origin and origin.upper(), carrier and carrier.upper()  # keys are compared as they are
    tests = {"origin = ?": origin, "dest = ?": dest, "carrier = ?": carrier, "delay >= ?": late}
    tests = {test: value for test, value in tests.items() if value is not None}
    where = " WHERE " + " AND ".join(tests) if tests else ""
    return list(session.execute(session.prepare("SELECT * FROM flights" + where), list(tests.values())))


def show(session, **wanted):
    found = find(session, **wanted)
    arrived = [flight for flight in found if flight.delay is not None]
    print(f"{len(found):,} found; the most delayed:")
    for it in sorted(arrived, key=lambda flight: -flight.delay)[:10]:
        print(f"{it.day} {it.departure:04}  {it.carrier} {it.flight:<4}  {it.origin} to {it.dest}  {it.delay:+5} min")
