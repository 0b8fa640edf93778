//! The destinations to which `quorate changes --to` delivers records (`docs/decisions/0118-sinks.md`).
//!
//! A [`Destination`] makes one attempt to deliver a page, and classifies its failure. The command builds the records and
//! retries. This crate has the webhook. Kafka is in the program `quorate-kafka`.

mod address;
mod webhook;

pub use address::{Address, KafkaTopic};
pub use webhook::{Webhook, WebhookOptions};

use futures_util::future::LocalBoxFuture;

/// One message for a destination. Its key and value are JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The primary key of a row, or the identity of an event.
    pub key: Vec<u8>,
    /// The envelope.
    pub value: Vec<u8>,
    /// The subject of the record.
    pub kind: RecordKind,
}

impl Record {
    /// Returns the size of the key and the value.
    pub const fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The subject of a [`Record`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// A row that exists.
    Row,
    /// A row that does not exist.
    DeletedRow,
    /// An event that concerns any number of rows, so that all readers need it.
    Event,
}

/// One page of a feed. Each attempt to deliver it has the same records.
pub struct Page<'a> {
    /// The records, which are encoded on demand because they can be much larger than the page. An error ends the attempt.
    pub records: &'a mut dyn Iterator<Item = Result<Record, SinkError>>,
    /// The position after them.
    pub cursor: &'a str,
    /// The fencing token, if the sender is a member of a named consumer.
    pub fence: Option<u64>,
}

/// The reason why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SinkError {
    /// The destination may have received some or all of the records. Retry with the same page.
    #[error("{0}")]
    Unavailable(String),
    /// A retry would fail too, until an operator changes something.
    #[error("{0}")]
    Refused(String),
    /// Another process has moved the destination's cursor. Stop, or open the destination again and read from its cursor.
    #[error("{0}")]
    Superseded(String),
}

/// One attempt of a [`Destination`]. Dropping it has the effect of [`SinkError::Unavailable`].
pub type Attempt<'a, T> = LocalBoxFuture<'a, Result<T, SinkError>>;

/// A system that receives records.
pub trait Destination {
    /// Takes over from any earlier sender, and returns the cursor of the last page, if the destination stores one.
    fn open(&mut self) -> Attempt<'_, Option<String>>;

    /// Delivers a page. A failed one must be repeated before any other, unless [`Self::open`] is called again.
    fn deliver<'a>(&'a mut self, page: Page<'a>) -> Attempt<'a, ()>;
}
