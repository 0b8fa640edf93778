//! Outboxes: the changes that a replica has applied and that may not have been published yet.
//!
//! Both storage engines store them under the keys that are defined here, and fill pages by the same rules.

use crate::Mutation;
use crate::change::{Change, ChangeId, split_suffix};
use crate::field::{ByteReader, DecodeError, Field, fields};
use bytes::Bytes;
use quorate_types::Epoch;
use std::collections::BTreeMap;
use std::ops::Range;

/// The start of every outbox key. It sorts after the index entries and before the rows.
pub const KEY_PREFIX: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 0xFF];
/// The number of different seconds in the IDs of one page. The sequencer reads the published IDs of each.
const PAGE_SECONDS_MAX: usize = 32;

/// Identifies one of a table's outboxes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OutboxId {
    /// The epoch at which the feed was enabled.
    pub feed: Epoch,
    /// The stream.
    pub stream: u8,
}

impl OutboxId {
    /// Returns the encoding, which sorts as the IDs do.
    pub fn to_array(self) -> [u8; 9] {
        let mut bytes = [self.stream; 9];
        bytes[..8].copy_from_slice(&self.feed.0.to_be_bytes());
        bytes
    }

    /// Reads [`Self::to_array`].
    pub const fn from_array([feed @ .., stream]: [u8; 9]) -> Self {
        Self {
            feed: Epoch(u64::from_be_bytes(feed)),
            stream,
        }
    }

    /// Returns the storage key of a change.
    #[inline]
    pub fn key(self, id: ChangeId) -> [u8; 34] {
        let mut key = [0; 34];
        key[..9].copy_from_slice(&KEY_PREFIX);
        key[9..18].copy_from_slice(&self.to_array());
        key[18..].copy_from_slice(&id.to_array());
        key
    }

    /// Reads [`Self::key`].
    #[inline]
    pub fn split_key(key: &[u8]) -> Option<(Self, ChangeId)> {
        let (outbox, id) = key.strip_prefix(&KEY_PREFIX)?.split_first_chunk()?;
        Some((
            Self::from_array(*outbox),
            ChangeId::from_array(id.try_into().ok()?),
        ))
    }
}

/// Calls `write` with each encoded [`Change`] that a mutation adds to an outbox, and with `None` for each that it removes.
#[inline]
pub fn for_each_write(
    mutation: &Mutation,
    buffer: &mut Vec<u8>,
    mut write: impl FnMut(OutboxId, ChangeId, Option<&[u8]>),
) {
    for entry in &mutation.entries {
        match split_suffix(&entry.suffix) {
            Some((outbox, Some(id))) if entry.fragment.is_empty() => {
                buffer.clear();
                Change::put_rows_of(mutation, None, buffer);
                write(outbox, id, Some(buffer));
            }
            Some((outbox, Some(id))) => write(outbox, id, Some(&entry.fragment)),
            Some((outbox, None)) => {
                for id in ChangeId::decode_all(&entry.fragment) {
                    write(outbox, id, None);
                }
            }
            None => {}
        }
    }
}

/// An estimate of an outbox's contents. It can include removed changes until the outbox is next read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxSummary {
    /// The outbox.
    pub outbox: OutboxId,
    /// No change has an earlier ID.
    pub oldest_micros: u64,
    /// The number of changes.
    pub changes: u64,
    /// Their size.
    pub bytes: u64,
}

/// Selects the first changes of an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxQuery {
    /// The changes before this time are selected.
    pub horizon: u64,
    /// So are those from this time on, whose IDs are too far ahead to wait for.
    pub future: u64,
    /// The size at which the page ends. It always has the first change.
    pub bytes_max: u32,
}

impl OutboxQuery {
    /// Selects changes whatever their times are.
    pub const fn any(bytes_max: u32) -> Self {
        Self {
            horizon: u64::MAX,
            future: u64::MAX,
            bytes_max,
        }
    }

    /// Returns the selected times, in ascending order.
    pub fn times(self) -> [Range<u64>; 2] {
        [0..self.horizon, self.future.max(self.horizon)..u64::MAX]
    }
}

/// The result of an [`OutboxQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct OutboxPage {
    /// The encoded changes, sorted by ID.
    pub changes: Vec<(ChangeId, Bytes)>,
    /// The page has every change before this ID.
    pub complete_before: ChangeId,
    /// Whether a limit has ended the page.
    pub is_full: bool,
}

fields! {
    OutboxId { feed, stream }
    OutboxQuery { horizon, future, bytes_max }
    OutboxPage { changes, complete_before, is_full }
}

/// Collects the changes of a page in one buffer.
#[derive(Debug)]
pub struct PageBuilder {
    query: OutboxQuery,
    buffer: Vec<u8>,
    changes: Vec<(ChangeId, Range<usize>)>,
    seconds: usize,
    first_omitted: Option<ChangeId>,
}

impl PageBuilder {
    /// Starts an empty page.
    pub const fn new(query: OutboxQuery) -> Self {
        Self {
            query,
            buffer: Vec::new(),
            changes: Vec::new(),
            seconds: 0,
            first_omitted: None,
        }
    }

    /// Adds the next selected change. Returns `false` if it does not fit, which ends the page.
    pub fn push(&mut self, id: ChangeId, change: &[u8]) -> bool {
        let start = self.buffer.len();
        if let Some((last, _)) = self.changes.last() {
            self.seconds += usize::from(last.second() != id.second());
            if self.seconds >= PAGE_SECONDS_MAX
                || start + change.len() > self.query.bytes_max as usize
            {
                self.first_omitted = Some(id);
                return false;
            }
        }
        self.buffer.extend_from_slice(change);
        self.changes.push((id, start..self.buffer.len()));
        true
    }

    /// Returns the page.
    pub fn finish(self) -> OutboxPage {
        let horizon = ChangeId::first_at(self.query.horizon);
        let buffer = Bytes::from(self.buffer);
        OutboxPage {
            changes: self
                .changes
                .into_iter()
                .map(|(id, range)| (id, buffer.slice(range)))
                .collect(),
            complete_before: self.first_omitted.map_or(horizon, |id| id.min(horizon)),
            is_full: self.first_omitted.is_some(),
        }
    }
}

/// The outboxes of one table, in memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryOutboxes(pub BTreeMap<(OutboxId, ChangeId), Bytes>);

impl MemoryOutboxes {
    /// Adds and removes the changes of a mutation.
    pub fn apply(&mut self, mutation: &Mutation) {
        for_each_write(mutation, &mut Vec::new(), |outbox, id, change| {
            match change {
                Some(change) => self.0.insert((outbox, id), Bytes::copy_from_slice(change)),
                None => self.0.remove(&(outbox, id)),
            };
        });
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.0.get(&OutboxId::split_key(key)?)
    }

    /// Returns the first page of an outbox.
    pub fn read(&self, outbox: OutboxId, query: OutboxQuery) -> OutboxPage {
        let mut page = PageBuilder::new(query);
        let key_at = |micros| (outbox, ChangeId::first_at(micros));
        let selected = query
            .times()
            .map(|times| self.0.range(key_at(times.start)..key_at(times.end)));
        for ((_, id), change) in selected.into_iter().flatten() {
            if !page.push(*id, change) {
                break;
            }
        }
        page.finish()
    }

    /// Describes the outboxes that are not empty.
    pub fn summaries(&self) -> Vec<OutboxSummary> {
        let mut summaries = BTreeMap::new();
        for (&(outbox, id), change) in &self.0 {
            let summary = summaries.entry(outbox).or_insert(OutboxSummary {
                outbox,
                oldest_micros: id.micros,
                changes: 0,
                bytes: 0,
            });
            summary.changes += 1;
            summary.bytes += change.len() as u64;
        }
        summaries.into_values().collect()
    }
}
