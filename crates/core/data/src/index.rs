//! Local secondary indexes: derives index entries from rows, and maps predicates to ranges of terms
//! (`docs/formats/index-entry.md`).
//!
//! ```text
//! 00 × 8 · index (8) · generation (4) · term · 38 · storage key of the row or partition → length of the term (2)
//! ```
//!
//! A term is the indexed value in sortable form. Entries are written together with their rows, without a prior read, so
//! they can become stale. An entry only names a candidate; a read always checks the row itself.
//!
//! # Invariants
//!
//! * **IX1** If a predicate matches a fragment, at least one of the fragment's entries lies in the predicate's term
//!   ranges.
//! * **IX2** Apart from one entry per row, the entries of a mutation take a bounded multiple of the mutation's size.

use crate::analyzer::Analyzer;
use crate::fragment::codec;
use crate::fragment::codec::ItemRef;
use crate::key::is_hidden;
use crate::read::digest::murmur3;
use crate::read::{Comparison, PredicateTarget, Source, Test};
use crate::text::{Folding, Pattern};
use crate::vector::{Centroids, Probe, Similarity};
use crate::{CellStateRef, CorruptFragment, EntryKind};
use quorate_types::{Epoch, NowInSeconds};
use quorate_value::ordered::{decode_component, encode_component};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeSet;

/// The prefix of all index keys. No token encodes to these bytes.
pub const INDEXES_START: [u8; 8] = [0; 8];
/// A vector index with at most this many vectors has a single list, and a search examines at least this many.
pub const VECTORS_EXACT_MAX: u64 = 20_000;

/// Longer terms are truncated. That preserves their order, and the check of the row removes false matches.
const TERM_BYTES_MAX: usize = 256;
/// The size that a mutation's entries may reach however small the mutation is. Each entry repeats its row's key.
const BASE_BUDGET_BYTES: usize = 4 << 20;
/// Separates a term from its row key. No term consists of another term followed by this byte.
pub(crate) const TERM_END: u8 = 0x38;
/// Sorts after all entries of a term. No term consists of another term followed by this byte.
pub(crate) const AFTER_TERM: u8 = TERM_END + 1;
/// A wildcard term that every predicate examines. Used for a row that has too many entries (**IX2**) or is corrupt.
const ANY_TERM: [u8; 1] = [0];

/// The definition of an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Index {
    /// The epoch that created it.
    pub id: Epoch,
    /// The column.
    pub source: Source,
    /// The indexed part of the column's cells.
    pub part: IndexedPart,
    /// The type of that part. For map entries, the type of the values.
    pub cql_type: CqlType,
    /// The normalization that is applied to text.
    pub folding: Folding,
}

/// The part of a cell that forms the index term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexedPart {
    /// The cell value.
    Values,
    /// The cell path: a set element or a map key.
    Keys,
    /// The path and the value: a map entry.
    Entries,
    /// The inverted list that the vector belongs to.
    Vector(Similarity),
    /// Each token of its text.
    Tokens(Analyzer),
}

/// One complete set of an index's entries. Each rebuild creates a new generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    /// The common prefix of the generation's keys.
    pub prefix: [u8; Self::PREFIX_BYTES],
    /// The centroids of a vector index.
    pub centroids: Centroids,
}

/// A partition entry, as input to indexing.
#[derive(Debug, Clone, Copy)]
pub struct IndexedRow<'a> {
    /// The partition's key.
    pub key: &'a [u8],
    /// The partition's storage key prefix.
    pub prefix: &'a [u8],
    /// The entry's storage key suffix.
    pub suffix: &'a [u8],
    /// The encoded row fragment.
    pub fragment: &'a [u8],
}

/// A buffer of index entries: keys and values, stored contiguously.
#[derive(Debug, Default)]
pub struct Entries {
    bytes: Vec<u8>,
    /// The offsets of each entry: start of the key, end of the key, and end of the value.
    offsets: Vec<[usize; 3]>,
}

/// An index entry that may be stale, because a read found that its row did not match it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SuspectEntry {
    /// The key of the index entry.
    pub(crate) key: Vec<u8>,
    /// The offset of the row's storage key within `key`.
    pub(crate) row_at: usize,
}

impl Generation {
    /// The length of [`Self::prefix`].
    pub const PREFIX_BYTES: usize = 20;

    /// Returns the key prefix that all generations of an index share.
    pub fn start_of(index: Epoch) -> [u8; 16] {
        u128::from(index.0).to_be_bytes()
    }

    /// Creates generation `number` of an index.
    pub fn new(index: Epoch, number: u32, centroids: Centroids) -> Self {
        let mut prefix = [0; Self::PREFIX_BYTES];
        let (start, end) = prefix.split_at_mut(16);
        start.copy_from_slice(&Self::start_of(index));
        end.copy_from_slice(&number.to_be_bytes());
        Self { prefix, centroids }
    }

    /// Returns the generation's prefix followed by `parts`.
    pub fn key(&self, parts: &[&[u8]]) -> Vec<u8> {
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        let mut key = Vec::with_capacity(Self::PREFIX_BYTES + length);
        key.extend_from_slice(&self.prefix);
        for part in parts {
            key.extend_from_slice(part);
        }
        key
    }
}

impl Entries {
    /// Returns the key and value of each entry.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let part = |from, to| self.bytes.get(from..to).unwrap_or_default();
        let offsets = self.offsets.iter();
        offsets.map(move |&[start, middle, end]| (part(start, middle), part(middle, end)))
    }

    /// Returns the number of entries.
    pub const fn count(&self) -> usize {
        self.offsets.len()
    }

    /// Returns the total size of the entries, in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Keeps the first `count` entries and removes the rest.
    pub fn truncate(&mut self, count: usize) {
        self.offsets.truncate(count);
        let end = self.offsets.last().map_or(0, |[.., end]| *end);
        self.bytes.truncate(end);
    }

    /// Adds an entry unless its key equals the previous one. The value is the term's length, or the quantized vector.
    fn add(
        &mut self,
        (generation, row): (&Generation, [&[u8]; 2]),
        term: impl FnOnce(&mut Vec<u8>),
        vector: Option<&Probe>,
    ) {
        let start = self.bytes.len();
        let out = &mut self.bytes;
        out.reserve(64 + row.iter().map(|part| part.len()).sum::<usize>());
        out.extend_from_slice(&generation.prefix);
        term(out);
        out.truncate(start + Generation::PREFIX_BYTES + TERM_BYTES_MAX);
        let term_bytes = (out.len() - start - Generation::PREFIX_BYTES) as u16;
        out.push(TERM_END);
        for part in row {
            out.extend_from_slice(part);
        }
        let last = self.offsets.last();
        if last.is_some_and(|&[from, to, _]| out.get(from..to) == out.get(start..)) {
            return out.truncate(start);
        }
        let middle = out.len();
        match vector {
            Some(vector) => vector.quantize(out),
            None => out.extend(term_bytes.to_be_bytes()),
        }
        self.offsets.push([start, middle, out.len()]);
    }
}

impl SuspectEntry {
    /// Returns the key of the index entry.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns `None` for a wildcard or truncated term, because a read cannot determine which value it stands for.
    pub(crate) fn of(key: Vec<u8>, row_at: usize) -> Option<Self> {
        let term = key.get(Generation::PREFIX_BYTES..row_at.checked_sub(1)?)?;
        (term != ANY_TERM && term.len() < TERM_BYTES_MAX).then_some(Self { key, row_at })
    }

    /// Returns whether this entry is, or may be, among the given entries of its row.
    pub(crate) fn is_among(&self, entries: &Entries) -> bool {
        let is_any = |key: &[u8]| key.get(Generation::PREFIX_BYTES) == ANY_TERM.first();
        entries
            .iter()
            .any(|(key, _)| key == self.key || is_any(key))
    }
}

/// The length of a vector's term: `40` · list (2) · [`vector_hash`] (8). The hash is needed because the losing version
/// of a row may be written last, and its entry must not overwrite the winner's.
pub(crate) const VECTOR_TERM_BYTES: usize = 11;

/// Returns the common prefix of the terms of an inverted list.
pub(crate) const fn list_start(list: u16) -> [u8; 3] {
    let [high, low] = list.to_be_bytes();
    [0x40, high, low]
}

pub(crate) fn vector_hash(wire: &[u8]) -> [u8; 8] {
    (murmur3(wire) as u64).to_be_bytes()
}

/// A range of terms. The bounds are key suffixes that follow a generation's prefix.
#[derive(Debug, Clone)]
pub(crate) struct Terms<'t> {
    pub(crate) from: Vec<u8>,
    /// Exclusive.
    pub(crate) to: Vec<u8>,
    /// Whether the range is a single term, which `from` contains in full. Its entries are then in token order.
    pub(crate) is_single_term: bool,
    pattern: Option<&'t Pattern>,
}

impl Terms<'_> {
    fn run(mut term: Vec<u8>) -> Self {
        term.truncate(TERM_BYTES_MAX);
        Self {
            from: [&term[..], &[TERM_END]].concat(),
            to: [&term[..], &[AFTER_TERM]].concat(),
            is_single_term: true,
            pattern: None,
        }
    }

    /// Returns whether rows with this term can match the pattern, if there is one.
    pub(crate) fn admit(&self, mut term: &[u8]) -> bool {
        let Some(pattern) = self.pattern.filter(|_| term.len() < TERM_BYTES_MAX) else {
            return true;
        };
        let text = decode_component(&Scalar::Blob.into(), false, &mut term);
        text.map_or(true, |text| pattern.fits(&text))
    }
}

impl Index {
    /// Adds the index entries for the data in a fragment that has not expired at `now`.
    pub fn add_entries(
        &self,
        generation: &Generation,
        row: IndexedRow<'_>,
        now: NowInSeconds,
        out: &mut Entries,
    ) {
        let is_indexed = match (EntryKind::of_suffix(row.suffix), &self.source) {
            (Some(EntryKind::Static), source) => source.is_of_partition(),
            (Some(EntryKind::Row), Source::Static(_)) => false,
            (Some(EntryKind::Row), _) => !is_hidden(row.suffix),
            _ => false,
        };
        if !is_indexed {
            return;
        }
        let within = if self.source.is_of_partition() {
            &[]
        } else {
            row.suffix
        };
        let (target, before) = ((generation, [row.prefix, within]), out.count());
        if self.add_terms(target, row, now, out) != Ok(true) {
            out.truncate(before);
            out.add(target, |term| term.extend(ANY_TERM), None);
        }
    }

    /// Returns `false` if the row needs the wildcard term: it has too many entries, or its key cannot be decoded.
    fn add_terms(
        &self,
        target: (&Generation, [&[u8]; 2]),
        row: IndexedRow<'_>,
        now: NowInSeconds,
        out: &mut Entries,
    ) -> Result<bool, CorruptFragment> {
        let own_bytes = row.suffix.len() + row.fragment.len();
        let bytes_max = out.bytes().max(BASE_BUDGET_BYTES) + 16 * own_bytes;
        let first = out.count() + 1;
        let (head, mut items) = codec::open(row.fragment)?;
        let mut is_live = head.liveness.is_some_and(|liveness| {
            let expiring = liveness.expiring;
            !expiring.is_some_and(|expiring| expiring.has_expired(now))
        });
        while let Some(item) = items.next()? {
            let ItemRef::Cell(cell) = item else {
                continue;
            };
            let value = match cell.state {
                CellStateRef::Live(value) => value,
                CellStateRef::Expiring(value, expiring) if !expiring.has_expired(now) => value,
                CellStateRef::Expiring(..) | CellStateRef::Tombstone { .. } => continue,
            };
            is_live |= cell.column != crate::spelling::COLUMN;
            if self.source.column() == Some(cell.column) {
                self.add_cell(target, cell.path.unwrap_or_default(), value, bytes_max, out);
            }
            if out.bytes() > bytes_max && out.count() > first {
                return Ok(false);
            }
        }
        if is_live && self.source.column().is_none() {
            let Some(value) = self.source.of_keys(row.key, row.suffix) else {
                return Ok(false);
            };
            self.add_cell(target, &[], &value, bytes_max, out);
        }
        Ok(true)
    }

    /// Adds the entries of one cell. It may stop early once `out` exceeds `bytes_max` with several of them.
    fn add_cell(
        &self,
        target: (&Generation, [&[u8]; 2]),
        mut path: &[u8],
        value: &[u8],
        bytes_max: usize,
        out: &mut Entries,
    ) {
        let folded = |wire: &[u8], term: &mut Vec<u8>| self.term(&self.folding.apply(wire), term);
        match self.part {
            IndexedPart::Values => out.add(target, |term| folded(value, term), None),
            IndexedPart::Keys if self.folding == Folding::NONE => {
                out.add(target, |term| term.extend_from_slice(path), None);
            }
            IndexedPart::Keys => {
                if let Ok(key) = decode_component(&self.cql_type, false, &mut path) {
                    out.add(target, |term| folded(&key, term), None);
                }
            }
            IndexedPart::Entries => {
                let both = |term: &mut Vec<u8>| {
                    term.extend_from_slice(path);
                    self.term(value, term);
                };
                out.add(target, both, None);
            }
            IndexedPart::Tokens(analyzer) => {
                let mut seen = BTreeSet::new();
                for token in analyzer.tokens(value) {
                    if out.bytes() > bytes_max && seen.len() > 1 {
                        return;
                    }
                    if !seen.contains(&token) {
                        out.add(target, |term| self.term(token.as_bytes(), term), None);
                        seen.insert(token);
                    }
                }
            }
            IndexedPart::Vector(similarity) => {
                let vector = Probe::new(value, similarity);
                let term = |term: &mut Vec<u8>| {
                    term.extend(list_start(target.0.centroids.list_of(&vector)));
                    term.extend(vector_hash(value));
                };
                out.add(target, term, Some(&vector));
            }
        }
    }

    fn term(&self, wire: &[u8], out: &mut Vec<u8>) {
        encode_component(&self.cql_type, wire, false, out);
    }

    /// Returns whether this index can find the rows that match a predicate.
    pub fn serves(&self, test: &Test) -> bool {
        let fits = match (self.part, &test.part, &test.comparison) {
            (IndexedPart::Keys, PredicateTarget::Path(_), Comparison::Anything)
            | (IndexedPart::Entries, PredicateTarget::Path(_), Comparison::OneOf(_)) => true,
            (IndexedPart::Tokens(analyzer), _, Comparison::Tokens(search)) => {
                analyzer == search.analyzer
            }
            (_, _, Comparison::Anything | Comparison::Tokens(_)) => false,
            (IndexedPart::Values, PredicateTarget::Any, _)
            | (IndexedPart::Keys, PredicateTarget::Keys, _) => true,
            _ => false,
        };
        fits && self.source.is(&test.source) && self.folding == test.folding
    }
}

impl<'t> Terms<'t> {
    /// Returns the terms that can match a pattern.
    fn like(pattern: &'t Pattern) -> Self {
        // A term holds its text unescaped up to the first zero byte. No text has the byte ff.
        let plain = pattern.prefix().bytes().take_while(|byte| *byte != 0);
        let from = std::iter::once(0x40).chain(plain).take(TERM_BYTES_MAX);
        let from: Vec<u8> = from.collect();
        Self {
            to: [&from[..], &[0xFF]].concat(),
            from,
            is_single_term: false,
            pattern: Some(pattern),
        }
    }

    /// Returns the term ranges of a predicate in an index that serves it (**IX1**).
    pub(crate) fn of(test: &'t Test) -> Vec<Self> {
        let path = match &test.part {
            PredicateTarget::Path(path) => &path[..],
            PredicateTarget::Any | PredicateTarget::Keys => &[],
        };
        let term = |wire: &[u8]| {
            let mut term = path.to_vec();
            encode_component(&test.cql_type, wire, false, &mut term);
            term
        };
        let mut all = match &test.comparison {
            Comparison::Anything => vec![Terms::run(path.to_vec())],
            Comparison::OneOf(values) => values.iter().map(|one| Terms::run(term(one))).collect(),
            Comparison::Between(from, to) => {
                let end = |(wire, is_inside): &(bytes::Bytes, bool)| {
                    let term = term(wire);
                    (*is_inside || term.len() >= TERM_BYTES_MAX, Terms::run(term))
                };
                let from = from.as_ref().map(end);
                let from = from.map(|(is_inside, run)| if is_inside { run.from } else { run.to });
                let to = to.as_ref().map(end);
                let to = to.map(|(is_inside, run)| if is_inside { run.to } else { run.from });
                vec![Terms {
                    from: from.unwrap_or(vec![1]),
                    to: to.unwrap_or(vec![0xFF]),
                    is_single_term: false,
                    pattern: None,
                }]
            }
            Comparison::Like(pattern) => vec![Terms::like(pattern)],
            Comparison::Tokens(search) => {
                let terms = |pattern: &'t Pattern| match pattern.pieces.as_slice() {
                    [token] => Terms::run(term(token.as_bytes())),
                    _ => Terms::like(pattern),
                };
                search.patterns.iter().map(terms).collect()
            }
        };
        all.retain(|terms| terms.from < terms.to);
        all.push(Terms::run(ANY_TERM.to_vec()));
        all
    }
}

#[cfg(test)]
mod tests;
