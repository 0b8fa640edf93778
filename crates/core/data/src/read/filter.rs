//! Replica-side filters, which evaluate predicates on the replica so that only matching rows are transferred.
//!
//! With several replicas, a local evaluation alone is unreliable: one replica may have the newer value of one column,
//! and another replica that of a second column. Each replica therefore also returns a digest of its **candidates**: the
//! live rows that match the first predicate. If the digests agree, the filtered result is correct, because the winning
//! cell is on some replica and wins there too.
//!
//! If the digests differ, the coordinator reads unfiltered rows. When an index serves the first predicate, which is
//! then called the **lead**, it reads only the rows that are candidates on some replica. Otherwise it reads all rows.

use super::Test;
use crate::fragment::codec;
use crate::fragment::codec::ItemRef;
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint, read_bool};
use crate::vector::Similarity;
use crate::{CellRef, ColumnId, CorruptFragment, Position, RowDigest};
use bytes::Bytes;
use quorate_types::NowInSeconds;

/// A replica-side filter: the predicates and the form of the output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaFilter {
    /// The predicates, all of which a row must match. At most [`ReplicaFilter::PREDICATES_MAX`].
    pub tests: Vec<Test>,
    /// The number of leading predicates that an index serves. The result does not depend on whether a replica has built
    /// that index yet.
    pub indexed: u8,
    /// The form of the output.
    pub wanted: ReadOutput,
    /// Whether a partition with nothing but static values counts as a row.
    pub has_static_rows: bool,
    /// Whether candidates will be compared with those of other replicas.
    pub is_compared: bool,
    /// The number of live rows examined after which the reply stops, regardless of how many matched.
    pub rows_read_max: u32,
}

/// The output of a filtered read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadOutput {
    /// The matching rows.
    Rows,
    /// The number of matching rows.
    Count,
    /// The keys of the lead's candidates, with empty fragments. For a partition-level lead, partitions without entries.
    Keys,
    /// The keys of the nearest rows, nearest first. Each is a separate partition, with its score as the fragment. The
    /// reply's count is 1 if rows were omitted only because their keys are too long.
    Nearest(Box<Nearest>),
    /// No rows. The reply's count is the position of the indexed predicate with the fewest index entries.
    BestIndex,
}

/// The parameters of a nearest-neighbour search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nearest {
    /// The vector column, which must be a regular column. Rows without a value are never returned.
    pub column: ColumnId,
    /// The similarity function.
    pub similarity: Similarity,
    /// The query vector.
    pub vector: Bytes,
    /// The number of rows to return, at most [`Nearest::COUNT_MAX`].
    pub count: u32,
}

/// The summary that accompanies the rows of a filtered reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// The number of matching rows for a count. Nearest-neighbour and lead requests give it other meanings.
    pub count: u64,
    /// The digest of the candidates, or zero if replicas are not compared.
    pub candidates: RowDigest,
    /// The number of live rows examined. If an index supplied them, only candidates count.
    pub rows_read: u32,
    /// The position after the last partition examined.
    pub read_to: Option<Position>,
    /// Whether the whole reply is filtered. It is not if a digest mismatch caused an unfiltered read.
    pub is_whole: bool,
    /// Whether it answers [`ReadOutput::Keys`].
    pub is_keys: bool,
}

impl Nearest {
    /// The maximum number of rows in one reply.
    pub const COUNT_MAX: u32 = 16_384;

    /// Returns the live vector in a row, if it has one whose similarity is defined.
    pub(crate) fn vector_in<'f>(
        &self,
        fragment: &'f [u8],
        now: NowInSeconds,
    ) -> Result<Option<&'f [u8]>, CorruptFragment> {
        let mut found = None;
        each_live(fragment, now, self.column, |cell, value| {
            if cell.column == self.column {
                found = Some(value);
            }
        })?;
        Ok(found.filter(|vector| self.similarity.is_defined_for(vector)))
    }
}

/// Visits the live cells of the columns up to `last`.
fn each_live<'f>(
    fragment: &'f [u8],
    now: NowInSeconds,
    last: ColumnId,
    mut take: impl FnMut(&CellRef<'f>, &'f [u8]),
) -> Result<(), CorruptFragment> {
    if fragment.is_empty() {
        return Ok(());
    }
    let (_, mut items) = codec::open(fragment)?;
    while let Some(item) = items.next()?
        && item.key().0 <= last
    {
        if let ItemRef::Cell(cell) = item
            && let Some(value) = cell.state.live_value(now)
        {
            take(&cell, value);
        }
    }
    Ok(())
}

const ROWS: u8 = 0;
const COUNT: u8 = 1;
const KEYS: u8 = 2;
const NEAREST: u8 = 3;
const LEAD: u8 = 4;
/// A flag that is combined with the output codes above if indexes serve predicates.
const INDEXED: u8 = 0x10;

impl ReplicaFilter {
    /// The maximum number of predicates in a filter.
    pub const PREDICATES_MAX: usize = 64;

    /// Returns the lead: the predicate whose index is used to find rows.
    pub fn lead(&self) -> Option<&Test> {
        self.tests.first().filter(|_| self.indexed > 0)
    }

    /// Makes the predicate at position `test` the lead, if an index serves it.
    pub fn set_lead(&mut self, test: usize) {
        if test < usize::from(self.indexed).min(self.tests.len()) {
            self.tests.swap(0, test);
        }
    }

    /// Returns the search parameters if this is a nearest-neighbour search.
    pub fn nearest(&self) -> Option<&Nearest> {
        match &self.wanted {
            ReadOutput::Nearest(nearest) => Some(nearest),
            ReadOutput::Rows | ReadOutput::Count | ReadOutput::Keys | ReadOutput::BestIndex => None,
        }
    }

    /// Returns a bit mask of the predicates that some live cell of the fragment satisfies.
    pub(crate) fn match_mask(
        &self,
        fragment: &[u8],
        now: NowInSeconds,
        is_static: bool,
    ) -> Result<u64, CorruptFragment> {
        let mut match_mask = 0;
        if fragment.is_empty() {
            return Ok(match_mask);
        }
        let Some(last) = self
            .tests
            .iter()
            .filter_map(|test| test.source.column())
            .max()
        else {
            return Ok(match_mask);
        };
        each_live(fragment, now, last, |cell, value| {
            for (bit, test) in self.tests.iter().enumerate() {
                if test.source.column() == Some(cell.column)
                    && test.source.is_of_partition() == is_static
                    && test.fits(cell.path, value)
                {
                    match_mask |= 1 << bit;
                }
            }
        })?;
        Ok(match_mask)
    }

    /// Returns a bit mask of the satisfied predicates on key columns: clustering columns if `suffix` is given,
    /// otherwise partition key columns.
    pub(crate) fn key_match_mask(&self, key: &[u8], suffix: Option<&[u8]>) -> u64 {
        let holds = |test: &Test| {
            let is_meant = test.source.is_of_partition() == suffix.is_none();
            let value = is_meant.then(|| test.source.of_keys(key, suffix.unwrap_or_default()));
            value.flatten().is_some_and(|value| test.fits(None, &value))
        };
        let tests = self.tests.iter().enumerate();
        tests.fold(0, |match_mask, (bit, test)| {
            match_mask | u64::from(holds(test)) << bit
        })
    }

    /// Returns the bit mask of all predicates.
    pub(crate) fn all(&self) -> u64 {
        let unused = Self::PREDICATES_MAX - self.tests.len().min(Self::PREDICATES_MAX);
        u64::MAX.checked_shr(unused as u32).unwrap_or(0)
    }

    /// Returns whether a row that satisfies the predicates in this bit mask is a candidate.
    ///
    /// A partition-level value is not a property of the row: one replica may have the value and another the row. Such a
    /// predicate therefore restricts candidates only as the lead, and then whole partitions are candidates.
    pub(crate) fn is_candidate(&self, match_mask: u64) -> bool {
        let first = self.tests.first();
        match_mask & 1 != 0
            || first.is_none_or(|test| self.indexed == 0 && test.source.is_of_partition())
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let wanted = match self.wanted {
            ReadOutput::Rows => ROWS,
            ReadOutput::Count => COUNT,
            ReadOutput::Keys => KEYS,
            ReadOutput::Nearest(_) => NEAREST,
            ReadOutput::BestIndex => LEAD,
        };
        match self.indexed {
            0 => out.push(wanted),
            indexed => out.extend([wanted | INDEXED, indexed]),
        }
        if let Some(nearest) = self.nearest() {
            put_varint(nearest.column.0.into(), out);
            out.push(nearest.similarity as u8);
            put_sized(&nearest.vector, out);
            put_varint(nearest.count.into(), out);
        }
        out.push(u8::from(self.has_static_rows));
        out.push(u8::from(self.is_compared));
        put_varint(u64::from(self.rows_read_max), out);
        put_varint(self.tests.len() as u64, out);
        for test in &self.tests {
            test.put(out);
        }
    }

    pub(super) fn read(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Self, DecodeError> {
        let wrong = input.error("a filter mode");
        let wanted = input.byte("a filter mode")?;
        let indexed = (wanted & INDEXED != 0).then(|| input.byte("a predicate count"));
        let indexed = indexed.transpose()?.unwrap_or(0);
        let wanted = match wanted & !INDEXED {
            ROWS => ReadOutput::Rows,
            COUNT => ReadOutput::Count,
            KEYS => ReadOutput::Keys,
            NEAREST => ReadOutput::Nearest(read_nearest(input, bytes)?),
            LEAD => ReadOutput::BestIndex,
            _ => return Err(wrong),
        };
        let has_static_rows = read_bool(input, "a boolean")?;
        let is_compared = read_bool(input, "a boolean")?;
        let rows_read_max = input.varint_u32("a limit of rows read")?;
        let too_many = input.error("at most 64 predicates");
        let count = input.count("a predicate count")?;
        if count > Self::PREDICATES_MAX || usize::from(indexed) > count {
            return Err(too_many);
        }
        let tests = (0..count).map(|_| Test::read(input, bytes));
        Ok(Self {
            tests: tests.collect::<Result<_, _>>()?,
            indexed,
            wanted,
            has_static_rows,
            is_compared,
            rows_read_max,
        })
    }
}

fn read_nearest(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Box<Nearest>, DecodeError> {
    let column = ColumnId(input.varint_u16("a column")?);
    let wrong = input.error("a similarity");
    let similarity = match input.byte("a similarity")? {
        0 => Similarity::Cosine,
        1 => Similarity::Euclidean,
        2 => Similarity::DotProduct,
        _ => return Err(wrong),
    };
    let vector = input.sized_shared(bytes, "a vector")?;
    let too_many = input.error("a count of rows");
    let count = input.varint_u32("a count of rows")?;
    if count > Nearest::COUNT_MAX {
        return Err(too_many);
    }
    Ok(Box::new(Nearest {
        column,
        similarity,
        vector,
        count,
    }))
}
