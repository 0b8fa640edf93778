"""Copies a table's change feed to a Kafka topic exactly once.

Each page of `quorate changes` is committed in one Kafka transaction, together with its cursor, which goes to the
compacted topic TOPIC.cursor. After any failure, run the same command again: Kafka aborts the unfinished page, and the
feed resumes from the last committed cursor. Readers of the topic must set isolation.level=read_committed.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Iterable
from contextlib import closing

import confluent_kafka as kafka  # type: ignore[import-not-found]
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[import-not-found]

TIMEOUT_SECONDS = 60


def ensure_topic(settings: dict[str, str], topic: str, partitions: int, config: dict[str, str]) -> int:
    """Creates a topic unless it exists, and returns its number of partitions."""
    admin = AdminClient(settings)
    if existing := admin.list_topics(timeout=TIMEOUT_SECONDS).topics.get(topic):
        return len(existing.partitions)
    admin.create_topics([NewTopic(topic, partitions, config=config)])[topic].result()
    return partitions


def committed_cursor(settings: dict[str, str], topic: str) -> str | None:
    """Reads the cursor topic to its end. A timeout is an error, because an older cursor would repeat changes."""
    options = {
        "group.id": topic,
        "isolation.level": "read_committed",
        "enable.auto.commit": "false",
        "enable.partition.eof": "true",
    }
    cursor: str | None = None
    with closing(kafka.Consumer(settings | options)) as consumer:
        consumer.assign([kafka.TopicPartition(topic, 0, kafka.OFFSET_BEGINNING)])
        while (message := consumer.poll(TIMEOUT_SECONDS)) is not None:
            if (error := message.error()) is None:
                cursor = message.value().decode()
            elif error.code() == kafka.KafkaError._PARTITION_EOF:
                return cursor
            else:
                raise kafka.KafkaException(error)
    raise TimeoutError(f"timed out while reading {topic}")


def copy(lines: Iterable[bytes], producer: kafka.Producer, topic: str, partitions: int) -> None:
    """Commits a transaction at each cursor line. The commit fails if any of its records was not delivered."""
    producer.begin_transaction()
    for line in lines:
        if not line.endswith(b"\n"):
            break  # The command was killed.
        event = json.loads(line)
        if event["type"] == "cursor":
            producer.produce(f"{topic}.cursor", key="cursor", value=event["cursor"], partition=0)
            producer.commit_transaction()
            producer.begin_transaction()
        elif "key" in event:
            # Kafka keeps the records of one key in order.
            producer.produce(topic, key=json.dumps(event["key"]), value=line.rstrip())
        else:
            # An event such as truncate concerns the readers of all partitions.
            for partition in range(partitions):
                producer.produce(topic, value=line.rstrip(), partition=partition)
    producer.abort_transaction(TIMEOUT_SECONDS)


def setting(text: str) -> tuple[str, str]:
    name, value = text.split("=", 1)
    return name, value


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--brokers", required=True, help="a comma-separated list of HOST:PORT")
    parser.add_argument("--topic", required=True)
    parser.add_argument("--partitions", type=int, default=8, help="for a new topic (default: 8)")
    parser.add_argument("-X", type=setting, action="append", default=[], metavar="NAME=VALUE", help="for librdkafka")
    parser.add_argument("command", nargs="+", help="after --, a command such as: quorate changes shop.orders")
    arguments = parser.parse_args()
    settings = {"bootstrap.servers": arguments.brokers} | dict(arguments.X)
    topic: str = arguments.topic
    sys.set_int_max_str_digits(0)  # A varint can have any length.

    partitions = ensure_topic(settings, topic, arguments.partitions, {})
    # Small segments are compacted sooner, which keeps a restart quick.
    ensure_topic(settings, f"{topic}.cursor", 1, {"cleanup.policy": "compact", "segment.bytes": str(16 << 20)})
    producer = kafka.Producer(settings | {"transactional.id": f"quorate-{topic}"})
    # This ends the transaction of an earlier run and locks that run out, so it must precede reading the cursor.
    producer.init_transactions(TIMEOUT_SECONDS)
    cursor = committed_cursor(settings, f"{topic}.cursor")

    command = [*arguments.command, "--print-cursors", *(["--cursor", cursor] if cursor else [])]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as feed:
        assert feed.stdout is not None
        copy(feed.stdout, producer, topic, partitions)
    return feed.returncode


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (kafka.KafkaException, OSError) as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
