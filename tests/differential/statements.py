"""Generates episodes: sequences of requests that no other episode affects."""

import struct
from dataclasses import dataclass, replace
from random import Random

from client import UNSET
from tables import COUNTERS, SEARCHED, TYPED, WRITTEN, schema
from values import FIELDS, INT, SCALARS, SET, Type

ORDERINGS = ["<", "<=", ">", ">="]
# Far enough apart that the seconds a run takes cannot blur them.
TTL_STEP = 100_000
BATCH_KINDS = ["", "UNLOGGED", "COUNTER"]


@dataclass(frozen=True)
class Request:
    """One statement, or those of a BATCH message. A statement is its text and, if it is prepared, its values."""

    statements: list
    batch_kind: int | None = None
    page_size: int = 5000
    # Whether the previous request is the same query on the table without indexes.
    has_control: bool = False
    # The role that sends the request, if not the superuser.
    role: str | None = None
    # Whether the request is repeated until it returns a row.
    awaits_row: bool = False
    # Whether the rest of the episode is independent of the request's effects.
    is_isolated: bool = False

    def __str__(self):
        return "; ".join(shown(text, values or []) for text, values in self.statements)


def plain(text, **options):
    """Returns a request that is not prepared."""
    return Request([(text, None)], **options)


def shown(text, values):
    for literal, _ in values:
        text = text.replace("?", f"«{literal}»", 1)
    return text


class Generator:
    def __init__(self, random, table, keys):
        self.random, self.table, self.keys = random, table, keys
        self.values = None

    def chance(self, probability):
        return self.random.random() < probability

    def pick(self, items):
        return self.random.choice(list(items))

    def some(self, items, most):
        return self.random.sample(list(items), self.random.randint(1, min(most, len(items))))

    def request(self, make, page_size=5000):
        self.values = [] if self.chance(0.4) else None
        text = make()
        return Request([(text, self.values)], page_size=page_size)

    def bind(self, literal, data):
        if self.values is None or self.chance(0.3):
            return literal
        self.values.append((literal, data))
        return "?"

    def number(self, number):
        return self.bind(str(number), struct.pack(">i", number))

    def term(self, of, nulls=0.0):
        if not self.chance(nulls):
            return self.bind(*of.value(self.random))
        if self.values is not None and self.chance(0.3):
            self.values.append(("unset", UNSET))
            return "?"
        return self.bind("null", None)

    def terms(self, of, nulls=0.0):
        return f"({', '.join([self.term(of, nulls) for _ in range(self.pick([0, 1, 2, 2, 3, 3]))])})"

    # Writes

    def partition(self, single):
        if not single and self.chance(0.1):
            return f"k IN ({', '.join(map(self.number, self.keys))})"
        return f"k = {self.number(self.keys[not single and self.chance(0.15)])}"

    def row(self, single, columns=None):
        where = [self.partition(single)]
        for name, of in list(self.table.clustering.items())[:columns]:
            is_list = self.chance(0.02 if single else 0.2)
            where.append(f"{name} IN {self.terms(of)}" if is_list else f"{name} = {self.term(of)}")
        return " AND ".join(where)

    def slice(self, name, of):
        operators = self.pick([["<"], [">"], ["<="], [">="], [">", "<="], [">=", "<"]])
        return " AND ".join([f"{name} {operator} {self.term(of)}" for operator in operators])

    def using(self, may_expire):
        if may_expire and self.chance(0.1):
            return f" USING TTL {self.number(self.pick([0, 1, 2]) * TTL_STEP)}"
        # See "lists with the same timestamp" in intended.py.
        has_lists = any(of.kind == "list" and not of.frozen for of in self.table.values.values())
        return f" USING TIMESTAMP {self.pick([1, 2, 3])}" if not has_lists and self.chance(0.12) else ""

    def assignment(self, name):
        of = self.table.values[name]
        if of.kind == "counter":
            return f"{name} = {name} {self.pick('+-')} {self.term(of, 0.03)}"
        operations = {
            "list": ["+", "+", "-", "prepend", "element"],
            "set": ["+", "-"],
            "map": ["+", "-", "element"],
            "pair": ["field", "field"],
        }
        match self.pick(["=", *([] if of.frozen else operations.get(of.kind, []))]):
            case "=":
                return f"{name} = {self.term(of, 0.15)}"
            case "prepend":
                return f"{name} = {self.term(of, 0.05)} + {name}"
            case "element":
                return f"{name}[{self.term(INT, 0.02)}] = {self.term(of.parts[-1], 0.15)}"
            case "field":
                index = self.pick([0, 1])
                return f"{name}.{FIELDS[index]} = {self.term(of.parts[index], 0.15)}"
            case operator:
                operand = SET if (of.kind, operator) == ("map", "-") else of
                return f"{name} = {name} {operator} {self.term(operand, 0.05)}"

    def part(self, name):
        """Returns a column or a part of it, and its type."""
        of = self.table.values[name]
        if of.kind in ("list", "map") and self.chance(0.4):
            return f"{name}[{self.term(INT, 0.02)}]", of.parts[-1]
        if of.kind == "pair" and self.chance(0.4):
            index = self.pick([0, 1])
            return f"{name}.{FIELDS[index]}", of.parts[index]
        return name, of

    def comparison(self, name):
        target, of = self.part(name)
        if target == name and of.kind in ("list", "set", "map") and self.chance(0.2):
            if of.kind == "map" and self.chance(0.5):
                return f"{name} CONTAINS KEY {self.term(of.parts[0], 0.05)}"
            return f"{name} CONTAINS {self.term(of.parts[-1], 0.05)}"
        operator = self.pick(["=", "=", "=", "!=", "!=", "!=", "IN", "IN", *ORDERINGS])
        if operator == "IN":
            return f"{target} IN {self.terms(of, 0.3)}"
        return f"{target} {operator} {self.term(of, 0.04 if operator in ORDERINGS else 0.35)}"

    def condition(self):
        if self.chance(0.25):
            return " IF EXISTS"
        names = [self.pick(self.table.values) for _ in range(self.pick([1, 1, 1, 2]))]
        return " IF " + " AND ".join(map(self.comparison, names))

    def key_columns(self, names):
        """Returns how many clustering columns to name: usually none if only static columns are written."""
        return 0 if all(name in self.table.statics for name in names) and self.chance(0.8) else None

    def insert(self, single, conditional):
        names = self.some(self.table.values, 3)
        keys = list(self.table.clustering)[: self.key_columns(names)]
        terms = [self.number(self.keys[not single and self.chance(0.15)])]
        terms += [self.term(self.table.columns[name], 0.1 * (name in names)) for name in keys + names]
        text = f"INSERT INTO {self.table.name} ({', '.join(['k', *keys, *names])}) VALUES ({', '.join(terms)})"
        return text + " IF NOT EXISTS" * conditional + self.using(True)

    def update(self, single, conditional):
        names = [self.pick(self.table.values) for _ in range(self.pick([1, 1, 2, 2, 3]))]
        using = "" if self.table is COUNTERS else self.using(True)
        text = f"UPDATE {self.table.name}{using} SET {', '.join(map(self.assignment, names))}"
        return f"{text} WHERE {self.row(single, self.key_columns(names))}{self.condition() if conditional else ''}"

    def delete(self, single, conditional):
        names = self.some(self.table.values, 2) if self.chance(0.4) else []
        text = f"DELETE {', '.join([self.part(name)[0] for name in names])} FROM {self.table.name}{self.using(False)}"
        clustering = list(self.table.clustering.items())
        if names or not clustering or self.chance(0.8 if conditional else 0.4):
            where = self.row(single, self.key_columns(names) if names else None)
        else:
            prefix = self.random.randrange(len(clustering))
            where = self.row(single, prefix)
            where += f" AND {self.slice(*clustering[prefix])}" if self.chance(0.6) else ""
        return f"{text} WHERE {where}{self.condition() if conditional else ''}"

    def write(self, single, conditional):
        if self.table is COUNTERS:
            return self.update(False, False)
        return self.pick([self.insert] * 3 + [self.update] * 4 + [self.delete] * 2)(single, conditional)

    def change(self):
        """Returns a plain or conditional statement or batch."""
        conditional = self.table is not COUNTERS and self.chance(0.4)
        if self.chance(0.6):
            return self.request(lambda: self.write(conditional, conditional))
        kind = 2 if self.table is COUNTERS else self.pick([0, 1])
        conditions = [conditional] + [conditional and self.chance(0.25) for _ in range(self.pick([1, 2, 3]))]
        self.random.shuffle(conditions)

        def text():
            writes = "; ".join([self.write(conditional, condition) for condition in conditions])
            return f"BEGIN {BATCH_KINDS[kind]} BATCH {writes}; APPLY BATCH"

        if self.chance(0.7):
            return self.request(text)
        statements = []
        for condition in conditions:
            self.values = []
            statements.append((self.write(conditional, condition), self.values))
        return Request(statements, batch_kind=kind)

    def contents(self):
        simple = [name for name, of in self.table.values.items() if of.frozen or not of.parts]
        times = [f"{function}({name})" for name in simple for function in ("ttl", "writetime")]
        selection = ", ".join([*self.table.columns, *([] if self.table is COUNTERS else times)])
        return Request([(f"SELECT {selection} FROM {self.table.name} WHERE k IN {self.keys}", None)])

    # Reads

    def relation(self, name):
        of = self.table.columns[name]
        if of.kind in ("list", "set", "map") and (not of.frozen or self.chance(0.3)):
            if of.kind == "map" and self.chance(0.6):
                if self.chance(0.5):
                    return f"{name} CONTAINS KEY {self.term(of.parts[0])}"
                return f"{name}[{self.term(of.parts[0])}] = {self.term(of.parts[1])}"
            return f"{name} CONTAINS {self.term(of.parts[-1])}"
        if self.chance(0.55):
            return f"{name} = {self.term(of, 0.01)}"
        return f"{name} IN {self.terms(of)}" if self.chance(0.35) else self.slice(name, of)

    def selector(self):
        name = self.pick(self.table.columns)
        of = self.table.columns[name]
        choices = [name, name, f"toJson({name})", f"{name} AS other"]
        if not of.parts and self.table in TYPED:
            choices += [f"CAST({name} AS {self.pick(SCALARS)})", f"CAST({name} AS text)"]
            choices += [f"{name} {self.pick('+-*/%')} {name}", f"-{name}"] if "int" in of.kind else []
        if of.kind in ("set", "map"):
            choices += [f"{name}[1]", f"{name}[1..2]", f"{name}[..0]"]
        if of.kind in ("list", "set"):
            choices += [f"collection_{self.pick(['count', 'min', 'max'])}({name})"]
        return self.pick(choices + [f"{name}.x"] * (of.kind == "pair"))

    def aggregate(self):
        name = self.pick(self.table.columns)
        return self.pick(["count(*)", f"{self.pick(['count', 'min', 'max', 'sum', 'avg'])}({name})"])

    def selection(self):
        if self.chance(0.08):
            return "DISTINCT " + ", ".join([*self.table.partition, *list(self.table.statics)[: self.pick([0, 1])]])
        prefix = "JSON " * self.chance(0.1)
        if self.chance(0.4):
            return prefix + "*"
        make = self.aggregate if self.chance(0.25) else self.selector
        return prefix + ", ".join([make() for _ in range(self.pick([1, 2, 3]))])

    def where(self):
        table, relations = self.table, []
        if table not in SEARCHED:
            relations.append(self.partition(False))
        elif self.chance(0.55):
            relations += [self.relation(name) if self.chance(0.3) else f"{name} = 1" for name in table.partition]
        elif self.chance(0.3):
            relations.append(self.pick(["token(k, j) > 0", "token(k, j) <= token(1, 1)", "j = 1", "k = 2"]))
        if list(table.clustering) == ["c", "d"] and self.chance(0.12):
            bound = Type("tuple", tuple(table.clustering.values()))
            terms = ", ".join(map(self.term, bound.parts))
            operator = self.pick(["=", "IN", *ORDERINGS])
            relations.append(f"(c, d) IN (({terms}))" if operator == "IN" else f"(c, d) {operator} ({terms})")
        else:
            relations += [self.relation(name) for name in table.clustering if self.chance(0.3)]
        if self.chance(0.55 if table in SEARCHED else 0.2):
            relations += map(self.relation, self.some(table.values, self.pick([1, 2])))
        return " WHERE " + " AND ".join(relations) if relations else ""

    def select(self):
        table = self.table
        text = f"SELECT {self.selection()} FROM {table.name}{self.where()}"
        if self.chance(0.1):
            key = [*table.partition, *table.clustering]
            text += f" GROUP BY {', '.join(key[: self.random.randint(len(table.partition), len(key))])}"
        if table.clustering and self.chance(0.15):
            names = self.pick([["c"], ["c"], list(table.clustering), ["c", "c"]])
            text += " ORDER BY " + ", ".join([f"{name} {self.pick(['ASC', 'DESC'])}" for name in names])
        text += f" PER PARTITION LIMIT {self.number(self.pick([1, 2]))}" if self.chance(0.1) else ""
        text += f" LIMIT {self.number(self.pick([1, 2, 5]))}" if self.chance(0.2) else ""
        return text + " ALLOW FILTERING" * self.chance(0.5)

    def read(self):
        sizes = [7, 30, 5000] if self.table in SEARCHED else [1, 2, 5000]
        return self.request(self.select, self.pick(sizes))


def searched_rows():
    """Returns the statements that fill the searched tables."""
    for table in SEARCHED:
        generator = Generator(Random(0), table, ())
        for _ in range(70):
            names = [name for name in table.columns if name not in table.values or generator.chance(0.8)]
            terms = [generator.term(table.columns[name]) for name in names]
            yield f"INSERT INTO {table.name} ({', '.join(names)}) VALUES ({', '.join(terms)})"
        yield f"INSERT INTO {table.name} (k, j, s) VALUES (4, 1, 1)"


def with_control(request, table):
    """Returns a query on the table without indexes that must return the same rows, and then the request."""
    ((text, values),) = request.statements
    control = text.replace(f"FROM {table.name}", "FROM unindexed").removesuffix(" ALLOW FILTERING") + " ALLOW FILTERING"
    return replace(request, statements=[(control, values)]), replace(request, has_control=True)


def setup():
    return [*schema(), *searched_rows()]


def episode(random, number):
    table = random.choice(random.choice([WRITTEN] * 5 + [TYPED] * 2 + [SEARCHED] * 3 + [[COUNTERS]]))
    generator = Generator(random, table, (2 * number, 2 * number + 1))
    if table in SEARCHED:
        reads = [generator.read() for _ in range(15)]
        return (
            reads if table.name == "unindexed" else [request for read in reads for request in with_control(read, table)]
        )
    requests = []
    for _ in range(10):
        requests += [generator.change(), generator.contents()]
        requests += [generator.read()] if generator.chance(0.5) else []
    return requests
