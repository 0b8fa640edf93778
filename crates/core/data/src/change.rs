//! The entries by which a mutation adds changes to the outbox of a change feed, or removes them
//! (`docs/formats/feed.md`).
//!
//! # Invariants
//!
//! * **CF1** All copies of one write have the same change ID, unless a TRUNCATE lies between their plans.

mod images;

pub use images::Images;

use crate::field::{ByteReader, DecodeError, Field, Trailing, fields};
use crate::outbox::OutboxId;
use crate::read::digest::murmur3;
use crate::reconcile::newest_timestamp;
use crate::{Entry, EntryKind, Mutation};
use bytes::Bytes;
use quorate_types::{Epoch, ProtocolBug, TableId, Token, TokenRange};
use std::fmt;
use uuid::Uuid;

/// How far the ID of an adopted write may be after the start of its feed, in microseconds.
const ADOPTED_LEAD_MAX_MICROS: u64 = 3_600_000_000;

/// The identity of a change within its feed. Changes are published in the order of their IDs where possible.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId {
    /// The time of the write by its coordinator's hybrid clock, in microseconds since 1970.
    pub micros: u64,
    /// Distinguishes the changes of one microsecond.
    pub unique: u64,
}

impl ChangeId {
    /// Returns the lowest ID of a microsecond.
    pub const fn first_at(micros: u64) -> Self {
        Self { micros, unique: 0 }
    }

    /// Returns the ID of the change that an LWT or a transaction makes to one partition.
    pub fn of_request(micros: u64, request: Uuid, key: &[u8]) -> Self {
        Self {
            micros,
            unique: murmur3(&[request.as_bytes(), key].concat()) as u64,
        }
    }

    /// Returns the second of the write.
    pub const fn second(self) -> u64 {
        self.micros / 1_000_000
    }

    /// Returns the encoding, which sorts as the IDs do.
    pub const fn to_array(self) -> [u8; 16] {
        ((self.micros as u128) << 64 | self.unique as u128).to_be_bytes()
    }

    /// Reads [`Self::to_array`].
    pub const fn from_array(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self {
            micros: (number >> 64) as u64,
            unique: number as u64,
        }
    }

    /// Concatenates the encodings of IDs.
    pub fn encode_all(ids: &[Self]) -> Bytes {
        ids.iter().flat_map(|id| id.to_array()).collect()
    }

    /// Reads [`Self::encode_all`].
    pub fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks().0.iter().copied().map(Self::from_array)
    }
}

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.micros, self.unique)
    }
}

/// The transaction to which a change belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionTag {
    /// The same for all changes of the transaction, in all tables.
    pub id: Uuid,
    /// The number of its changes in this table.
    pub changes: u32,
}

/// One write to one partition, as outboxes and the log store it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The epoch under which the write was planned.
    pub epoch: Epoch,
    /// The partition key.
    pub key: Bytes,
    /// The rows and tombstones.
    pub entries: Vec<Entry>,
    /// The transaction, if the write was part of one.
    pub transaction: Option<TransactionTag>,
    /// The rows from before the write, if the feed had images and they fitted. They require format level 6.
    pub images: Trailing<Option<Images>>,
}

fields! {
    TransactionTag { id, changes }
    Change { epoch, key, entries, transaction, images }
}

impl Change {
    /// Returns the epoch of an encoded change.
    pub fn peek_epoch(encoded: &Bytes) -> Option<Epoch> {
        Epoch::take(&mut ByteReader::new(encoded), encoded).ok()
    }

    /// Appends the encoding of the change that a mutation's rows make.
    pub fn put_rows_of(
        mutation: &Mutation,
        transaction: Option<TransactionTag>,
        out: &mut Vec<u8>,
    ) {
        mutation.epoch.put(out);
        mutation.key.put(out);
        let rows = rows_of(mutation);
        (rows.len() as u64).put(out);
        for entry in rows {
            entry.put(out);
        }
        transaction.put(out);
    }
}

fn rows_of(mutation: &Mutation) -> &[Entry] {
    let is_row = |entry: &Entry| entry.suffix.first() < Some(&EntryKind::Change.byte());
    mutation
        .entries
        .split_at(mutation.entries.partition_point(is_row))
        .0
}

impl Entry {
    /// Returns whether the entry is for an outbox.
    #[inline]
    pub fn is_change(&self) -> bool {
        self.suffix.first() == Some(&EntryKind::Change.byte())
    }

    /// Returns the entry that adds an encoded [`Change`] to an outbox. An empty one stands for the mutation's own rows.
    pub fn of_change(outbox: OutboxId, id: ChangeId, change: Bytes) -> Self {
        Self {
            suffix: [
                &[EntryKind::Change.byte()][..],
                &outbox.to_array(),
                &id.to_array(),
            ]
            .concat()
            .into(),
            fragment: change,
        }
    }

    /// Returns the entry that removes changes from an outbox.
    pub fn of_release(outbox: OutboxId, ids: &[ChangeId]) -> Self {
        Self {
            suffix: [&[EntryKind::Change.byte()][..], &outbox.to_array()]
                .concat()
                .into(),
            fragment: ChangeId::encode_all(ids),
        }
    }
}

/// Splits the suffix of an entry for an outbox. A release has no ID.
#[inline]
pub fn split_suffix(suffix: &[u8]) -> Option<(OutboxId, Option<ChangeId>)> {
    let (outbox, rest) = suffix
        .strip_prefix(&[EntryKind::Change.byte()])?
        .split_first_chunk()?;
    let id = match rest {
        [] => None,
        _ => Some(ChangeId::from_array(rest.try_into().ok()?)),
    };
    Some((OutboxId::from_array(*outbox), id))
}

pub(crate) fn is_valid(entry: &Entry) -> bool {
    match split_suffix(&entry.suffix) {
        Some((_, Some(_))) => entry.fragment.is_empty() || Change::parse(&entry.fragment).is_some(),
        Some((_, None)) => entry.fragment.len().is_multiple_of(size_of::<ChangeId>()),
        None => false,
    }
}

impl Mutation {
    /// Returns a mutation that only has these entries for outboxes.
    pub fn of_outbox_entries(
        table: TableId,
        epoch: Epoch,
        key: Bytes,
        mut entries: Vec<Entry>,
    ) -> Self {
        entries.sort_by(|a, b| a.suffix.cmp(&b.suffix));
        entries.dedup_by(|a, b| a.suffix == b.suffix);
        Self {
            table,
            epoch,
            key,
            entries,
        }
    }

    /// Returns whether the mutation has an entry for an outbox.
    #[inline]
    pub fn has_changes(&self) -> bool {
        // Only the Paxos state sorts later.
        self.entries.iter().rev().take(2).any(Entry::is_change)
    }

    /// Returns the IDs of the mutation's changes.
    pub fn change_ids(&self) -> impl Iterator<Item = ChangeId> {
        self.entries
            .iter()
            .filter_map(|entry| split_suffix(&entry.suffix)?.1)
    }

    /// Removes the entries for outboxes.
    pub fn remove_changes(&mut self) {
        self.entries.retain(|entry| !entry.is_change());
    }

    /// Moves the entries for outboxes into a mutation of their own.
    #[must_use]
    pub fn detach_changes(&mut self) -> Self {
        let mut entries: Vec<Entry> = self
            .entries
            .extract_if(.., |entry| entry.is_change())
            .collect();
        for entry in &mut entries {
            if entry.fragment.is_empty()
                && matches!(split_suffix(&entry.suffix), Some((_, Some(_))))
            {
                entry.fragment = copy_of(self, None);
            }
        }
        Self::of_outbox_entries(self.table, self.epoch, self.key.clone(), entries)
    }

    /// Removes the entry of [`FeedId::tag`], and returns its transaction.
    pub fn take_tag(&mut self) -> Option<TransactionTag> {
        let entry = self.entries.pop_if(|entry| entry.is_change())?;
        Change::parse(&entry.fragment)?.transaction
    }
}

fn copy_of(mutation: &Mutation, transaction: Option<TransactionTag>) -> Bytes {
    let mut copy = Vec::with_capacity(mutation.encoded_len());
    Change::put_rows_of(mutation, transaction, &mut copy);
    copy.into()
}

/// The identity and shape of a table's change feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedId {
    /// The epoch at which the feed was enabled.
    pub epoch: Epoch,
    /// The number of streams, which is a power of two.
    pub streams: u8,
    /// Keeps a reader of masked columns from testing guessed values against the IDs of [`Self::adopt`].
    pub salt: u64,
    /// The time at which the feed was enabled, in microseconds since 1970. It is unknown if that was before format level 6.
    pub began_micros: Option<u64>,
}

impl FeedId {
    /// Returns the outbox of a stream.
    pub const fn outbox(self, stream: u8) -> OutboxId {
        OutboxId {
            feed: self.epoch,
            stream,
        }
    }

    /// Returns the stream that contains a token.
    pub fn stream_of(self, token: Token) -> u8 {
        let [first, ..] = token.to_sorted_bytes();
        ((u16::from(first) * u16::from(self.streams)) >> 8) as u8
    }

    /// Returns the tokens of a stream.
    pub fn tokens_of(self, stream: u8) -> TokenRange {
        let last_before = |stream: i128| {
            let first = i128::from(i64::MIN) + (stream << 64) / i128::from(self.streams);
            (first - 1).clamp(i64::MIN.into(), i64::MAX.into()) as i64
        };
        let end = Token::new(last_before(i128::from(stream) + 1));
        TokenRange::new(last_before(stream.into()), end).unwrap_or(TokenRange::FULL)
    }

    fn insert(self, mutation: &mut Mutation, id: ChangeId, change: Bytes) {
        let position = rows_of(mutation).len();
        if position > 0 {
            let outbox = self.outbox(self.stream_of(mutation.token()));
            mutation
                .entries
                .insert(position, Entry::of_change(outbox, id, change));
        }
    }

    /// Makes a plain write a change.
    pub fn stamp(self, mutation: &mut Mutation, id: ChangeId) {
        self.insert(mutation, id, Bytes::new());
    }

    /// Makes a write a change that has a copy of its rows. A Paxos round needs that, because it merges the rows of its
    /// writes, and so does a change that is to get [`Images`].
    pub fn stamp_copy(
        self,
        mutation: &mut Mutation,
        id: ChangeId,
        transaction: Option<TransactionTag>,
    ) {
        let copy = copy_of(mutation, transaction);
        self.insert(mutation, id, copy);
    }

    /// Attaches a transaction to a write, for the round that will stamp it.
    pub fn tag(self, mutation: &mut Mutation, transaction: TransactionTag) {
        let nothing = Mutation::new(mutation.table, Epoch::NONE, Bytes::new());
        self.insert(
            mutation,
            ChangeId::default(),
            copy_of(&nothing, Some(transaction)),
        );
    }

    /// Makes a write that predates the feed a change. Its ID depends only on its rows (**CF1**).
    pub fn adopt(self, mutation: &mut Mutation) {
        mutation.entries.retain(|entry| {
            split_suffix(&entry.suffix).is_none_or(|(outbox, _)| outbox.feed == self.epoch)
        });
        if mutation.has_changes() {
            return;
        }
        let mut content = [&self.salt.to_be_bytes(), &mutation.key[..]].concat();
        let mut newest = 0;
        for entry in rows_of(mutation) {
            entry.put(&mut content);
            newest = newest_timestamp(&entry.fragment).unwrap_or(0).max(newest);
        }
        // The timestamp orders the write of a coordinator that learns of the feed late. One that is far ahead would keep its
        // ID in the log until then.
        let newest = newest.unsigned_abs();
        let began = self
            .began_micros
            .filter(|began| newest > began.saturating_add(ADOPTED_LEAD_MAX_MICROS));
        let id = ChangeId {
            micros: began.unwrap_or(newest),
            unique: murmur3(&content) as u64,
        };
        self.stamp(mutation, id);
    }

    /// Prepares a plain write for a new plan. `truncated` is the epoch of the table's last TRUNCATE.
    pub fn replan(self, mutation: &mut Mutation, truncated: Epoch) {
        self.adopt(mutation);
        let earlier_id = mutation.change_ids().next();
        // The write may have been published before the TRUNCATE, and now takes effect again. A later feed cannot have
        // published it, and may adopt a copy from a plan in between.
        if mutation.epoch.max(self.epoch) < truncated
            && let Some(mut id) = earlier_id
            && !ProtocolBug::KeepIdAcrossTruncate.is_injected()
        {
            id.unique = id.unique.wrapping_add(truncated.0);
            mutation.remove_changes();
            self.stamp(mutation, id);
        }
    }

    /// Keeps [`Self::adopt`] from making a change of rows whose own changes have been published.
    pub fn exempt(self, mutation: &mut Mutation) {
        let position = rows_of(mutation).len();
        if position > 0 && !mutation.has_changes() {
            mutation
                .entries
                .insert(position, Entry::of_release(self.outbox(0), &[]));
        }
    }
}

#[cfg(test)]
mod tests;
