"""Runs a Kafka broker on loopback. As a program, `broker.py JARS COMMAND...` runs a command beside one."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka.admin import AdminClient

BROKER = "127.0.0.1:9092"
SECURE_BROKER = "127.0.0.1:9094"
LISTENERS = f"PLAINTEXT://{BROKER},CONTROLLER://127.0.0.1:9093,SASL_SSL://{SECURE_BROKER}"
LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
PARTITIONS = 3
WITHIN = 180
# A restarted broker waits for its old session to end. If a transaction times out meanwhile, after 60 seconds, the
# broker loses the abort (decision 119).
SETTINGS = f"""
process.roles=broker,controller
node.id=1
listeners={LISTENERS}
advertised.listeners={LISTENERS}
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_ssl.plain.sasl.jaas.config={LOGIN_MODULE} required user_ada="secret";
ssl.keystore.type=PEM
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
controller.quorum.voters=1@127.0.0.1:9093
auto.create.topics.enable=false
num.partitions={PARTITIONS}
broker.session.timeout.ms=20000
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
"""


def make_keystore(directory: Path) -> Path:
    """Writes a self-signed certificate to broker.crt, and returns a file that also has its key."""
    key, certificate, keystore = (directory / f"broker.{kind}" for kind in ("key", "crt", "pem"))
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=broker"]
    request += ["-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    keystore.write_text(key.read_text() + certificate.read_text())
    return keystore


def start_broker(jars: str, directory: Path) -> subprocess.Popen[bytes]:
    """Starts a broker, with the data that an earlier one has left in the directory."""
    settings = directory / "server.properties"
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", f"{jars}/*"]
    java.append("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    if not settings.exists():
        settings.write_text(f"{SETTINGS}log.dirs={directory}/data\nssl.keystore.location={make_keystore(directory)}\n")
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
