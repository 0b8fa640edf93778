"""Imports from Cassandra into Quorate and checks the results. cassandra.rs starts the servers and runs this script.

Usage: scenarios.py QUORATE_BINARY SOURCE_HOST TARGET_HOST

The environment has the target's login and the CA of both clusters. The target's backup repository `import` is the
directory `backup` below the working directory.
"""

import json
import os
import signal
import ssl
import subprocess
import sys
import time
from random import Random

import data
from client import QUORUM, Client, ServerError
from oracle import check_equal, check_identical, version

BINARY, SOURCE, TARGET = sys.argv[1:]
CA = os.environ["QUORATE_TLS_AUTHORITY"]
LOGINS = {SOURCE: ("cassandra", "cassandra"), TARGET: (os.environ["QUORATE_USERNAME"], os.environ["QUORATE_PASSWORD"])}
RANDOM = Random(int(os.environ.get("QUORATE_SEED", "0")))
OK, FAILED, FINDINGS = 0, 1, 3
UNAUTHORIZED = 0x2100
WAIT_SECONDS = 480
STEP_SECONDS = 0.5


def connect(host, login=None):
    return Client(host, ssl.create_default_context(cafile=CA), login or LOGINS[host], QUORUM)


def until(attempt):
    """Repeats a function until it returns a true value. A server that has just started may refuse requests."""
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            if result := attempt():
                return result
        except (ServerError, OSError) as error:
            result = error
        assert time.monotonic() < deadline, f"timed out: {result}"
        time.sleep(0.5)


def control(command):
    """Has cassandra.rs execute a command."""
    print("!", command)
    assert input() == "ok"


def create_keyspace(name):
    """Returns a connection to the source that uses a new keyspace."""
    source = until(lambda: connect(SOURCE))
    source.query(f"CREATE KEYSPACE {name} WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 1}}")
    source.query(f"USE {name}")
    return source


def full_replication(target):
    return f"--replication={len(target.query('SELECT peer FROM system.peers')[1]) + 1}"


class Import(subprocess.Popen):
    """A running importer. Leaving its `with` block kills it."""

    def __init__(self, keyspace, *options):
        print("import", keyspace, *options)
        command = [BINARY, "import", "cassandra", "--json", f"--host={TARGET}", "--recheck-delay=2s", *options]
        command += [f"--from={SOURCE}", f"--from-tls-ca={CA}", "--from-username=cassandra", "--from-password=cassandra"]
        command += [f"--keyspace={keyspace}", f"--checkpoint={keyspace}.json", f"--retry-for={WAIT_SECONDS}"]
        with open("report.json", "w") as report:
            super().__init__(command, stdin=subprocess.DEVNULL, stdout=report)

    def __exit__(self, *_):
        self.kill()
        self.wait()

    def finish(self, *codes):
        """Waits for one of these exit codes, and returns the report."""
        self.send_signal(signal.SIGCONT)
        self.wait()
        with open("report.json") as report:
            assert self.returncode in codes, f"exit code {self.returncode}: {report.read()}"
            return json.load(report)

    def step(self):
        """Lets the importer run briefly, and then pauses it. Its --rate bounds how much one step copies."""
        self.send_signal(signal.SIGCONT)
        time.sleep(STEP_SECONDS)
        self.send_signal(signal.SIGSTOP)

    def run_until(self, condition):
        """Steps until a condition holds. The importer stays paused, however long the caller then takes."""

        def has_arrived():
            self.step()
            return self.poll() is not None or condition()

        until(has_arrived)
        assert self.poll() is None, f"the importer ended early: {self.finish(OK)}"


def run(keyspace, *options, code=OK):
    return Import(keyspace, *options).finish(code)


def every_type_keeps_its_value_write_time_and_ttl():
    source, target = create_keyspace("typed"), connect(TARGET)
    tables = data.fill_types(source, version(source), RANDOM)
    # The second copy must not duplicate list elements or add to counters.
    for option in [full_replication(target), "--restart"]:
        run("typed", option, "--concurrency=2")
        for table in tables:
            check_equal(source, target, f"typed.{table}")
    for cql in ["SELECT * FROM typed.by_v", "SELECT * FROM typed.sparse WHERE n = 0"]:
        assert until(lambda cql=cql: target.query(cql)[1]) == source.query(cql)[1], cql

    run("typed", "--to-backup=backup")
    target.query("DROP KEYSPACE typed")
    subprocess.run([BINARY, "admin", f"--host={TARGET}", "restore", "import"], check=True, stdin=subprocess.DEVNULL)
    for table in tables:
        check_equal(source, target, f"typed.{table}")


def verify_finds_and_fixes_each_kind_of_difference():
    source, target = create_keyspace("planted"), connect(TARGET)
    data.fill_live(source)
    run("planted", full_replication(target), "--no-verify")
    changes = {
        "missing": ("DELETE FROM planted.cells", "k = 1 AND c = 1"),
        "extra": ("UPDATE planted.cells SET v = 1", "k = 2 AND c = 99"),
        "changed": ("UPDATE planted.cells SET v = 1, z = z + {9}", "k = 3 AND c = 1"),
        "ttl": ("UPDATE planted.cells USING TTL 9000 SET v = 0", "k = 4 AND c = 1"),
        "counter": ("UPDATE planted.counters SET n = n + 1", "k = 5"),
    }
    for statement, key in changes.values():
        target.query(f"{statement} WHERE {key}")
    tables = run("planted", "--verify", code=FINDINGS)["verify"]["tables"]
    found = sorted((example["kind"], example["key"]) for table in tables for example in table["examples"])
    assert found == sorted((kind, key) for kind, (_, key) in changes.items()), found
    assert "--overwrite-newer" in run("planted", "--verify", "--fix", code=FAILED)["error"]
    assert run("planted", "--verify", "--fix", "--overwrite-newer")["verify"]["fixed"] == len(changes)
    for table in ["cells", "counters"]:
        check_equal(source, target, f"planted.{table}", write_times=False)


def runs_of_tombstones_are_passed():
    source = create_keyspace("graves")
    columns = [f"v{number}" for number in range(100)]
    source.query(f"CREATE TABLE t (k int, c int, {' int, '.join(columns)} int, PRIMARY KEY (k, c))")
    for k in range(1000):
        source.query(f"INSERT INTO t (k, c, v0) VALUES ({k}, 0, 1)")
    # Twelve adjacent partitions get 10,000 tombstones each, and Cassandra aborts a read at 100,000.
    for (key,) in source.query("SELECT k FROM t LIMIT 15")[1][3:]:
        k = int.from_bytes(key, "big")
        source.query(f"DELETE FROM t WHERE k = {k} AND c = 0")
        source.query(f"DELETE {', '.join(columns)} FROM t WHERE k = {k} AND c IN {tuple(range(1, 101))}")
    assert run("graves", "--concurrency=1")["copy"]["rows"] == 988


def runs_of_tombstones_within_a_partition_are_passed():
    source = create_keyspace("queues")
    columns = [f"v{number}" for number in range(100)]
    definitions = f"k int, s int STATIC, {' int, '.join(columns)} int"
    source.query(f"CREATE TABLE a ({definitions}, c int, PRIMARY KEY (k, c))")
    order = "WITH CLUSTERING ORDER BY (g DESC, c DESC)"
    source.query(f"CREATE TABLE b ({definitions}, g text, c int, PRIMARY KEY (k, g, c)) {order}")
    # Rows 100 to 1,299 get 120,000 tombstones. The partition of `a` begins with them, and that of `b` has them inside.
    for table, names, values, where, live in [
        ("a", "", "", "", range(1300, 1310)),
        ("b", "g, ", "'é1', ", "g = 'é1' AND ", [*range(90, 100), *range(1300, 1310)]),
    ]:
        for c in live:
            source.query(f"INSERT INTO {table} (k, s, {names}c, v0) VALUES (1, 1, {values}{c}, 1)")
        for first in range(100, 1300, 100):
            keys = tuple(range(first, first + 100))
            source.query(f"DELETE {', '.join(columns)} FROM {table} WHERE k = 1 AND {where}c IN {keys}")
    report = run("queues", "--concurrency=1", "--page-size=4")
    assert report["copy"]["rows"] == 30, report
    target = connect(TARGET)
    assert [len(target.query(f"SELECT c FROM queues.{table}")[1]) for table in "ab"] == [10, 20]


def check_lists_findings_and_roles_keep_their_passwords():
    source, target = create_keyspace("shop"), connect(TARGET)
    script = """
        CREATE TABLE locks (k int PRIMARY KEY, v int)
        INSERT INTO locks (k, v) VALUES (1, 1) IF NOT EXISTS
        CREATE TABLE hits (k int PRIMARY KEY, n counter)
        CREATE FUNCTION same(x int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'return x;'
        CREATE ROLE readers
        CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'pässword'
        GRANT SELECT ON shop.locks TO readers
        GRANT readers TO app
    """
    data.execute(source, script)
    check = run("shop", "--check", code=FINDINGS)["check"]
    for section, name in [("blockers", "same"), ("write_pauses", "locks"), ("write_pauses", "hits")]:
        assert any(name in finding["object"] for finding in check[section]), check
    assert [b"shop"] not in target.query("SELECT keyspace_name FROM system_schema.keyspaces")[1]
    run("shop", "--exclude=same", "--roles")
    application = connect(TARGET, ("app", "pässword"))
    check_equal(source, application, "shop.locks")
    try:
        application.query("SELECT * FROM shop.hits")
        raise AssertionError("the role can read a table without a permission")
    except ServerError as error:
        assert error.code == UNAUTHORIZED, error


def import_beside_dual_writes_ends_equal():
    source, target = create_keyspace("live"), connect(TARGET)
    data.fill_live(source)
    run("live", full_replication(target), "--schema-only")
    target.query("USE live")

    def run_beside_writes(options, *codes):
        with Import("live", "--rate=200KB", "--page-size=50", *options) as importer:
            writes = 0
            while importer.poll() is None:
                data.dual_write([source, target], RANDOM)
                writes += 1
                time.sleep(0.005)
            print(writes, "dual writes")
            importer.finish(*codes)

    for _ in range(500):
        data.dual_write([source, target], RANDOM)
    run_beside_writes(["--no-verify"], OK)
    # Only lists and counters may need a fix, and a fix beside writes must leave other tables unchanged.
    check_equal(source, target, "live.cells")
    run_beside_writes(["--verify", "--fix"], OK, FINDINGS)
    check_equal(source, target, "live.cells", write_times=False)
    run("live", "--verify", "--fix")
    for table in ["lists", "counters"]:
        check_equal(source, target, f"live.{table}", write_times=False)


def schema_change_stops_the_import():
    source, target = create_keyspace("altered"), connect(TARGET)
    data.fill_live(source)
    with Import("altered", "--table=cells", "--rate=5KB", "--page-size=10") as importer:
        importer.run_until(lambda: target.query("SELECT k FROM altered.cells LIMIT 1")[1])
        source.query("ALTER TABLE cells DROP w")
        error = importer.finish(FAILED)["error"]
        assert "altered.cells" in error and "changed" in error, error
    run("altered", "--table=cells")
    check_equal(source, target, "altered.cells")


def import_with_faults(table, rows, share_copied, servers):
    """Kills the importer after a fifth of a table, resumes it, and restarts a server after each further fifth."""
    arguments = [table.split(".")[0], "--rate=4MB", "--no-verify"]

    def wait_for_fifth(importer, fifth):
        target = until(lambda: connect(TARGET))
        importer.run_until(lambda: share_copied(target) >= fifth / 5)

    with Import(*arguments) as importer:
        wait_for_fifth(importer, 1)
    with Import(*arguments) as importer:
        for fifth, server in enumerate(servers, 2):
            wait_for_fifth(importer, fifth)
            control(f"stop {server}")
            importer.step()
            importer.step()
            control(f"start {server}")
        copy = importer.finish(OK)["copy"]
    assert 0 < copy["earlier_rows"] == rows - copy["rows"] < rows, copy
    check_identical(connect(SOURCE), connect(TARGET), table, rows)


def partition_of_a_million_rows_survives_faults():
    def share_copied(target):
        marks = ", ".join(map(str, range(0, data.WIDE_ROWS, data.WIDE_ROWS // 20)))
        return len(target.query(f"SELECT c FROM large.wide WHERE k = 0 AND c IN ({marks})")[1]) / 20

    data.fill_wide(create_keyspace("large"))
    import_with_faults("large.wide", data.WIDE_ROWS, share_copied, ["a target node", "the source"])


def flights_survive_faults():
    def share_copied(target):
        days = "origin = 'JFK' AND month IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10) AND day IN (1, 2, 3, 4, 5)"
        return len(target.query(f"SELECT DISTINCT origin, month, day FROM nyc.flights WHERE {days}")[1]) / 50

    data.fill_flights(create_keyspace("nyc"))
    import_with_faults("nyc.flights", data.FLIGHTS, share_copied, ["a target node"])


if __name__ == "__main__":
    every_type_keeps_its_value_write_time_and_ttl()
    verify_finds_and_fixes_each_kind_of_difference()
    check_lists_findings_and_roles_keep_their_passwords()
    runs_of_tombstones_are_passed()
    runs_of_tombstones_within_a_partition_are_passed()
    import_beside_dual_writes_ends_equal()
    schema_change_stops_the_import()
    partition_of_a_million_rows_survives_faults()
    flights_survive_faults()
