"""Checks that a compacted topic equals its table after the sink, the broker and a node were killed, and after a join.

It also checks a login over TLS, and the errors for what a broker refuses. See run.sh.
"""

import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from broker import BROKER, PARTITIONS, SECURE_BROKER, WITHIN, start_broker, wait_for_broker
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SERVER_PROGRAM, SINK_PROGRAM, JARS = sys.argv[1:]
SINK = f"changes shop.orders --from oldest --to kafka://{BROKER}/orders --retry-timeout 600".split()
MEMBER = ["--consumer", "kafka", "--lease", "5"]
NODE_SETTINGS = ["authentication=false", "seeds=127.0.0.1:7000", "memory_bytes=512MiB", "disk_free_bytes_min=8MiB"]
WRITES = 400

Process = subprocess.Popen[bytes]
Message = tuple[int, str, Any]


def until(state: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WITHIN
    while not is_reached():
        assert time.monotonic() < deadline, f"timed out before {state}"
        time.sleep(0.2)


def open_topic(isolation: str) -> Consumer:
    options = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    consumer = Consumer({"bootstrap.servers": BROKER, "isolation.level": isolation, "fetch.wait.max.ms": 20} | options)
    consumer.assign([TopicPartition("orders", partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    return consumer


def read_topic() -> list[Message]:
    """Returns the partition, key and value of each committed record."""
    messages = []
    unfinished = set(range(PARTITIONS))
    with closing(open_topic("read_committed")) as consumer:
        while unfinished:
            message = consumer.poll(WITHIN)
            assert message is not None, "the topic did not end"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unfinished.discard(message.partition())
            else:
                messages.append((message.partition(), message.key().decode(), json.loads(message.value() or "null")))
    return messages


def wait_for_write(first: int) -> None:
    """Waits until the broker has a write with at least this number, committed or not."""
    deadline = time.monotonic() + WITHIN
    with closing(open_topic("read_uncommitted")) as consumer:
        while True:
            assert time.monotonic() < deadline, "the sink has stalled"
            message = consumer.poll(1)
            if message is not None and not message.error() and message.value():
                row = json.loads(message.value()).get("after")
                if row and row["n"] >= first:
                    return


class Lab:
    """The processes of the test."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        # The command looks for the Kafka program beside itself.
        self.quorate = str(shutil.copy(SERVER_PROGRAM, directory / "quorate"))
        shutil.copy(SINK_PROGRAM, directory / "quorate-kafka")
        self.random = random.Random(int(os.environ.get("QUORATE_SEED", "0")))
        self.written = 0
        self.processes: list[Process] = []

    def start(self, *arguments: str, **options: Any) -> Process:
        self.processes.append(subprocess.Popen([self.quorate, *arguments], **options))
        return self.processes[-1]

    def start_broker(self) -> Process:
        self.processes.append(start_broker(JARS, self.directory))
        return self.processes[-1]

    def start_node(self, number: int) -> Process:
        own = [f"data_directory={self.directory}/node{number}", f"listen_address=127.0.0.{number}"]
        with (self.directory / f"node{number}.log").open("ab") as log:
            node = self.start("serve", *(f"--set={setting}" for setting in NODE_SETTINGS + own), stdout=log, stderr=log)
        until(f"node {number} was a member", lambda: self.is_member(number))
        return node

    def output(self, *arguments: str) -> str:
        return subprocess.check_output([self.quorate, *arguments], text=True)

    def is_member(self, number: int) -> bool:
        command = [self.quorate, "admin", "status", "--output", "json", "--host", f"127.0.0.{number}"]
        status = subprocess.run(command, capture_output=True, check=False)
        nodes = json.loads(status.stdout)["nodes"] if status.returncode == 0 else []
        return len(nodes) >= number and all(node["up"] and node["state"].lower() == "normal" for node in nodes)

    def start_writes(self, *, deletes_ranges: bool) -> tuple[int, Process]:
        """Returns the number of the first write, and the process that makes them in turn."""
        first = self.written
        self.written += WRITES
        lines = ["CONSISTENCY QUORUM;"]
        for n in range(first, self.written):
            k, c, choice = self.random.randrange(20), self.random.randrange(10), self.random.random()
            if choice < 0.8:
                lines.append(f"INSERT INTO shop.orders (k, c, n) VALUES ({k}, {c}, {n});")
            elif choice < 0.95 or not deletes_ranges:
                lines.append(f"DELETE FROM shop.orders WHERE k = {k} AND c = {c};")
            else:
                lines.append(f"DELETE FROM shop.orders WHERE k = {k}{f' AND c > {c}' if c else ''};")
        script = self.directory / f"writes{first}.cql"
        script.write_text("\n".join(lines))
        return first, self.start("shell", "--continue-on-error", "--file", str(script), stdout=subprocess.DEVNULL)

    def kill_under_writes(self, *victims: Process, deletes_ranges: bool = True) -> None:
        first, writer = self.start_writes(deletes_ranges=deletes_ranges)
        wait_for_write(first)
        for victim in victims:
            victim.kill()
            victim.wait()
        writer.wait(WITHIN)

    def finish(self, *flags: str) -> None:
        assert self.start(*SINK, "--stop-at-end", *flags).wait(2 * WITHIN) == 0


def disturb(lab: Lab) -> None:
    broker = lab.start_broker()
    nodes = [lab.start_node(number) for number in (1, 2, 3)]
    schema = """CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
        CREATE TABLE shop.orders (k int, c int, n int, PRIMARY KEY (k, c))
        WITH cdc = {'enabled': true, 'preimage': true};"""
    lab.output("shell", "--execute", schema)
    wait_for_broker()
    lab.finish()
    for _ in range(3):
        lab.kill_under_writes(lab.start(*SINK))

    # The second member is a standby, which takes over from the first.
    active = lab.start(*SINK, *MEMBER)
    lab.kill_under_writes()
    standby = lab.start(*SINK, *MEMBER)
    lab.kill_under_writes(active)
    lab.kill_under_writes(broker)
    lab.start_broker()
    wait_for_broker()
    # A write can lack its images while a replica fails or moves, and a range deletion would then stop the sink.
    lab.kill_under_writes(nodes[2], deletes_ranges=False)
    lab.start_node(3)
    _, writer = lab.start_writes(deletes_ranges=False)
    lab.start_node(4)
    writer.wait(WITHIN)
    lab.kill_under_writes(deletes_ranges=False)
    standby.terminate()
    assert standby.wait(WITHIN) == 0
    lab.finish(*MEMBER)
    # This run sends the resolved time, and its start waits for the last commit of the previous one.
    lab.finish("--resolved", "1")
    lab.finish()


def check(lab: Lab) -> None:
    messages = read_topic()
    resolved = {partition for partition, _, value in messages if value and value["op"] == "m"}
    assert resolved == set(range(PARTITIONS)), resolved
    records = [(key, value) for _, key, value in messages if value is None or value["op"] != "m"]

    topic = sorted((value["after"] for value in dict(records).values() if value), key=lambda row: (row["k"], row["c"]))
    lines = lab.output("shell", "--execute", "CONSISTENCY ALL; SELECT JSON * FROM shop.orders;").splitlines()
    rows = [json.loads(line) for line in lines if line.strip().startswith("{")]
    table = sorted(rows, key=lambda row: (row["k"], row["c"]))
    assert table and topic == table, f"topic: {topic}\ntable: {table}"

    sources = [(value["source"].get("id"), json.loads(key)["c"]) for key, value in records if value]
    delivered = Counter(source for source in sources if source[0])
    assert max(delivered.values()) == 1, f"repeated: {delivered.most_common(5)}"
    feed = map(json.loads, lab.output("changes", "shop.orders", "--from", "oldest", "--stop-at-end").splitlines())
    expected = {(event["id"], row["clustering"]["c"]) for event in feed for row in event.get("rows", [])}
    assert expected <= delivered.keys(), f"missing: {expected - delivered.keys()}"

    [consumer] = json.loads(lab.output("admin", "consumers", "list", "shop.orders", "--output", "json"))["consumers"]
    assert consumer["pending"] == 0, consumer
    print(f"kafka: the topic has each of {len(expected)} row changes once, and equals the table's {len(table)} rows")


def check_refusals(lab: Lab) -> None:
    def deliver(address: str, **variables: str) -> subprocess.CompletedProcess[str]:
        command = [lab.quorate, "changes", "shop.notes", "--from", "oldest", "--stop-at-end", "--to", address]
        command += ["--retry-timeout", "600"]
        environment = os.environ | {f"KAFKA_{name}": value for name, value in variables.items()}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=WITHIN)

    schema = "CREATE TABLE shop.notes (k int PRIMARY KEY, note text) WITH cdc = true;"
    lab.output("shell", "--execute", f"{schema} INSERT INTO shop.notes (k, note) VALUES (1, '{'x' * 10_000}');")
    address = f"kafka://{SECURE_BROKER}/notes"
    login = {"SECURITY_PROTOCOL": "SASL_SSL", "SSL_CA_LOCATION": f"{lab.directory}/broker.crt", "SASL_USERNAME": "ada"}
    result = deliver(address, **login, SASL_PASSWORD="mistyped")
    assert result.returncode and "Authentication failed" in result.stderr and "mistyped" not in result.stderr, result
    result = deliver(address, **login, SASL_PASSWORD="secret")
    assert result.returncode == 0 and "delivered 1 records" in result.stderr, result
    result = deliver(address, SECURITY_PROTOCOL="none")
    assert result.returncode and "KAFKA_ variables" in result.stderr, result

    admin = AdminClient({"bootstrap.servers": BROKER})
    admin.create_topics([NewTopic("small", 1, 1, config={"max.message.bytes": "2000"})])["small"].result()
    result = deliver(f"kafka://{BROKER}/small")
    assert result.returncode and "max.message.bytes" in result.stderr, result
    admin.create_topics([NewTopic("plain.cursor", 1, 1)])["plain.cursor"].result()
    result = deliver(f"kafka://{BROKER}/plain")
    assert result.returncode and "cleanup.policy" in result.stderr, result


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="quorate-kafka-") as scratch:
        lab = Lab(Path(scratch))
        try:
            disturb(lab)
            check(lab)
            check_refusals(lab)
        except BaseException:
            for log in sorted(lab.directory.glob("node*.log")):
                print(log.name, *log.read_text().splitlines()[-30:], sep="\n", file=sys.stderr)
            raise
        finally:
            for process in lab.processes:
                process.kill()
                process.wait()


main()
