//! A consumer's subscription to a change feed, and the pages that it gets.

use crate::{Options, Reservation};
use quorate_cluster::TableSchema;
use quorate_feed::{ChangeId, Cursor, Follower, Place, Start, TransactionTag};
use quorate_query::changes::PartitionChange;
use quorate_types::HostId;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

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
    /// Whether the subscription ends after the writes that were acknowledged before it began.
    pub stops_at_end: bool,
    /// The position, from the first page on.
    pub follower: Option<Follower>,
    /// A time that is later than the change ID of every write that preceded the first page, in microseconds since 1970.
    pub opened_micros: u64,
    /// The time before which all changes have been delivered. The node reads it for its metrics.
    pub delivered_micros: Arc<AtomicU64>,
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
            stops_at_end: false,
            follower: None,
            opened_micros: 0,
            delivered_micros: Arc::default(),
        }
    }
}

/// Consecutive events of a feed.
#[derive(Debug)]
pub struct ChangePage {
    /// The schema under which the events were decoded.
    pub table: Arc<TableSchema>,
    /// The events in order.
    pub events: Vec<ChangeEvent>,
    /// The position after them.
    pub cursor: Cursor,
    /// Whether the node knows of no further event.
    pub is_caught_up: bool,
    /// Whether the subscription has ended.
    pub is_last: bool,
    /// The memory of the events.
    pub held: Reservation,
}

/// An event in a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeEvent {
    /// A write.
    Change(LoggedChange),
    /// Stored data, from the initial scan, from a rescan, or after a change that [has more rows](LoggedChange::has_more_rows).
    Stored(PartitionChange),
    /// The initial scan has ended.
    ScanFinished,
    /// The table was truncated.
    Truncate,
    /// The table was altered.
    Schema,
    /// This node may have lost changes before they were published.
    ReplicaLost(HostId),
}

/// A write with its position in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedChange {
    /// Its ID.
    pub id: ChangeId,
    /// Its stream.
    pub stream: u8,
    /// The position after it.
    pub end: Place,
    /// The transaction, if it was part of one.
    pub transaction: Option<TransactionTag>,
    /// The write.
    pub partition: PartitionChange,
    /// Whether its current rows did not fit, and continue in [`ChangeEvent::Stored`] events.
    pub has_more_rows: bool,
}
