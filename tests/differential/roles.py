"""Sends every kind of statement as an ordinary role, while its direct and inherited permissions change."""

import base64

from statements import Request, plain
from tables import KEYSPACE, REPLICATION
from views import view_built

PASSWORD = "differential"
# The password's hash at bcrypt's lowest cost.
HASH = "$2a$04$Ei7n5AQmBghuGF1fRMFjgux1Legy735CoyizjAGl45O//IS/zIe72"
# Each server replaces this placeholder with a function `f` that returns its first argument, an int.
BODY = "<body>"
JAVA_BODY = "java AS 'return a;'"
MODULE = (
    b"\0asm\1\0\0\0"
    b"\1\x0c\2\x60\1\x7f\1\x7f\x60\2\x7f\x7f\1\x7e"  # Types: i32 -> i32, and (i32, i32) -> i64.
    b"\3\3\2\0\1"  # One function of each type.
    b"\5\3\1\0\1"  # One page of memory.
    b"\7\x16\3\6memory\2\0\5alloc\0\0\1f\0\1"  # Exports.
    b"\x0a\x0b\2\4\0\x41\0\x0b\4\0\x42\x08\x0b"  # `alloc` returns address 0, and `f` the 8 bytes there.
)
WASM_BODY = f"wasm AS '{base64.b64encode(MODULE).decode()}'"
RETURNS = f"RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE {BODY}"
VIEW = "AS SELECT * FROM viewed WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)"
PARENTS = ["ALL KEYSPACES", f"KEYSPACE {KEYSPACE}", f"ALL TABLES IN KEYSPACE {KEYSPACE}"]

# In these statements, # stands for the number of the episode. The role `actor#` sends them, and may be a member of
# `team#`, which is a member of `division#`.
WRITES = [
    "INSERT INTO open (k, v, l) VALUES (#, 1, [1, 2])",
    'INSERT INTO open JSON \'{"k": #, "v": 2}\'',
    "INSERT INTO open (k) VALUES (#) IF NOT EXISTS",
    "INSERT INTO open JSON '{\"k\": #}' IF NOT EXISTS",
    "UPDATE open SET l = l - [1] WHERE k = #",
    "UPDATE open SET v = 3 WHERE k = # IF v > 1",
    "UPDATE open SET v = 4 WHERE k = # IF EXISTS",
    "DELETE FROM open WHERE k = #",
    "DELETE v FROM open WHERE k = # IF EXISTS",
    "DELETE FROM open WHERE k = # IF l[0] = 2",
]
DATA = [
    *WRITES,
    "SELECT * FROM open WHERE k = #",
    "SELECT count(*) FROM open WHERE k = #",
    "SELECT * FROM masked",
    "SELECT JSON * FROM masked",
    "SELECT max(v), to_json(w) FROM masked",
    "SELECT k FROM masked WHERE v = 7 ALLOW FILTERING",
    "INSERT INTO masked (k) VALUES (1) IF NOT EXISTS",
    "UPDATE masked SET v = 7 WHERE k = 1 IF v = 7",
    "UPDATE masked SET v = 7 WHERE k = 1 IF w = 'guess'",
    "BEGIN BATCH DELETE FROM masked WHERE k = 2; DELETE FROM open WHERE k = # APPLY BATCH",
    "SELECT * FROM by_v",
    "DELETE FROM viewed WHERE k = 2",
    "UPDATE counted SET n = n + 1 WHERE k = #",
    "SELECT * FROM counted WHERE k = #",
    "TRUNCATE emptied",
]
SCHEMA = [
    f"CREATE KEYSPACE space# WITH {REPLICATION}",
    f"ALTER KEYSPACE {KEYSPACE} WITH durable_writes = false",
    "DROP KEYSPACE IF EXISTS space#",
    "CREATE TABLE own# (k int PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS open (k int PRIMARY KEY)",
    "SELECT * FROM own#",
    "ALTER TABLE open ADD IF NOT EXISTS v int",
    "ALTER TABLE open ALTER v DROP MASKED",
    "ALTER TABLE IF EXISTS own# ADD v int",
    "DROP TABLE own#",
    "DROP TABLE IF EXISTS own#",
    "CREATE TYPE IF NOT EXISTS type# (a int)",
    "ALTER TYPE type# ADD b int",
    "DROP TYPE IF EXISTS type#",
    "CREATE INDEX IF NOT EXISTS index# ON emptied (v)",
    "DROP INDEX IF EXISTS index#",
    "DROP INDEX index#",
    f"CREATE MATERIALIZED VIEW IF NOT EXISTS view# {VIEW}",
    "ALTER MATERIALIZED VIEW by_v WITH comment = ''",
    "ALTER MATERIALIZED VIEW IF EXISTS view# WITH comment = ''",
    "DROP MATERIALIZED VIEW IF EXISTS view#",
    "DESCRIBE TYPE type#",
    f"USE {KEYSPACE}",
    "LIST ALL PERMISSIONS OF actor#",
]
FUNCTIONS = [
    "SELECT f(v, 1) FROM masked",
    "SELECT first(v) FROM masked",
    "SELECT k FROM masked WHERE k = f(1, 2)",
    "INSERT INTO open (k, v) VALUES (#, f(1, 2))",
    "UPDATE open SET v = 1 WHERE k = # IF v = f(1, 2)",
    f"CREATE OR REPLACE FUNCTION f (a int) {RETURNS}",
    "DROP FUNCTION IF EXISTS f (int)",
    "CREATE OR REPLACE AGGREGATE fold# (int) SFUNC f STYPE int INITCOND 0",
    "DROP AGGREGATE IF EXISTS fold#",
    f"GRANT EXECUTE ON FUNCTION {KEYSPACE}.f(int, int) TO other#",
    "LIST ALL PERMISSIONS OF actor#",
]
ROLES = [
    "CREATE ROLE new#",
    "CREATE ROLE IF NOT EXISTS other#",
    "CREATE ROLE new# WITH SUPERUSER = true",
    "CREATE USER IF NOT EXISTS new# NOSUPERUSER",
    "ALTER ROLE other# WITH LOGIN = true",
    "ALTER ROLE other# WITH SUPERUSER = true",
    "ALTER ROLE actor# WITH LOGIN = true",
    f"ALTER ROLE actor# WITH HASHED PASSWORD = '{HASH}'",
    "ALTER ROLE IF EXISTS new# WITH LOGIN = false",
    "DROP ROLE new#",
    "DROP ROLE IF EXISTS new#",
    "DROP ROLE actor#",
    "GRANT other# TO actor#",
    "REVOKE other# FROM actor#",
    "GRANT actor# TO other#",
    "GRANT ALTER ON ROLE other# TO team#",
    "LIST ROLES OF actor#",
    "LIST ROLES OF team# NORECURSIVE",
    "LIST ROLES OF other#",
    "LIST ALL PERMISSIONS OF actor# NORECURSIVE",
    "LIST ALL PERMISSIONS OF other#",
    "LIST ALL PERMISSIONS ON ROLE other#",
]
GRANTS = [
    *(f"GRANT {name} ON {on} TO other#" for name in ("SELECT", "ALL") for on in ("open", *PARENTS)),
    "GRANT SELECT, MODIFY ON open TO other#",
    "GRANT CREATE, SELECT ON open TO other#",
    "REVOKE SELECT ON open FROM other#",
    "REVOKE ALL ON open FROM team#",
    "LIST SELECT ON open OF actor#",
    "LIST ALL ON open OF actor# NORECURSIVE",
    "LIST ALL OF team#",
    "SELECT * FROM open WHERE k = #",
]
SYSTEM = [
    "SELECT key FROM system.local",
    "SELECT peer FROM system.peers",
    "SELECT peer FROM system.peers_v2",
    *(
        f"SELECT count(*) FROM {table} WHERE keyspace_name = 'none'"
        for table in (
            "system.size_estimates",
            "system.table_estimates",
            "system.built_views",
            "system_schema.columns",
            "system_schema.column_masks",
            "system_virtual_schema.tables",
            "system_distributed.view_build_status",
        )
    ),
    "SELECT * FROM system_traces.sessions WHERE session_id = now()",
    "SELECT * FROM system_traces.events WHERE session_id = now()",
    "SELECT * FROM system.prepared_statements WHERE prepared_id = 0x00",
    "SELECT name FROM system_views.settings WHERE name = 'none'",
    "SELECT role FROM system_auth.roles WHERE role = 'none'",
    "DROP TABLE system.none",
]
# The statements of an episode, and the permissions and resources that are granted in it.
TOPICS = [
    (DATA, ["SELECT", "MODIFY"], ["open", "open", "masked", "viewed", "by_v", "counted", "emptied", *PARENTS]),
    (DATA, ["SELECT", "MODIFY", "UNMASK", "SELECT_MASKED", "ALL"], ["masked", "viewed", *PARENTS]),
    (WRITES, ["SELECT", "MODIFY", "MODIFY", "UNMASK"], ["open", *PARENTS]),
    (SCHEMA, ["CREATE", "ALTER", "DROP", "MODIFY"], ["open", "viewed", "by_v", "emptied", *PARENTS]),
    (
        FUNCTIONS,
        ["EXECUTE", "EXECUTE", "CREATE", "ALTER", "DROP", "AUTHORIZE"],
        ["ALL FUNCTIONS", f"ALL FUNCTIONS IN KEYSPACE {KEYSPACE}"]
        + [f"FUNCTION {KEYSPACE}.{signature}" for signature in ("f(int, int)", "first(int)")],
    ),
    (ROLES, ["CREATE", "ALTER", "DROP", "AUTHORIZE", "DESCRIBE", "ALL"], ["ALL ROLES", "ROLE other#"]),
    (GRANTS, ["AUTHORIZE", "SELECT", "ALL"], ["open", *PARENTS]),
    (SYSTEM, ["SELECT"], ["ALL KEYSPACES", "KEYSPACE system", "system_views.settings", "KEYSPACE system_traces"]),
]
BEFORE = [
    f"CREATE ROLE actor# WITH LOGIN = true AND HASHED PASSWORD = '{HASH}'",
    *(f"CREATE ROLE {name}#" for name in ("team", "division", "other")),
    "GRANT division# TO team#",
    "GRANT team# TO actor#",
]
CREATED = ["KEYSPACE space#", "TABLE own#", "TYPE type#", "INDEX index#", "MATERIALIZED VIEW view#"]


def setup():
    yield "CREATE TABLE open (k int PRIMARY KEY, v int, l list<int>)"
    yield "CREATE TABLE masked (k int PRIMARY KEY, v int MASKED WITH DEFAULT, w text MASKED WITH mask_inner(1, 1))"
    yield "CREATE TABLE viewed (k int PRIMARY KEY, v int, w text MASKED WITH DEFAULT)"
    yield "CREATE TABLE counted (k int PRIMARY KEY, n counter)"
    yield "CREATE TABLE emptied (k int PRIMARY KEY, v int)"
    yield f"CREATE MATERIALIZED VIEW by_v {VIEW}"
    yield f"CREATE FUNCTION f (a int, b int) {RETURNS}"
    yield "CREATE AGGREGATE first (int) SFUNC f STYPE int INITCOND 0"
    for table in ("masked", "viewed"):
        yield f"INSERT INTO {table} (k, v, w) VALUES (1, 7, 'private')"


def episode(random, number):
    texts, permissions, resources = TOPICS[number % len(TOPICS)]

    def numbered(text):
        return text.replace("#", str(number))

    def attempt():
        role = numbered("actor#")
        text = numbered(random.choice(texts))
        if texts is WRITES:
            other = numbered(random.choice(texts))
            if random.random() < 0.5:
                return Request([(text, []), (other, [])], batch_kind=0, role=role)
            text = f"BEGIN BATCH {text}; {other} APPLY BATCH"
        is_prepared = text.startswith(("SELECT", "INSERT", "UPDATE", "DELETE", "BEGIN")) and random.random() < 0.5
        is_isolated = " masked " in text and " open " not in text or "FROM viewed WHERE k = 2" in text
        return Request([(text, [] if is_prepared else None)], role=role, is_isolated=is_isolated)

    requests = [plain(numbered(text)) for text in BEFORE] + [view_built("by_v")]
    created = [f"ROLE {name}#" for name in ("actor", "team", "division", "other", "new")] + CREATED * (texts is SCHEMA)
    if texts is FUNCTIONS:
        requests.append(plain(numbered(f"GRANT SELECT, MODIFY ON KEYSPACE {KEYSPACE} TO actor#")))
        created += ["AGGREGATE fold#", "FUNCTION f(int)"]
    grants = ["GRANT team# TO actor#"]
    for _ in range(8):
        if random.random() < 0.25:
            change = random.choice(grants).replace("GRANT", "REVOKE").replace(" TO ", " FROM ")
        else:
            grantee = random.choice(["actor#", "actor#", "team#", "division#"])
            change = f"GRANT {random.choice(permissions)} ON {random.choice(resources)} TO {grantee}"
            grants.append(change)
        requests += [plain(numbered(change)), plain(numbered("LIST ALL OF actor#"))]
        requests += [attempt() for _ in range(6)]
    return requests + [plain(numbered("DROP " + " IF EXISTS ".join(name.rsplit(" ", 1)))) for name in created]
