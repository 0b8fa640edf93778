"""Changes the schema of a table that has rows, and reads and writes it after each change."""

from statements import TTL_STEP, Generator, plain
from tables import KEYSPACE, Table
from values import INT, LIST, MAP, SCALARS, SET, TEXT, Type, frozen
from views import view_built

TYPES = [*map(Type, SCALARS), SET, MAP, frozen(LIST), frozen(SET)]
OPTIONS = [
    f"default_time_to_live = {TTL_STEP}",
    "default_time_to_live = 0",
    "default_time_to_live = -1",
    "gc_grace_seconds = 3600",
    "comment = 'changed'",
    "bloom_filter_fp_chance = 2",
    "CLUSTERING ORDER BY (c DESC)",
    "unknown = 1",
]


def setup():
    return []


class Changes(Generator):
    def alter(self, clause):
        return plain(f"ALTER TABLE {self.table.name} {clause}")

    def add(self):
        name = f"a{self.random.randrange(10**6)}"
        of = self.pick(TYPES)
        is_static = self.chance(0.25)
        (self.table.statics if is_static else self.table.regulars)[name] = of
        return [self.alter(f"ADD {name} {of}{' static' * is_static}")]

    def add_again(self):
        """Drops a column and adds it with any type. That may fail, so later statements leave the column alone."""
        name = self.pick(self.table.values)
        old = self.table.statics.pop(name, None) or self.table.regulars.pop(name)
        new = self.pick([old, Type("blob"), Type("varint"), TEXT, self.pick(TYPES)])
        return [
            self.alter(f"DROP {name}"),
            self.alter(f"ADD {name} {new}{' static' * self.chance(0.15)}"),
            plain(f"UPDATE {self.table.name} SET {name} = {new.value(self.random)[0]} WHERE k = 0 AND c = 1"),
            *self.add(),
        ]

    def rename(self):
        old = self.pick(["k", "c", self.pick(self.table.values)])
        return [self.alter(f"RENAME {old} TO renamed"), self.everything(), self.alter(f"RENAME renamed TO {old}")]

    def option(self):
        return [self.alter(f"WITH {self.pick(OPTIONS)}")]

    def without_effect(self):
        name = self.pick(self.table.columns)
        clauses = [f"ADD {name} int", f"ADD IF NOT EXISTS {name} int", f"ALTER {name} TYPE blob", "ADD n counter"]
        clauses += ["DROP c", "DROP none", "DROP IF EXISTS none", f"RENAME c TO {name}", "RENAME IF EXISTS none TO x"]
        clauses += ["ADD (x int, x text)", "ADD x list<list<int>>", "ADD x set<duration>", "ADD x none"]
        return [self.alter(clause) for clause in self.some(clauses, 5)]

    def user_type(self):
        name = self.table.name
        change = self.pick(["ADD y text", "ADD IF NOT EXISTS y int", "RENAME x TO z", f"ADD own frozen<{name}>"])
        value = self.pick(["{x: 2}", "{y: 'a'}", "{z: 3}"])
        return [
            plain(f"ALTER TYPE {name} {change}"),
            plain(f"UPDATE {name} SET u = {value} WHERE k = 2 AND c = 1"),
            plain(f"SELECT JSON u, fu FROM {name} WHERE k = 2"),
            plain(f"DROP TYPE {name}"),
        ]

    def index(self):
        name = self.table.name
        built = f"SELECT index_name FROM system.\"IndexInfo\" WHERE table_name = '{KEYSPACE}' AND index_name = '{name}'"
        return [
            plain(f"CREATE INDEX {name} ON {name} (i)"),
            plain(built, awaits_row=True),
            plain(f"SELECT k, c FROM {name} WHERE i = 1", awaits_row=True),
            self.alter("DROP i"),
            plain(f"DROP INDEX {name}"),
            plain(f"SELECT k, c FROM {name} WHERE i = 1"),
        ]

    def view(self):
        view = f"{self.table.name}_view"
        query = f"SELECT * FROM {self.table.name} WHERE k IS NOT NULL AND c IS NOT NULL"
        return [
            plain(f"CREATE MATERIALIZED VIEW {view} AS {query} PRIMARY KEY (c, k)"),
            view_built(view),
            self.alter("ADD later int"),
            self.alter(self.pick(["DROP i", "WITH gc_grace_seconds = 0"])),
            plain(self.pick([f"DROP TABLE {self.table.name}", f"DROP TABLE {view}", f"TRUNCATE {view}"])),
            plain(f"SELECT * FROM {view}"),
            plain(f"DROP MATERIALIZED VIEW {view}"),
        ]

    def everything(self):
        return plain(f"SELECT * FROM {self.table.name}")

    def using(self, may_expire):
        # Cassandra hides writes that are older than the drop of their column.
        clause = super().using(may_expire)
        return "" if "TIMESTAMP" in clause else clause


def episode(random, number):
    name = f"changed_{number}"
    table = Table(name, {"c": INT}, {}, {"v": random.choice(TYPES), "w": random.choice(TYPES)})
    changes = Changes(random, table, (0, 1))
    where = f"WHERE keyspace_name = '{KEYSPACE}' AND table_name = '{name}'"
    requests = [
        plain(f"CREATE TYPE {name} (x int)"),
        plain(table.create().replace("PRIMARY", f"i int, u {name}, fu frozen<{name}>, PRIMARY")),
        plain(f"INSERT INTO {name} (k, c, i, u, fu) VALUES (2, 0, 1, {{x: 1}}, {{x: 1}})"),
        *(changes.request(lambda: changes.insert(False, False)) for _ in range(5)),
        *(changes.view() if changes.chance(0.3) else []),
    ]
    steps = [changes.add, changes.add_again, changes.add_again, changes.rename, changes.option]
    for step in random.sample([*steps, changes.without_effect, changes.user_type, changes.index], 5):
        requests += [*step(), changes.everything(), plain(f"SELECT * FROM system_schema.columns {where}")]
        for _ in range(3):
            requests += [changes.change(), changes.contents(), changes.read()]
    requests.append(plain(f"SELECT column_name, kind, type FROM system_schema.dropped_columns {where}"))
    if changes.chance(0.2):
        requests += [plain(f"TRUNCATE {name}"), changes.everything()]
    return [*requests, plain(f"DROP TABLE {name}"), changes.everything(), plain(f"DROP TYPE {name}")]
