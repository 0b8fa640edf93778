"""Runs all workloads together through an upgrade, the conversion to encryption, and faults. See docs/tests.md."""

import argparse
import os
import random
import shutil
import signal
import tempfile
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import (
    ConstantReconnectionPolicy,
    DCAwareRoundRobinPolicy,
    FallthroughRetryPolicy,
    TokenAwarePolicy,
)
from cassandra.query import dict_factory
from footprint import Footprint
from mirror import Mirror
from nodes import Nodes, until
from workloads import create_workers

MEMBERS = (1, 2, 3)
# This node runs undisturbed after the conversion, because a restart would hide a leak.
OBSERVED = 1
SPARE = 4
# Some outages end before the failure detector has noticed them, and others after.
OUTAGE_SECONDS = (1, 10, 40)
CALM_SECONDS = 20
PROGRESS_SECONDS_MAX = 60
# A fault can make a scheduled backup or repair miss a turn, and a failed backup is retried after five minutes.
SCHEDULE_AGE_MAX = 15 * 60


def connect() -> Session:
    profile = ExecutionProfile(
        load_balancing_policy=TokenAwarePolicy(DCAwareRoundRobinPolicy("dc1")),
        consistency_level=ConsistencyLevel.QUORUM,
        retry_policy=FallthroughRetryPolicy(),
        row_factory=dict_factory,
    )
    return Cluster(
        [f"127.0.0.{number}" for number in MEMBERS],
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        reconnection_policy=ConstantReconnectionPolicy(1, max_attempts=None),
        protocol_version=4,
    ).connect()


def assert_same(name: str, rows: list[dict[str, Any]], table: list[dict[str, Any]]) -> None:
    found, expected = (Counter(tuple(sorted(row.items())) for row in side) for side in (rows, table))
    extra, missing = list(found - expected), list(expected - found)
    assert not extra, f"{name} has {len(extra)} rows that the table lacks, such as {extra[0]}"
    assert not missing, f"{name} lacks {len(missing)} rows, such as {missing[0]}"
    print(f"{name} equals the table's {len(table)} rows")


class LongRun:
    def __init__(self, nodes: Nodes, old_program: Path, seed: int, rate: float) -> None:
        self.started_at = time.monotonic()
        self.nodes = nodes
        self.random = random.Random(seed)
        self.failures: list[BaseException | None] = []
        threading.excepthook = lambda failure: self.failures.append(failure.exc_value)
        for number in MEMBERS:
            nodes.start(number, program=old_program)
        nodes.wait_until_normal()
        self.session = connect()
        self.workers = create_workers(self.session, seed, rate)
        self.mirrors = [Mirror(nodes, "items", "version"), Mirror(nodes, "accounts", "payments")]
        nodes.admin("backup", "init", "main")
        nodes.admin("backup", "schedule", "main", "--every", "5m", "--keep", "3")
        until("the view was built", lambda: self.rows_of("system.built_views"))
        until("the scans began", lambda: all(mirror.cursor for mirror in self.mirrors))
        for worker in self.workers:
            worker.start()

    def rows_of(self, table: str) -> list[dict[str, Any]]:
        return list(self.session.execute(f"SELECT * FROM {table}"))

    def report(self, event: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self.started_at), 60)
        errors = sum(worker.errors.total() for worker in self.workers)
        steps, events = sum(worker.steps for worker in self.workers), sum(mirror.events for mirror in self.mirrors)
        print(f"{minutes:3}:{seconds:02} {steps:9} requests {errors:6} failed {events:9} events  {event}")

    def raise_failure(self) -> None:
        if self.failures:
            raise AssertionError("a client has failed") from self.failures[0]

    def wait_for_progress(self) -> None:
        """Waits until every worker has had a success, and every mirror an event."""

        def counts() -> list[int]:
            self.raise_failure()
            return [worker.steps for worker in self.workers] + [mirror.events for mirror in self.mirrors]

        before = counts()
        until(
            "all clients made progress",
            lambda: all(now > then for now, then in zip(counts(), before, strict=True)),
            PROGRESS_SECONDS_MAX,
        )

    def recover(self) -> None:
        self.nodes.wait_until_normal()
        self.wait_for_progress()

    def upgrade(self) -> None:
        for number in MEMBERS:
            self.wait_for_progress()
            self.report(f"upgrading node {number}")
            self.nodes.end(number, signal.SIGTERM)
            self.nodes.start(number)
            self.recover()
        self.nodes.admin("finalize")

    def kill(self, number: int) -> None:
        self.nodes.end(number, signal.SIGKILL)
        self.last_an_outage()
        self.nodes.start(number)

    def pause(self, number: int) -> None:
        self.nodes.processes[number].send_signal(signal.SIGSTOP)
        self.last_an_outage()
        self.nodes.processes[number].send_signal(signal.SIGCONT)

    def last_an_outage(self) -> None:
        seconds = self.random.choice(OUTAGE_SECONDS)
        time.sleep(seconds)
        if seconds == max(OUTAGE_SECONDS):
            self.wait_for_progress()

    def replace(self, number: int) -> None:
        self.nodes.replace(number)

    def add_and_decommission(self, _: int) -> None:
        self.nodes.encrypted.add(SPARE)
        self.nodes.start(SPARE)
        self.recover()
        time.sleep(CALM_SECONDS)
        self.nodes.admin("leave", node=SPARE)
        self.nodes.end(SPARE, signal.SIGTERM)
        shutil.rmtree(self.nodes.data(SPARE))

    def kill_mirrors(self, _: int) -> None:
        for mirror in self.mirrors:
            mirror.restart()

    def run(self, seconds: float) -> None:
        self.upgrade()
        for number in MEMBERS:
            self.report(f"encrypting node {number}")
            self.nodes.admin("repair")
            self.replace(number)
            self.recover()
        footprint = Footprint(self.nodes.processes[OBSERVED].pid, self.nodes.data(OBSERVED))
        footprint.start()
        faults = [self.kill, self.kill, self.pause, self.pause, self.kill_mirrors]
        faults += [self.replace, self.add_and_decommission]
        rounds = 0
        # Even a short run has each kind of fault.
        while not rounds or time.monotonic() < self.started_at + seconds:
            for fault in self.random.sample(faults, len(faults)):
                if rounds and time.monotonic() >= self.started_at + seconds:
                    break
                number = self.random.choice([number for number in MEMBERS if number != OBSERVED])
                self.report(f"{fault.__name__}({number})")
                fault(number)
                self.recover()
                time.sleep(CALM_SECONDS)
            rounds += 1
        footprint.stop()
        middle = (self.started_at + time.monotonic()) / 2
        self.check()
        footprint.check(middle)

    def check_schedules(self) -> None:
        backups = self.nodes.report("backup", "list", "main")["backups"]
        starts = [backup["started_millis"] / 1000 for backup in backups if backup["state"] == "restorable"]
        backup_age = time.time() - max(starts)
        assert backup_age < SCHEDULE_AGE_MAX, f"the last backup began {backup_age:.0f} s ago"

        def is_repaired() -> bool:
            tables = self.nodes.report("repair", "shop", "--why")["tables"]
            is_recent = [not table["unproved"] and table["oldest_secs"] < SCHEDULE_AGE_MAX for table in tables]
            return bool(is_recent) and all(is_recent)

        until("automatic repair covered all ranges", is_repaired)

    def check(self) -> None:
        for worker in self.workers:
            worker.is_stopping = True
        for worker in self.workers:
            worker.join()
        self.raise_failure()
        self.report(f"checking; the errors were {dict(sum((worker.errors for worker in self.workers), Counter()))}")
        self.check_schedules()
        # This also settles the writes with an unknown outcome, which could otherwise appear between two comparisons.
        self.nodes.admin("repair")
        self.nodes.admin("verify", "--repair")
        for worker in self.workers:
            worker.check()
        print("no acknowledged write is lost, no deleted row is back, and the balances add up")
        tables = {mirror.table: self.rows_of(f"shop.{mirror.table}") for mirror in self.mirrors}
        for mirror in self.mirrors:
            assert_same(f"the mirror of {mirror.table}", mirror.finish(), tables[mirror.table])
        delivered = {mirror.table: mirror.serials for mirror in self.mirrors}
        for worker in self.workers:
            for k, serials in worker.changes().items():
                missing = serials - delivered[worker.table][k]
                assert not missing, f"the feed of {worker.table} lacks the writes {missing} to partition {k}"
        viewed = [{name: row[name] for name in ("k", "c", "version", "status")} for row in tables["items"]]
        assert_same("the view", self.rows_of("shop.by_status"), viewed)
        self.nodes.admin("backup", "run", "main")
        self.nodes.admin("backup", "verify", "main", "--deep")
        self.nodes.admin("restore", "main", "shop", "--as", "restored")
        for name, rows in tables.items():
            assert_same(f"the restored {name}", self.rows_of(f"restored.{name}"), rows)
        self.raise_failure()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the binary under test")
    parser.add_argument("old_program", type=Path, help="the binary of the previous release")
    parser.add_argument("--minutes", type=float, default=90, help="start no further fault after this time")
    parser.add_argument("--rate", type=float, default=1000, help="the most requests per second")
    arguments = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="quorate-long-run-"))
    # A build may replace the binary during the run.
    nodes = Nodes(directory, Path(shutil.copy(arguments.program, directory / "quorate")))
    try:
        seed = int(os.environ.get("QUORATE_SEED", "0"))
        LongRun(nodes, arguments.old_program, seed, arguments.rate).run(60 * arguments.minutes)
    except BaseException:
        print(f"the logs and data are in {directory}")
        raise
    finally:
        nodes.kill_all()
    shutil.rmtree(directory)
    print("1 passed, 0 failed")


main()
