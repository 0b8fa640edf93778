//! Local indexes: which entries a row has, and which entries a test looks at (`docs/formats/index-entry.md`).
//!
//! ```text
//! 00 × 8 · index (8) · generation (4) · term · 38 · storage key of the row or partition → length of the term (2)
//! ```
//!
//! Entries are written blindly with their rows and only say where to look: the row decides.
//!
//! # Invariants
//!
//! * **IX1** Whatever a test holds of in a fragment, one of that fragment's entries lies among the terms of the test.
//! * **IX2** Beyond one for each row, the entries of a mutation take a bounded multiple of its own bytes.

use crate::CellStateRef;
use crate::CorruptFragment;
use crate::EntryKind;
use crate::analyzer::Analyzer;
use crate::fragment::codec;
use crate::fragment::codec::ItemRef;
use crate::key::is_hidden;
use crate::read::Comparison;
use crate::read::Source;
use crate::read::Test;
use crate::read::TestedPart;
use crate::read::digest::murmur3;
use crate::text::Folding;
use crate::text::Pattern;
use crate::vector::Centres;
use crate::vector::Probe;
use crate::vector::Similarity;
use quorate_types::Epoch;
use quorate_types::NowInSeconds;
use quorate_value::CqlType;
use quorate_value::Scalar;
use quorate_value::ordered::decode_component;
use quorate_value::ordered::encode_component;
use std::collections::BTreeSet;

/// What the keys of all indexes begin with: no token is that.
pub const INDEXES_START: [u8; 8] = [0; 8];
/// A table with no more vectors has one list, and a search reads at least so many.
pub const VECTORS_EXACT_MAX: u64 = 20_000;

/// Terms are cut here: their order stays, and the row decides.
const TERM_BYTES_MAX: usize = 256;
/// What the entries of a mutation may take, however small it is: each repeats the key of its row.
const FREE_BYTES: usize = 4 << 20;
/// Between a term and its row; no term is another one followed by this,
pub(crate) const TERM_END: u8 = 0x38;
/// or by this.
pub(crate) const AFTER_TERM: u8 = TERM_END + 1;
/// The term of a row that every test looks at: one with too many entries (**IX2**), or one that cannot be read.
const ANY_TERM: [u8; 1] = [0];

/// What an index holds of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Index {
    /// The epoch that created it.
    pub id: Epoch,
    /// The column.
    pub source: Source,
    /// Which part of its cells.
    pub part: IndexedPart,
    /// The type of that part; of entries, that of the values.
    pub cql_type: CqlType,
    /// What is done to texts.
    pub folding: Folding,
}

/// What of a cell is a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexedPart {
    /// Its value.
    Values,
    /// Its path: an element of a set, or a key of a map.
    Keys,
    /// Both.
    Entries,
    /// The list that its vector belongs to.
    Vector(Similarity),
    /// Each token of its text.
    Tokens(Analyzer),
}

/// One whole set of an index's entries. Rebuilding makes the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    /// What its keys begin with.
    pub prefix: [u8; Self::PREFIX_BYTES],
    /// Of a vector index.
    pub centres: Centres,
}

/// An entry of a partition, as far as indexes look at it.
#[derive(Debug, Clone, Copy)]
pub struct IndexedRow<'a> {
    /// The partition's key.
    pub key: &'a [u8],
    /// What its storage keys begin with.
    pub prefix: &'a [u8],
    /// The rest of this one.
    pub suffix: &'a [u8],
    /// Its bytes.
    pub fragment: &'a [u8],
}

/// Keys and values of entries, one after another.
#[derive(Debug, Default)]
pub struct Entries {
    bytes: Vec<u8>,
    /// Where each key begins, ends, and its value ends.
    places: Vec<[usize; 3]>,
}

/// An entry whose row had something else when a read looked.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspect {
    /// Its key,
    pub(crate) key: Vec<u8>,
    /// and where in that the row's begins.
    pub(crate) row_at: usize,
}

impl Generation {
    /// Of [`Self::prefix`].
    pub const PREFIX_BYTES: usize = 20;

    /// What the keys of an index begin with.
    pub fn start_of(index: Epoch) -> [u8; 16] {
        u128::from(index.0).to_be_bytes()
    }

    /// The generation of an index with this number.
    pub fn new(index: Epoch, number: u32, centres: Centres) -> Self {
        let mut prefix = [0; Self::PREFIX_BYTES];
        let (start, end) = prefix.split_at_mut(16);
        start.copy_from_slice(&Self::start_of(index));
        end.copy_from_slice(&number.to_be_bytes());
        Self { prefix, centres }
    }

    /// The key that goes on with these parts.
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
    /// Keys and values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let part = |from, to| self.bytes.get(from..to).unwrap_or_default();
        let places = self.places.iter();
        places.map(move |&[start, middle, end]| (part(start, middle), part(middle, end)))
    }

    /// How many there are.
    pub const fn count(&self) -> usize {
        self.places.len()
    }

    /// What they take.
    pub const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Forgets all but so many.
    pub fn truncate(&mut self, count: usize) {
        self.places.truncate(count);
        let end = self.places.last().map_or(0, |[.., end]| *end);
        self.bytes.truncate(end);
    }

    /// Adds one, unless it is the last one again. Its value is the length of its term, or the short copy of a vector.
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
        let last = self.places.last();
        if last.is_some_and(|&[from, to, _]| out.get(from..to) == out.get(start..)) {
            return out.truncate(start);
        }
        let middle = out.len();
        match vector {
            Some(vector) => vector.shorten(out),
            None => out.extend(term_bytes.to_be_bytes()),
        }
        self.places.push([start, middle, out.len()]);
    }
}

impl Suspect {
    /// Its key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Of an entry whose term says all that its row had; what others stand for, a read cannot tell.
    pub(crate) fn of(key: Vec<u8>, row_at: usize) -> Option<Self> {
        let term = key.get(Generation::PREFIX_BYTES..row_at.checked_sub(1)?)?;
        (term != ANY_TERM && term.len() < TERM_BYTES_MAX).then_some(Self { key, row_at })
    }

    /// Whether it is among these entries of its row, or may be.
    pub(crate) fn is_among(&self, entries: &Entries) -> bool {
        let is_any = |key: &[u8]| key.get(Generation::PREFIX_BYTES) == ANY_TERM.first();
        entries
            .iter()
            .any(|(key, _)| key == self.key || is_any(key))
    }
}

/// Bytes of the term of a vector: `40` · its list (2) · [`vector_hash`] (8). Of two versions of a row the loser may be written last:
/// its entry must not take the place of the winner's.
pub(crate) const VECTOR_TERM_BYTES: usize = 11;

/// What the terms of a list begin with.
pub(crate) const fn list_start(list: u16) -> [u8; 3] {
    let [high, low] = list.to_be_bytes();
    [0x40, high, low]
}

pub(crate) fn vector_hash(wire: &[u8]) -> [u8; 8] {
    (murmur3(wire) as u64).to_be_bytes()
}

/// Terms that follow one another, as the ends of keys behind a generation's prefix.
#[derive(Debug, Clone)]
pub(crate) struct Terms<'t> {
    pub(crate) from: Vec<u8>,
    /// Exclusive.
    pub(crate) to: Vec<u8>,
    /// Whether it is a single term, which `from` ends: its entries are in the order of the ring.
    pub(crate) is_run: bool,
    pattern: Option<&'t Pattern>,
}

impl Terms<'_> {
    fn run(mut term: Vec<u8>) -> Self {
        term.truncate(TERM_BYTES_MAX);
        Self {
            from: [&term[..], &[TERM_END]].concat(),
            to: [&term[..], &[AFTER_TERM]].concat(),
            is_run: true,
            pattern: None,
        }
    }

    /// Whether the rows of one of them are worth a look.
    pub(crate) fn admit(&self, mut term: &[u8]) -> bool {
        let Some(pattern) = self.pattern.filter(|_| term.len() < TERM_BYTES_MAX) else {
            return true;
        };
        let text = decode_component(&Scalar::Blob.into(), false, &mut term);
        text.map_or(true, |text| pattern.fits(&text))
    }
}

impl Index {
    /// Adds the entries of a fragment, for what has not expired by `now`.
    pub fn add_entries(
        &self,
        generation: &Generation,
        row: IndexedRow<'_>,
        now: NowInSeconds,
        out: &mut Entries,
    ) {
        let is_concerned = match (EntryKind::of_suffix(row.suffix), &self.source) {
            (Some(EntryKind::Static), source) => source.is_of_partition(),
            (Some(EntryKind::Row), Source::Static(_)) => false,
            (Some(EntryKind::Row), _) => !is_hidden(row.suffix),
            _ => false,
        };
        if !is_concerned {
            return;
        }
        let within = if self.source.is_of_partition() {
            &[]
        } else {
            row.suffix
        };
        let (place, before) = ((generation, [row.prefix, within]), out.count());
        if self.add_terms(place, row, now, out) != Ok(true) {
            out.truncate(before);
            out.add(place, |term| term.extend(ANY_TERM), None);
        }
    }

    /// `false`: they would be too many.
    fn add_terms(
        &self,
        place: (&Generation, [&[u8]; 2]),
        row: IndexedRow<'_>,
        now: NowInSeconds,
        out: &mut Entries,
    ) -> Result<bool, CorruptFragment> {
        let own_bytes = row.suffix.len() + row.fragment.len();
        let bytes_max = out.bytes().max(FREE_BYTES) + 16 * own_bytes;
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
            is_live = true;
            if self.source.column() == Some(cell.column) {
                self.add_cell(place, cell.path.unwrap_or_default(), value, bytes_max, out);
            }
            if out.bytes() > bytes_max && out.count() > first {
                return Ok(false);
            }
        }
        if is_live && self.source.column().is_none() {
            let Some(value) = self.source.of_keys(row.key, row.suffix) else {
                return Ok(false);
            };
            self.add_cell(place, &[], &value, bytes_max, out);
        }
        Ok(true)
    }

    /// Adds the entries of one cell. It may stop early once `out` exceeds `bytes_max` with several of them.
    fn add_cell(
        &self,
        place: (&Generation, [&[u8]; 2]),
        mut path: &[u8],
        value: &[u8],
        bytes_max: usize,
        out: &mut Entries,
    ) {
        let folded = |wire: &[u8], term: &mut Vec<u8>| self.term(&self.folding.apply(wire), term);
        match self.part {
            IndexedPart::Values => out.add(place, |term| folded(value, term), None),
            IndexedPart::Keys if self.folding == Folding::NONE => {
                out.add(place, |term| term.extend_from_slice(path), None);
            }
            IndexedPart::Keys => {
                if let Ok(key) = decode_component(&self.cql_type, false, &mut path) {
                    out.add(place, |term| folded(&key, term), None);
                }
            }
            IndexedPart::Entries => {
                let both = |term: &mut Vec<u8>| {
                    term.extend_from_slice(path);
                    self.term(value, term);
                };
                out.add(place, both, None);
            }
            IndexedPart::Tokens(analyzer) => {
                let mut seen = BTreeSet::new();
                for token in analyzer.tokens(value) {
                    if out.bytes() > bytes_max && seen.len() > 1 {
                        return;
                    }
                    if !seen.contains(&token) {
                        out.add(place, |term| self.term(token.as_bytes(), term), None);
                        seen.insert(token);
                    }
                }
            }
            IndexedPart::Vector(similarity) => {
                let vector = Probe::new(value, similarity);
                let term = |term: &mut Vec<u8>| {
                    term.extend(list_start(place.0.centres.list_of(&vector)));
                    term.extend(vector_hash(value));
                };
                out.add(place, term, Some(&vector));
            }
        }
    }

    fn term(&self, wire: &[u8], out: &mut Vec<u8>) {
        encode_component(&self.cql_type, wire, false, out);
    }

    /// Whether it finds the rows that a test holds of.
    pub fn serves(&self, test: &Test) -> bool {
        let fits = match (self.part, &test.part, &test.comparison) {
            (IndexedPart::Keys, TestedPart::Path(_), Comparison::Anything)
            | (IndexedPart::Entries, TestedPart::Path(_), Comparison::OneOf(_)) => true,
            (IndexedPart::Tokens(analyzer), _, Comparison::Tokens(search)) => {
                analyzer == search.analyzer
            }
            (_, _, Comparison::Anything | Comparison::Tokens(_)) => false,
            (IndexedPart::Values, TestedPart::Any, _)
            | (IndexedPart::Keys, TestedPart::Keys, _) => true,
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
            is_run: false,
            pattern: Some(pattern),
        }
    }

    /// Those of a test, in an index that serves it (**IX1**).
    pub(crate) fn of(test: &'t Test) -> Vec<Self> {
        let path = match &test.part {
            TestedPart::Path(path) => &path[..],
            TestedPart::Any | TestedPart::Keys => &[],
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
                    is_run: false,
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
