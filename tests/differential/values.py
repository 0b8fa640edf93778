"""CQL types with a few values each, as literals and as bytes. Few values make collisions likely."""

import ipaddress
import struct
import uuid
from dataclasses import dataclass

from client import pack


def varint(number):
    return number.to_bytes((number + (number < 0)).bit_length() // 8 + 1, signed=True)


def numbers(code, *values):
    return [(str(value), struct.pack(">" + code, value)) for value in values]


def strings(*values):
    return [("'" + value.replace("'", "''") + "'", value.encode()) for value in values]


def uuids(*values):
    return [(value, uuid.UUID(value).bytes) for value in values]


TIME_UUIDS = uuids(
    "00000001-0000-11e0-8080-808080808080",
    "00000001-0000-11e0-bf7f-7f7f7f7f7f7f",
    "ffffffff-0000-11df-9234-010203040506",
)
SCALARS = {
    "int": numbers("i", 0, 1, 2, 3),
    "text": strings("", "a", "b", "é'"),
    "ascii": strings("", "A", "a", "ab"),
    "bigint": numbers("q", -(2**63), -1, 7, 2**63 - 1),
    "smallint": numbers("h", -32768, 0, 7, 32767),
    "tinyint": numbers("b", -128, 0, 7, 127),
    "varint": [(str(number), varint(number)) for number in (-(10**20), -129, 0, 128, 10**20)],
    "decimal": [
        (text, struct.pack(">i", scale) + varint(unscaled))
        for text, unscaled, scale in [("-2.5", -25, 1), ("0", 0, 0), ("1.25", 125, 2), ("20.00", 2000, 2)]
    ],
    "float": numbers("f", -1.5, 0.0, 0.25, 3e5) + [("Infinity", struct.pack(">f", float("inf")))],
    "double": numbers("d", -1.5, -0.0, 0.0, 1e100) + [("NaN", bytes.fromhex("7ff8000000000000"))],
    "boolean": [("true", b"\1"), ("false", b"\0")],
    "blob": [("0x" + digits, bytes.fromhex(digits)) for digits in ("", "00", "00ff", "80")],
    "timestamp": numbers("q", -1, 0, 1467367200123) + [("'2016-07-01 10:00Z'", struct.pack(">q", 1467367200000))],
    "date": [
        (f"'{text}'", struct.pack(">I", 2**31 + days))
        for text, days in [("1969-12-31", -1), ("1970-01-01", 0), ("2024-02-29", 19782)]
    ],
    "time": [(f"'{text}'", struct.pack(">q", nanos)) for text, nanos in [("00:00:00", 0), ("00:00:01.5", 15 * 10**8)]],
    "uuid": TIME_UUIDS + uuids("00000000-0000-4000-8000-000000000000", "f0000000-0000-4000-8000-000000000000"),
    "timeuuid": TIME_UUIDS,
    "inet": [(f"'{text}'", ipaddress.ip_address(text).packed) for text in ("10.0.0.1", "200.0.0.1", "::1")],
    "duration": [("0s", b"\0\0\0"), ("1mo", b"\2\0\0"), ("-2d", b"\0\3\0"), ("1d5ns", b"\0\2\x0a")],
}
# The user-defined type `pair`.
FIELDS = ("x", "y")


@dataclass(frozen=True)
class Type:
    kind: str
    parts: tuple = ()
    frozen: bool = False

    def __str__(self):
        if self.kind == "vector":
            return f"vector<{self.parts[0]}, 2>"
        name = self.kind if self.kind == "pair" or not self.parts else f"{self.kind}<{', '.join(map(str, self.parts))}>"
        return f"frozen<{name}>" if self.frozen else name

    def value(self, random):
        """Returns a literal and its bytes."""
        if self.kind == "counter":
            return random.choice(numbers("q", -2, 0, 1, 5))
        if not self.parts:
            return random.choice(SCALARS[self.kind])
        if self.kind == "vector":
            items = [self.parts[0].value(random) for _ in range(2)]
            return f"[{', '.join(text for text, _ in items)}]", b"".join(data for _, data in items)
        if self.kind in ("tuple", "pair"):
            items = [("null", None) if random.random() < 0.2 else part.value(random) for part in self.parts]
            texts, data = [text for text, _ in items], b"".join(pack(data) for _, data in items)
            if self.kind == "tuple":
                return f"({', '.join(texts)})", data
            return "{" + ", ".join(map(": ".join, zip(FIELDS, texts, strict=True))) + "}", data
        entries = [[part.value(random) for part in self.parts] for _ in range(random.choice([0, 1, 1, 2, 2, 3]))]
        if self.kind != "list":
            # Sorted and without duplicates, as drivers send them. Keys are of types that sort as bytes.
            entries = [entry for _, entry in sorted({entry[0][1]: entry for entry in entries}.items())]
        text = ", ".join(": ".join(text for text, _ in entry) for entry in entries)
        data = struct.pack(">i", len(entries)) + b"".join(pack(data) for entry in entries for _, data in entry)
        return f"[{text}]" if self.kind == "list" else "{" + text + "}", data


INT, TEXT, COUNTER = Type("int"), Type("text"), Type("counter")
LIST, SET, MAP = Type("list", (INT,)), Type("set", (INT,)), Type("map", (INT, TEXT))
PAIR, TUPLE = Type("pair", (INT, TEXT)), Type("tuple", (INT, TEXT))


def frozen(of):
    return Type(of.kind, of.parts, True)
