"""Calls the deterministic built-in functions and operators on columns of every type, alone and nested."""

from random import Random

from statements import Generator
from tables import Table
from values import LIST, MAP, SCALARS, SET, Type

TYPES = {name: Type(name) for name in SCALARS} | {"list": LIST, "set": SET, "map": MAP}
TABLE = Table("arguments", {}, {}, {f"v_{name}": of for name, of in TYPES.items()})
ROWS = 20
NUMBERS = ["tinyint", "smallint", "int", "bigint", "varint", "float", "double", "decimal"]
# Each call has a template, the types of its argument, and its result type. `None` is the argument's type.
CALLS = [
    *((f"{name}(@)", NUMBERS, None) for name in ("abs", "round")),
    *((f"{name}(@)", ["tinyint", "int", "float"], None) for name in ("exp", "log", "log10")),
    *((f"CAST(@ AS {name})", NUMBERS, name) for name in NUMBERS),
    *((f"collection_{name}(@)", ["list", "set"], "int") for name in ("count", "min", "max", "sum", "avg")),
    *((f"{name}_as_blob(@)", [name], "blob") for name in SCALARS),
    *((f"blob_as_{name}(@)", ["blob"], name) for name in ("int", "text", "varint", "smallint")),
    *((f"mask_{name}(@)", TYPES, None) for name in ("null", "default")),
    *((f"mask_{name}(@, 1, {rest})", ["text", "ascii"], None) for name in ("inner", "outer") for rest in ("0", "null")),
    *((f"{name}_timeuuid(@)", ["timestamp"], "timeuuid") for name in ("min", "max")),
    ("CAST(@ AS text)", [name for name in SCALARS if name not in ("blob", "duration")], "text"),
    ("to_json(@)", [name for name in TYPES if name != "duration"], "text"),
    ("mask_hash(@)", TYPES, "blob"),
    ("map_keys(@)", ["map"], "set"),
    ("collection_max(map_values(@))", ["map"], "text"),
    ("to_date(@ + 2mo)", ["timestamp"], "date"),
    ("to_date(v_timeuuid)", ["timeuuid"], "date"),
    ("to_timestamp(@)", ["date", "timeuuid"], "timestamp"),
    ("to_unix_timestamp(@)", ["date", "timestamp", "timeuuid"], "bigint"),
    ("floor(@, 2d)", ["date", "timestamp"], None),
    ("floor(@, 1s)", ["time", "timestamp"], None),
    ("token(@)", ["int"], "bigint"),
    ("similarity_euclidean((vector<float, 2>) [1, 2], (vector<float, 2>) [@, v_float])", ["float"], None),
]


def setup():
    yield TABLE.create()
    generator = Generator(Random(0), TABLE, ())
    for key in range(ROWS):
        terms = ", ".join([generator.term(of, 0.08) for of in TYPES.values()])
        yield f"INSERT INTO arguments ({', '.join(TABLE.columns)}) VALUES ({key}, {terms})"


class Calls(Generator):
    def operand(self, kind):
        return f"v_{kind}" if self.chance(0.85) else f"({TYPES[kind]}) {self.term(TYPES[kind])}"

    def expression(self):
        kind = self.pick(TYPES)
        text = self.operand(kind)
        for _ in range(self.pick([0, 1, 1, 1, 2])):
            template, _, result = self.pick([call for call in CALLS if kind in call[1]])
            text = template.replace("@", text)
            kind = result or kind
        if self.chance(0.6):
            return text
        if kind in NUMBERS:
            return f"{text} {self.pick('+-*/%')} {self.operand(self.pick(NUMBERS))}"
        if kind in ("timestamp", "date"):
            return f"{text} {self.pick('+-')} {self.operand('duration')}"
        return self.pick([f"{text} + v_text", f"mask_replace({text}, v_{kind})", f"({text}, k)", f"[{text}]"])

    def select(self):
        return f"SELECT {self.expression()} FROM arguments WHERE k = {self.random.randrange(ROWS)}"


def episode(random, _number):
    calls = Calls(random, TABLE, ())
    return [calls.request(calls.select) for _ in range(35)]
