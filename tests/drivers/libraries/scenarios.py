"""Runs one set of scenarios against a client program, on three nodes that are paused and killed.

The program finds the nodes in QUORATE_HOST (gRPC), QUORATE_DEV_HOST and QUORATE_DEV_NATIVE_PORT, and its statements in
QTEST_TRANSFER, QTEST_WRITE and QTEST_READ. Its answers are the lines that begin with "= ". QTEST_TASK is one of:

transfer  For each input line "PAYER AMOUNT", concurrently, pays PAYER + 100 and answers "PAYER RESULT". The result is
          true or false, or the outcome of an error.
session   For each value from 1 to 20, writes it and reads it in a session at ONE, and then reads with a staleness
          bound. Answers with the value that the session read, and the guarantees of both receipts.
follow    Reads the feed of bank.accounts after QTEST_CURSOR, or else from its oldest change. Answers each page with
          its cursor, and "ID:BALANCE" for each change.
join      The same, as a member of the consumer "audit".
"""

import argparse
import os
import queue
import signal
import subprocess
import threading
import time
from collections import defaultdict
from contextlib import ExitStack, suppress
from functools import partial

from cassandra import ConsistencyLevel
from quorate_cql.testing import TemporaryCluster

PAYERS = range(8)
BALANCE = 1_000_000
TIMEOUT = 120
SCHEMA = [
    "CREATE KEYSPACE bank WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
    "CREATE TABLE bank.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full' AND cdc = true",
    "CREATE TABLE bank.notes (id int PRIMARY KEY, value int)",
]
STATEMENTS = {
    # gocql sends the values of a transaction only if its last word is `batch`.
    "QTEST_TRANSFER": """BEGIN TRANSACTION RETURNING APPLIED
        LET payer = (SELECT balance FROM bank.accounts WHERE id = ?);
        IF payer.balance >= ? THEN
            UPDATE bank.accounts SET balance -= 1 WHERE id = ?;
            UPDATE bank.accounts SET balance += 1 WHERE id = ?;
        END IF COMMIT TRANSACTION -- batch""",
    "QTEST_WRITE": "INSERT INTO bank.notes (id, value) VALUES (1, ?)",
    "QTEST_READ": "SELECT value FROM bank.notes WHERE id = 1",
}


class Scenario:
    """The programs that are running, and what they have reported. One thread handles all answers."""

    def __init__(self, cluster, command, cleanup):
        self.cluster = cluster
        self.command = command
        self.cleanup = cleanup
        self.answers = queue.Queue()
        self.running = set()
        self.sent = defaultdict(int)
        self.paid = defaultdict(int)
        self.in_flight = set()
        self.refused = 0
        self.cursor = ""
        self.followed = defaultdict(list)
        self.consumed = defaultdict(set)
        self.joined = set()

    def start(self, task, on_answer):
        nodes = self.cluster.nodes
        variables = {
            "QUORATE_HOST": ",".join(node.grpc for node in nodes),
            "QUORATE_DEV_HOST": nodes[0].host,
            "QUORATE_DEV_NATIVE_PORT": str(nodes[0].native_port),
            "QTEST_TASK": task,
            "QTEST_CURSOR": self.cursor,
        }
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        process = subprocess.Popen(self.command, env=os.environ | STATEMENTS | variables, process_group=0, **pipes)
        self.running.add(process)
        self.cleanup.callback(self.kill, process)

        def read():
            for line in process.stdout:
                if line.startswith("= ") and line.endswith("\n"):
                    self.answers.put((process, on_answer, line.split()[1:]))
            self.answers.put((process, None, task))

        threading.Thread(target=read, daemon=True).start()
        return process

    def kill(self, process):
        """Kills a program with its children. Its answers that have not been handled are ignored."""
        if process in self.running:
            self.running.remove(process)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def run_until(self, description, is_done):
        print(description, flush=True)
        deadline = time.monotonic() + TIMEOUT
        while not is_done():
            assert time.monotonic() < deadline, f"{description}: not within {TIMEOUT} s; paid {dict(self.paid)}"
            with suppress(queue.Empty):
                process, on_answer, fields = self.answers.get(timeout=0.1)
                if process in self.running:
                    assert on_answer, f"{description}: the task {fields} has ended"
                    on_answer(fields)

    def pay(self, payer):
        self.sent[payer] += 1
        self.in_flight.add(payer)
        # Every fourth transfer exceeds the balance.
        self.transfers.stdin.write(f"{payer} {1 if self.sent[payer] % 4 else BALANCE + 1}\n")

    def on_transfer(self, fields):
        payer, result = int(fields[0]), fields[1]
        expected = ("true", "applied", "failed") if self.sent[payer] % 4 else ("false", "failed")
        assert result in expected, f"transfer {self.sent[payer]} of payer {payer}: {result}"
        self.paid[payer] += result in ("true", "applied")
        self.refused += result == "false"
        self.in_flight.remove(payer)

    def on_page(self, fields):
        self.cursor = fields[0]
        for change in fields[1:]:
            account, balance = map(int, change.split(":"))
            self.followed[account].append(balance)

    def on_member_page(self, member, fields):
        self.joined.add(member)
        for change in fields[1:]:
            account, balance = map(int, change.split(":"))
            self.consumed[account].add(balance)

    def keep_paying(self, description, is_done):
        def step():
            for payer in set(PAYERS) - self.in_flight:
                self.pay(payer)
            return is_done()

        self.run_until(description, step)

    def advance(self, description):
        """Runs until each payer has paid three more times, and the feed has delivered that."""
        goals = {payer: self.paid[payer] + 3 for payer in PAYERS}
        self.keep_paying(
            description,
            lambda: all(self.paid[payer] >= goal < len(self.followed[payer + 100]) for payer, goal in goals.items()),
        )

    def history(self):
        """Returns the balances that each account must have had."""
        payers = {payer: [BALANCE - count for count in range(self.paid[payer] + 1)] for payer in PAYERS}
        return payers | {payer + 100: list(range(self.paid[payer] + 1)) for payer in PAYERS}


def check_session(scenario):
    answers = []
    program = scenario.start("session", answers.append)
    scenario.run_until("a session reads its writes", lambda: len(answers) == 20)
    scenario.kill(program)
    for value, (read, *guarantees) in enumerate(answers, 1):
        assert int(read) == value and {"read_your_writes", "bounded_staleness"} <= set(guarantees), answers


def check_faults(scenario, has_consumers):
    cluster = scenario.cluster
    scenario.transfers = scenario.start("transfer", scenario.on_transfer)
    follower = scenario.start("follow", scenario.on_page)
    members = [scenario.start("join", partial(scenario.on_member_page, n)) for n in range(2 if has_consumers else 0)]
    # A program that is still connecting needs its only contact point.
    scenario.keep_paying("the members have joined", lambda: len(scenario.joined) == len(members))
    scenario.advance("all nodes are up")
    # Each node has its turn, so that the one which serves the feed is hit.
    for node in cluster.nodes:
        os.kill(node.pid, signal.SIGSTOP)
        try:
            scenario.advance(f"node {node.number} is paused")
        finally:
            os.kill(node.pid, signal.SIGCONT)
        scenario.advance(f"node {node.number} continues")
    scenario.kill(follower)
    scenario.start("follow", scenario.on_page)
    if members:
        scenario.kill(members[0])
    scenario.advance("the feed resumes from its cursor")
    for node in cluster.nodes:
        os.kill(node.pid, signal.SIGKILL)
        scenario.advance(f"node {node.number} is killed")
        restart = threading.Thread(target=cluster.start, args=[node.number])
        restart.start()
        scenario.keep_paying(f"node {node.number} restarts", lambda restart=restart: not restart.is_alive())
    scenario.run_until("the last transfers end", lambda: not scenario.in_flight)
    assert scenario.refused > 0, "no condition was false"

    history = scenario.history()
    with cluster.connect() as client:
        for account, balances in history.items():
            select = "SELECT balance FROM bank.accounts WHERE id = ?"
            stored = client.execute(select, [account], consistency=ConsistencyLevel.QUORUM).one().balance
            assert stored == balances[-1], f"account {account} has {stored} instead of {balances[-1]}"
    scenario.run_until(
        "the feed has every change",
        lambda: all(balances[-1] in scenario.followed[account] for account, balances in history.items()),
    )
    assert scenario.followed == history, "the feed has skipped, repeated or reordered a change"
    if members:
        expected = {account: set(balances) for account, balances in history.items()}
        scenario.run_until("the members have processed every change", lambda: scenario.consumed == expected)
    print(f"passed, with {sum(scenario.paid.values())} transfers")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--listen-address", default="127.0.0.1", help="the address of the first node")
    parser.add_argument("--without-consumers", action="store_true", help="the program lacks the task join")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    with TemporaryCluster(3, settings={"listen_address": arguments.listen_address}) as cluster, ExitStack() as cleanup:
        with cluster.connect() as client:
            for statement in SCHEMA:
                client.execute(statement)
            for payer in PAYERS:
                for row in [(payer, BALANCE), (payer + 100, 0)]:
                    client.execute("INSERT INTO bank.accounts (id, balance) VALUES (?, ?)", row)
        scenario = Scenario(cluster, arguments.command, cleanup)
        check_session(scenario)
        check_faults(scenario, not arguments.without_consumers)


if __name__ == "__main__":
    main()
