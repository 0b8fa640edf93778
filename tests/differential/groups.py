"""Aggregates with GROUP BY, on key prefixes and time buckets, with limits and small pages."""

import struct
from random import Random

from statements import Generator
from tables import Table
from values import INT, Type

REGULARS = {"v": INT, "x": Type("decimal"), "y": Type("tinyint")}
TABLE = Table("readings", {"c": INT, "t": Type("timestamp")}, {"s": INT}, REGULARS)
BUCKETS = [("1d", b"\0\2\0"), ("3d", b"\0\6\0"), ("1mo", b"\2\0\0")]
DAY = 86_400_000


def setup():
    yield TABLE.create()
    generator = Generator(Random(0), TABLE, ())
    for _ in range(80):
        terms = [generator.term(INT), generator.term(INT), str(generator.random.randrange(40 * DAY))]
        terms += [generator.term(of, 0.2) for of in TABLE.values.values()]
        yield f"INSERT INTO readings ({', '.join(TABLE.columns)}) VALUES ({', '.join(terms)})"
    yield "INSERT INTO readings (k, s) VALUES (4, 1)"
    yield "DELETE FROM readings WHERE k = 1 AND c = 2"


class Groups(Generator):
    def bucket(self):
        arguments = ["t", self.bind(*self.pick(BUCKETS))]
        if self.chance(0.3):
            arguments.append(self.bind("'1969-12-01 00:00Z'", struct.pack(">q", -31 * DAY)))
        return f"floor({', '.join(arguments)})"

    def selector(self):
        if self.chance(0.1):
            return self.bucket()
        aggregate = f"{self.pick(['count', 'min', 'max', 'sum', 'avg'])}({self.pick(TABLE.values)})"
        return self.pick([aggregate, aggregate, "count(*)", "max(t)", "max(v) - min(v)", self.pick(TABLE.columns)])

    def select(self):
        selection = ", ".join([self.selector() for _ in range(self.pick([1, 2, 3]))])
        where = self.pick([[], ["k = 1"], ["k = 2"], ["k IN (0, 3, 4)"], ["token(k) > 0"]])
        where += [self.relation(name) for name in ("c", "v") if self.chance(0.25)]
        text = f"SELECT {'JSON ' * self.chance(0.1)}{selection} FROM readings"
        text += " WHERE " + " AND ".join(where) if where else ""
        key = self.pick(["k", "k, c", "k, c, t", "k, c, @"] * 4 + ["c", "c, @", "@", "k, t", "c, k", "v", "k, k"])
        text += f" GROUP BY {key.replace('@', self.bucket()) if '@' in key else key}"
        text += " ORDER BY c DESC" if "k = " in text and self.chance(0.4) else ""
        text += f" PER PARTITION LIMIT {self.number(self.pick([1, 2]))}" if self.chance(0.2) else ""
        text += f" LIMIT {self.number(self.pick([1, 3, 7]))}" if self.chance(0.3) else ""
        return text + " ALLOW FILTERING"


def episode(random, _number):
    groups = Groups(random, TABLE, ())
    return [groups.request(groups.select, groups.pick([3, 10, 5000])) for _ in range(35)]
