"""The schema that both servers get."""

from dataclasses import dataclass

from values import COUNTER, INT, LIST, MAP, PAIR, SCALARS, SET, TEXT, TUPLE, Type, frozen

KEYSPACE = "differential"
REPLICATION = "replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"


@dataclass(frozen=True)
class Table:
    name: str
    clustering: dict
    statics: dict
    regulars: dict
    partition: tuple = ("k",)
    options: str = ""

    @property
    def values(self):
        return self.statics | self.regulars

    @property
    def columns(self):
        return dict.fromkeys(self.partition, INT) | self.clustering | self.values

    def create(self):
        columns = [f"{name} {of}{' static' * (name in self.statics)}" for name, of in self.columns.items()]
        key = ", ".join([f"({', '.join(self.partition)})", *self.clustering])
        return f"CREATE TABLE {self.name} ({', '.join(columns)}, PRIMARY KEY ({key})) {self.options}"


DESCENDING = "WITH CLUSTERING ORDER BY (c DESC, d ASC)"
FROZEN = {"fl": frozen(LIST), "fs": frozen(SET), "fm": frozen(MAP), "fp": frozen(PAIR), "t": TUPLE}
NESTED = {
    "lt": Type("list", (Type("tuple", (INT,), True),)),
    "ml": Type("map", (INT, frozen(LIST))),
    "lp": Type("list", (frozen(PAIR),)),
    "e": Type("vector", (Type("float"),)),
}
WRITTEN = [
    Table("plain", {}, {}, {"v": INT, "w": TEXT, "l": LIST}),
    Table("statics", {"c": INT}, {"s": INT, "sl": LIST}, {"v": INT, "w": TEXT}),
    Table("ranges", {"c": INT, "d": TEXT}, {"s": INT}, {"v": INT}, options=DESCENDING),
    Table("collections", {"c": INT}, {}, {"l": LIST, "z": SET, "m": MAP, "p": PAIR}),
    Table("frozen_values", {}, {}, FROZEN),
    Table("nested", {}, {}, NESTED),
]
ORDERED_TYPES = [Type(name) for name in SCALARS if name != "duration"] + list(FROZEN.values())
TYPED = [
    Table(f"typed_{index}", {"c": of}, {}, {"v": of, "l": Type("list", (of,))})
    for index, of in enumerate(ORDERED_TYPES)
]
TYPED.append(Table("durations", {}, {}, {"v": Type("duration")}))
COUNTERS = Table("counters", {"c": INT}, {"s": COUNTER}, {"n": COUNTER, "o": COUNTER})

# These tables are filled once, so that queries may scan them.
SEARCHED = [
    Table(
        name,
        {"c": INT, "d": TEXT},
        {"s": INT},
        {"v": INT, "w": TEXT, "u": INT, "z": SET, "m": MAP},
        ("k", "j"),
        DESCENDING,
    )
    for name in ("unindexed", "indexed", "sai")
]
INDEXED = ["j", "d", "s", "v", "w", "z", "keys(m)", "entries(m)"]


def schema():
    yield "CREATE TYPE pair (x int, y text)"
    for table in [*WRITTEN, *TYPED, COUNTERS, *SEARCHED]:
        yield table.create()
    for number, target in enumerate(INDEXED):
        yield f"CREATE INDEX plain_{number} ON indexed ({target})"
        yield f"CREATE INDEX sai_{number} ON sai ({target}) USING 'sai'"
