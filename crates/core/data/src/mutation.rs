//! A change to one partition of one table: the same bytes between nodes, in the commit log and in
//! hint files (`docs/formats/mutation.md`).
//!
//! The coordinator encodes it once; a replica hands the fragments on to its store as they are, so
//! everything is checked here, when the bytes come in.

use crate::Cell;
use crate::CellState;
use crate::Entry;
use crate::EntryKind;
use crate::FragmentView;
use crate::PartitionData;
use crate::Row;
use crate::Slice;
use crate::Tombstone;
use crate::fragment::bytes_in::BytesIn;
use crate::fragment::bytes_in::Damage;
use crate::fragment::bytes_in::put_sized;
use crate::fragment::bytes_in::put_varint;
use crate::fragment::bytes_in::varint_len;
use crate::key::header_suffix;
use crate::key::range_tombstone_suffix;
use crate::reconcile::merge_or_quarantine;
use bytes::Bytes;
use quorate_types::Epoch;
use quorate_types::TableId;
use quorate_types::Token;
use std::cmp::Ordering;
use std::iter;
use std::ops::Deref;
use std::sync::Arc;
use uuid::Uuid;

/// The version byte of what we write.
const VERSION: u8 = 1;

/// A change to one partition of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mutation {
    /// Whose rows.
    pub table: TableId,
    /// The epoch of the plan by which it is sent: whoever knows of a later TRUNCATE refuses it.
    pub epoch: Epoch,
    /// The partition key's bytes (semantics 2.2).
    pub key: Bytes,
    /// What is written, in order of suffix, each suffix once.
    pub entries: Vec<Entry>,
}

/// A mutation beside its bytes: whoever made or read either need not do it again. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EncodedMutation {
    mutation: Arc<Mutation>,
    bytes: Bytes,
}

impl EncodedMutation {
    /// Reads and checks what [`Mutation::encode`] wrote.
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptMutation> {
        let mutation = Arc::new(Mutation::decode(bytes.clone())?);
        Ok(Self { mutation, bytes })
    }

    /// The same write by another plan.
    #[must_use]
    pub fn planned_under(&self, epoch: Epoch) -> Self {
        let mutation = Mutation {
            epoch,
            ..Mutation::clone(self)
        };
        mutation.into()
    }

    /// What [`Mutation::encode`] gives.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl From<Mutation> for EncodedMutation {
    fn from(mutation: Mutation) -> Self {
        Self {
            bytes: mutation.encode(),
            mutation: Arc::new(mutation),
        }
    }
}

impl Deref for EncodedMutation {
    type Target = Mutation;

    fn deref(&self) -> &Mutation {
        &self.mutation
    }
}

/// Bytes that are no mutation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("mutation is corrupt at byte {offset}: expected {what}")]
pub struct CorruptMutation {
    /// Where reading stopped.
    pub offset: usize,
    /// What was expected there.
    pub what: &'static str,
}

/// An entry in halves, and those in halves, until each is small enough or one cell. Its deletions come first.
fn split(entry: Entry, bytes_max: usize) -> Vec<Entry> {
    let is_register = EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Register);
    if is_register || entry.fragment.len() <= bytes_max {
        return vec![entry];
    }
    let Ok(mut first) = Row::decode(&entry.fragment) else {
        return vec![entry];
    };
    let second = Row {
        cells: first.cells.split_off(first.cells.len() / 2),
        ..Row::default()
    };
    if first == Row::default() || second.cells.is_empty() {
        return vec![entry];
    }
    let halves = [first, second].map(|half| Entry {
        suffix: entry.suffix.clone(),
        fragment: half.encode(),
    });
    halves
        .into_iter()
        .flat_map(|half| split(half, bytes_max))
        .collect()
}

impl Mutation {
    /// A mutation that writes nothing yet.
    pub fn new(table: TableId, epoch: Epoch, key: Bytes) -> Self {
        Self {
            table,
            epoch,
            key,
            entries: Vec::new(),
        }
    }

    /// Writes a row fragment (or static row, or partition deletion) at a suffix; merged with what
    /// the mutation already writes there. Static rows have no liveness, headers only a deletion.
    pub fn insert(&mut self, suffix: Bytes, row: &Row) {
        let fragment = row.encode();
        let place = self
            .entries
            .binary_search_by(|entry| entry.suffix.cmp(&suffix));
        match place {
            Err(index) => self.entries.insert(index, Entry { suffix, fragment }),
            Ok(index) => {
                if let Some(entry) = self.entries.get_mut(index) {
                    entry.fragment = merged(&entry.fragment, &fragment);
                }
            }
        }
    }

    /// Writes a range tombstone, and the mark in the header that announces it.
    pub fn insert_range_tombstone(&mut self, slice: &Slice, tombstone: Tombstone) {
        self.announce_range_tombstones();
        let deletion = Row {
            deletion: Some(tombstone),
            ..Row::default()
        };
        self.insert(range_tombstone_suffix(slice), &deletion);
    }

    fn announce_range_tombstones(&mut self) {
        let mark = Row {
            has_range_tombstones: true,
            ..Row::default()
        };
        self.insert(header_suffix(), &mark);
    }

    /// Writes what was copied of a partition. Its header may have come with an earlier part.
    pub fn of_copy(table: TableId, epoch: Epoch, copied: PartitionData) -> Self {
        let kind = EntryKind::RangeTombstone.byte();
        let mut tombstones = copied.entries.iter();
        let has_tombstones = tombstones.any(|entry| entry.suffix.first() == Some(&kind));
        let mut mutation = Self {
            entries: copied.entries,
            ..Self::new(table, epoch, copied.key)
        };
        if has_tombstones {
            mutation.announce_range_tombstones();
        }
        mutation
    }

    /// The same in mutations of at most this size, in order: many writes can make a row, or a partition, that no log has room for at
    /// once. What fits stays whole, as one write does; so does a cell, and a register.
    pub fn pieces(self, bytes_max: usize) -> Vec<Self> {
        let bytes_of = |entry: &Entry| entry.suffix.len() + entry.fragment.len();
        // The other half is for the key, and for the lengths of entries.
        let half = bytes_max / 2;
        if self.entries.iter().map(bytes_of).sum::<usize>() <= half
            || self.encode().len() <= bytes_max
        {
            return vec![self];
        }
        let (mut pieces, mut bytes) = (Vec::<Vec<Entry>>::new(), 0);
        let entries = self.entries.into_iter();
        for entry in entries.flat_map(|entry| split(entry, half)) {
            bytes += bytes_of(&entry);
            let is_other = |last: &Entry| last.suffix != entry.suffix;
            match pieces.last_mut() {
                Some(piece) if bytes <= half && piece.last().is_some_and(is_other) => {
                    piece.push(entry);
                }
                _ => {
                    bytes = bytes_of(&entry);
                    pieces.push(vec![entry]);
                }
            }
        }
        let piece = |entries| {
            let key = self.key.clone();
            Self::of_copy(self.table, self.epoch, PartitionData { key, entries })
        };
        pieces.into_iter().map(piece).collect()
    }

    /// Whether it brings neither a value nor a row.
    pub fn only_deletes(&self) -> bool {
        let is_deleted = |cell: &Cell| matches!(cell.state, CellState::Tombstone { .. });
        let only_deletes = |row: Row| row.liveness.is_none() && row.cells.iter().all(is_deleted);
        let mut entries = self.entries.iter();
        entries.all(|entry| Row::decode_shared(&entry.fragment).is_ok_and(only_deletes))
    }

    /// Whether it changes the partition's register: that is durable before it is acknowledged, whatever the log's mode.
    pub fn has_register(&self) -> bool {
        let last = self.entries.last();
        last.is_some_and(|last| last.suffix.first() == Some(&EntryKind::Register.byte()))
    }

    /// The partition's place on the ring.
    pub fn token(&self) -> Token {
        Token::of_key(&self.key)
    }

    /// Both writes as one. The epoch is the larger one.
    ///
    /// # Panics
    /// When they are for different partitions.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        assert_eq!(self.table, other.table, "mutations of one table");
        assert_eq!(self.key, other.key, "mutations of one partition");
        let mut entries = Vec::with_capacity(self.entries.len() + other.entries.len());
        let (mut ours, mut theirs) = (
            self.entries.into_iter().peekable(),
            other.entries.into_iter().peekable(),
        );
        while let (Some(our), Some(their)) = (ours.peek(), theirs.peek()) {
            match our.suffix.cmp(&their.suffix) {
                Ordering::Less => entries.extend(ours.next()),
                Ordering::Greater => entries.extend(theirs.next()),
                Ordering::Equal => {
                    entries.push(Entry {
                        suffix: our.suffix.clone(),
                        fragment: merged(&our.fragment, &their.fragment),
                    });
                    ours.next();
                    theirs.next();
                }
            }
        }
        entries.extend(ours);
        entries.extend(theirs);
        Self {
            table: self.table,
            epoch: self.epoch.max(other.epoch),
            key: self.key,
            entries,
        }
    }

    /// The bytes between nodes, in the commit log and in hints.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.encoded_len());
        self.encode_into(&mut out);
        Bytes::from(out)
    }

    /// As [`Mutation::encode`], appending.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend_from_slice(self.table.0.as_bytes());
        put_varint(self.epoch.0, out);
        put_sized(&self.key, out);
        put_varint(self.entries.len() as u64, out);
        for entry in &self.entries {
            put_sized(&entry.suffix, out);
            put_sized(&entry.fragment, out);
        }
    }

    /// How many bytes [`Mutation::encode`] gives.
    pub fn encoded_len(&self) -> usize {
        let sized = |bytes: &Bytes| varint_len(bytes.len() as u64) + bytes.len();
        let entries = self.entries.iter();
        let entries = entries.map(|entry| sized(&entry.suffix) + sized(&entry.fragment));
        17 + varint_len(self.epoch.0)
            + sized(&self.key)
            + varint_len(self.entries.len() as u64)
            + entries.sum::<usize>()
    }

    /// Reads what [`Mutation::encode`] wrote and checks all of it: order, kinds, every fragment,
    /// that range tombstones are announced. Keys and fragments are slices of `bytes`.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the mutation keeps shares of the bytes"
    )]
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptMutation> {
        let mut input = BytesIn::new(&bytes);
        let (table, epoch) = read_head(&mut input)?;
        let key = input.sized_shared(&bytes, "a partition key")?;
        let count = input.count("a count of entries")?;
        let mut entries: Vec<Entry> = Vec::with_capacity(count.min(ENTRIES_RESERVED_MAX));
        let mut is_announced = false;
        for _ in 0..count {
            let offset = input.offset();
            let damage = |what| CorruptMutation { offset, what };
            let suffix = input.sized_shared(&bytes, "an entry's suffix")?;
            let kind = EntryKind::check_suffix(&suffix).map_err(|corrupt| damage(corrupt.what))?;
            if entries.last().is_some_and(|last| last.suffix >= suffix) {
                return Err(damage("an entry after the one before it"));
            }
            let fragment = input.sized_shared(&bytes, "an entry's fragment")?;
            let start = input.offset().saturating_sub(fragment.len());
            let view = FragmentView::parse(&fragment).map_err(|corrupt| CorruptMutation {
                offset: start.saturating_add(corrupt.offset),
                what: corrupt.what,
            })?;
            match kind {
                EntryKind::Header => is_announced = view.has_range_tombstones(),
                EntryKind::RangeTombstone if !is_announced => {
                    return Err(damage("a header that announces the range tombstone"));
                }
                EntryKind::RangeTombstone
                | EntryKind::Static
                | EntryKind::Row
                | EntryKind::Register => {}
            }
            if !suits(kind, &view) {
                return Err(damage("a fragment that suits the kind of its entry"));
            }
            entries.push(Entry { suffix, fragment });
        }
        input.end()?;
        Ok(Self {
            table,
            epoch,
            key,
            entries,
        })
    }

    /// Reads only for whom it is: table, partition key, token.
    pub fn peek(bytes: &[u8]) -> Result<(TableId, &[u8], Token), CorruptMutation> {
        let mut input = BytesIn::new(bytes);
        let (table, _) = read_head(&mut input)?;
        let key = input.sized("a partition key")?;
        Ok((table, key, Token::of_key(key)))
    }
}

/// A count from a peer reserves no more room than this.
const ENTRIES_RESERVED_MAX: usize = 1024;

fn merged(a: &[u8], b: &[u8]) -> Bytes {
    Bytes::from(merge_or_quarantine(Some(a), iter::once(b)))
}

fn read_head(input: &mut BytesIn<'_>) -> Result<(TableId, Epoch), CorruptMutation> {
    if input.byte("a version")? != VERSION {
        return Err(CorruptMutation {
            offset: 0,
            what: "version 1",
        });
    }
    let table = TableId(Uuid::from_bytes(input.array("a table")?));
    Ok((table, Epoch(input.varint("an epoch")?)))
}

/// Headers and range tombstones hold deletions alone, registers cells, and static rows are never inserted.
fn suits(kind: EntryKind, view: &FragmentView<'_>) -> bool {
    match kind {
        EntryKind::Row => !view.has_range_tombstones(),
        EntryKind::Static => view.liveness().is_none() && !view.has_range_tombstones(),
        EntryKind::Header => view.liveness().is_none() && view.is_without_columns(),
        EntryKind::Register => {
            view.liveness().is_none()
                && view.deletion().is_none()
                && !view.has_range_tombstones()
                && view.column_deletions().next().is_none()
        }
        EntryKind::RangeTombstone => {
            view.liveness().is_none()
                && view.is_without_columns()
                && view.deletion().is_some()
                && !view.has_range_tombstones()
        }
    }
}

impl From<Damage> for CorruptMutation {
    fn from(damage: Damage) -> Self {
        Self {
            offset: damage.offset,
            what: damage.what,
        }
    }
}

#[cfg(test)]
mod tests;
