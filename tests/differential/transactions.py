"""Generates transactions, and some plain writes to the same tables. An episode uses a few partitions of its own.

It avoids the differences that docs/reference/cassandra.md lists under "Transactions", and these internal errors of
Cassandra, some of which block the transaction's partitions for good:

- A reference to a missing list element, except in a comparison.
- An unset value for a list, or in an assignment that reads the row.
- A marker for a map key whose value is a reference.
"""

import re
from dataclasses import dataclass
from decimal import Decimal

from cassandra.query import UNSET_VALUE

SETUP = [
    "CREATE TYPE pair (x int, y text)",
    (
        "CREATE TABLE a (id int PRIMARY KEY, v int, b bigint, d double, e decimal, t text, l list<int>, s set<int>, "
        "m map<text, int>, u pair, f frozen<list<int>>) WITH transactional_mode = 'full'"
    ),
    (
        "CREATE TABLE w (id int, c int, z int STATIC, v int, t text, l list<int>, PRIMARY KEY (id, c)) "
        "WITH CLUSTERING ORDER BY (c DESC) AND transactional_mode = 'mixed_reads'"
    ),
    "CREATE TABLE off (id int PRIMARY KEY, v int)",
]
COLUMNS = {
    "a": {"v": "int", "b": "bigint", "d": "double", "e": "decimal", "t": "text"}
    | {"l": "list", "s": "set", "m": "map", "u": "pair", "f": "frozen"},
    "w": {"z": "int", "v": "int", "t": "text", "l": "list"},
}
KEYS = {"a": ["id"], "w": ["id", "c"]}
NUMBERS = ("int", "bigint", "double", "decimal")
PARTITIONS, ROWS = 3, 3
COMPARISONS = ["=", "!=", "!=", "<", "<=", ">", ">="]

# Parts of transactions that both servers reject.
INVALID = [
    "SELECT * FROM w;",
    "SELECT * FROM off WHERE id = 0;",
    "UPDATE off SET v = 1 WHERE id = 0;",
    "SELECT count(*) FROM w WHERE id = 0;",
    "SELECT * FROM w WHERE id = 0 ORDER BY c ASC;",
    "SELECT * FROM w WHERE id = 0 GROUP BY id;",
    "SELECT v FROM a WHERE id IN (0, 1) LIMIT 1;",
    "SELECT r;",
    "SELECT r.other;",
    "SELECT other.v;",
    "",
    "LET r = (SELECT * FROM a WHERE id = 1); SELECT r.v;",
    "LET q = (SELECT v FROM a WHERE id = 1); SELECT q.t;",
    "LET q = (SELECT * FROM w WHERE id = 1); SELECT q.v;",
    "LET q = (SELECT * FROM w WHERE id = 1 LIMIT 2); SELECT q.v;",
    "LET q = (SELECT * FROM a WHERE id IN (0, 1)); SELECT q.v;",
    "LET q = (SELECT * FROM w WHERE id = 1 ORDER BY c ASC LIMIT 1); SELECT q.v;",
    "UPDATE a SET v = 1 WHERE id = 0 IF v = 1;",
    "INSERT INTO a (id) VALUES (0) IF NOT EXISTS;",
    "UPDATE a USING TIMESTAMP 1 SET v = 1 WHERE id = 0;",
    "UPDATE a SET v = 1 WHERE id = r.v;",
    "UPDATE a SET v = 1 WHERE id = 0",
    "UPDATE a SET v = r.b WHERE id = 0;",
    "UPDATE a SET b += r.v WHERE id = 0;",
    "UPDATE a SET t -= 'a' WHERE id = 0;",
    "UPDATE a SET f += [1] WHERE id = 0;",
    "UPDATE a SET v = 1 + v WHERE id = 0;",
    "INSERT INTO w (id, c) VALUES (0, r.v);",
    "IF r.v = 'a' THEN DELETE FROM a WHERE id = 0; END IF",
    "IF r.v IN (1, 2) THEN DELETE FROM a WHERE id = 0; END IF",
    "IF r.v = 1 OR r.v = 2 THEN DELETE FROM a WHERE id = 0; END IF",
    "IF r.v = 1 THEN DELETE FROM a WHERE id = 0; END IF DELETE FROM a WHERE id = 1;",
]


@dataclass
class Request:
    text: str
    # None if the statement is not prepared.
    values: list | None

    def __str__(self):
        shown = ["unset" if value is UNSET_VALUE else value for value in self.values or []]
        return self.text if self.values is None else f"{self.text} {shown}"


def literal(kind, value):
    if value is None:
        return "null"
    if kind == "pair":
        return f"{{x: {value[0]}, y: {value[1]!r}}}"
    return str(value) if kind == "decimal" else repr(value)


class Builder:
    """Builds one statement."""

    def __init__(self, random, episode):
        self.random = random
        self.ids = range(episode * PARTITIONS, (episode + 1) * PARTITIONS)
        self.is_prepared = random.random() < 0.5
        self.values = []
        # The name of each LET, and the references with their types.
        self.rows, self.references, self.list_elements = [], [], []
        # The cells that are written, and those among them that no other statement may write.
        self.written, self.exclusive = set(), set()

    def chance(self, probability):
        return self.random.random() < probability

    def some(self, items, most):
        items = list(items)
        return self.random.sample(items, self.random.randint(1, min(most, len(items))))

    def request(self, text):
        """Replaces the placeholders of `term` with markers."""
        values = [self.values[int(index)] for index in re.findall(r"#(\d+)#", text)]
        return Request(re.sub(r"#\d+#", "?", text), values if self.is_prepared else None)

    def term(self, kind, value):
        if self.is_prepared and self.chance(0.8):
            self.values.append(value)
            return f"#{len(self.values) - 1}#"
        return literal(kind, value)

    def value(self, kind):
        random = self.random
        match kind:
            case "int" | "bigint":
                return random.randint(-2, 4)
            case "double":
                return random.randint(-4, 8) / 2
            case "decimal":
                return Decimal(random.choice(["1", "0.5", "-2.25", "1.0"]))
            case "text":
                return random.choice(["", "a", "b", "ab", "é"])
            case "list" | "frozen":
                return [self.value("int") for _ in range(random.randint(1, 3))]
            case "set":
                return set(self.value("list"))
            case "map":
                return {key: self.value("int") for key in self.some("abc", 2)}
            case "keys":
                return set(self.some("abc", 2))
            case "pair":
                return self.value("int"), self.value("text")

    def constant(self, kind):
        return self.term(kind, self.value(kind))

    def source(self, kind, may_refer=True, may_be_unset=True):
        """Returns a value to write, and whether it is a reference or unset."""
        references = [text for text, own in self.references if own == kind]
        if references and may_refer and self.chance(0.35):
            return self.random.choice(references), True
        if self.is_prepared and may_be_unset and kind != "list" and self.chance(0.03):
            self.values.append(UNSET_VALUE)
            return f"#{len(self.values) - 1}#", True
        return self.term(kind, None) if self.chance(0.05) else self.constant(kind), False

    def restriction(self, column, values):
        terms = [self.term("int", value) for value in values]
        return f"{column} = {terms[0]}" if len(terms) == 1 else f"{column} IN ({', '.join(terms)})"

    def slice(self):
        return f"c {self.random.choice(['<', '<=', '>', '>='])} {self.term('int', self.random.randrange(ROWS))}"

    def let(self):
        name, table = f"r{len(self.rows)}", self.random.choice("aaw")
        columns = COLUMNS[table] | dict.fromkeys(KEYS[table], "int")
        selected = list(columns) if self.chance(0.7) else self.some(columns, 3)
        where = self.restriction("id", [self.random.choice(self.ids)])
        if table == "w":
            row = self.restriction("c", [self.random.randrange(ROWS)])
            where += self.random.choice([f" AND {row}", f" AND {row}", " LIMIT 1", f" AND {self.slice()} LIMIT 1"])
        self.rows.append(name)
        for column in selected:
            self.references.append((f"{name}.{column}", columns[column]))
            parts = {"map": f"['{self.random.choice('abc')}']", "pair": ".x"}
            if columns[column] in ("list", "frozen"):
                self.list_elements.append((f"{name}.{column}[{self.random.randrange(3)}]", "int"))
            if columns[column] in parts:
                self.references.append((f"{name}.{column}{parts[columns[column]]}", "int"))
        selection = "*" if len(selected) == len(columns) else ", ".join(selected)
        return f"LET {name} = (SELECT {selection} FROM {table} WHERE {where});"

    def select(self):
        if self.references and self.chance(0.5):
            return f"SELECT {', '.join(text for text, _ in self.some(self.references, 5))};"
        table, ids = self.random.choice("aw"), self.some(self.ids, 2)
        items = [*KEYS[table], *COLUMNS[table], "v + 1", "ttl(v)", "t AS other"]
        selection = "*" if self.chance(0.6) else ", ".join(self.some(items, 4))
        endings = [""]
        if table == "w":
            endings += [f" AND {self.slice()}", f" AND {self.restriction('c', self.some(range(ROWS), 2))}"]
            endings += [" PER PARTITION LIMIT 1", f" LIMIT {self.term('int', 2)}"]
            endings += [f" AND v > {self.constant('int')} ALLOW FILTERING"]
        return f"SELECT {selection} FROM {table} WHERE {self.restriction('id', ids)}{self.random.choice(endings)};"

    def condition(self):
        if self.chance(0.45):
            subject = self.random.choice([self.random.choice(self.references)[0], self.random.choice(self.rows)])
            return f"{subject} IS {self.random.choice(['', 'NOT ', 'NOT '])}NULL"
        reference, kind = self.random.choice(self.references + self.list_elements)
        operands = [reference, self.constant(kind)]
        self.random.shuffle(operands)
        return f" {self.random.choice(COMPARISONS)} ".join(operands)

    def assignment(self, column, kind, may_read):
        """Returns an assignment, and whether its value is computed or unset. A null operand counts as unset."""
        forms = [(f"{column} = {{}}", kind)] * 2
        adds, subtracts = (
            (self.random.choice([f"{column} {sign}= {{}}", f"{column} = {column} {sign} {{}}"]), kind) for sign in "+-"
        )
        if kind in NUMBERS and may_read:
            forms += [adds, subtracts]
        elif kind == "text" and may_read:
            forms += [adds]
        elif kind == "list":
            forms += [adds, adds, (f"{column} = {self.constant(kind)} + {column}", kind)]
            forms += [subtracts, (f"{column}[{self.term('int', 0)}] = {{}}", "int")] * may_read
        elif kind == "set":
            forms += [adds, subtracts]
        elif kind == "map":
            key = self.term("text", self.random.choice("abc"))
            forms += [adds, (subtracts[0], "keys"), (f"{column}[{key}] = {{}}", "int")]
        elif kind == "pair":
            forms += [(f"{column}.x = {{}}", "int"), (f"{column}.y = {{}}", "text")]
        form, operand = self.random.choice(forms)
        is_short = not re.search(r"#|= \w", form)
        value, is_special = self.source(operand, may_refer=is_short, may_be_unset=form == forms[0][0])
        is_null = self.values[-1] is None if value.startswith("#") else value == "null"
        is_special |= is_null and form in (adds[0], subtracts[0])
        return form.format(value), is_special or form != forms[0][0] and kind in (*NUMBERS, "text")

    def claims(self, table, ids, rows, columns):
        """Records writes, unless the servers would disagree on whether two statements conflict.

        `columns` tells for each column whether its value is computed or unset. The servers differ on those and lists.
        """
        cells = {
            (table, partition, None if column == "z" else row, column): is_computed or column == "l"
            for partition in ids
            for row in rows
            for column, is_computed in columns.items()
        }
        if any(cell in self.exclusive or is_exclusive and cell in self.written for cell, is_exclusive in cells.items()):
            return False
        self.written |= set(cells)
        self.exclusive |= {cell for cell, is_exclusive in cells.items() if is_exclusive}
        return True

    def write(self, in_transaction):
        """Returns an INSERT, UPDATE or DELETE, or an empty text."""
        random = self.random
        table, verb = random.choice("aaw"), random.choice(["INSERT"] * 3 + ["UPDATE"] * 6 + ["DELETE"] * 2)
        is_list = verb != "INSERT" and self.chance(0.2)
        ids = self.some(self.ids, 2 if is_list else 1)
        rows = self.some(range(ROWS), 2 if is_list else 1) if table == "w" else [0]
        columns = self.some(COLUMNS[table], 6 if verb == "INSERT" else 3)
        has_row = table == "w" and columns != ["z"]
        where = self.restriction("id", ids) + (f" AND {self.restriction('c', rows)}" if has_row else "")
        if verb == "DELETE" and self.chance(0.5):
            rest = ["", f" AND {self.slice()}", f" AND {self.restriction('c', rows)}"] if table == "w" else [""]
            return f"DELETE FROM {table} WHERE {self.restriction('id', ids)}{random.choice(rest)};"
        if verb == "DELETE":
            parts = [(f"m['{random.choice('abc')}']" if column == "m" else column, False) for column in columns]
            text = f"DELETE {', '.join(part for part, _ in parts)} FROM {table} WHERE {where};"
        elif verb == "INSERT":
            parts = [self.source(COLUMNS[table][column]) for column in columns]
            keys = {"id": ids[0]} | ({"c": rows[0]} if has_row else {})
            values = [self.term("int", key) for key in keys.values()] + [part for part, _ in parts]
            text = f"INSERT INTO {table} ({', '.join([*keys, *columns])}) VALUES ({', '.join(values)});"
        else:
            may_read = in_transaction and len(ids) == len(rows) == 1
            parts = [self.assignment(column, COLUMNS[table][column], may_read and column != "z") for column in columns]
            text = f"UPDATE {table} SET {', '.join(part for part, _ in parts)} WHERE {where};"
        computed = {column: is_computed for column, (_, is_computed) in zip(columns, parts, strict=True)}
        return text if self.claims(table, ids, rows, computed) else ""

    def transaction(self):
        if self.chance(0.02):
            body = f"LET r = (SELECT * FROM a WHERE id = 0); {self.random.choice(INVALID)}"
            return self.request(f"BEGIN TRANSACTION {body} COMMIT TRANSACTION")
        parts = [self.let() for _ in range(self.random.choice([0, 1, 1, 2, 3]))]
        writes = [self.write(True) for _ in range(self.random.choice([0, 1, 1, 2, 2, 3, 4]))]
        if not writes or self.chance(0.7):
            parts.append(self.select())
        if writes and self.rows and self.chance(0.6):
            conditions = " AND ".join(self.condition() for _ in range(self.random.choice([1, 1, 1, 2])))
            writes = [f"IF {conditions} THEN", *writes, "END IF"]
        return self.request(" ".join(filter(None, ["BEGIN TRANSACTION", *parts, *writes, "COMMIT TRANSACTION"])))

    def filling(self):
        """Returns a batch that fills most rows of the episode, so that few values start as null."""
        inserts = []
        for table, columns in COLUMNS.items():
            keys = [(key, row) for key in self.ids[1:] for row in (range(ROWS) if table == "w" else [0])]
            for key in keys:
                values = [*map(str, key[: len(KEYS[table])]), *map(self.constant, columns.values())]
                inserts.append(
                    f"INSERT INTO {table} ({', '.join([*KEYS[table], *columns])}) VALUES ({', '.join(values)});"
                )
        return self.request(f"BEGIN BATCH {' '.join(inserts)} APPLY BATCH")

    def plain(self):
        if self.chance(0.5):
            return self.request(self.write(False))
        return self.request(f"BEGIN BATCH {' '.join(self.write(False) for _ in range(3))} APPLY BATCH")


def state_queries(episode):
    """Returns the queries for all rows of an episode."""
    ids = ", ".join(str(episode * PARTITIONS + offset) for offset in range(PARTITIONS))
    return [Request(f"SELECT * FROM {table} WHERE id IN ({ids})", None) for table in COLUMNS]
