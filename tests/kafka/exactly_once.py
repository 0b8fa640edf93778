"""Kills the Kafka example inside its transactions, and checks that the topic has each change once. See run.sh."""

import json
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import closing
from pathlib import Path
from typing import Any

from broker import BROKER, PARTITIONS, WITHIN, start_broker, wait_for_broker
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

QUORATE, JARS = sys.argv[1:]
EXAMPLE = Path(__file__).resolve().parents[2] / "examples/feed_to_kafka.py"
FEED = [QUORATE, "changes", "shop.orders", "--from", "oldest"]

Event = dict[str, Any]


def cql(script: str) -> None:
    subprocess.run([QUORATE, "shell"], input=script, text=True, check=True)


def write(first: int, count: int) -> int:
    cql("".join(f"INSERT INTO shop.orders (id, n) VALUES ({n % 50}, {n});\n" for n in range(first, first + count)))
    return first + count


def start_example(*flags: str) -> subprocess.Popen[bytes]:
    # With one record in each request, a transaction lasts long enough for a kill to interrupt it.
    options = ["--brokers", BROKER, "--topic", "orders", f"--partitions={PARTITIONS}", "-Xbatch.num.messages=1"]
    return subprocess.Popen([sys.executable, EXAMPLE, *options, "--", *FEED, *flags])


def open_topic(isolation: str) -> Consumer:
    options = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": BROKER, "isolation.level": isolation} | options)
    consumer.assign([TopicPartition("orders", partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    return consumer


def read_topic(isolation: str) -> list[list[Event]]:
    partitions: list[list[Event]] = [[] for _ in range(PARTITIONS)]
    unfinished = set(range(PARTITIONS))
    with closing(open_topic(isolation)) as consumer:
        while unfinished:
            message = consumer.poll(WITHIN)
            assert message is not None, "the topic did not end"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unfinished.discard(message.partition())
            else:
                partitions[message.partition()].append(json.loads(message.value()))
    return partitions


def number(change: Event) -> int:
    return int(change["rows"][0]["cells"]["n"]["value"])


def changes(events: list[Event]) -> list[Event]:
    return [event for event in events if event["type"] == "change"]


def kill_at_write(first: int, example: subprocess.Popen[bytes]) -> None:
    """Kills the example once the broker has a write with at least this number, committed or not."""
    deadline = time.monotonic() + WITHIN
    with closing(open_topic("read_uncommitted")) as consumer:
        while True:
            assert example.poll() is None and time.monotonic() < deadline, "the example has ended or stalled"
            message = consumer.poll(1)
            events = [] if message is None or message.error() else [json.loads(message.value())]
            if any(number(change) >= first for change in changes(events)):
                example.kill()
                example.wait()
                return


def check() -> None:
    cql("""CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1};
           CREATE TABLE shop.orders (id int PRIMARY KEY, n int) WITH cdc = true;""")
    written = write(0, 100)
    wait_for_broker()
    assert start_example("--stop-at-end").wait(WITHIN) == 0
    cql("TRUNCATE shop.orders;")
    kills = 4
    for _ in range(kills):
        first, written = written, write(written, 500)
        kill_at_write(first, start_example())
    # The second run must add nothing, and its start waits for the last commit of the first.
    for _ in range(2):
        assert start_example("--stop-at-end").wait(WITHIN) == 0

    partitions = read_topic("read_committed")
    committed = changes([event for events in partitions for event in events])
    wrong = Counter(map(number, committed))
    wrong.subtract(range(written))
    assert not any(wrong.values()), f"repeated: {+wrong}; missing: {-wrong}"
    feed = changes([json.loads(line) for line in subprocess.check_output([*FEED, "--stop-at-end"]).splitlines()])
    # The sort is stable, so this also compares the order within each key.
    assert sorted(committed, key=lambda c: c["key"]["id"]) == sorted(feed, key=lambda c: c["key"]["id"])
    for events in partitions:
        [position] = [index for index, event in enumerate(events) if event["type"] == "truncate"]
        assert max(map(number, changes(events[:position]))) < 100 <= min(map(number, changes(events[position:])))
    aborted = sum(map(len, read_topic("read_uncommitted"))) - sum(map(len, partitions))
    assert aborted > 0, "no kill interrupted a transaction"
    print(f"kafka: each of {written} changes is in the topic once; {kills} kills aborted {aborted} records")


with tempfile.TemporaryDirectory(prefix="quorate-kafka-") as scratch, start_broker(JARS, Path(scratch)) as broker:
    try:
        check()
    finally:
        broker.kill()
