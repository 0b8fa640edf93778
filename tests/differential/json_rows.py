"""Writes values of every type as JSON, in right and wrong forms, and reads them as bytes and as JSON."""

import json

from statements import Generator, plain
from tables import FROZEN, NESTED, Table
from values import FIELDS, INT, LIST, MAP, PAIR, SCALARS, SET, Type, strings

KEYS = ["text", "decimal", "boolean", "uuid", "timestamp", "blob"]
COLUMNS = {f"v_{name}": Type(name) for name in SCALARS} | {f"m_{name}": Type("map", (Type(name), INT)) for name in KEYS}
TABLE = Table("documents", {}, {}, COLUMNS | FROZEN | NESTED | {"l": LIST, "z": SET, "m": MAP, "p": PAIR})
ODD_VALUES = ["null", '""', "1", "1.5", '"1"', "true", "[]", "{}", "[null]", '{"z": 1}', "3000000000", '"\\n"']


def setup():
    return ["CREATE TYPE pair (x int, y text)", TABLE.create()]


def scalar(random, of):
    """Returns a value as the contents of a JSON string."""
    literal, _ = of.value(random)
    return literal[1:-1].replace("''", "'") if literal.startswith("'") else literal


def document(random, of):
    if not of.parts:
        text = scalar(random, of)
        is_bare = text in ("true", "false") or text.removeprefix("-").replace(".", "", 1).isdigit()
        return text if is_bare and not text.endswith(".00") and random.random() < 0.7 else json.dumps(text)
    count = 2 if of.kind == "vector" else random.randrange(4)
    match of.kind:
        case "map":
            members = {scalar(random, of.parts[0]): of.parts[1] for _ in range(count)}
        case "pair":
            members = dict(list(zip(FIELDS, of.parts, strict=True))[:count])
        case _:
            parts = of.parts if of.kind == "tuple" else of.parts * count
            return f"[{', '.join([document(random, part) for part in parts])}]"
    return "{" + ", ".join([f"{json.dumps(key)}: {document(random, part)}" for key, part in members.items()]) + "}"


def episode(random, number):
    generator = Generator(random, TABLE, ())
    name = list(TABLE.regulars)[number % len(TABLE.regulars)]

    def write():
        value = generator.pick(ODD_VALUES) if generator.chance(0.2) else document(random, TABLE.regulars[name])
        if generator.chance(0.3):
            return f"UPDATE documents SET {name} = from_json({generator.bind(*strings(value)[0])}) WHERE k = {number}"
        key = json.dumps(generator.pick([name] * 6 + [name.upper(), f'"{name}"', "none"]))
        row = f'{{"k": {number}, {key}: {value}}}' if generator.chance(0.9) else f'{{"k": {number}}}'
        default = generator.pick(["", " DEFAULT NULL", " DEFAULT UNSET"])
        return f"INSERT INTO documents JSON {generator.bind(*strings(row)[0])}{default}"

    requests = []
    for _ in range(8):
        selection = generator.pick([f"JSON k, {name}", f'JSON {name} AS "Other"', f"to_json({name})"])
        requests.append(generator.request(write))
        requests += [plain(f"SELECT {text} FROM documents WHERE k = {number}") for text in (name, selection)]
    return requests
