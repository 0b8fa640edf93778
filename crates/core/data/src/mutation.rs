//! Mutations: changes to one partition of one table. The same encoding is used between nodes, in the commit log and in
//! hint files (`docs/formats/mutation.md`).
//!
//! The coordinator encodes a mutation once, and replicas store its fragments unchanged. Decoding therefore validates
//! everything.

mod encoding;

pub use encoding::MutationBytes;

use crate::fragment::codec::{self, FragmentWriter, ItemRef};
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint, varint_len};
use crate::key::{header_suffix, range_tombstone_suffix};
use crate::reconcile::merge_or_quarantine;
use crate::{
    CellRef, CellStateRef, CorruptFragment, Entry, EntryKind, FragmentView, PartitionData, Row,
    Slice, Tombstone,
};
use bytes::Bytes;
use quorate_types::{Epoch, TableId, Token};
use std::cmp::Ordering;
use std::iter;
use std::ops::Deref;
use std::sync::Arc;
use uuid::Uuid;

/// The format version that is written.
const VERSION: u8 = 1;
/// A fragment of this size is not copied into the encoding of an [`EncodedMutation`].
const SHARED_BYTES_MIN: usize = 64 << 10;

/// A change to one partition of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mutation {
    /// The target table.
    pub table: TableId,
    /// The epoch under which the write was planned. A replica that knows of a later TRUNCATE rejects the mutation.
    pub epoch: Epoch,
    /// The partition key's bytes.
    pub key: Bytes,
    /// The entries to write, sorted by suffix, without duplicates.
    pub entries: Vec<Entry>,
}

/// A mutation together with its encoding, so that it is encoded or decoded only once. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EncodedMutation {
    mutation: Arc<Mutation>,
    encoding: MutationBytes,
}

impl EncodedMutation {
    /// Decodes and validates the result of [`Mutation::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptMutation> {
        let mutation = Arc::new(Mutation::decode(bytes.clone())?);
        let encoding = bytes.into();
        Ok(Self { mutation, encoding })
    }

    /// Returns the same mutation with a different epoch.
    #[must_use]
    pub fn planned_under(&self, epoch: Epoch) -> Self {
        let mutation = Mutation {
            epoch,
            ..Mutation::clone(self)
        };
        mutation.into()
    }

    /// Returns the result of [`Mutation::encode`]. The first call may copy large values, which [`Self::encoding`] and
    /// [`Self::encoded_len`] never do.
    #[inline]
    pub fn bytes(&self) -> &Bytes {
        self.encoding.joined()
    }

    /// Returns the result of [`Mutation::encode`], possibly in parts.
    pub const fn encoding(&self) -> &MutationBytes {
        &self.encoding
    }

    /// Returns the length of the encoding.
    #[inline]
    pub fn encoded_len(&self) -> usize {
        self.encoding.len()
    }
}

impl From<Mutation> for EncodedMutation {
    #[inline]
    fn from(mutation: Mutation) -> Self {
        let encoding = if mutation.entries.iter().any(is_shared) {
            mutation.encode_in_parts()
        } else {
            mutation.encode().into()
        };
        Self {
            encoding,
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

/// The error for bytes that are not a valid mutation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("mutation is corrupt at byte {offset}: expected {what}")]
pub struct CorruptMutation {
    /// The byte offset at which decoding failed.
    pub offset: usize,
    /// A description of the expected content.
    pub what: &'static str,
}

/// Splits an entry into parts that each fit or are a single cell. Its marker and its deletion go into the first part.
fn split(entry: Entry, bytes_max: usize) -> Vec<Entry> {
    let is_paxos_state = EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::PaxosState);
    if is_paxos_state || entry.is_change() || entry.fragment.len() <= bytes_max {
        return vec![entry];
    }
    let Ok(parts) = split_fragment(&entry.fragment, bytes_max) else {
        return vec![entry];
    };
    let part = |fragment| Entry {
        suffix: entry.suffix.clone(),
        fragment,
    };
    parts.into_iter().map(part).collect()
}

/// Splits a fragment without decoding it, because decoded cells can take twenty times its memory.
fn split_fragment(fragment: &[u8], bytes_max: usize) -> Result<Vec<Bytes>, CorruptFragment> {
    /// An upper bound for the encoding of a head, and of an item without its path and value.
    const FIELD_BYTES: usize = 40;
    let size = |item: &ItemRef<'_>| match item {
        ItemRef::Cell(cell) => {
            let value = match cell.state {
                CellStateRef::Live(value) | CellStateRef::Expiring(value, _) => value.len(),
                CellStateRef::Tombstone { .. } => 0,
            };
            FIELD_BYTES + cell.path.map_or(0, <[u8]>::len) + value
        }
        ItemRef::ColumnDeletion(..) => FIELD_BYTES,
    };
    let (mut head, mut items) = codec::open(fragment)?;
    let mut next = items.next()?;
    let mut parts = Vec::new();
    loop {
        let mut out = Vec::new();
        let mut is_empty = head.is_empty();
        let mut bytes = FIELD_BYTES;
        let mut writer = FragmentWriter::new(&std::mem::take(&mut head), &mut out);
        while let Some(item) = next.filter(|item| is_empty || bytes + size(item) <= bytes_max) {
            writer.item(&item);
            bytes += size(&item);
            is_empty = false;
            next = items.next()?;
        }
        out.shrink_to_fit();
        parts.push(Bytes::from(out));
        if next.is_none() {
            return Ok(parts);
        }
    }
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
        self.insert_encoded(suffix, row.encode_pooled());
    }

    /// Like [`Self::insert`], for an encoded row.
    pub fn insert_encoded(&mut self, suffix: Bytes, fragment: Bytes) {
        let position = self
            .entries
            .binary_search_by(|entry| entry.suffix.cmp(&suffix));
        match position {
            Err(index) => self.entries.insert(index, Entry { suffix, fragment }),
            Ok(index) => {
                if let Some(entry) = self.entries.get_mut(index) {
                    entry.fragment = merged(&entry.fragment, &fragment);
                }
            }
        }
    }

    /// Writes a range tombstone, and sets the range tombstone flag in the partition header.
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

    /// Creates a mutation from streamed partition data. Sets the range tombstone flag if needed, because the header may
    /// have arrived on an earlier page.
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

    /// Creates one mutation for each partition of some consecutive pages. A page may repeat the tombstones and the static
    /// row of the partition that it continues, so entries are sorted and merged.
    pub fn of_pages(
        table: TableId,
        epoch: Epoch,
        mut partitions: Vec<PartitionData>,
    ) -> impl Iterator<Item = Self> {
        partitions.retain(|partition| !partition.entries.is_empty());
        partitions.dedup_by(|next, kept| {
            let is_same = next.key == kept.key;
            if is_same {
                kept.entries.append(&mut next.entries);
            }
            is_same
        });
        partitions.into_iter().map(move |mut partition| {
            partition.entries.sort_by(|a, b| a.suffix.cmp(&b.suffix));
            partition.entries.dedup_by(|next, kept| {
                let is_same = next.suffix == kept.suffix;
                if is_same {
                    kept.fragment = merged(&kept.fragment, &next.fragment);
                }
                is_same
            });
            Self::of_copy(table, epoch, partition)
        })
    }

    /// Splits the mutation into ordered pieces of at most `bytes_max`. Many writes can build up a row or partition that
    /// exceeds the commit log's record limit. A mutation that fits, such as a single write, stays whole. Cells and
    /// Paxos state are never split.
    pub fn pieces(self, bytes_max: usize) -> Vec<Self> {
        let bytes_of = |entry: &Entry| entry.suffix.len() + entry.fragment.len();
        // The other half is for the key, and for the lengths of entries.
        let half = bytes_max / 2;
        if self.entries.iter().map(bytes_of).sum::<usize>() <= half
            || self.encoded_len() <= bytes_max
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

    /// Returns whether the mutation contains only tombstones.
    pub fn only_deletes(&self) -> bool {
        let is_deleted = |cell: CellRef<'_>| matches!(cell.state, CellStateRef::Tombstone { .. });
        self.stored_entries().all(|entry| {
            FragmentView::parse(&entry.fragment)
                .is_ok_and(|row| row.liveness().is_none() && row.cells().all(is_deleted))
        })
    }

    /// Returns whether the mutation changes the partition's Paxos state.
    pub fn has_paxos_state(&self) -> bool {
        let last = self.entries.last();
        last.is_some_and(|last| last.suffix.first() == Some(&EntryKind::PaxosState.byte()))
    }

    /// Returns whether the mutation is synced before it is acknowledged, regardless of the commit log's sync mode.
    #[inline]
    pub fn must_sync(&self) -> bool {
        self.has_paxos_state() || self.table.is_feed_log()
    }

    /// Returns the entries that are stored in the partition.
    #[inline]
    pub fn stored_entries(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.iter().filter(|entry| !entry.is_change())
    }

    /// Returns the partition's token.
    #[inline]
    pub fn token(&self) -> Token {
        Token::of_key(&self.key)
    }

    /// Merges two mutations of one partition. The result has the larger epoch.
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
                // Two copies of one change.
                Ordering::Equal if our.is_change() => drop(theirs.next()),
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

    /// Returns the encoding that is used between nodes, in the commit log and in hints.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.encoded_len());
        self.encode_into(&mut out);
        Bytes::from(out)
    }

    /// As [`Mutation::encode`], appending.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        for entry in &self.entries {
            put_sized(&entry.suffix, out);
            put_sized(&entry.fragment, out);
        }
    }

    /// As [`Mutation::encode`], but each large fragment is a part of its own.
    #[cold]
    fn encode_in_parts(&self) -> MutationBytes {
        let shared = self.entries.iter().filter(|entry| is_shared(entry));
        let shared_bytes: usize = shared.map(|entry| entry.fragment.len()).sum();
        let mut out = Vec::with_capacity(self.encoded_len() - shared_bytes);
        let mut gaps = Vec::new();
        self.encode_head(&mut out);
        for entry in &self.entries {
            put_sized(&entry.suffix, &mut out);
            if is_shared(entry) {
                put_varint(entry.fragment.len() as u64, &mut out);
                gaps.push((out.len(), &entry.fragment));
            } else {
                put_sized(&entry.fragment, &mut out);
            }
        }
        let copied = Bytes::from(out);
        let mut parts = Vec::with_capacity(2 * gaps.len() + 1);
        let mut start = 0;
        for (end, fragment) in gaps {
            parts.extend([copied.slice(start..end), fragment.clone()]);
            start = end;
        }
        parts.push(copied.slice(start..));
        MutationBytes::of_parts(parts)
    }

    #[inline]
    fn encode_head(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend_from_slice(self.table.0.as_bytes());
        put_varint(self.epoch.0, out);
        put_sized(&self.key, out);
        put_varint(self.entries.len() as u64, out);
    }

    /// Returns the length of the result of [`Mutation::encode`].
    pub fn encoded_len(&self) -> usize {
        let sized = |bytes: &Bytes| varint_len(bytes.len() as u64) + bytes.len();
        let entries = self.entries.iter();
        let entries = entries.map(|entry| sized(&entry.suffix) + sized(&entry.fragment));
        17 + varint_len(self.epoch.0)
            + sized(&self.key)
            + varint_len(self.entries.len() as u64)
            + entries.sum::<usize>()
    }

    /// Decodes the result of [`Mutation::encode`] and validates the order, the entry kinds, every fragment and the
    /// range tombstone flag. Keys and fragments are slices of `bytes`.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the mutation keeps shares of the bytes"
    )]
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptMutation> {
        let mut input = ByteReader::new(&bytes);
        let (table, epoch) = read_head(&mut input)?;
        let key = input.sized_shared(&bytes, "a partition key")?;
        let count = input.count("a count of entries")?;
        let mut entries: Vec<Entry> = Vec::with_capacity(count.min(ENTRIES_RESERVED_MAX));
        let mut is_announced = false;
        for _ in 0..count {
            let offset = input.offset();
            let error = |what| CorruptMutation { offset, what };
            let suffix = input.sized_shared(&bytes, "an entry's suffix")?;
            let kind = EntryKind::check_suffix(&suffix).map_err(|corrupt| error(corrupt.what))?;
            if entries.last().is_some_and(|last| last.suffix >= suffix) {
                return Err(error("an entry after the one before it"));
            }
            let fragment = input.sized_shared(&bytes, "an entry's fragment")?;
            if kind == EntryKind::Change {
                let entry = Entry { suffix, fragment };
                if !crate::change::is_valid(&entry) {
                    return Err(error("a change, or the IDs of published changes"));
                }
                entries.push(entry);
                continue;
            }
            let start = input.offset().saturating_sub(fragment.len());
            let view = FragmentView::parse(&fragment).map_err(|corrupt| CorruptMutation {
                offset: start.saturating_add(corrupt.offset),
                what: corrupt.what,
            })?;
            match kind {
                EntryKind::Header => is_announced = view.has_range_tombstones(),
                EntryKind::RangeTombstone if !is_announced => {
                    return Err(error("a header that announces the range tombstone"));
                }
                EntryKind::RangeTombstone
                | EntryKind::Static
                | EntryKind::Row
                | EntryKind::Change
                | EntryKind::PaxosState => {}
            }
            if !is_valid_for_kind(kind, &view) {
                return Err(error("a fragment that suits the kind of its entry"));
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

    /// Decodes only the table and the epoch.
    pub fn peek_head(bytes: &[u8]) -> Result<(TableId, Epoch), CorruptMutation> {
        read_head(&mut ByteReader::new(bytes))
    }

    /// Decodes only the table, partition key and token.
    pub fn peek(bytes: &[u8]) -> Result<(TableId, &[u8], Token), CorruptMutation> {
        let mut input = ByteReader::new(bytes);
        let (table, _) = read_head(&mut input)?;
        let key = input.sized("a partition key")?;
        Ok((table, key, Token::of_key(key)))
    }
}

/// The maximum capacity that is preallocated for a count received from a peer.
const ENTRIES_RESERVED_MAX: usize = 1024;

#[inline]
fn is_shared(entry: &Entry) -> bool {
    entry.fragment.len() >= SHARED_BYTES_MIN
}

fn merged(a: &[u8], b: &[u8]) -> Bytes {
    Bytes::from(merge_or_quarantine(Some(a), iter::once(b)))
}

fn read_head(input: &mut ByteReader<'_>) -> Result<(TableId, Epoch), CorruptMutation> {
    if input.byte("a version")? != VERSION {
        return Err(CorruptMutation {
            offset: 0,
            what: "version 1",
        });
    }
    let table = TableId(Uuid::from_bytes(input.array("a table")?));
    Ok((table, Epoch(input.varint("an epoch")?)))
}

/// Returns whether a fragment is valid for its entry kind. Headers and range tombstones hold only deletions, Paxos
/// state holds only cells, and static rows have no liveness.
fn is_valid_for_kind(kind: EntryKind, view: &FragmentView<'_>) -> bool {
    match kind {
        EntryKind::Change => false,
        EntryKind::Row => !view.has_range_tombstones(),
        EntryKind::Static => view.liveness().is_none() && !view.has_range_tombstones(),
        EntryKind::Header => view.liveness().is_none() && view.is_without_columns(),
        EntryKind::PaxosState => {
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

impl From<DecodeError> for CorruptMutation {
    fn from(error: DecodeError) -> Self {
        Self {
            offset: error.offset,
            what: error.what,
        }
    }
}

#[cfg(test)]
mod tests;
