//! Single-column predicates: their evaluation on replicas and their wire encoding.

use crate::analyzer::{Analyzer, TokenSearch};
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint, read_bool};
use crate::text::{Folding, Pattern};
use crate::{ColumnId, EntryKind};
use bytes::Bytes;
use quorate_value::ordered::{decode_component, encode_component};
use quorate_value::{CqlType, Scalar, partition_key_components};

/// A predicate on one column of a row or partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Test {
    /// The column.
    pub source: Source,
    /// The cells of the column that are tested.
    pub part: PredicateTarget,
    /// The type of the compared values, without the names of user types.
    pub cql_type: CqlType,
    /// The normalization that is applied to text before the comparison. The operands are already normalized.
    pub folding: Folding,
    /// The operator and its operands.
    pub comparison: Comparison,
}

/// The location of a column's values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A regular column.
    Row(ColumnId),
    /// A static column.
    Static(ColumnId),
    /// A clustering column. Holds the type and descending flag of each clustering column up to and including this one.
    Clustering(Vec<(CqlType, bool)>),
    /// A partition key column. Holds its position and the number of key components.
    PartitionKey(u16, u16),
}

/// The cells of a column that a predicate tests. One matching cell is enough.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PredicateTarget {
    /// The values of all cells.
    Any,
    /// The value of the cell with this path.
    Path(Bytes),
    /// The paths of all cells.
    Keys,
}

/// The condition that a value must satisfy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Comparison {
    /// Any value matches.
    Anything,
    /// The value equals one of these.
    OneOf(Vec<Bytes>),
    /// The value lies between a lower and an upper bound. The flag is true for an inclusive bound.
    Between(Option<(Bytes, bool)>, Option<(Bytes, bool)>),
    /// The text matches a LIKE pattern.
    Like(Pattern),
    /// A text with a matching token.
    Tokens(TokenSearch),
}

impl Source {
    /// Returns whether all rows of a partition share the column's value.
    pub const fn is_of_partition(&self) -> bool {
        matches!(self, Self::Static(_) | Self::PartitionKey(..))
    }

    /// Returns the column ID, or `None` for a key column.
    pub(crate) const fn column(&self) -> Option<ColumnId> {
        match self {
            Self::Row(column) | Self::Static(column) => Some(*column),
            Self::Clustering(_) | Self::PartitionKey(..) => None,
        }
    }

    /// Returns whether both refer to the same column. Types are ignored, because a user type may have gained fields.
    pub(crate) fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Clustering(one), Self::Clustering(other)) => one.len() == other.len(),
            _ => self == other,
        }
    }

    /// Extracts the value of a key column from a partition key or row suffix.
    pub(crate) fn of_keys(&self, key: &[u8], suffix: &[u8]) -> Option<Bytes> {
        match self {
            Self::Row(_) | Self::Static(_) => None,
            Self::PartitionKey(index, count) => {
                let components = partition_key_components(key, usize::from(*count)).ok()?;
                components.into_iter().nth(usize::from(*index))
            }
            Self::Clustering(columns) => {
                let mut rest = suffix.strip_prefix(&[EntryKind::Row.byte()])?;
                columns.iter().try_fold(None, |_, (cql_type, descends)| {
                    decode_component(cql_type, *descends, &mut rest)
                        .ok()
                        .map(Some)
                })?
            }
        }
    }
}

impl Comparison {
    /// Returns the values with which a stored value is compared.
    pub fn operands(&self) -> impl Iterator<Item = &Bytes> {
        let (listed, ends): (&[Bytes], _) = match self {
            Self::OneOf(listed) => (listed, [None, None]),
            Self::Between(from, to) => (&[], [from.as_ref(), to.as_ref()]),
            Self::Anything | Self::Like(_) | Self::Tokens(_) => (&[], [None, None]),
        };
        listed
            .iter()
            .chain(ends.into_iter().flatten().map(|(end, _)| end))
    }

    /// Returns whether a value of this type satisfies the comparison.
    pub fn holds(&self, cql_type: &CqlType, value: &[u8]) -> bool {
        let compare = |other: &Bytes| cql_type.compare(value, other);
        match self {
            Self::Anything => true,
            // Each comparison would parse the whole value again.
            Self::OneOf(wanted)
                if wanted.len() > Test::LONG_COMPARISONS_MAX
                    && value.len() > Test::LONG_NUMBER_BYTES
                    && !matches!(
                        cql_type.scalar(),
                        Some(Scalar::Ascii | Scalar::Text | Scalar::Blob)
                    ) =>
            {
                has_equal_key(cql_type, value, wanted)
            }
            Self::OneOf(wanted) => wanted.iter().any(|wanted| compare(wanted).is_eq()),
            Self::Between(from, to) => {
                let is_after = from.as_ref().is_none_or(|(from, is_inside)| {
                    let order = compare(from);
                    order.is_gt() || *is_inside && order.is_eq()
                });
                let is_before = to.as_ref().is_none_or(|(to, is_inside)| {
                    let order = compare(to);
                    order.is_lt() || *is_inside && order.is_eq()
                });
                is_after && is_before
            }
            Self::Like(pattern) => pattern.fits(value),
            Self::Tokens(search) => search.matches(value),
        }
    }
}

/// Returns whether a value equals one of the operands, by comparing their key encodings.
fn has_equal_key(cql_type: &CqlType, value: &[u8], operands: &[Bytes]) -> bool {
    let mut key = Vec::new();
    encode_component(cql_type, value, false, &mut key);
    let mut operand_key = Vec::new();
    operands.iter().any(|operand| {
        operand_key.clear();
        encode_component(cql_type, operand, false, &mut operand_key);
        operand_key == key
    })
}

const ROW: u8 = 0;
const STATIC: u8 = 1;
const CLUSTERING: u8 = 2;
const PARTITION_KEY: u8 = 3;

const ANY: u8 = 0;
const PATH: u8 = 1;
const KEYS: u8 = 2;

const ANYTHING: u8 = 0;
const ONE_OF: u8 = 1;
const BETWEEN: u8 = 2;
const LIKE: u8 = 3;
/// Requires format version 4 or later.
const TOKENS: u8 = 4;
/// The folding stands in the upper half of the comparison's byte.
const FOLDING_SHIFT: u8 = 4;

// Type codes, the same as in the metadata format.
const LIST: u16 = 0x20;
const MAP: u16 = 0x21;
const SET: u16 = 0x22;
const TUPLE: u16 = 0x31;
const VECTOR: u16 = 0x40;
const FROZEN: u16 = 0x41;
const TYPE_DEPTH_MAX: usize = 128;

impl Test {
    /// The length above which a `decimal` or `varint` is slow to compare.
    pub const LONG_NUMBER_BYTES: usize = 256;
    /// The number of comparisons with a long value that cost about as much as encoding it.
    pub(crate) const LONG_COMPARISONS_MAX: usize = 8;

    /// Returns whether the predicate compares or decodes decimals, which takes milliseconds for a long one.
    pub fn reads_decimals(&self) -> bool {
        match &self.source {
            Source::Clustering(columns) => columns
                .iter()
                .any(|(cql_type, _)| cql_type.contains(Scalar::Decimal)),
            _ => self.cql_type.contains(Scalar::Decimal),
        }
    }

    /// Returns whether a cell, or the value of a key column, matches the predicate.
    pub(crate) fn fits(&self, path: Option<&[u8]>, value: &[u8]) -> bool {
        let holds = |wire: &[u8]| {
            let folded = self.folding.apply(wire);
            self.comparison.holds(&self.cql_type, &folded)
        };
        match (&self.part, path) {
            (PredicateTarget::Any, _) => holds(value),
            (PredicateTarget::Path(wanted), Some(path)) => wanted == path && holds(value),
            (PredicateTarget::Keys, Some(mut path)) => {
                decode_component(&self.cql_type, false, &mut path).is_ok_and(|key| holds(&key))
            }
            (PredicateTarget::Path(_) | PredicateTarget::Keys, None) => false,
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let (number, kind) = match &self.source {
            Source::Row(column) => (column.0.into(), ROW),
            Source::Static(column) => (column.0.into(), STATIC),
            Source::Clustering(columns) => (columns.len() as u64, CLUSTERING),
            Source::PartitionKey(index, _) => ((*index).into(), PARTITION_KEY),
        };
        put_varint(number, out);
        out.push(kind);
        match &self.source {
            Source::Row(_) | Source::Static(_) => {}
            Source::PartitionKey(_, count) => put_varint((*count).into(), out),
            Source::Clustering(columns) => {
                for (cql_type, descends) in columns {
                    put_type(cql_type, out);
                    out.push(u8::from(*descends));
                }
            }
        }
        put_type(&self.cql_type, out);
        match &self.part {
            PredicateTarget::Any => out.push(ANY),
            PredicateTarget::Keys => out.push(KEYS),
            PredicateTarget::Path(path) => {
                out.push(PATH);
                put_sized(path, out);
            }
        }
        let folding = self.folding.to_byte() << FOLDING_SHIFT;
        match &self.comparison {
            Comparison::Anything => out.push(folding | ANYTHING),
            Comparison::OneOf(values) => {
                out.push(folding | ONE_OF);
                put_all(values, out);
            }
            Comparison::Like(pattern) => {
                out.push(folding | LIKE);
                put_all(&pattern.pieces, out);
            }
            Comparison::Tokens(search) => {
                out.push(folding | TOKENS);
                put_varint(search.analyzer.code(), out);
                put_varint(search.patterns.len() as u64, out);
                for pattern in &search.patterns {
                    put_all(&pattern.pieces, out);
                }
            }
            Comparison::Between(from, to) => {
                out.push(folding | BETWEEN);
                for end in [from, to] {
                    out.push(u8::from(end.is_some()));
                    if let Some((value, is_inside)) = end {
                        put_sized(value, out);
                        out.push(u8::from(*is_inside));
                    }
                }
            }
        }
    }

    pub(super) fn read(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Self, DecodeError> {
        let source = read_source(input)?;
        let cql_type = read_type(input, TYPE_DEPTH_MAX)?;
        let wrong_part = input.error("which cells are tested");
        let part = match input.byte("which cells are tested")? {
            ANY => PredicateTarget::Any,
            KEYS => PredicateTarget::Keys,
            PATH => PredicateTarget::Path(input.sized_shared(bytes, "a path")?),
            _ => return Err(wrong_part),
        };
        let wrong = input.error("a comparison");
        let byte = input.byte("a comparison")?;
        let folding = Folding::from_byte(byte >> FOLDING_SHIFT);
        let comparison = match byte ^ folding.to_byte() << FOLDING_SHIFT {
            ANYTHING => Comparison::Anything,
            ONE_OF => Comparison::OneOf(read_all(input, bytes)?),
            LIKE => Comparison::Like(read_pattern(input, bytes)?),
            TOKENS => {
                let analyzer = Analyzer::from_code(input.varint("an analyzer")?).ok_or(wrong)?;
                let count = input.count("a count of patterns")?;
                let patterns = (0..count).map(|_| read_pattern(input, bytes));
                let patterns = patterns.collect::<Result<_, _>>()?;
                Comparison::Tokens(TokenSearch { analyzer, patterns })
            }
            BETWEEN => {
                let mut end = || {
                    if !read_bool(input, "whether an end follows")? {
                        return Ok(None);
                    }
                    let value = input.sized_shared(bytes, "a value")?;
                    Ok::<_, DecodeError>(Some((value, read_bool(input, "whether it is inside")?)))
                };
                Comparison::Between(end()?, end()?)
            }
            _ => return Err(wrong),
        };
        Ok(Self {
            source,
            part,
            cql_type,
            folding,
            comparison,
        })
    }
}

fn put_all(values: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    put_varint(values.len() as u64, out);
    for value in values {
        put_sized(value.as_ref(), out);
    }
}

fn read_all(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Vec<Bytes>, DecodeError> {
    let count = input.count("a count of values")?;
    (0..count)
        .map(|_| input.sized_shared(bytes, "a value"))
        .collect()
}

fn read_pattern(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Pattern, DecodeError> {
    let wrong = input.error("a pattern");
    let pieces = read_all(input, bytes)?.into_iter();
    let pieces = pieces.map(|piece| String::from_utf8(piece.into()).map_err(|_| wrong));
    Ok(Pattern {
        pieces: pieces.collect::<Result<_, _>>()?,
    })
}

fn read_source(input: &mut ByteReader<'_>) -> Result<Source, DecodeError> {
    let number = input.varint_u16("a column")?;
    let wrong = input.error("the kind of a column");
    Ok(match input.byte("the kind of a column")? {
        ROW => Source::Row(ColumnId(number)),
        STATIC => Source::Static(ColumnId(number)),
        PARTITION_KEY => Source::PartitionKey(number, input.varint_u16("a count of columns")?),
        CLUSTERING => {
            let columns = (0..number).map(|_| {
                let cql_type = read_type(input, TYPE_DEPTH_MAX)?;
                Ok((cql_type, read_bool(input, "an order")?))
            });
            Source::Clustering(columns.collect::<Result<_, DecodeError>>()?)
        }
        _ => return Err(wrong),
    })
}

fn put_type(cql_type: &CqlType, out: &mut Vec<u8>) {
    let (code, number, parts): (u16, _, Vec<&CqlType>) = match cql_type {
        CqlType::Scalar(scalar) => return put_varint(scalar.code().into(), out),
        CqlType::UserType(_) => return put_type(&cql_type.without_names(), out),
        CqlType::List(of) => (LIST, None, vec![of]),
        CqlType::Set(of) => (SET, None, vec![of]),
        CqlType::Frozen(of) => (FROZEN, None, vec![of]),
        CqlType::Map(key, value) => (MAP, None, vec![key, value]),
        CqlType::Vector(of, count) => (VECTOR, Some(usize::from(*count)), vec![of]),
        CqlType::Tuple(parts) => (TUPLE, Some(parts.len()), parts.iter().collect()),
    };
    put_varint(code.into(), out);
    if let Some(number) = number {
        put_varint(number as u64, out);
    }
    for part in parts {
        put_type(part, out);
    }
}

fn read_type(input: &mut ByteReader<'_>, depth_left: usize) -> Result<CqlType, DecodeError> {
    let wrong = input.error("a type");
    let code = input.varint_u16("a type")?;
    if let Some(scalar) = Scalar::from_code(code) {
        return Ok(scalar.into());
    }
    let depth_left = depth_left.checked_sub(1).ok_or(wrong)?;
    let number = match code {
        VECTOR | TUPLE => input.varint_u16("a count of parts")?,
        _ => 0,
    };
    let mut part = || read_type(input, depth_left);
    Ok(match code {
        LIST => CqlType::list(part()?),
        SET => CqlType::set(part()?),
        FROZEN => part()?.frozen(),
        MAP => CqlType::map(part()?, part()?),
        VECTOR => CqlType::vector(part()?, number),
        TUPLE => CqlType::tuple((0..number).map(|_| part()).collect::<Result<Vec<_>, _>>()?),
        _ => return Err(wrong),
    })
}
