"""Compares a table in two clusters: the bytes of each value, its write time and its TTL."""

import hashlib
from itertools import zip_longest

from client import QUERY, Reader, pack, read_metadata


def version(client):
    """Returns the major version of a Cassandra node."""
    return int(client.query("SELECT release_version FROM system.local")[1][0][0].split(b".")[0])


def selectors(source, table):
    """Returns the selectors for the values of a table, and for the write times and TTLs that the source can report."""
    keyspace, name = table.replace('"', "").split(".")
    where = f"keyspace_name = '{keyspace}' AND table_name = '{name}'"
    has_element_times = version(source) >= 5
    found = []
    for row in source.query(f"SELECT column_name, kind, type FROM system_schema.columns WHERE {where}")[1]:
        column, kind, of = map(bytes.decode, row)
        column = '"' + column.replace('"', '""') + '"'
        found.append(column)
        has_elements = of.startswith(("list<", "set<", "map<", "pair"))
        if kind in ("regular", "static") and of != "counter" and (has_element_times or not has_elements):
            found += [f"writetime({column})", f"ttl({column})"]
    return found


def ttls(value):
    """Decodes the TTL of a cell, or the list of the TTLs of its elements."""
    elements = [value]
    if value and len(value) > 4:
        reader = Reader(value)
        elements = [reader.value() for _ in range(reader.int())]
    return [int.from_bytes(element) if element else None for element in elements]


def is_between(before, actual, after):
    """Checks TTLs against those that the source reported before and after. An import may be off by one second."""
    return all(
        high == ttl if None in (high, ttl) else low - 1 <= ttl <= high + 1
        for high, ttl, low in zip_longest(ttls(before), ttls(actual), ttls(after))
    )


def check_equal(source, target, table, write_times=True):
    """Compares a small table cell by cell."""
    columns = [column for column in selectors(source, table) if write_times or not column.startswith("writetime(")]
    cql = f"SELECT {', '.join(columns)} FROM {table}"
    before, actual, after = (client.query(cql)[1] for client in (source, target, source))
    assert before, f"{table} is empty in the source"
    for rows in zip_longest(before, actual, after):
        assert None not in rows, f"{table} has {len(before)} rows in the source and {len(actual)} in the target"
        for column, *cells in zip(columns, *rows, strict=True):
            is_equal = is_between(*cells) if column.startswith("ttl(") else cells[0] == cells[1]
            assert is_equal, f"{table}: {column} is {cells[1]}, expected {cells[0]}\n{cql}\n{rows[0]}\n{rows[1]}"


def digest(client, cql):
    """Returns the number of rows of a query, and a hash of their bytes."""
    total, hashed, state = 0, hashlib.sha256(), None
    while True:
        reader = client.page(QUERY, pack(cql.encode()), [], 5000, state)
        _, count, state = read_metadata(reader)
        total += count
        hashed.update(reader.data[reader.position :])
        if not state:
            return total, hashed.hexdigest()


def check_identical(source, target, table, rows):
    """Compares a large table in which nothing expires."""
    cql = f"SELECT {', '.join(selectors(source, table))} FROM {table}"
    expected, actual = digest(source, cql), digest(target, cql)
    assert expected == actual and actual[0] == rows, f"{table}: {actual}, expected {expected} with {rows} rows"
