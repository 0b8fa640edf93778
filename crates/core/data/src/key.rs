//! Storage keys: token, partition key, kind, clustering; and the bounds of slices.
//!
//! ```text
//! token (8, sorted bytes) · 40 · escaped partition key · 38 · kind (1) · clustering
//! └────────────────── partition prefix ─────────────────┘ └──── entry suffix ────┘
//! ```
//!
//! Keys sort by token, then in CQL order. Clusterings are framed: `40` precedes each component and `38`
//! follows the last. A bound ends with `20` (before all clusterings with its prefix) or `60` (after them). Whether a
//! range covers a row is therefore a byte comparison. Internal records are stored as hidden rows, whose clustering
//! begins with `70`.

use bytes::{Bytes, BytesMut};
use quorate_types::{Token, TokenRange};
use quorate_value::CorruptKey;
use quorate_value::ordered::{decode_blob_escaped, encode_blob_escaped};

/// The kind of a partition entry. The discriminant is the kind byte, which determines the storage order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// The partition tombstone, and the flag for range tombstones. Suffix: the kind alone.
    Header = 0x10,
    /// A range tombstone. Suffix: kind, start bound, end bound.
    RangeTombstone = 0x20,
    /// The static row. Suffix: the kind alone.
    Static = 0x30,
    /// A row. Suffix: kind, framed clustering (just `38` for a table without clustering columns).
    Row = 0x40,
    /// An entry for the outbox of a change feed (see [`crate::change`]). It is never stored in the partition.
    Change = 0x48,
    /// The partition's Paxos state (see [`crate::paxos_state`]). Suffix: the kind alone. It sorts after the rows that it
    /// refers to, so streaming in key order transfers those rows first.
    PaxosState = 0x50,
}

/// One end of a slice, as sorted bytes: a framed clustering prefix with a closing `20` or `60` (or,
/// around a single row, `37` or `39`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bound(pub Bytes);

/// The rows between two bounds, in storage order: `start < clustering < end`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slice {
    /// The lower bound.
    pub start: Bound,
    /// The upper bound.
    pub end: Bound,
}

/// Comes before each component of a clustering, and before a partition key.
const COMPONENT: u8 = 0x40;
/// Ends a clustering, and a partition key.
const END: u8 = 0x38;
/// Ends a bound that sorts before all clusterings with its prefix.
const BEFORE: u8 = 0x20;
/// Ends a bound that sorts after all clusterings with its prefix.
const AFTER: u8 = 0x60;
/// Begins the clustering of a hidden row, which sorts after the bounds of all statements.
const HIDDEN: u8 = 0x70;
/// Ends the bounds around one clustering: next to [`END`], so that nothing else lies between.
const JUST_BEFORE: u8 = END - 1;
const JUST_AFTER: u8 = END + 1;

/// The suffix of every row in a table without clustering columns.
pub const ONLY_ROW_SUFFIX: [u8; 2] = [EntryKind::Row.byte(), END];

/// Returns the common prefix of a partition's storage keys: token · 40 · escaped key · 38.
pub fn partition_prefix(token: Token, key: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::with_capacity(key.len() + 32);
    write_partition_prefix(token, key, &mut prefix);
    prefix
}

/// Appends the result of [`partition_prefix`] to `out`.
pub fn write_partition_prefix(token: Token, key: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&token.to_sorted_bytes());
    out.push(COMPONENT);
    encode_blob_escaped(key, out);
    out.push(END);
}

/// Returns the smallest key after all keys with the partition prefix `prefix`.
pub fn after_partition(prefix: &[u8]) -> Vec<u8> {
    let mut after = prefix.to_vec();
    if let Some(last) = after.last_mut() {
        *last = JUST_AFTER;
    }
    after
}

/// Splits a storage key into token, partition key and entry suffix.
pub fn split_key(storage_key: &[u8]) -> Result<(Token, Bytes, &[u8]), CorruptKey> {
    let mut key = Vec::new();
    let (token, suffix) = split_key_into(storage_key, &mut key)?;
    Ok((token, key.into(), suffix))
}

/// Like [`split_key`], for scans. Many partition keys share one allocation.
#[derive(Debug, Clone, Default)]
pub struct KeySplitter {
    key: Vec<u8>,
    arena: BytesMut,
}

impl KeySplitter {
    const ARENA_BYTES: usize = 1 << 10;

    #[inline]
    pub(crate) fn split<'k>(
        &mut self,
        storage_key: &'k [u8],
    ) -> Result<(Token, Bytes, &'k [u8]), CorruptKey> {
        let (token, suffix) = self.decode(storage_key)?;
        Ok((token, self.shared_key(), suffix))
    }

    /// Returns the token and the entry suffix, and keeps the partition key until the next call.
    #[inline]
    pub fn decode<'k>(&mut self, storage_key: &'k [u8]) -> Result<(Token, &'k [u8]), CorruptKey> {
        split_key_into(storage_key, &mut self.key)
    }

    /// Returns the partition key that was decoded last.
    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns a copy of [`Self::key`].
    #[inline]
    pub(crate) fn shared_key(&mut self) -> Bytes {
        if self.arena.capacity() < self.key.len() {
            self.arena = BytesMut::with_capacity(Self::ARENA_BYTES.max(self.key.len()));
        }
        self.arena.extend_from_slice(&self.key);
        self.arena.split().freeze()
    }
}

#[inline]
fn split_key_into<'k>(
    storage_key: &'k [u8],
    key: &mut Vec<u8>,
) -> Result<(Token, &'k [u8]), CorruptKey> {
    let error = |offset, what| CorruptKey { offset, what };
    let Some((&sorted, rest)) = storage_key.split_first_chunk() else {
        return Err(error(0, "a token"));
    };
    let token = Token::from_sorted_bytes(sorted);
    if token.to_sorted_bytes() != sorted {
        return Err(error(0, "a token that is on the ring"));
    }
    let Some((&COMPONENT, mut rest)) = rest.split_first() else {
        return Err(error(8, "a partition key"));
    };
    decode_blob_escaped(&mut rest, key).map_err(|corrupt| CorruptKey {
        offset: corrupt.offset.saturating_add(9),
        what: corrupt.what,
    })?;
    match rest.split_first() {
        Some((&END, suffix)) => Ok((token, suffix)),
        _ => Err(error(
            storage_key.len() - rest.len(),
            "the end of the partition key",
        )),
    }
}

/// Returns the key range of the partitions in `range`: an inclusive start and an exclusive end (`None` if unbounded).
pub fn token_bounds(range: TokenRange) -> (Vec<u8>, Option<Vec<u8>>) {
    // A start is less than an end, so that adding one cannot overflow.
    let first = Token::new(range.start().saturating_add(1));
    let end = range.end();
    let after = (end != Token::MAX).then(|| Token::new(end.value() + 1));
    let bytes = |token: Token| token.to_sorted_bytes().to_vec();
    (bytes(first), after.map(bytes))
}

impl EntryKind {
    /// Every kind, in storage order.
    pub const EVERY: [Self; 6] = [
        Self::Header,
        Self::RangeTombstone,
        Self::Static,
        Self::Row,
        Self::Change,
        Self::PaxosState,
    ];

    /// The kind byte.
    pub const fn byte(self) -> u8 {
        self as u8
    }

    /// The kind that a suffix starts with.
    #[inline]
    pub fn of_suffix(suffix: &[u8]) -> Option<Self> {
        let byte = *suffix.first()?;
        Self::EVERY.into_iter().find(|kind| kind.byte() == byte)
    }

    /// Like [`EntryKind::of_suffix`], but also checks that the rest of the suffix is valid for the kind.
    pub fn check_suffix(suffix: &[u8]) -> Result<Self, CorruptKey> {
        let error = |what| Err(CorruptKey { offset: 0, what });
        let Some(kind) = Self::of_suffix(suffix) else {
            return error("the kind of an entry");
        };
        match kind {
            Self::Header | Self::Static | Self::PaxosState if suffix.len() == 1 => Ok(kind),
            Self::Header | Self::Static | Self::PaxosState => error("a kind byte alone"),
            Self::RangeTombstone => split_range_tombstone(suffix).map(|_| kind),
            Self::Row if is_row_suffix(suffix) => Ok(kind),
            Self::Row => error("a framed clustering"),
            Self::Change if crate::change::split_suffix(suffix).is_some() => Ok(kind),
            Self::Change => error("an outbox and a change ID"),
        }
    }
}

/// Returns whether [`EntryKind::check_suffix`] would find a row.
#[inline]
pub(crate) const fn is_row_suffix(suffix: &[u8]) -> bool {
    matches!(suffix, [kind, .., END] if *kind == EntryKind::Row.byte())
}

/// The suffix of the row with this framed clustering (`38` alone for a table without clustering
/// columns).
pub fn row_suffix(framed_clustering: &[u8]) -> Bytes {
    let mut suffix = Vec::with_capacity(1 + framed_clustering.len());
    suffix.push(EntryKind::Row.byte());
    suffix.extend_from_slice(framed_clustering);
    Bytes::from(suffix)
}

/// Returns the framed clustering of a hidden row. It sorts after [`Bound::TOP`], so no statement's slice includes it.
/// All names have the same length.
pub fn hidden_clustering(name: &[u8; 16]) -> Bytes {
    let mut clustering = Vec::with_capacity(18);
    clustering.push(HIDDEN);
    clustering.extend_from_slice(name);
    clustering.push(END);
    Bytes::from(clustering)
}

/// Returns whether a suffix belongs to a row made by [`hidden_clustering`]. Such rows are purged as soon as they
/// expire, because they are never needed afterwards.
#[inline]
pub fn is_hidden(suffix: &[u8]) -> bool {
    suffix.starts_with(&[EntryKind::Row.byte(), HIDDEN])
}

/// The suffix of a partition's header.
pub const fn header_suffix() -> Bytes {
    Bytes::from_static(const { &[EntryKind::Header.byte()] })
}

/// The suffix of a partition's static row.
pub const fn static_suffix() -> Bytes {
    Bytes::from_static(const { &[EntryKind::Static.byte()] })
}

/// The suffix of a partition's Paxos state.
pub const fn paxos_state_suffix() -> Bytes {
    Bytes::from_static(const { &[EntryKind::PaxosState.byte()] })
}

/// The suffix of a range tombstone: kind · start · end · length of start (4 bytes, big endian).
///
/// The length comes last so that suffixes sort by their start bound. No bound is a prefix of another, so the end bound
/// does not disturb that order.
pub fn range_tombstone_suffix(slice: &Slice) -> Bytes {
    let (start, end) = (&slice.start.0, &slice.end.0);
    let mut suffix = Vec::with_capacity(1 + start.len() + end.len() + 4);
    suffix.push(EntryKind::RangeTombstone.byte());
    suffix.extend_from_slice(start);
    suffix.extend_from_slice(end);
    let start_length = u32::try_from(start.len()).unwrap_or(u32::MAX);
    suffix.extend_from_slice(&start_length.to_be_bytes());
    Bytes::from(suffix)
}

/// Reads [`range_tombstone_suffix`].
pub fn split_range_tombstone(suffix: &[u8]) -> Result<Slice, CorruptKey> {
    let (start, end) = range_tombstone_bounds(suffix)?;
    Ok(Slice {
        start: Bound(Bytes::copy_from_slice(start)),
        end: Bound(Bytes::copy_from_slice(end)),
    })
}

/// As [`split_range_tombstone`], borrowed.
fn range_tombstone_bounds(suffix: &[u8]) -> Result<(&[u8], &[u8]), CorruptKey> {
    let error = |offset, what| CorruptKey { offset, what };
    let Some((&KIND_RANGE_TOMBSTONE, rest)) = suffix.split_first() else {
        return Err(error(0, "a range tombstone"));
    };
    let Some((bounds, &start_length)) = rest.split_last_chunk() else {
        return Err(error(1, "the length of the start bound"));
    };
    let start_length = usize::try_from(u32::from_be_bytes(start_length)).unwrap_or(usize::MAX);
    let Some((start, end)) = bounds.split_at_checked(start_length) else {
        return Err(error(1, "a start bound and an end bound"));
    };
    let closes = |bound: &[u8]| {
        matches!(
            bound.last(),
            Some(&(BEFORE | AFTER | JUST_BEFORE | JUST_AFTER))
        )
    };
    if !closes(start) || !closes(end) || start >= end {
        return Err(error(1, "a start bound before an end bound"));
    }
    Ok((start, end))
}

const KIND_RANGE_TOMBSTONE: u8 = EntryKind::RangeTombstone.byte();

impl Bound {
    /// Before every row.
    pub const BOTTOM: Self = Self(Bytes::from_static(&[BEFORE]));
    /// After every row.
    pub const TOP: Self = Self(Bytes::from_static(&[AFTER]));

    /// Returns a start bound that includes or excludes the rows with `prefix`. The prefix consists of framed components
    /// without a terminator, and may be empty.
    pub fn starting(prefix: &[u8], inclusive: bool) -> Self {
        if prefix.is_empty() && inclusive {
            return Self::BOTTOM;
        }
        Self::closing(prefix, if inclusive { BEFORE } else { AFTER })
    }

    /// Returns an end bound that includes or excludes the rows with `prefix`.
    pub fn ending(prefix: &[u8], inclusive: bool) -> Self {
        if prefix.is_empty() && inclusive {
            return Self::TOP;
        }
        Self::closing(prefix, if inclusive { AFTER } else { BEFORE })
    }

    /// Returns the bound immediately before a row.
    pub(crate) fn just_before(framed_clustering: &[u8]) -> Self {
        Self::closing(without_end(framed_clustering), JUST_BEFORE)
    }

    /// Returns the bound immediately after a row.
    pub(crate) fn just_after(framed_clustering: &[u8]) -> Self {
        Self::closing(without_end(framed_clustering), JUST_AFTER)
    }

    fn closing(prefix: &[u8], last: u8) -> Self {
        let mut bound = Vec::with_capacity(prefix.len() + 1);
        bound.extend_from_slice(prefix);
        bound.push(last);
        Self(Bytes::from(bound))
    }
}

/// Converts a bound into the framed clustering of its components. Returns a framed clustering unchanged.
pub fn as_clustering(position: &[u8]) -> Bytes {
    match position {
        [prefix @ .., BEFORE | AFTER | JUST_BEFORE | JUST_AFTER] => Bound::closing(prefix, END).0,
        _ => Bytes::copy_from_slice(position),
    }
}

fn without_end(framed_clustering: &[u8]) -> &[u8] {
    framed_clustering
        .strip_suffix(&[END])
        .unwrap_or(framed_clustering)
}

impl Slice {
    /// All rows of a partition.
    pub const fn everything() -> Self {
        Self {
            start: Bound::BOTTOM,
            end: Bound::TOP,
        }
    }

    /// The point of the one row in a partition without clustering columns.
    pub const fn only_row() -> Self {
        Self {
            start: Bound(Bytes::from_static(&[JUST_BEFORE])),
            end: Bound(Bytes::from_static(&[JUST_AFTER])),
        }
    }

    /// Returns the slice of all hidden rows: see [`hidden_clustering`].
    pub const fn hidden() -> Self {
        Self {
            start: Bound::TOP,
            end: Bound(Bytes::from_static(&[HIDDEN + 1])),
        }
    }

    /// The one row with this full framed clustering (with its `38`; for a table without clustering
    /// columns `38` alone). Reads of points are point reads; a slice from
    /// `Bound::starting(prefix, true)` to `Bound::ending(prefix, true)` holds the same row, but is
    /// a scan.
    pub fn point(framed_clustering: &[u8]) -> Self {
        if framed_clustering == [END] {
            return Self::only_row();
        }
        Self {
            start: Bound::just_before(framed_clustering),
            end: Bound::just_after(framed_clustering),
        }
    }

    /// The framed clustering, when this was made by [`Slice::point`].
    pub fn as_point(&self) -> Option<Bytes> {
        Some(Bound::closing(self.point_prefix()?, END).0)
    }

    /// Returns whether this was made by [`Slice::point`].
    #[inline]
    pub fn is_point(&self) -> bool {
        self.point_prefix().is_some()
    }

    /// Returns the storage key of a point's row in the partition with this prefix.
    pub(crate) fn point_key(&self, partition_prefix: &[u8]) -> Option<Vec<u8>> {
        let clustering = self.point_prefix()?;
        let mut key = Vec::with_capacity(partition_prefix.len() + clustering.len() + 2);
        key.extend_from_slice(partition_prefix);
        key.push(EntryKind::Row.byte());
        key.extend_from_slice(clustering);
        key.push(END);
        Some(key)
    }

    #[inline]
    fn point_prefix(&self) -> Option<&[u8]> {
        match (&*self.start.0, &*self.end.0) {
            ([start @ .., JUST_BEFORE], [end @ .., JUST_AFTER]) if start == end => Some(start),
            _ => None,
        }
    }

    /// Returns whether the slice can contain no row.
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Returns whether the slice contains the row.
    pub fn contains(&self, framed_clustering: &[u8]) -> bool {
        &self.start.0[..] < framed_clustering && framed_clustering < &self.end.0[..]
    }

    /// Returns whether a row could lie in both slices.
    pub fn overlaps(&self, other: &Self) -> bool {
        (&self.start).max(&other.start) < (&self.end).min(&other.end)
    }
}

#[cfg(test)]
mod tests;
