//! Internode reads: the command (`ReadCommand`), the reply (`DataReply`) and its digest (`RowDigest`).
//!
//! The replica's side is [`crate::partition::read`]; the coordinator's is [`merge_replies`]. The
//! bytes are described in `docs/formats/read-reply.md`.

use crate::Slice;
use bytes::Bytes;
use quorate_types::{Epoch, NowInSeconds, TableId, Token, TokenRange};
use std::sync::Arc;

/// One entry of a partition: its key's suffix (kind and clustering) and its encoded fragment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Kind byte, then clustering (or bounds, for a range tombstone).
    pub suffix: Bytes,
    /// The encoded row fragment.
    pub fragment: Bytes,
}

/// A read of one partition, or of the partitions of a token range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadCommand {
    /// The table to read.
    pub table: TableId,
    /// The epoch it was planned under.
    pub epoch: Epoch,
    /// The time at which expiry is evaluated.
    pub now: NowInSeconds,
    /// Tombstones created before this second may be omitted from replies and digests. A replica lowers it to the time
    /// before which it knows that all replicas may purge.
    pub purge_before_secs: u32,
    /// The partitions to read.
    pub target: ReadTarget,
    /// The rows to read in each partition, in storage order and not overlapping. If empty, only the static row is read.
    pub slices: Vec<Slice>,
    /// Whether rows are returned in descending storage order.
    pub reversed: bool,
    /// The kind of work that the read serves.
    pub purpose: ReadPurpose,
    /// The limits at which the replica stops.
    pub limits: Limits,
    /// The position to resume after, from an earlier page or a short read.
    pub after: Option<Position>,
    /// The replica-side filter. `None` returns everything, including the tombstones needed for merging with other
    /// replicas.
    pub choice: Option<ReplicaFilter>,
    /// The cells to return of a large row, or `None` for all. Requires format level 6.
    pub cells: Option<Arc<CellSelection>>,
    /// The number of deleted and expired rows that an unfiltered read of one partition may leave out of its reply. Any
    /// value but zero requires format level 6.
    pub omitted_rows_max: u32,
}

/// The kind of work that a read serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPurpose {
    /// A client's request depends on the result, so a replica that is fenced or behind must not answer.
    Client,
    /// Repair, streaming, a backup or other work of the nodes themselves. A fenced replica may answer it, and its
    /// scans have their own threads and memory. It is sent to other nodes without a tombstone limit.
    Maintenance,
}

/// The partitions that a read covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadTarget {
    /// One partition, identified by its serialized key.
    Partition(Bytes),
    /// All partitions in a token range, in token order.
    Range(TokenRange),
    /// Specific entries of one partition, by key and suffixes, exactly as stored. Of the command's other options, only
    /// the byte limit applies.
    Entries(Bytes, Vec<Bytes>),
    /// All stored entries in the range except Paxos state, up to the byte limit. Used for streaming to a pending
    /// replica.
    Copy(TokenRange),
    /// The stored Paxos state in the range. The row limit applies to the number of partitions.
    PaxosStates(TokenRange),
    /// Specific rows of specific partitions in the range. The partitions are in token order.
    Points(TokenRange, Vec<Point>),
    /// The [`RowGrowth`](crate::growth::RowGrowth) that these entries of a write would cause in one partition. Of
    /// the command's other options, only the time and the purge cutoff apply. Requires format level 6.
    Growth(Bytes, Vec<Entry>),
}

impl ReadTarget {
    /// Returns the token range that contains the target.
    pub fn tokens(&self) -> TokenRange {
        match self {
            Self::Partition(key) | Self::Entries(key, _) | Self::Growth(key, _) => {
                TokenRange::only(Token::of_key(key))
            }
            Self::Range(range)
            | Self::Copy(range)
            | Self::PaxosStates(range)
            | Self::Points(range, _) => *range,
        }
    }
}

/// The limits of a read. Both row limits count live rows, and a partition with only a live static row counts as one. A
/// limit of zero rows is treated as one, so that a read always makes progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Rows over all partitions.
    pub rows: u32,
    /// Rows of each partition.
    pub rows_per_partition: u32,
    /// The reply size in bytes after which the replica stops, even if no row limit is reached.
    pub reply_bytes: ReadBudget,
    /// Tombstones after which the read is refused.
    pub tombstones: u32,
}

impl Limits {
    /// The maximum number of rows that are requested at once.
    pub const ROWS_MAX: u32 = 10_000;
}

/// A position between two entries of a table, in read order. It is identified by the preceding entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The partition's token.
    pub token: Token,
    /// The partition's key.
    pub key: Bytes,
    /// The suffix of the preceding entry. An empty suffix is before all entries of the partition, and [`Position::END`]
    /// is after them.
    pub suffix: Bytes,
    /// Live rows of this partition already counted against `rows_per_partition`.
    pub rows_seen: u32,
}

/// A replica's reply to a read, or the merge of several replies.
#[derive(Debug, Clone, Default)]
pub struct DataReply {
    /// The partitions in token order. Partitions without entries are omitted.
    pub partitions: Vec<PartitionData>,
    /// The position at which a limit stopped the read, or `None` if the reply is complete.
    pub stopped_at: Option<Position>,
    /// Set for a filtered read. The reply then contains only live rows and cannot be merged with other replies.
    pub chosen: Option<Box<Chosen>>,
    /// The cost of the read. Replicas with equal contents may differ in it, so it is not encoded, digested or compared.
    pub scanned: ScanCounts,
    /// The reply's memory in the pool of its engine or coordinator. It is not encoded, digested or compared.
    pub charge: Charge,
    /// Whether the command's selection was applied to a row. It is not digested.
    pub is_partial: bool,
    /// The deleted and expired rows that the replica has left out.
    pub omitted: OmittedRows,
}

impl Eq for DataReply {}

impl PartialEq for DataReply {
    fn eq(&self, other: &Self) -> bool {
        self.partitions == other.partitions
            && self.stopped_at == other.stopped_at
            && self.chosen == other.chosen
            && self.is_partial == other.is_partial
            && self.omitted == other.omitted
    }
}

/// One partition's entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionData {
    /// The partition key's bytes.
    pub key: Bytes,
    /// Header, range tombstones, static row (these in suffix order), then rows in read order.
    pub entries: Vec<Entry>,
}

/// A 128-bit hash of a reply. It excludes the details in which replicas may legitimately differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowDigest(pub u128);

mod budget;
mod cells;
mod codec;
mod counts;
pub(crate) mod digest;
mod expiry;
mod extract;
mod filter;
mod merge;
mod nearest;
mod omitted;
mod points;
mod predicate;
mod rows;
mod selection;
pub(crate) mod window;

pub use budget::{Charge, OverBudget, ReadBudget, ReadMemory, ReadTotal};
pub(crate) use cells::REDUCED_BYTES_MIN;
pub use cells::{CellSelection, PageParts};
pub use codec::CorruptReadMessage;
pub use counts::{ReplyTrailer, ScanCounts};
pub(crate) use digest::{LARGE_BYTES, has_same_content, lacking_items, put_content};
pub use expiry::{ExpiryWindow, is_changed_by_expiry};
pub use extract::{ExtractSummary, Extractor};
pub use filter::{Chosen, Nearest, ReadOutput, ReplicaFilter};
pub use merge::{MergedRead, merge_replies};
pub use nearest::{NearestRows, Ranked};
pub use omitted::OmittedRows;
pub use points::Point;
pub use predicate::{Comparison, PredicateTarget, Source, Test};
pub use rows::{ColumnValues, LiveCells, LivePartition, live_rows};
pub use selection::{ColumnFilter, RoundRead, Selection};

/// The row limit of the unfiltered read that follows a digest mismatch on a filtered read.
const UNFILTERED_ROWS: u32 = 1_000;

impl ReadCommand {
    /// Returns a maintenance read of everything a replica must keep of `target`, including tombstones and hidden rows,
    /// in pages of about `reply_bytes`, and at most [`ReadBudget::MAX`].
    pub fn all_of(
        (table, epoch): (TableId, Epoch),
        target: ReadTarget,
        now: NowInSeconds,
        reply_bytes: u32,
    ) -> Self {
        Self {
            choice: None,
            table,
            epoch,
            now,
            purge_before_secs: u32::MAX,
            target,
            slices: vec![Slice::everything(), Slice::hidden()],
            reversed: false,
            purpose: ReadPurpose::Maintenance,
            limits: Limits {
                rows: u32::MAX,
                rows_per_partition: u32::MAX,
                reply_bytes: ReadBudget::new(reply_bytes),
                tombstones: u32::MAX,
            },
            after: None,
            cells: None,
            omitted_rows_max: 0,
        }
    }

    /// Returns the same read on behalf of a client, with a limit of `tombstones`.
    #[must_use]
    pub const fn for_client(mut self, tombstones: u32) -> Self {
        self.purpose = ReadPurpose::Client;
        self.limits.tombstones = tombstones;
        self
    }

    /// Returns the initial capacity of a reply's buffer: a page for streaming and repair, and otherwise a typical row.
    pub(crate) fn reply_capacity(&self) -> usize {
        match self.target {
            ReadTarget::Range(_) | ReadTarget::Copy(_)
                if self.purpose == ReadPurpose::Maintenance =>
            {
                self.limits.reply_bytes.bytes().min(256 << 10) / 8 * 9
            }
            _ => 256,
        }
    }

    /// Returns the same read, resuming after `position` with a limit of `rows_left` rows.
    #[must_use]
    pub fn continued_after(&self, position: Position, rows_left: u32) -> Self {
        let mut command = self.clone();
        command.after = Some(position);
        command.limits.rows = rows_left;
        command
    }

    /// Removes the filter, so that replicas return unfiltered rows.
    pub fn remove_filter(&mut self) {
        self.choice = None;
        self.limits.rows = UNFILTERED_ROWS;
        // Like the filtered read, end the reply instead of failing. A tombstone takes at least two bytes.
        let fitting = self.limits.reply_bytes.get() / 8 * 5;
        self.limits.tombstones = self.limits.tombstones.max(fitting);
    }

    /// Removes the selection of cells. The tombstone limit goes with it, because it would now count the cells of columns
    /// that the client has not selected.
    pub fn include_all_cells(&mut self) {
        if self.cells.take().is_some() {
            self.limits.tombstones = u32::MAX;
        }
    }

    /// Removes the filter and raises the limits, so that the whole result arrives in one reply of up to `reply_bytes`.
    pub fn read_at_once(&mut self, reply_bytes: u32) {
        if self.choice.take().is_some() || self.limits.rows >= Limits::ROWS_MAX {
            self.limits.rows = u32::MAX;
        }
        let longer = reply_bytes / self.limits.reply_bytes.get().max(1);
        self.limits.tombstones = self.limits.tombstones.saturating_mul(longer.max(1));
        self.limits.reply_bytes = ReadBudget::new(reply_bytes);
    }
}

impl DataReply {
    /// Returns the total size of the keys and fragments.
    #[inline]
    pub fn bytes(&self) -> usize {
        let of_entry = |entry: &Entry| entry.suffix.len() + entry.fragment.len();
        let partitions = self.partitions.iter();
        let bytes = partitions.map(|partition| {
            partition.key.len() + partition.entries.iter().map(of_entry).sum::<usize>()
        });
        bytes.sum()
    }

    /// Returns a buffer capacity for the encoding or the digest input. Both add lengths and kinds to [`Self::bytes`].
    pub(crate) fn capacity_hint(&self) -> usize {
        let bytes = self.bytes();
        bytes + bytes / 4 + 128
    }
}

impl Position {
    /// The suffix that is after every entry of its partition.
    pub const END: Bytes = Bytes::from_static(&[0xFF]);

    /// Returns the position after the whole partition.
    pub fn after_partition(token: Token, key: Bytes, rows_seen: u32) -> Self {
        Self {
            token,
            key,
            suffix: Self::END,
            rows_seen,
        }
    }
}
