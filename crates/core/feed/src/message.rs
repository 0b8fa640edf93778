//! The messages between a sequencer and the nodes whose outboxes it empties.

use crate::{ChangeId, Head, Repairs};
use bytes::Bytes;
use quorate_data::field::{ByteReader, DecodeError, Field, Trailing, fields};
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery};
use quorate_types::{Epoch, TableId};

/// A request to one node. All its parts are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Request {
    /// The epoch that the node must have first.
    pub epoch: Epoch,
    /// New heads, for the node's consumers.
    pub heads: Vec<Announcement>,
    /// The outboxes of the sender's streams.
    pub pulls: Vec<Pull>,
    /// Asks the node to finish the writes that it has admitted, and then whether this table's outboxes are empty.
    pub barrier: Option<TableId>,
    /// Whether the barrier precedes an initial scan. It then fails while the node holds late writes from before a loss.
    pub precedes_scan: bool,
    /// The parts that exist from format level 6.
    pub extension: Trailing<Extension>,
}

/// The parts of a [`Request`] that exist from format level 6.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extension {
    /// The base tables of a [`Survey`](crate::Survey).
    pub surveyed: Vec<TableId>,
    /// The streams for which the sender needs a pass ([`Wakeups`](crate::Wakeups)), each with its log table.
    pub wakeups: Vec<(TableId, u8)>,
}

impl Request {
    /// Returns the request for a survey of base tables.
    pub fn survey(epoch: Epoch, surveyed: Vec<TableId>) -> Self {
        Self {
            epoch,
            extension: Trailing(Extension {
                surveyed,
                ..Extension::default()
            }),
            ..Self::default()
        }
    }
}

/// A decided head of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    /// The log table.
    pub log: TableId,
    /// The stream.
    pub stream: u8,
    /// Its head.
    pub head: Head,
}

/// The part of a request for one outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pull {
    /// The base table.
    pub table: TableId,
    /// The outbox.
    pub outbox: OutboxId,
    /// The changes to remove first (**CF2**).
    pub release: Vec<ChangeId>,
    /// The page to return, if any.
    pub query: Option<OutboxQuery>,
}

/// The reply to a [`Request`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reply {
    /// The node's epoch after it has read its outboxes.
    pub epoch: Epoch,
    /// One for each pull. It is absent if the outbox was not read.
    pub offers: Vec<Option<Offer>>,
    /// The answer to the barrier.
    pub is_drained: bool,
    /// For each surveyed table, a time such that the node has no copy of a change that was published earlier.
    pub copies_since: Trailing<Vec<u64>>,
    /// For each surveyed table, the repairs of the node's ranges.
    pub repairs: Trailing<Vec<Repairs>>,
}

/// A node's contribution to a batch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Offer {
    /// The first page of its outbox.
    pub page: OutboxPage,
    /// Whether a consumer waits for the head to advance, even without a change.
    pub wants_head: bool,
}

fields! {
    Request { epoch, heads, pulls, barrier, precedes_scan, extension }
    Extension { surveyed, wakeups }
    Announcement { log, stream, head }
    Pull { table, outbox, release, query }
    Reply { epoch, offers, is_drained, copies_since, repairs }
    Offer { page, wants_head }
}
