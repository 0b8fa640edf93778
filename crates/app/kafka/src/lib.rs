//! The rules by which a change feed reaches Kafka exactly once (`docs/decisions/0119-kafka-sink.md`).
//!
//! The program `quorate-kafka` applies them with librdkafka. They do not depend on it, so their tests need no C library.

mod cursors;
mod destination;

pub use cursors::{CursorSlot, Cursors};
pub use destination::{Broker, KafkaDestination};
