//! The history of the feed workload: the writes, the outboxes that stored them, and the events that consumers received.

use super::integer;
use super::members::MemberHistory;
use super::transactions::TransactionOutcome;
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_data::change::Change;
use quorate_data::outbox::for_each_write;
use quorate_feed::ChangeId;
use quorate_request::{ChangeEvent, LoggedChange};
use quorate_types::{ConsistencyLevel, Epoch, HostId, TableId};
use std::collections::BTreeMap;

/// The position of the column `amount` in `SELECT *`.
pub(crate) const AMOUNT: usize = 2;

/// The `amount` of each row, by partition key and clustering key.
pub(crate) type Contents = BTreeMap<(i64, i64), i64>;

/// A table of the feed workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeedTable {
    /// Takes plain writes, batches and LWTs.
    Plain,
    /// Also takes transactions.
    Transactional,
}

impl FeedTable {
    pub(crate) const EVERY: [Self; 2] = [Self::Plain, Self::Transactional];
    /// The start of the names of these tables and of their logs.
    pub(crate) const PREFIX: &str = "feed_";

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Plain => "feed_plain",
            Self::Transactional => "feed_tx",
        }
    }
}

/// The form of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Unlogged,
    Logged,
    Lwt,
    /// An LWT whose condition is false.
    RefusedLwt,
    Transaction,
    RefusedTransaction,
}

/// A request. In each of its partitions, it inserts the row whose clustering key is its index in the history.
#[derive(Debug, Clone)]
pub(crate) struct FeedWrite {
    pub(crate) table: FeedTable,
    pub(crate) kind: WriteKind,
    pub(crate) partitions: Vec<i64>,
    pub(crate) level: ConsistencyLevel,
    /// The size of the value of the column `filler`.
    pub(crate) filler_bytes: usize,
    pub(crate) invoked: u64,
    pub(crate) outcome: TransactionOutcome,
    /// Whether its first coordinator knew the feed.
    pub(crate) follows_enabling: bool,
}

impl FeedWrite {
    /// Returns a small write to one partition of the plain table, which has not been sent.
    pub(crate) fn new(kind: WriteKind, partition: i64, level: ConsistencyLevel) -> Self {
        Self {
            table: FeedTable::Plain,
            kind,
            partitions: vec![partition],
            level,
            filler_bytes: 0,
            invoked: 0,
            outcome: TransactionOutcome::Unknown,
            follows_enabling: false,
        }
    }

    pub(crate) fn uses_paxos(&self) -> bool {
        self.table == FeedTable::Transactional
            || !matches!(self.kind, WriteKind::Unlogged | WriteKind::Logged)
    }

    /// Returns the time at which the write was acknowledged, if that was at `LOCAL_QUORUM` or above.
    pub(crate) const fn acknowledged_by_quorum(&self) -> Option<u64> {
        use ConsistencyLevel::{All, EachQuorum, LocalQuorum, Quorum};
        match (self.outcome, self.level) {
            (TransactionOutcome::Acknowledged(at), LocalQuorum | Quorum | EachQuorum | All) => {
                Some(at)
            }
            _ => None,
        }
    }
}

/// A change that has entered an outbox.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoredChange {
    /// The epoch under which it was planned.
    pub(crate) epoch: Epoch,
    /// The time at which each node first stored it.
    pub(crate) holders: BTreeMap<HostId, u64>,
}

/// The events that one consumer has received.
#[derive(Debug, Clone, Default)]
pub(crate) struct Delivery {
    pub(crate) has_scan: bool,
    pub(crate) has_rows: bool,
    /// Each event, with the epoch of the last TRUNCATE up to it.
    pub(crate) events: Vec<(Epoch, ChangeEvent)>,
}

impl Delivery {
    pub(crate) fn changes(&self) -> impl Iterator<Item = (Epoch, &LoggedChange)> {
        self.events
            .iter()
            .filter_map(|(truncated, event)| match event {
                ChangeEvent::Change(change) => Some((*truncated, change)),
                _ => None,
            })
    }

    pub(crate) fn reports_loss(&self) -> bool {
        self.events
            .iter()
            .any(|(_, event)| matches!(event, ChangeEvent::ReplicaLost(_)))
    }
}

/// The records that are made while the workload runs.
#[derive(Debug, Clone, Default)]
pub(crate) struct FeedHistory {
    pub(crate) writes: Vec<FeedWrite>,
    pub(crate) stored: BTreeMap<(TableId, ChangeId), StoredChange>,
    /// Sampled times at which ranges were moving, or a node was cut off from another datacenter.
    pub(crate) unordered_times: Vec<u64>,
    /// The number of changes in the logs at the end.
    pub(crate) published: usize,
    pub(crate) members: MemberHistory,
}

impl FeedHistory {
    pub(crate) fn note_stored(&mut self, mutation: &Mutation, host: HostId, at: u64) {
        for_each_write(mutation, &mut Vec::new(), |_, id, change| {
            if let Some(epoch) =
                change.and_then(|change| Change::peek_epoch(&Bytes::copy_from_slice(change)))
            {
                let stored = self.stored.entry((mutation.table, id)).or_default();
                stored.epoch = stored.epoch.max(epoch);
                stored.holders.entry(host).or_insert(at);
            }
        });
    }
}

pub(crate) fn integer_at(values: &[Option<Bytes>], position: usize) -> Option<i64> {
    integer(values.get(position)?.as_deref()?)
}

/// Returns the writes in a change, each as its index and the partition. Only a proposal from before the feed has several.
pub(crate) fn writes_in(change: &LoggedChange) -> impl Iterator<Item = (usize, i64)> {
    let inserted = change
        .partition
        .rows
        .iter()
        .filter(|row| row.marker.is_some());
    inserted.filter_map(|row| {
        let number = integer_at(row.clustering.as_ref()?, 0)?;
        Some((number as usize, integer_at(&change.partition.key, 0)?))
    })
}
