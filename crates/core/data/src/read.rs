//! Reads between nodes: what is asked, what is answered, and what a digest covers.
//!
//! The replica's side is [`crate::partition::read`]; the coordinator's is [`merge_replies`]. The
//! bytes are described in `docs/formats/read-reply.md`.

use crate::Slice;
use bytes::Bytes;
use quorate_types::Epoch;
use quorate_types::NowInSeconds;
use quorate_types::TableId;
use quorate_types::Token;
use quorate_types::TokenRange;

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
    /// Which table.
    pub table: TableId,
    /// The epoch it was planned under.
    pub epoch: Epoch,
    /// By which second expiry is judged.
    pub now: NowInSeconds,
    /// Tombstones made before this second may be left out (and out of digests). A replica lowers it to what it knows to be
    /// forgotten by all.
    pub purge_before_secs: u32,
    /// Which partitions.
    pub target: ReadTarget,
    /// Which rows of each, in storage order, not overlapping. Empty: no rows, only the static row.
    pub slices: Vec<Slice>,
    /// Rows in descending storage order.
    pub reversed: bool,
    /// When to stop.
    pub limits: Limits,
    /// Start after this place (of an earlier page, or of a short read).
    pub after: Option<Position>,
    /// What to pick out; `None`: everything, the dead rows that other replicas must hear of included.
    pub choice: Option<Choice>,
}

/// Which partitions a read covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadTarget {
    /// One, by its key's bytes.
    Partition(Bytes),
    /// All whose token lies in the range, in ring order.
    Range(TokenRange),
    /// Entries of one partition, by key and suffixes, as they are stored: nothing is left out, and nothing else of the command
    /// counts.
    Entries(Bytes, Vec<Bytes>),
    /// All entries of the range as they are stored, but for registers, up to the limit of bytes: for a replica to come.
    Copy(TokenRange),
    /// The registers of conditional requests in the range as they are stored, of as many partitions as the limit of rows says.
    Registers(TokenRange),
    /// Some rows of some partitions of the range, which are in ring order.
    Points(TokenRange, Vec<Point>),
}

impl ReadTarget {
    /// The tokens of all that it may cover.
    pub fn tokens(&self) -> TokenRange {
        match self {
            Self::Partition(key) | Self::Entries(key, _) => TokenRange::only(Token::of_key(key)),
            Self::Range(range)
            | Self::Copy(range)
            | Self::Registers(range)
            | Self::Points(range, _) => *range,
        }
    }
}

/// When a replica stops. Both count live rows; a partition with only a live static row counts one.
/// A limit of no rows is taken as one: a read always makes progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Rows over all partitions.
    pub rows: u32,
    /// Rows of each partition.
    pub rows_per_partition: u32,
    /// Bytes of fragments after which a reply is cut short even so.
    pub reply_bytes: u32,
    /// Tombstones after which the read is refused.
    pub tombstones: u32,
}

impl Limits {
    /// Rows that are asked for at once when more are wanted.
    pub const ROWS_MAX: u32 = 10_000;
}

/// A place between two entries of a table, in the order of the read: the entry before it is named.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The partition's token.
    pub token: Token,
    /// The partition's key.
    pub key: Bytes,
    /// The suffix of the last entry before the place; empty: before every entry. [`Position::END`]
    /// of a partition is after all of them.
    pub suffix: Bytes,
    /// Live rows of this partition already counted against `rows_per_partition`.
    pub rows_seen: u32,
}

/// A replica's (or the merged) answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataReply {
    /// In ring order; partitions with nothing to say are left out.
    pub partitions: Vec<PartitionData>,
    /// `Some`: a limit stopped it here and more may follow. `None`: it is complete.
    pub stopped_at: Option<Position>,
    /// When rows were picked out: it then holds live rows only, and can be merged with no other.
    pub chosen: Option<Box<Chosen>>,
}

/// One partition's entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionData {
    /// The partition key's bytes.
    pub key: Bytes,
    /// Header, range tombstones, static row (these in suffix order), then rows in read order.
    pub entries: Vec<Entry>,
}

/// 128 bits over what a reply says, leaving out what replicas may rightly differ in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowDigest(pub u128);

mod choice;
mod codec;
pub(crate) mod digest;
mod merge;
mod nearest;
mod points;
mod rows;
mod test;
pub(crate) mod window;

pub use choice::Choice;
pub use choice::Chosen;
pub use choice::Nearest;
pub use choice::Wanted;
pub use codec::CorruptReadMessage;
pub(crate) use digest::has_same_content;
pub(crate) use digest::put_content;
pub use merge::MergedRead;
pub use merge::merge_replies;
pub use nearest::NearestRows;
pub use nearest::Ranked;
pub use points::Point;
pub use rows::LivePartition;
pub use rows::live_rows;
pub use test::Comparison;
pub use test::Source;
pub use test::Test;
pub use test::TestedPart;

/// Rows that are read as they are where replicas differ in what they would pick.
const PLAIN_ROWS: u32 = 1_000;

impl ReadCommand {
    /// Reads all that a replica must keep of a target, deleted rows and what nodes note for themselves included, in pages of about so
    /// many bytes.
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
            limits: Limits {
                rows: u32::MAX,
                rows_per_partition: u32::MAX,
                reply_bytes,
                tombstones: u32::MAX,
            },
            after: None,
        }
    }

    /// The same read from `position` on, for at most `rows_left` rows more.
    #[must_use]
    pub fn continued_after(&self, position: Position, rows_left: u32) -> Self {
        let mut command = self.clone();
        command.after = Some(position);
        command.limits.rows = rows_left;
        command
    }

    /// Asks for the rows as they are, instead of picking some out.
    pub fn read_plainly(&mut self) {
        self.choice = None;
        self.limits.rows = PLAIN_ROWS;
    }

    /// Has as much as is wanted, up to a size, come in one reply.
    pub fn read_at_once(&mut self, reply_bytes: u32) {
        if self.choice.take().is_some() || self.limits.rows >= Limits::ROWS_MAX {
            self.limits.rows = u32::MAX;
        }
        let longer = reply_bytes / self.limits.reply_bytes.max(1);
        self.limits.tombstones = self.limits.tombstones.saturating_mul(longer.max(1));
        self.limits.reply_bytes = reply_bytes;
    }
}

impl DataReply {
    /// Bytes of keys and fragments.
    pub fn bytes(&self) -> usize {
        let of_entry = |entry: &Entry| entry.suffix.len() + entry.fragment.len();
        let partitions = self.partitions.iter();
        let bytes = partitions.map(|partition| {
            partition.key.len() + partition.entries.iter().map(of_entry).sum::<usize>()
        });
        bytes.sum()
    }

    /// Room for its encoding, or for its content: both add lengths and kinds to what [`Self::bytes`] counts.
    pub(crate) fn room(&self) -> usize {
        let bytes = self.bytes();
        bytes + bytes / 4 + 128
    }
}

impl Position {
    /// The suffix that is after every entry of its partition.
    pub const END: Bytes = Bytes::from_static(&[0xFF]);

    /// After the whole partition.
    pub fn after_partition(token: Token, key: Bytes, rows_seen: u32) -> Self {
        Self {
            token,
            key,
            suffix: Self::END,
            rows_seen,
        }
    }
}
