"""Fills the source's current keyspace, and writes to both clusters as a dual-write proxy does."""

import csv
import gzip
import time
from collections import defaultdict
from datetime import datetime
from pathlib import Path

from tables import TYPED, WRITTEN

UNLOGGED = 1
# A write time in 2020, in microseconds.
PAST = 1_600_000_000_000_000
WIDE_ROWS, FLIGHTS = 1_000_000, 336_776

SPECIAL_CASES = """
CREATE TABLE sparse (k int, c int, s text static, v text, n int, PRIMARY KEY (k, c))
INSERT INTO sparse (k, s) VALUES (1, 'only a static cell') USING TTL 90000
INSERT INTO sparse (k, c) VALUES (2, 1)
INSERT INTO sparse (k, c, s) VALUES (3, 1, 'beside a row that has only a key')
INSERT INTO sparse (k, c, v, n) VALUES (4, blobAsInt(0x), '', blobAsInt(0x))
INSERT INTO sparse (k, c, v) VALUES (5, 1, 'before 1970') USING TIMESTAMP -5
UPDATE sparse USING TIMESTAMP 0 SET n = 0 WHERE k = 5 AND c = 1
CREATE INDEX by_n ON sparse (n)
CREATE TABLE "Only_Keys" ("select" text, "a ""b"" é" int, c uuid, PRIMARY KEY (("select", "a ""b"" é"), c))
INSERT INTO "Only_Keys" ("select", "a ""b"" é", c) VALUES ('', 1, uuid())
CREATE TABLE expiring (k int PRIMARY KEY, v int, w int) WITH default_time_to_live = 50000
INSERT INTO expiring (k, v, w) VALUES (1, 1, 1)
UPDATE expiring USING TTL 0 SET v = 2 WHERE k = 1
CREATE MATERIALIZED VIEW by_v AS SELECT k, c, v FROM sparse \
    WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (k, v, c)
CREATE TABLE compact_rows (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
INSERT INTO compact_rows (k, c, v) VALUES (1, 2, 'a')
CREATE TABLE counters (k int, c int, s counter static, n counter, o counter, PRIMARY KEY (k, c))
UPDATE counters SET n = n + 9223372036854775807, o = o - 3, s = s + 1 WHERE k = 1 AND c = 1
UPDATE counters SET n = n + 0 WHERE k = 1 AND c = 2
UPDATE counters SET s = s + 5 WHERE k = 2
"""

LIVE_SCHEMA = """
CREATE TABLE cells (k int, c int, s int static, v int, w int, z set<int>, m map<int, int>, PRIMARY KEY (k, c))
CREATE TABLE lists (k int PRIMARY KEY, l list<int>)
CREATE TABLE counters (k int PRIMARY KEY, n counter)
"""
LIVE_PARTITIONS, LIVE_ROWS_EACH = 500, 8
# No statement deletes the last cell of a row: the result would depend on its row marker, which CQL does not expose.
LIVE_WRITES = [
    "INSERT INTO cells (k, c, v, z) VALUES ({k}, {c}, {n}, {{{n}}}) {using}",
    "UPDATE cells {using} AND TTL 70000 SET w = {n} WHERE k = {k} AND c = {c}",
    "UPDATE cells {using} SET s = {n} WHERE k = {k}",
    "UPDATE cells {using} SET z = z + {{{n}}}, m[{c}] = {n} WHERE k = {k} AND c = {c}",
    "UPDATE cells {using} SET z = z - {{-1}} WHERE k = {k} AND c = {c}",
    "UPDATE cells {using} SET v = null, m[1] = null, w = {n} WHERE k = {k} AND c = {c}",
    "DELETE FROM cells {using} WHERE k = {k} AND c = {c}",
    "DELETE FROM cells {using} WHERE k = {k} AND c > {c} AND c < 6",
    "DELETE FROM cells {using} WHERE k = {n}",
    "UPDATE lists {using} SET l = l + [{n}] WHERE k = {k}",
    "UPDATE counters SET n = n + {n} WHERE k = {k}",
]


def execute(client, script):
    for statement in script.strip().splitlines():
        client.query(statement)


def fill_types(client, version, random):
    """Writes every type as a key, a value and an element, with mixed write times and TTLs. Returns the tables."""
    client.query("CREATE TYPE pair (x int, y text)")
    for table in WRITTEN + TYPED:
        definition = table.create()
        # A vector's literal is also that of a list.
        client.query(definition if version >= 5 else definition.replace("vector<float, 2>", "list<float>"))
        for _ in range(60):
            client.query(random_write(table, random))
    execute(client, SPECIAL_CASES)
    return [table.name for table in WRITTEN + TYPED] + ["sparse", '"Only_Keys"', "expiring", "compact_rows", "counters"]


def random_write(table, random):
    key = {name: table.columns[name].value(random)[0] for name in [*table.partition, *table.clustering]}
    where = " AND ".join(map(" = ".join, key.items()))
    name, of = random.choice(list(table.values.items()))
    value = of.value(random)[0]
    timestamp = f"USING TIMESTAMP {PAST + random.randrange(10**12)}"
    using = f"{timestamp} AND TTL {random.choice([0, 0, 40_000, 9_000_000])}"
    if name in table.statics or random.random() < 0.4:
        columns, values = ", ".join([*key, name]), ", ".join([*key.values(), value])
        return f"INSERT INTO {table.name} ({columns}) VALUES ({values}) {using}"
    if random.random() < 0.1:
        return f"DELETE {name} FROM {table.name} {timestamp} WHERE {where}"
    if of.kind in ("list", "set", "map") and not of.frozen:
        value = f"{name} + {value}"
    elif of.kind == "pair" and not of.frozen:
        name, value = f"{name}.x", "7"
    return f"UPDATE {table.name} {using} SET {name} = {value} WHERE {where}"


def fill_wide(client):
    """Writes one partition in which each row has its own write time."""
    client.query("CREATE TABLE wide (k int, c int, v int, PRIMARY KEY (k, c))")
    insert, _ = client.prepare("INSERT INTO wide (k, c, v) VALUES (0, ?, ?) USING TIMESTAMP ?")
    for first in range(0, WIDE_ROWS, 500):
        rows = ([c.to_bytes(4), (c * 7).to_bytes(4), (PAST + c).to_bytes(8)] for c in range(first, first + 500))
        client.batch(UNLOGGED, [(insert, row) for row in rows])


def fill_flights(client):
    """Writes the flights of the demo, with one batch for each partition."""
    encoders = {
        "int": lambda text: int(text).to_bytes(4, signed=True),
        "text": str.encode,
        "timestamp": lambda text: int(datetime.fromisoformat(text).timestamp() * 1000).to_bytes(8),
    }
    with gzip.open(Path(__file__).parents[3] / "scripts/demo/flights.csv.gz", "rt") as file:
        names, *lines = file
    types = dict.fromkeys(names.strip().split(","), "int")
    types |= dict.fromkeys(["carrier", "tailnum", "origin", "dest"], "text") | {"time_hour": "timestamp"}
    columns = ", ".join(map(" ".join, types.items()))
    client.query(f"CREATE TABLE flights ({columns}, PRIMARY KEY ((origin, month, day), time_hour, carrier, flight))")
    insert, _ = client.prepare(f"INSERT INTO flights ({names}) VALUES ({', '.join('?' * len(types))})")
    partitions = defaultdict(list)
    for line, row in zip(lines, csv.DictReader(lines, list(types)), strict=True):
        partitions[row["origin"], row["month"], row["day"]].append(line)
    for partition in partitions.values():
        rows = (zip(types.values(), row, strict=True) for row in csv.reader(partition))
        values = ([None if text == "NA" else encoders[of](text) for of, text in row] for row in rows)
        client.batch(UNLOGGED, [(insert, row) for row in values])


def fill_live(client):
    execute(client, LIVE_SCHEMA)
    insert, _ = client.prepare("INSERT INTO cells (k, c, s, v, w, z, m) VALUES (?, ?, 0, 0, 0, {-1, 2}, {1: 1, 2: 2})")
    for k in range(LIVE_PARTITIONS):
        client.batch(UNLOGGED, [(insert, [k.to_bytes(4), c.to_bytes(4)]) for c in range(LIVE_ROWS_EACH)])
        client.query(f"INSERT INTO lists (k, l) VALUES ({k}, [1, 2])")
        client.query(f"UPDATE counters SET n = n + 100 WHERE k = {k}")


def dual_write(clients, random):
    """Sends one random write to both clusters, in either order, with the same timestamp."""
    statement = random.choice(LIVE_WRITES).format(
        k=random.randrange(LIVE_PARTITIONS + 20),
        c=random.randrange(LIVE_ROWS_EACH + 2),
        n=random.randrange(LIVE_PARTITIONS * 10),
        using=f"USING TIMESTAMP {time.time_ns() // 1000}",
    )
    for client in random.sample(clients, 2):
        client.query(statement)
