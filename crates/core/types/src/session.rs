//! Session tokens, which give a client read-your-writes and monotonic reads at any consistency level.
//!
//! A [`SessionToken`] is a set of [`Entry`] values. Each entry says where a later read can find data that the session
//! wrote or read. Coordinators add and expire entries, and a driver keeps them in a [`SessionState`]. The bytes are
//! described in `docs/formats/session-token.md`.
//!
//! # Invariants
//!
//! * **SES1** An entry is replaced only by one that is at least as strict: a read that satisfies the new entry
//!   includes the data of the old one.

mod codec;
mod state;

pub use codec::{TOKEN_BYTES_MAX, TokenError};
pub use state::SessionState;

use crate::{Epoch, ProtocolBug, RequestError, Token, TokenRange};
use smallvec::SmallVec;
use uuid::Uuid;

/// The maximum number of holders in an entry. Omitting a holder only makes the entry stricter.
pub const HOLDERS_MAX: usize = 7;
/// The maximum number of entries in a token.
const ENTRIES_MAX: usize = 512;
/// The number of entries beyond which a token describes whole tables instead of partitions.
const DETAILED_ENTRIES_MAX: usize = 256;

/// A 31-bit hash that identifies a cluster, a table, a datacenter or one run of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag(u32);

impl Tag {
    /// No hash has this value. As a table it means every table, and as a clock it means an unknown time.
    pub const NONE: Self = Self(0);

    /// Returns the tag of a number.
    pub fn of_number(number: u64) -> Self {
        Self(((number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 33) as u32).max(1))
    }

    /// Returns the tag of a table id or cluster id.
    pub fn of_id(id: Uuid) -> Self {
        let (high, low) = id.as_u64_pair();
        Self::of_number(high.rotate_left(32) ^ low)
    }

    /// Returns the tag of a name.
    pub fn of_name(name: &str) -> Self {
        Self::of_number(Token::of_key(name.as_bytes()).value() as u64)
    }
}

/// The upper 32 bits of a partition's ring token. Partitions with the same prefix share their entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Prefix(i32);

impl Prefix {
    /// Returns the prefix of a ring token.
    pub const fn of(token: Token) -> Self {
        Self((token.value() >> 32) as i32)
    }

    /// Returns the prefixes of the first and last token of a range.
    const fn ends_of(range: TokenRange) -> (Self, Self) {
        let first = Token::new(range.start().saturating_add(1));
        (Self::of(first), Self::of(range.end()))
    }
}

/// The scope in which a write quorum holds the data of an entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quorum {
    /// No quorum is known to hold the data.
    #[default]
    Unknown,
    /// A quorum of all replicas holds it.
    Cluster,
    /// A quorum of this datacenter holds it.
    Datacenter(Tag),
}

impl Quorum {
    /// A majority of all replicas holds the data, but a write quorum may not. No datacenter has this tag, so earlier
    /// drivers pass it on, and earlier nodes treat it as [`Self::Unknown`].
    pub const MAJORITY: Self = Self::Datacenter(Tag::NONE);
}

/// A reading of one node's monotonic clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The run of the node.
    pub clock: Tag,
    /// Milliseconds on that clock, rounded up.
    pub millis: u64,
}

/// The runs of the replicas that hold the data of an entry.
pub type Holders = SmallVec<Tag, 4>;

/// The location of data that a session wrote or read. Entries sort by partition, after those for whole tables.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The partition, or `None` for the whole table.
    pub partition: Option<Prefix>,
    /// The table.
    pub table: Tag,
    /// The epoch at which the request was planned.
    pub epoch: Epoch,
    /// The quorum that holds the data.
    pub quorum: Quorum,
    /// Replicas that each hold all of the data. Empty for a whole table.
    pub holders: Holders,
    /// A time by which all writes of the data had begun.
    pub stamp: Stamp,
}

impl Entry {
    /// Returns whether a read of this table and range must satisfy the entry.
    pub fn applies_to(&self, table: Tag, range: TokenRange) -> bool {
        let (first, last) = Prefix::ends_of(range);
        let is_in_range = |partition| (first..=last).contains(&partition);
        (self.table == table || self.table == Tag::NONE) && self.partition.is_none_or(is_in_range)
    }

    /// Returns a stricter entry that covers the whole table.
    #[must_use]
    pub fn for_whole_table(&self) -> Self {
        Self {
            partition: None,
            holders: Holders::new(),
            ..*self
        }
    }

    fn has_same_target(&self, other: &Self) -> bool {
        (self.partition, self.table) == (other.partition, other.table)
    }

    /// Returns whether this entry may replace one with an earlier stamp (**SES1**).
    fn replaces(&self, earlier: &Self) -> bool {
        let held_earlier = |holder| self.epoch == earlier.epoch && earlier.holders.contains(holder);
        let is_as_strict = || {
            (self.quorum == Quorum::Unknown || self.quorum == earlier.quorum)
                && self.holders.iter().all(held_earlier)
        };
        self.has_same_target(earlier)
            && (is_as_strict() || ProtocolBug::ReplaceSessionSets.is_injected())
    }
}

/// A decoded session token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionToken {
    /// The cluster that issued the token.
    pub cluster: Tag,
    /// If set, the driver has left out entries of all other partitions.
    pub only: Option<Prefix>,
    /// Whether the driver has no capacity for more partitions.
    pub is_full: bool,
    /// The entries.
    pub entries: Vec<Entry>,
}

impl SessionToken {
    /// Checks that the token has all of the session's entries for a range.
    pub fn check_covers(&self, range: TokenRange) -> Result<(), TokenError> {
        match self.only {
            Some(only) if Prefix::ends_of(range) != (only, only) => Err(TokenError::Partial),
            _ => Ok(()),
        }
    }

    /// Adds an entry whose stamp is not earlier than any other, and removes the entries that it replaces.
    pub fn add(&mut self, mut entry: Entry) {
        if self.entries.len() >= DETAILED_ENTRIES_MAX {
            entry = entry.for_whole_table();
        }
        self.entries.retain(|earlier| !entry.replaces(earlier));
        let stamp = entry.stamp;
        self.entries.push(entry);
        self.limit_entries(stamp);
    }

    /// Replaces too many entries by a single one for all tables.
    fn limit_entries(&mut self, stamp: Stamp) {
        if self.entries.len() > ENTRIES_MAX {
            let epoch = self.entries.iter().map(|entry| entry.epoch).max();
            self.entries = vec![Entry {
                epoch: epoch.unwrap_or(Epoch::NONE),
                stamp,
                ..Entry::default()
            }];
        }
    }
}

/// Returns whether a request had no effect and must be sent again with the token for all partitions.
pub fn needs_whole_token(error: &RequestError) -> bool {
    matches!(error, RequestError::Invalid(message) if *message == TokenError::Partial.to_string())
}

#[cfg(test)]
mod tests;
