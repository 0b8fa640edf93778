"""Values made of others: bound, written into statements by the driver, changed element by element. Counters, and
the driver's object mapper."""

import os
import uuid
from collections.abc import Mapping

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.cqlengine import columns as of
from cassandra.cqlengine import connection, management, models, usertype
from cassandra.policies import DCAwareRoundRobinPolicy
from cassandra.query import BatchStatement, BatchType
from cassandra.util import SortedSet

from common import expect, say

COLUMNS = {
    "l": ("list<int>", [3, 1, 2, 1]),
    "s": ("set<text>", {"b", "a"}),
    "m": ("map<text, int>", {"b": 2, "a": 1}),
    "fl": ("frozen<list<text>>", ["x", ""]),
    "fm": ("frozen<map<int, frozen<set<text>>>>", {1: {"a", "b"}, 2: {"c"}}),
    "t": ("tuple<int, text>", (1, "a")),
    "lt": ("list<frozen<tuple<int, text>>>", [(1, "a"), (2, None)]),
    "ml": ("map<text, frozen<list<int>>>", {"a": [2, 1], "b": [3]}),
    "a": ("address", ("Main", [1, 2])),
    "fa": ("frozen<address>", (None, [9])),
    "la": ("list<frozen<address>>", [("Side", [7])]),
    "v": ("vector<float, 3>", [0.5, -1.0, 2.0]),
}


def plain(value):
    """What the driver's own collections hold."""
    if isinstance(value, Mapping):
        return {key: plain(of) for key, of in value.items()}
    if isinstance(value, (SortedSet, set, frozenset)):
        return {plain(of) for of in value}
    if isinstance(value, list):
        return [plain(of) for of in value]
    return tuple(value) if isinstance(value, tuple) else value


def composites(session):
    session.execute("CREATE TYPE shop.address (street text, numbers frozen<list<int>>)")
    columns = ", ".join(f"{name} {cql_type}" for name, (cql_type, _) in COLUMNS.items())
    session.execute(f"CREATE TABLE shop.made (k int PRIMARY KEY, {columns})")
    names, markers = ", ".join(COLUMNS), ", ".join("?" * len(COLUMNS))
    values = [value for _, value in COLUMNS.values()]
    insert = session.prepare(f"INSERT INTO shop.made (k, {names}) VALUES (1, {markers})")
    session.execute(insert, values)
    # The driver writes tuples as lists, which no server takes, and knows no user types in statements.
    made = ("tuple", "address")
    written = [name for name, (cql_type, _) in COLUMNS.items() if not any(one in cql_type for one in made)]
    markers = ", ".join(["%s"] * len(written))
    cql = f"INSERT INTO shop.made (k, {', '.join(written)}) VALUES (2, {markers})"
    session.execute(cql, [COLUMNS[name][1] for name in written])
    for key, filled in ((1, COLUMNS), (2, written)):
        row = session.execute(f"SELECT {names} FROM shop.made WHERE k = {key}").one()
        for (name, (_, value)), found in zip(COLUMNS.items(), row):
            expect(plain(found), value if name in filled else None, f"{name} of row {key}")
    change = session.prepare(
        "UPDATE shop.made SET m[?] = ?, s = s + ?, l = ? + l, ml = ml - ? WHERE k = 1"
    )
    session.execute(change, ("c", 3, {"c"}, [9, 8], {"a"}))
    session.execute("DELETE m['a'] FROM shop.made WHERE k = 1")
    row = session.execute("SELECT m, s, l, ml FROM shop.made WHERE k = 1").one()
    expect(plain(row.m), {"b": 2, "c": 3}, "a map whose elements were changed")
    expect(plain(row.s), {"a", "b", "c"}, "a set with one more")
    expect(row.l, [9, 8, 3, 1, 2, 1], "a list with two in front")
    expect(plain(row.ml), {"b": [3]}, "a map without a key")
    known = session.cluster.metadata.keyspaces["shop"].tables["made"].columns
    types = {name: known[name].cql_type for name in ("l", "fm")}
    expect(types, {"l": "list<int>", "fm": "frozen<map<int, frozen<set<text>>>>"}, "types as the schema says")
    say(f"collections: {len(COLUMNS)} columns bound, written, changed and read back")
    counters(session)
    mapped(session)


def counters(session):
    session.execute("CREATE TABLE shop.counts (k int PRIMARY KEY, n counter)")
    add = session.prepare("UPDATE shop.counts SET n = n + ? WHERE k = ?")
    session.execute(add, (5, 1))
    batch = BatchStatement(BatchType.COUNTER)
    for count in ((-2, 1), (7, 2)):
        batch.add(add, count)
    session.execute(batch)
    rows = session.execute("SELECT k, n FROM shop.counts WHERE k IN (1, 2)")
    expect([tuple(row) for row in rows], [(1, 3), (2, 7)], "the counters")
    # Payloads came with version 4.
    if session.cluster.protocol_version >= 4:
        add = "UPDATE shop.counts SET n = n + 10 WHERE k = 1"
        name = {"quorate-operation": uuid.uuid1().bytes}
        session.execute(add, custom_payload=name)
        for _ in range(3):
            session.execute(add, custom_payload=name | {"quorate-operation-repeated": b""})
        counted = session.execute("SELECT n FROM shop.counts WHERE k = 1").one().n
        expect(counted, 13, "what was asked for four times, under one name")
    say("counters: one by one and in a batch, and once by name")


class Place(usertype.UserType):
    """A part of a mapped object."""

    __type_name__ = "place"
    street = of.Text()
    number = of.Integer()


class Person(models.Model):
    """An object as applications map it."""

    __keyspace__ = "shop"
    name = of.Text(primary_key=True)
    born = of.Integer(primary_key=True, clustering_order="DESC")
    home = of.UserDefinedType(Place)
    tags = of.Set(of.Text)
    marks = of.Map(of.Text, of.Integer)
    visits = of.List(of.Date)


def mapped(session):
    """Makes the table, writes, changes and finds objects."""
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    # It wants a session that is set up in the older way.
    policy = DCAwareRoundRobinPolicy(local_dc="dc1")
    login = session.cluster.auth_provider
    cluster = Cluster(session.cluster.contact_points, load_balancing_policy=policy, auth_provider=login)
    session = cluster.connect()
    # It reads what it wrote, through another node.
    session.default_consistency_level = ConsistencyLevel.QUORUM
    connection.register_connection("mapper", session=session, default=True)
    try:
        management.sync_table(Person)
        person = Person.create(name="Ada", born=1815, home=Place(street="Main", number=1), tags={"a"}, marks={"x": 1})
        person.tags.add("b")
        person.marks["y"] = 2
        person.save()
        found = Person.objects(name="Ada").first()
        got = (found.home.street, found.home.number, set(found.tags), dict(found.marks))
        expect(got, ("Main", 1, {"a", "b"}, {"x": 1, "y": 2}), "what the mapper found")
        Person.objects(name="Ada", born=1815).update(tags__remove={"a"}, home=Place(street="New", number=2))
        found = Person.objects(name="Ada").get()
        expect((set(found.tags), found.home.street), ({"b"}, "New"), "what the mapper changed")
    finally:
        connection.unregister_connection("mapper")
        cluster.shutdown()
    say("the mapper: a table made, objects written, changed and found")
