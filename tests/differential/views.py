"""Writes to base tables and reads their materialized views."""

from statements import Generator, plain
from tables import KEYSPACE, Table
from values import INT, MAP, SCALARS, TEXT, Type

KEY_TYPES = ["int", "text", "decimal", "timestamp", "blob"]
BASES = [Table(f"base_{name}", {"c": INT}, {}, {"v": Type(name), "w": TEXT, "m": MAP}) for name in KEY_TYPES]
# The selection, filter and primary key of each view of a base table.
VIEWS = {
    "sorted": ("*", "c IS NOT NULL AND v IS NOT NULL", "(k, v, c) WITH CLUSTERING ORDER BY (v DESC, c ASC)"),
    "inverted": ("k, c, v, w", "c IS NOT NULL AND v IS NOT NULL", "(v, k, c)"),
    "filtered": ("*", "c > 1", "((k, c))"),
}


def view_built(name):
    query = f"SELECT view_name FROM system.built_views WHERE keyspace_name = '{KEYSPACE}' AND view_name = '{name}'"
    return plain(query, awaits_row=True)


def setup():
    for base in BASES:
        yield base.create()
        for name, (selection, where, key) in VIEWS.items():
            query = f"SELECT {selection} FROM {base.name} WHERE k IS NOT NULL AND {where}"
            yield f"CREATE MATERIALIZED VIEW {base.name}_{name} AS {query} PRIMARY KEY {key}"


def episode(random, number):
    base = BASES[number % len(BASES)]
    keys = (2 * number, 2 * number + 1)
    key_type = base.regulars["v"]
    writer = Generator(random, base, keys)
    reader = Generator(random, Table(f"{base.name}_sorted", {"v": key_type, "c": INT}, {}, {"w": TEXT, "m": MAP}), keys)
    requests = [view_built(f"{base.name}_{name}") for name in VIEWS if number < len(BASES)]
    for _ in range(8):
        value, _ = random.choice(SCALARS[key_type.kind])
        requests += [
            writer.change(),
            reader.contents(),
            reader.read(),
            plain(f"SELECT token(v), v, k, c, w FROM {base.name}_inverted WHERE v = {value} AND k IN {keys}"),
            plain(f"SELECT * FROM {base.name}_filtered WHERE k IN {keys} AND c IN (1, 2, 3)", page_size=2),
        ]
    return [*requests, reader.change()]
