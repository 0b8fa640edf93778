"""Runs a Kafka broker on loopback. As a program, `broker.py JARS COMMAND...` runs a command beside one."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka.admin import AdminClient

BROKER = "127.0.0.1:9092"
PARTITIONS = 3
WITHIN = 180
SETTINGS = f"""
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://{BROKER},CONTROLLER://127.0.0.1:9093
advertised.listeners=PLAINTEXT://{BROKER},CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:9093
auto.create.topics.enable=false
num.partitions={PARTITIONS}
broker.session.timeout.ms=60000
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
"""


def start_broker(jars: str, directory: Path) -> subprocess.Popen[bytes]:
    """Starts a broker, with the data that an earlier one has left in the directory."""
    settings = directory / "server.properties"
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", f"{jars}/*"]
    java.append("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    if not settings.exists():
        settings.write_text(f"{SETTINGS}log.dirs={directory}/data\n")
        subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "Q" * 22, "-c", settings], check=True)
    return subprocess.Popen([*java, "kafka.Kafka", settings])


def wait_for_broker() -> None:
    AdminClient({"bootstrap.servers": BROKER, "log_level": 0}).list_topics(timeout=WITHIN)


def main() -> int:
    jars, *command = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="quorate-kafka-") as scratch, start_broker(jars, Path(scratch)) as broker:
        try:
            wait_for_broker()
            return subprocess.run(command, env=os.environ | {"QUORATE_BENCH_KAFKA": BROKER}, check=False).returncode
        finally:
            broker.kill()


if __name__ == "__main__":
    sys.exit(main())
