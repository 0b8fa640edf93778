//! The properties of librdkafka's clients.

use quorate_kafka::CursorSlot;
use quorate_shell::KafkaOptions;
use rdkafka::ClientConfig;
use std::time::Duration;

/// The time for which the client retries one step by itself. It must not exceed the transaction timeout of a minute.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const BATCH_BYTES: usize = 256 << 10;
/// The time for which a batch waits to fill. After that, the client polls without a pause until the partition's previous
/// batch is acknowledged, so this must exceed the brokers' usual delay.
const LINGER: Duration = Duration::from_millis(30);
const BUFFER_BYTES: usize = 32 << 20;
/// An upper bound on what Kafka's format adds to a record.
const FRAMING_BYTES: usize = 1 << 10;
/// Each is set by a variable such as `KAFKA_SECURITY_PROTOCOL`. Other properties could break the sink's guarantees.
const SECURITY_PROPERTIES: [&str; 8] = [
    "security.protocol",
    "sasl.mechanism",
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "ssl.key.password",
];

/// Returns the properties that all clients share.
pub(crate) fn connection(options: &KafkaOptions) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &options.topic.brokers)
        .set("client.id", "quorate")
        .set("allow.auto.create.topics", "false")
        .set("enable.metrics.push", "false")
        .set("socket.nagle.disable", "true")
        // The default is Kerberos, which is not compiled in.
        .set("sasl.mechanism", "PLAIN")
        // The OpenSSL in this program does not know where the distribution keeps its authorities.
        .set("ssl.ca.location", "probe");
    for property in SECURITY_PROPERTIES {
        let variable = format!("KAFKA_{}", property.replace('.', "_").to_uppercase());
        if let Ok(value) = std::env::var(variable) {
            config.set(property, value);
        }
    }
    config
}

pub(crate) fn producer(options: &KafkaOptions, slot: &CursorSlot) -> ClientConfig {
    let record_bytes = options.record_bytes_max;
    let id = format!("quorate-{}-{}", options.topic.name, slot.key);
    let batch_bytes = BATCH_BYTES.min(record_bytes);
    // A cursor can be larger than a small limit for records.
    let message_bytes = BATCH_BYTES.max(record_bytes) + FRAMING_BYTES;
    let buffer_kib = BUFFER_BYTES.max(2 * record_bytes) >> 10;
    let mut config = connection(options);
    config
        .set("transactional.id", id)
        // Java's producers put a key into the same partition.
        .set("partitioner", "murmur2_random")
        .set("batch.size", batch_bytes.to_string())
        .set("linger.ms", LINGER.as_millis().to_string())
        .set("message.max.bytes", message_bytes.to_string())
        .set("queue.buffering.max.kbytes", buffer_kib.to_string())
        .set("message.timeout.ms", STEP_TIMEOUT.as_millis().to_string());
    config
}

pub(crate) fn cursor_reader(options: &KafkaOptions) -> ClientConfig {
    let mut config = connection(options);
    config
        // librdkafka needs a group's name, although the reader neither joins it nor stores offsets.
        .set("group.id", "quorate")
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("fetch.wait.max.ms", "50");
    config
}
