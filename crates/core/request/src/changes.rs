//! A consumer's subscription to a change feed, and the pages that it gets.

use crate::{Options, Reservation};
use quorate_cluster::TableSchema;
use quorate_feed::{ChangeId, Cursor, Follower, Place, Start, TransactionTag};
use quorate_query::changes::{ChangeDecoder, Lookup, PartitionChange, RawPartition};
use quorate_types::{HostId, RequestError};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// The request of a consumer, with the state that the node keeps between its pages.
#[derive(Debug)]
pub struct Subscription {
    /// The keyspace of the table.
    pub keyspace: String,
    /// The name of the table.
    pub table: String,
    /// Only `login`, `client`, `share` and `traceparent` apply.
    pub options: Options,
    /// The first position.
    pub start: Start,
    /// The streams to read. Without any, those of the cursor are read, or else all.
    pub streams: Vec<u32>,
    /// Whether each change comes with the current state of the rows that it affects.
    pub wants_rows: bool,
    /// Whether a page has a large current row only with its last change.
    pub wants_rows_once: bool,
    /// Whether the subscription ends after the writes that were acknowledged before it began.
    pub stops_at_end: bool,
    /// The named consumer for which a member reads.
    pub consumer: Option<String>,
    /// The interval at which the resolved time must advance, even if the feed is idle.
    pub resolved_interval: Option<Duration>,
    /// The position, from the first page on.
    pub follower: Option<Follower>,
    /// A time that is later than the change ID of every write that preceded the first page, in microseconds since 1970.
    pub opened_micros: u64,
    /// The time before which all changes have been delivered. The node reads it for its metrics.
    pub delivered_micros: Arc<AtomicU64>,
    /// The memory of the subscription between its pages.
    pub held: Reservation,
    /// The state of the reads of current rows.
    pub lookups: RowLookups,
}

/// Sizes the *rounds* in which current rows are read. The size of a row is unknown until it arrives, so rounds grow only
/// while their rows are used.
#[derive(Debug)]
pub struct RowLookups {
    /// The number of partitions that the next round reads at once.
    pub partitions_max: usize,
    /// The number of changes in the next round.
    pub changes_max: usize,
    /// The rows of the change within which the cursor has stopped, the position after that change, and their memory.
    pub unfinished: Option<(Lookup, Place, Reservation)>,
}

impl Default for RowLookups {
    fn default() -> Self {
        Self {
            partitions_max: 1,
            changes_max: usize::MAX,
            unfinished: None,
        }
    }
}

impl Subscription {
    /// Returns an endless subscription to the changes of all streams.
    pub fn new(keyspace: String, table: String, start: Start) -> Self {
        Self {
            keyspace,
            table,
            options: Options::default(),
            start,
            streams: Vec::new(),
            wants_rows: false,
            wants_rows_once: false,
            stops_at_end: false,
            consumer: None,
            resolved_interval: None,
            follower: None,
            opened_micros: 0,
            delivered_micros: Arc::default(),
            held: Reservation::default(),
            lookups: RowLookups::default(),
        }
    }
}

/// Consecutive events of a feed.
#[derive(Debug)]
pub struct ChangePage {
    /// The schema under which the events are decoded.
    pub table: Arc<TableSchema>,
    /// Whether the table's masks apply to the consumer.
    pub hides_values: bool,
    /// The events in order. They are not masked, so a client must get them only through [`Self::decoder`].
    pub events: Vec<ChangeEvent<RawPartition>>,
    /// The position after them.
    pub cursor: Cursor,
    /// Whether the node knows of no further event.
    pub is_caught_up: bool,
    /// Whether the subscription has ended.
    pub is_last: bool,
    /// The time before which every write that a quorum has acknowledged has been delivered, in microseconds since 1970.
    pub resolved_micros: Option<u64>,
    /// The memory of the events.
    pub held: Reservation,
}

impl ChangePage {
    /// Returns the decoder for the events.
    pub fn decoder(&self) -> ChangeDecoder<'_> {
        ChangeDecoder::with_masks(&self.table, self.hides_values)
    }

    /// Decodes all events at once.
    pub fn decode(&self) -> Result<Vec<ChangeEvent>, RequestError> {
        let decoder = self.decoder();
        self.events
            .iter()
            .map(|event| event.try_map(|raw| decoder.decode(raw)))
            .collect()
    }
}

/// An event in a feed. `P` is the form of its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeEvent<P = PartitionChange> {
    /// A write.
    Change(LoggedChange<P>),
    /// Stored data, from the initial scan, from a rescan, or after a change that [has more rows](LoggedChange::has_more_rows).
    Stored(P),
    /// The initial scan has ended.
    ScanFinished,
    /// The table was truncated.
    Truncate,
    /// The table was altered.
    Schema,
    /// This node may have lost changes before they were published.
    ReplicaLost(HostId),
}

impl<P> ChangeEvent<P> {
    /// Returns the same event with another form of its data.
    pub fn try_map<Q, E>(
        &self,
        convert: impl FnOnce(&P) -> Result<Q, E>,
    ) -> Result<ChangeEvent<Q>, E> {
        Ok(match self {
            Self::Change(change) => ChangeEvent::Change(LoggedChange {
                id: change.id,
                stream: change.stream,
                end: change.end,
                transaction: change.transaction,
                partition: convert(&change.partition)?,
                has_more_rows: change.has_more_rows,
            }),
            Self::Stored(partition) => ChangeEvent::Stored(convert(partition)?),
            Self::ScanFinished => ChangeEvent::ScanFinished,
            Self::Truncate => ChangeEvent::Truncate,
            Self::Schema => ChangeEvent::Schema,
            Self::ReplicaLost(host) => ChangeEvent::ReplicaLost(*host),
        })
    }
}

/// A write with its position in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedChange<P = PartitionChange> {
    /// Its ID.
    pub id: ChangeId,
    /// Its stream.
    pub stream: u8,
    /// The position after it.
    pub end: Place,
    /// The transaction, if it was part of one.
    pub transaction: Option<TransactionTag>,
    /// The write.
    pub partition: P,
    /// Whether its current rows did not fit, and continue in [`ChangeEvent::Stored`] events.
    pub has_more_rows: bool,
}
