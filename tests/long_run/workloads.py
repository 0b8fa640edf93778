"""The clients of the long run. Each checks its answers while it runs, and its table at the end."""

import hashlib
import random
import threading
import time
from collections import Counter, defaultdict

from cassandra import DriverException, RequestValidationException
from cassandra.cluster import NoHostAvailable, Session
from cassandra.connection import ConnectionException
from cassandra.protocol import ErrorMessage, ServerError

FEED = "cdc = {'enabled': true, 'ttl': 300}"
SCHEMA = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
    f"""CREATE TABLE shop.items (k int, c int, version bigint, status int, note text, PRIMARY KEY (k, c))
        WITH gc_grace_seconds = 120 AND {FEED}""",
    """CREATE MATERIALIZED VIEW shop.by_status AS SELECT k, c, version, status FROM shop.items
        WHERE status IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY ((status, k), c)
        WITH gc_grace_seconds = 120""",
    f"""CREATE TABLE shop.accounts (k int PRIMARY KEY, balance bigint, payments bigint)
        WITH transactional_mode = 'full' AND {FEED}""",
]
PARTITIONS = 1000
ROWS = 10
# The view's key has few values, because stale entries that no query meets stay for up to a week.
STATUSES = (0, 1, 2)
ACCOUNTS = 50
BALANCE = 1000
ALL_ACCOUNTS = ", ".join(map(str, range(ACCOUNTS)))
FAILURES = (DriverException, NoHostAvailable, ConnectionException, ErrorMessage, OSError)


def note_of(version: int) -> str:
    return hashlib.shake_128(b"%d" % version).hexdigest(100)


class Worker(threading.Thread):
    """Repeats `step` at a fixed rate. Requests may fail, but not as invalid or with `ServerError`."""

    def __init__(self, session: Session, seed: int, rate: float) -> None:
        super().__init__(daemon=True)
        self.session = session
        self.random = random.Random(seed)
        self.interval = 1 / rate
        self.steps = 0
        self.errors: Counter[str] = Counter()
        self.is_stopping = False

    def step(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        while not self.is_stopping:
            due = time.monotonic() + self.interval
            try:
                self.step()
                self.steps += 1
            except RequestValidationException, ServerError:
                raise
            except FAILURES as error:
                self.errors[type(error).__name__] += 1
            time.sleep(max(0, due - time.monotonic()))


class Writer(Worker):
    """Writes, deletes and reads the rows of its own partitions."""

    table = "items"

    def __init__(self, session: Session, seed: int, rate: float, number: int) -> None:
        super().__init__(session, seed, rate)
        self.keys = range(number * PARTITIONS, (number + 1) * PARTITIONS)
        # For each row, the last acknowledged version and those of later attempts. None stands for no row.
        self.possible: dict[tuple[int, int], set[int | None]] = {(k, c): {None} for k in self.keys for c in range(ROWS)}
        self.version = number << 40
        self.acknowledged: defaultdict[int, set[int]] = defaultdict(set)
        self.insert = session.prepare("INSERT INTO shop.items (k, c, version, status, note) VALUES (?, ?, ?, ?, ?)")
        self.delete_row = session.prepare("DELETE FROM shop.items WHERE k = ? AND c = ?")
        self.delete_partition = session.prepare("DELETE FROM shop.items WHERE k = ?")
        self.select = session.prepare("SELECT c, version, note FROM shop.items WHERE k = ?")
        self.select_view = session.prepare(
            f"SELECT version, status FROM shop.by_status WHERE status IN {STATUSES} AND k = ? AND c = ?"
        )

    def step(self) -> None:
        k, c, choice = self.random.choice(self.keys), self.random.randrange(ROWS), self.random.random()
        if choice < 0.7:
            self.version += 1
            status = self.random.choice(STATUSES)
            self.write(self.insert.bind((k, c, self.version, status, note_of(self.version))), [(k, c)], self.version)
            self.acknowledged[k].add(self.version)
            if choice < 0.05:
                found = [tuple(row.values()) for row in self.session.execute(self.select_view, [k, c])]
                assert found == [(self.version, status)], f"the view has {found} for row {k, c}, not {self.version}"
        elif choice < 0.78:
            self.write(self.delete_row.bind((k, c)), [(k, c)], None)
        elif choice < 0.8:
            self.write(self.delete_partition.bind([k]), [(k, c) for c in range(ROWS)], None)
        else:
            self.check_partition(k)

    def write(self, statement: object, rows: list[tuple[int, int]], version: int | None) -> None:
        for row in rows:
            self.possible[row].add(version)
        self.session.execute(statement)
        for row in rows:
            self.possible[row] = {version}

    def check_partition(self, k: int) -> None:
        rows = list(self.session.execute(self.select, [k]))
        assert all(row["note"] == note_of(row["version"]) for row in rows), f"partition {k} mixes writes: {rows}"
        versions = {row["c"]: row["version"] for row in rows}
        for c in range(ROWS):
            expected = self.possible[k, c]
            assert versions.get(c) in expected, f"row {k, c} has version {versions.get(c)}, not one of {expected}"

    def check(self) -> None:
        for k in self.keys:
            self.check_partition(k)

    def changes(self) -> dict[int, set[int]]:
        """Returns the versions that the feed must have for each partition."""
        return self.acknowledged


class Payer(Worker):
    """Pays from its own accounts to any other, and counts each payment in the paying account."""

    table = "accounts"

    def __init__(self, session: Session, seed: int, rate: float, accounts: range) -> None:
        super().__init__(session, seed, rate)
        self.accounts = accounts
        self.acknowledged: Counter[int] = Counter()
        self.unknown: Counter[int] = Counter()
        self.transfer = session.prepare("""BEGIN TRANSACTION
            LET payer = (SELECT balance FROM shop.accounts WHERE k = :payer); SELECT payer.balance;
            IF payer.balance >= :amount THEN
                UPDATE shop.accounts SET balance -= :amount, payments += 1 WHERE k = :payer;
                UPDATE shop.accounts SET balance += :amount WHERE k = :payee;
            END IF COMMIT TRANSACTION""")
        self.select = session.prepare(
            f"BEGIN TRANSACTION SELECT * FROM shop.accounts WHERE k IN ({ALL_ACCOUNTS}); COMMIT TRANSACTION"
        )

    def step(self) -> None:
        if self.random.random() < 0.02:
            self.check()
            return
        payer, amount = self.random.choice(self.accounts), self.random.randint(1, 100)
        payee = (payer + self.random.randrange(1, ACCOUNTS)) % ACCOUNTS
        self.unknown[payer] += 1
        [row] = self.session.execute(self.transfer, {"payer": payer, "payee": payee, "amount": amount})
        self.unknown[payer] -= 1
        [balance] = row.values()
        self.acknowledged[payer] += balance >= amount

    def check(self) -> None:
        rows = {row["k"]: row for row in self.session.execute(self.select)}
        balances = [row["balance"] for row in rows.values()]
        assert sum(balances) == ACCOUNTS * BALANCE and min(balances) >= 0, f"the balances are {balances}"
        for k in self.accounts:
            counted, least, most = rows[k]["payments"], self.acknowledged[k], self.acknowledged[k] + self.unknown[k]
            assert least <= counted <= most, f"account {k} has paid {counted} times, not {least} to {most}"

    def changes(self) -> dict[int, set[int]]:
        """Returns the values of `payments` that the feed must have for each account."""
        rows = self.session.execute(self.select)
        return {row["k"]: set(range(1, row["payments"] + 1)) for row in rows if row["k"] in self.accounts}


def create_workers(session: Session, seed: int, rate: float) -> list[Writer | Payer]:
    """Creates the schema, and workers that make `rate` requests a second together. A tenth are transactions."""
    for statement in SCHEMA:
        session.execute(statement)
    for k in range(ACCOUNTS):
        session.execute(f"INSERT INTO shop.accounts (k, balance, payments) VALUES ({k}, {BALANCE}, 0)")
    writers = [Writer(session, seed + number, 0.9 * rate / 6, number) for number in range(6)]
    payers = [Payer(session, seed + number, 0.1 * rate / 2, range(number, ACCOUNTS, 2)) for number in range(2)]
    return [*writers, *payers]
