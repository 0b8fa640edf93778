//! What a replica picks out of the rows that it reads, so that only those travel which are wanted.
//!
//! Among several replicas no test can be trusted: of two columns one replica may have the newer value of the
//! one, and another that of the other. So each also tells a digest of its **candidates**: the live rows for
//! which the first test holds. Where those agree, what is picked out of them is right, since the cell that wins lies on some replica and
//! wins there too. Where they differ, the coordinator reads rows as they are: all of them, or, when an index serves the first test, which is
//! then the **lead**, those that any replica has for a candidate.

use super::Source;
use super::Test;
use super::codec::read_bool;
use crate::CellRef;
use crate::CellStateRef;
use crate::ColumnId;
use crate::CorruptFragment;
use crate::Position;
use crate::RowDigest;
use crate::fragment::bytes_in::BytesIn;
use crate::fragment::bytes_in::Damage;
use crate::fragment::bytes_in::put_sized;
use crate::fragment::bytes_in::put_varint;
use crate::fragment::codec;
use crate::fragment::codec::ItemRef;
use crate::vector::Similarity;
use bytes::Bytes;
use quorate_types::NowInSeconds;

/// What is picked out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// All that must hold of a row; at most [`Choice::TESTS_MAX`].
    pub tests: Vec<Test>,
    /// How many of the first of them an index serves. Whether a replica has that index yet changes no answer.
    pub indexed: u8,
    /// What is told of the rows.
    pub wanted: Wanted,
    /// Whether a partition with nothing but static values counts as a row.
    pub has_static_rows: bool,
    /// Whether candidates will be compared with those of other replicas.
    pub is_compared: bool,
    /// Live rows after which a reply is cut short, whatever was picked out of them.
    pub rows_read_max: u32,
}

/// What a replica tells of what it picks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wanted {
    /// The rows.
    Rows,
    /// How many there are.
    Count,
    /// The keys of the lead's candidates, with empty fragments; of a lead that partitions have, these without entries.
    Keys,
    /// The keys of the nearest, the nearest first, each as a partition of its own, with its closeness for a fragment. The count
    /// is one when they are fewer than were asked for only because their keys are long.
    Nearest(Box<Nearest>),
    /// Nothing but, as their count, which of the tests that an index serves has the fewest entries.
    Lead,
}

/// Which rows are nearest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nearest {
    /// A column of rows. Those without a value are near nothing.
    pub column: ColumnId,
    /// What makes vectors near.
    pub similarity: Similarity,
    /// What they are to be near.
    pub vector: Bytes,
    /// How many are wanted; at most [`Nearest::COUNT_MAX`].
    pub count: u32,
}

/// What a reply that was picked out says beside its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// How many rows were picked, when their number was wanted.
    pub count: u64,
    /// Of the candidates; zero when nobody compares.
    pub candidates: RowDigest,
    /// Live rows that were looked at; where an index found them, only candidates count.
    pub rows_read: u32,
    /// After the last partition that was looked at.
    pub read_to: Option<Position>,
    /// Whether all of the reply was picked: not where replicas differed and rows came as they are.
    pub is_whole: bool,
    /// Whether it answers [`Wanted::Keys`].
    pub is_keys: bool,
}

impl Nearest {
    /// Of one reply.
    pub const COUNT_MAX: u32 = 16_384;

    /// The vector of a row.
    pub(crate) fn vector_in<'f>(
        &self,
        fragment: &'f [u8],
        now: NowInSeconds,
    ) -> Result<Option<&'f [u8]>, CorruptFragment> {
        let mut found = None;
        each_live(fragment, now, |cell, value| {
            if cell.column == self.column {
                found = Some(value);
            }
        })?;
        Ok(found)
    }
}

fn each_live<'f>(
    fragment: &'f [u8],
    now: NowInSeconds,
    mut take: impl FnMut(&CellRef<'f>, &'f [u8]),
) -> Result<(), CorruptFragment> {
    if fragment.is_empty() {
        return Ok(());
    }
    let (_, mut items) = codec::open(fragment)?;
    while let Some(item) = items.next()? {
        let ItemRef::Cell(cell) = item else {
            continue;
        };
        match cell.state {
            CellStateRef::Live(value) => take(&cell, value),
            CellStateRef::Expiring(value, expiring) if !expiring.has_expired(now) => {
                take(&cell, value);
            }
            CellStateRef::Expiring(..) | CellStateRef::Tombstone { .. } => {}
        }
    }
    Ok(())
}

const ROWS: u8 = 0;
const COUNT: u8 = 1;
const KEYS: u8 = 2;
const NEAREST: u8 = 3;
const LEAD: u8 = 4;
/// Added to those when indexes serve tests.
const INDEXED: u8 = 0x10;

impl Choice {
    /// Tests that one choice may have.
    pub const TESTS_MAX: usize = 64;

    /// The test by which rows are found.
    pub fn lead(&self) -> Option<&Test> {
        self.tests.first().filter(|_| self.indexed > 0)
    }

    /// Makes another test that an index serves the lead.
    pub fn let_lead(&mut self, test: usize) {
        if test < usize::from(self.indexed).min(self.tests.len()) {
            self.tests.swap(0, test);
        }
    }

    /// What is looked for, if it is the nearest rows.
    pub fn nearest(&self) -> Option<&Nearest> {
        match &self.wanted {
            Wanted::Nearest(nearest) => Some(nearest),
            Wanted::Rows | Wanted::Count | Wanted::Keys | Wanted::Lead => None,
        }
    }

    /// The tests that some cell of a fragment fulfils, by bit.
    pub(crate) fn held(
        &self,
        fragment: &[u8],
        now: NowInSeconds,
        source: fn(ColumnId) -> Source,
    ) -> Result<u64, CorruptFragment> {
        let mut held = 0;
        if self.tests.is_empty() {
            return Ok(held);
        }
        each_live(fragment, now, |cell, value| {
            let source = source(cell.column);
            for (bit, test) in self.tests.iter().enumerate() {
                if test.source == source && test.fits(cell.path, value) {
                    held |= 1 << bit;
                }
            }
        })?;
        Ok(held)
    }

    /// The tests of key columns that hold, by bit: of a row's clustering, or without one of the partition key.
    pub(crate) fn held_by_keys(&self, key: &[u8], suffix: Option<&[u8]>) -> u64 {
        let holds = |test: &Test| {
            let is_meant = test.source.is_of_partition() == suffix.is_none();
            let value = is_meant.then(|| test.source.of_keys(key, suffix.unwrap_or_default()));
            value.flatten().is_some_and(|value| test.fits(None, &value))
        };
        let tests = self.tests.iter().enumerate();
        tests.fold(0, |held, (bit, test)| held | u64::from(holds(test)) << bit)
    }

    /// All tests, by bit.
    pub(crate) fn all(&self) -> u64 {
        let unused = Self::TESTS_MAX - self.tests.len().min(Self::TESTS_MAX);
        u64::MAX.checked_shr(unused as u32).unwrap_or(0)
    }

    /// Whether a row that fulfils these tests is a candidate. What the partition has is no property of the row:
    /// one replica may have it, and another the row. Only as a lead it chooses, and then whole partitions are candidates.
    pub(crate) fn is_candidate(&self, held: u64) -> bool {
        let first = self.tests.first();
        held & 1 != 0 || first.is_none_or(|test| self.indexed == 0 && test.source.is_of_partition())
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let wanted = match self.wanted {
            Wanted::Rows => ROWS,
            Wanted::Count => COUNT,
            Wanted::Keys => KEYS,
            Wanted::Nearest(_) => NEAREST,
            Wanted::Lead => LEAD,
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

    pub(super) fn read(input: &mut BytesIn<'_>, bytes: &Bytes) -> Result<Self, Damage> {
        let wrong = input.damage("a filter mode");
        let wanted = input.byte("a filter mode")?;
        let indexed = (wanted & INDEXED != 0).then(|| input.byte("a predicate count"));
        let indexed = indexed.transpose()?.unwrap_or(0);
        let wanted = match wanted & !INDEXED {
            ROWS => Wanted::Rows,
            COUNT => Wanted::Count,
            KEYS => Wanted::Keys,
            NEAREST => Wanted::Nearest(read_nearest(input, bytes)?),
            LEAD => Wanted::Lead,
            _ => return Err(wrong),
        };
        let has_static_rows = read_bool(input, "a boolean")?;
        let is_compared = read_bool(input, "a boolean")?;
        let rows_read_max = input.varint_u32("a limit of rows read")?;
        let too_many = input.damage("at most 64 predicates");
        let count = input.count("a predicate count")?;
        if count > Self::TESTS_MAX || usize::from(indexed) > count {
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

fn read_nearest(input: &mut BytesIn<'_>, bytes: &Bytes) -> Result<Box<Nearest>, Damage> {
    let column = ColumnId(input.varint_u16("a column")?);
    let wrong = input.damage("a similarity");
    let similarity = match input.byte("a similarity")? {
        0 => Similarity::Cosine,
        1 => Similarity::Euclidean,
        2 => Similarity::DotProduct,
        _ => return Err(wrong),
    };
    let vector = input.sized_shared(bytes, "a vector")?;
    let too_many = input.damage("a count of rows");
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
