//! Divides a partition into slices of its clustering key, to read past a run of tombstones within it.
//!
//! The keys of deleted rows are unknown, so the bounds are found by bisection of all possible values. A value is seen
//! as a string of *digits* whose order is that of its type. Once a slice is down to one value, the next field of a
//! composite value or else the next clustering column is divided. The slices cover the partition exactly once wherever
//! the bounds fall.

mod fields;

use crate::Layout;
use bytes::Bytes;
use fields::{compose, fields_of};
use quorate_value::{CqlType, Scalar, quoted_name};
use std::cmp::Ordering;
use std::fmt::Write as _;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::Range;

/// The code points that are not characters. The digits of text skip them.
const SURROGATES: Range<u32> = 0xd800..0xe000;
const ASCII_DIGITS: u32 = 128;
const SIGN: u64 = 1 << 63;

/// Consecutive rows of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Slice {
    /// The values of the first clustering columns.
    equal: Vec<Bytes>,
    /// The bounds of the next column.
    lower: Bound<Bytes>,
    upper: Bound<Bytes>,
    /// The fields with which the values between the bounds begin.
    fields: Vec<Bytes>,
    /// The digits with which their next field begins.
    prefix: Vec<u32>,
    /// The range of their next digit. It is empty if the slice cannot be divided.
    digits: Range<u32>,
}

/// The digits of a type.
#[derive(Clone, Copy)]
struct Digits {
    scalar: Scalar,
    base: u32,
    /// The number of digits, unless it varies.
    length: Option<usize>,
}

impl Digits {
    /// Returns the digits of a field of a clustering column, or `None` if there is no such field or it cannot be divided.
    fn of(layout: &Layout, column: usize, field: usize) -> Option<Self> {
        Self::of_scalar(*fields_of(clustering_type(layout, column)?).get(field)?)
    }

    fn of_scalar(scalar: Scalar) -> Option<Self> {
        let (base, length) = match scalar {
            Scalar::Ascii => (ASCII_DIGITS, None),
            Scalar::Text => (u32::from(char::MAX) + 1 - SURROGATES.len() as u32, None),
            Scalar::Blob => (256, None),
            Scalar::Boolean => (2, Some(1)),
            Scalar::Tinyint => (256, Some(1)),
            Scalar::Smallint => (256, Some(2)),
            Scalar::Int | Scalar::Date | Scalar::Float => (256, Some(4)),
            Scalar::Bigint
            | Scalar::Timestamp
            | Scalar::Time
            | Scalar::Double
            | Scalar::Varint
            | Scalar::Decimal => (256, Some(8)),
            Scalar::Uuid | Scalar::Timeuuid | Scalar::Inet => (256, Some(16)),
            Scalar::Counter | Scalar::Duration => return None,
        };
        Some(Self {
            scalar,
            base,
            length,
        })
    }

    /// Returns the smallest value that begins with these digits. Larger digits never give a smaller value.
    fn value(self, digits: &[u32]) -> Bytes {
        if self.scalar == Scalar::Text {
            let skip = |digit: u32| {
                if digit < SURROGATES.start {
                    digit
                } else {
                    digit + SURROGATES.len() as u32
                }
            };
            let text: String = digits
                .iter()
                .filter_map(|digit| char::from_u32(skip(*digit)))
                .collect();
            return text.into();
        }
        let mut bytes: Vec<u8> = digits.iter().map(|digit| *digit as u8).collect();
        let Some(length) = self.length else {
            return bytes.into();
        };
        bytes.resize(16, 0);
        let number = u128::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default());
        let high = (number >> 64) as u64;
        let mut bytes = match self.scalar {
            Scalar::Tinyint
            | Scalar::Smallint
            | Scalar::Int
            | Scalar::Bigint
            | Scalar::Timestamp
            | Scalar::Varint => (high ^ SIGN).to_be_bytes().to_vec(),
            // The scale is 0.
            Scalar::Decimal => return [&[0; 4][..], &(high ^ SIGN).to_be_bytes()].concat().into(),
            Scalar::Time => high.min(86_400 * 1_000_000_000 - 1).to_be_bytes().to_vec(),
            Scalar::Float => float_bits(high, u64::from(f32::INFINITY.to_bits()) << 32)
                .to_be_bytes()
                .to_vec(),
            Scalar::Double => float_bits(high, f64::INFINITY.to_bits())
                .to_be_bytes()
                .to_vec(),
            Scalar::Uuid => uuid_bytes(high, number as u64),
            Scalar::Timeuuid => {
                // Only version 1 is valid, and the last eight bytes compare as signed.
                let number = number.clamp(1 << 124, (2 << 124) - 1);
                uuid_bytes((number >> 64) as u64, number as u64 ^ 0x8080_8080_8080_8080)
            }
            _ => bytes,
        };
        bytes.truncate(length);
        bytes.into()
    }
}

fn clustering_type(layout: &Layout, index: usize) -> Option<&CqlType> {
    Some(&layout.key.get(layout.partition_key_len + index)?.cql_type)
}

/// Converts a position in the order of floating-point numbers to their bits, both aligned to the left. A NaN would
/// sort last, so it becomes an infinity.
fn float_bits(position: u64, infinity: u64) -> u64 {
    if position & SIGN == 0 {
        SIGN | (!position & !SIGN).min(infinity)
    } else {
        (position & !SIGN).min(infinity)
    }
}

/// Builds a UUID from the fields in their order of comparison: the version, 60 more bits, and the last eight bytes.
fn uuid_bytes(high: u64, low: u64) -> Vec<u8> {
    let version = high >> 60;
    let rest = high & (u64::MAX >> 4);
    let high = if version == 1 {
        (rest << 32) | ((rest >> 16) & 0xffff_0000) | (rest >> 48)
    } else {
        ((rest >> 12) << 16) | (rest & 0xfff)
    };
    [(high | (version << 12)).to_be_bytes(), low.to_be_bytes()].concat()
}

impl Slice {
    /// Returns the slice of all rows whose clustering key begins with `equal`.
    pub(crate) fn whole(layout: &Layout, equal: Vec<Bytes>) -> Self {
        Self {
            digits: 0..Digits::of(layout, equal.len(), 0).map_or(0, |digits| digits.base),
            equal,
            lower: Unbounded,
            upper: Unbounded,
            fields: Vec::new(),
            prefix: Vec::new(),
        }
    }

    /// Returns smaller slices in clustering order, or `None` if there are none. They may leave out the rows before the
    /// clustering key `last_read`.
    pub(crate) fn split(&self, layout: &Layout, last_read: &[Bytes]) -> Option<Vec<Self>> {
        let column = layout
            .key
            .get(layout.partition_key_len + self.equal.len())?;
        let mut pieces = self.split_values(layout)?;
        if let Some([value, ..]) = last_read.strip_prefix(&self.equal[..]) {
            for piece in pieces
                .iter_mut()
                .filter(|piece| piece.equal.len() == self.equal.len())
            {
                let (start, ahead) = if column.is_descending() {
                    (&mut piece.upper, Ordering::Less)
                } else {
                    (&mut piece.lower, Ordering::Greater)
                };
                match start {
                    Included(bound) | Excluded(bound)
                        if column.cql_type.compare(value, bound) != ahead => {}
                    _ => *start = Included(value.clone()),
                }
            }
        }
        if column.is_descending() {
            pieces.reverse();
        }
        Some(pieces)
    }

    /// Returns smaller slices in the order of their values.
    fn split_values(&self, layout: &Layout) -> Option<Vec<Self>> {
        let cql_type = clustering_type(layout, self.equal.len())?;
        let digits = Digits::of(layout, self.equal.len(), self.fields.len())?;
        let fields_with = |prefix: &[u32]| [&self.fields[..], &[digits.value(prefix)]].concat();
        let value_of = |prefix: &[u32]| compose(cql_type, &mut fields_with(prefix).iter());
        let Range { start, end } = self.digits;
        let with_digit = |digit| [&self.prefix[..], &[digit]].concat();
        let piece = |lower, upper, prefix, digits| Self {
            equal: self.equal.clone(),
            lower,
            upper,
            fields: self.fields.clone(),
            prefix,
            digits,
        };
        let (lower, upper) = (self.lower.clone(), self.upper.clone());
        if self.digits.len() > 1 {
            // Most text is ASCII.
            let middle = if start < ASCII_DIGITS && end > ASCII_DIGITS {
                ASCII_DIGITS
            } else {
                start.midpoint(end)
            };
            let value = value_of(&with_digit(middle))?;
            return Some(vec![
                piece(
                    lower,
                    Excluded(value.clone()),
                    self.prefix.clone(),
                    start..middle,
                ),
                piece(Included(value), upper, self.prefix.clone(), middle..end),
            ]);
        }
        let prefix = with_digit(self.digits.clone().next()?);
        if digits.length.is_some_and(|length| prefix.len() < length) {
            return piece(lower, upper, prefix, 0..digits.base).split_values(layout);
        }
        let value = value_of(&prefix)?;
        let with_value = |value| Self::whole(layout, [&self.equal[..], &[value]].concat());
        let mut pieces = Vec::new();
        if digits.length.is_none() && lower == Unbounded && cql_type.scalar().is_some() {
            // Only the empty string is smaller.
            pieces.push(with_value(Bytes::new()));
        } else if lower != Included(value.clone()) {
            pieces.push(piece(lower, Excluded(value.clone()), Vec::new(), 0..0));
        }
        // Different digits can give the same value, which the next slice then has.
        if upper == Excluded(value.clone()) {
            return Some(pieces);
        }
        pieces.push(with_value(value.clone()));
        let mut lower = Excluded(value);
        if let Some(next) = Digits::of(layout, self.equal.len(), self.fields.len() + 1) {
            // The values that have exactly this field and more after it precede those in which this field is longer.
            let by_next_field = |upper| Self {
                fields: fields_with(&prefix),
                ..piece(lower.clone(), upper, Vec::new(), 0..next.base)
            };
            if digits.length.is_some() {
                pieces.push(by_next_field(upper));
                return Some(pieces);
            }
            let successor = value_of(&[&prefix[..], &[0]].concat())?;
            pieces.push(by_next_field(Excluded(successor.clone())));
            lower = Included(successor);
        }
        let longer = if digits.length.is_none() {
            0..digits.base
        } else {
            0..0
        };
        pieces.push(piece(lower, upper, prefix, longer));
        Some(pieces)
    }

    /// Returns the SELECT of this slice, and the values of the markers that follow those of the token range.
    pub(crate) fn query(&self, layout: &Layout) -> (String, Vec<Bytes>) {
        let mut columns = layout.key.iter().skip(layout.partition_key_len);
        let mut conditions: Vec<_> = self
            .equal
            .iter()
            .zip(columns.by_ref())
            .map(|(value, column)| (column, "=", value))
            .collect();
        if let Some(column) = columns.next() {
            for (bound, inclusive, exclusive) in
                [(&self.lower, ">=", ">"), (&self.upper, "<=", "<")]
            {
                match bound {
                    Included(value) => conditions.push((column, inclusive, value)),
                    Excluded(value) => conditions.push((column, exclusive, value)),
                    Unbounded => {}
                }
            }
        }
        let mut text = layout.range_query();
        let mut values = Vec::new();
        for (column, operator, value) in conditions {
            _ = write!(text, " AND {} {operator} ?", quoted_name(&column.name));
            values.push(value.clone());
        }
        // The partition is named by its token, because the source may be unable to return its key.
        (text + " ALLOW FILTERING", values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::table;
    use quorate_cluster::{Column, ColumnKind};
    use quorate_value::encode_parts;
    use quorate_value::text::parse_text;

    /// Returns a table whose clustering columns have this type and `int`.
    fn clustered_by(cql_type: CqlType, descending: bool) -> Layout {
        let mut layout = table(&[]);
        layout.key.push(layout.key[1].clone());
        layout.key[1] = Column {
            cql_type,
            kind: ColumnKind::Clustering {
                index: 0,
                descending,
            },
            ..layout.key[1].clone()
        };
        layout
    }

    fn contains(layout: &Layout, slice: &Slice, key: &[Bytes]) -> bool {
        let order = |index: usize, bound: &Bytes| {
            layout.key[index + 1].cql_type.compare(&key[index], bound)
        };
        let next = slice.equal.len();
        slice
            .equal
            .iter()
            .enumerate()
            .all(|(index, value)| order(index, value).is_eq())
            && match &slice.lower {
                Included(bound) => order(next, bound).is_ge(),
                Excluded(bound) => order(next, bound).is_gt(),
                Unbounded => true,
            }
            && match &slice.upper {
                Included(bound) => order(next, bound).is_le(),
                Excluded(bound) => order(next, bound).is_lt(),
                Unbounded => true,
            }
    }

    #[test]
    fn slices_isolate_every_row_once_and_in_clustering_order() {
        let uuids = [
            "00000000-0000-1000-8080-808080808080",
            "ffffffff-0000-1000-8000-000000000000",
            "00000000-0001-1000-8000-000000000000",
            "00000000-0001-1000-8000-0000000000ff",
            "ffffffff-ffff-1fff-7f7f-7f7f7f7f7f7f",
        ];
        let random_uuids = [
            "12345678-9abc-4def-8123-456789abcdef",
            "12345678-9abc-4dee-9123-456789abcdef",
        ];
        let integers = ["-128", "-1", "0", "1", "127"];
        let floats = ["-Infinity", "-1.5", "0", "1e-30", "3", "Infinity"];
        for (scalar, texts) in [
            (Scalar::Tinyint, &integers[..]),
            (Scalar::Smallint, &integers),
            (Scalar::Int, &integers),
            (Scalar::Bigint, &integers),
            (Scalar::Varint, &integers),
            (Scalar::Decimal, &integers),
            (Scalar::Float, &floats),
            (Scalar::Double, &floats),
            (Scalar::Boolean, &["false", "true"]),
            (Scalar::Date, &["1969-12-31", "2026-01-01"]),
            (Scalar::Time, &["00:00:00", "23:59:59.999999999"]),
            (Scalar::Timestamp, &["1969-12-31", "2026-01-01"]),
            (Scalar::Inet, &["::1", "fe80::1"]),
            (Scalar::Timeuuid, &uuids),
            (Scalar::Uuid, &[&uuids[..], &random_uuids].concat()),
            (Scalar::Ascii, &["", "a", "ab", "~"]),
            (
                Scalar::Text,
                &["", "user:1", "user:10", "é", "\u{e000}", "\u{10ffff}"],
            ),
            (Scalar::Blob, &["0x", "0x00", "0x0000", "0xff", "0xffff"]),
        ] {
            let parse = |text: &&str| parse_text(&scalar.into(), text).unwrap();
            let values: Vec<Bytes> = texts.iter().map(parse).collect();
            assert_isolates(&scalar.into(), &values);
        }
    }

    #[test]
    fn tuples_and_frozen_collections_are_divided_by_their_fields() {
        for (name, values) in [
            ("tuple<int, text>", &["-1 z", "7", "7 a", "7 ab", "8 a"][..]),
            ("tuple<text, int>", &["a 1", "a 2", "ab -1", "ab 0", "b 0"]),
            ("frozen<list<int>>", &["1", "1 1", "1 2", "1 2 3", "2"]),
            ("frozen<set<text>>", &["a z", "ab", "b c"]),
            ("frozen<map<int, int>>", &["1 5", "2 -5", "3 0 4 0"]),
        ] {
            let cql_type = CqlType::from_name(name).unwrap();
            let encode = |value: &&str| {
                let parts: Vec<_> = value
                    .split(' ')
                    .enumerate()
                    .map(|(index, text)| parse_text(cql_type.part_type(index).unwrap(), text).ok())
                    .collect();
                encode_parts(&cql_type, &parts)
            };
            let values: Vec<Bytes> = values.iter().map(encode).collect();
            assert_isolates(&cql_type, &values);
        }
    }

    /// Gives each value two rows, and divides the slices until each has one.
    fn assert_isolates(cql_type: &CqlType, values: &[Bytes]) {
        for descending in [false, true] {
            let layout = clustered_by(cql_type.clone(), descending);
            let mut keys: Vec<Vec<Bytes>> = values
                .iter()
                .flat_map(|value| {
                    [1_i32, 2].map(|n| {
                        vec![
                            Bytes::from("k"),
                            value.clone(),
                            n.to_be_bytes().to_vec().into(),
                        ]
                    })
                })
                .collect();
            keys.sort_by(|left, right| layout.compare_keys(left, right));
            let mut read: Vec<Vec<Bytes>> = Vec::new();
            let mut pending = vec![Slice::whole(&layout, Vec::new())];
            while let Some(slice) = pending.pop() {
                let rows: Vec<_> = keys
                    .iter()
                    .filter(|key| contains(&layout, &slice, &key[1..]))
                    .cloned()
                    .collect();
                // A set or map is divided only by its first element, so one value can remain with both of its rows.
                let is_one_value = rows.iter().all(|row| row[1] == rows[0][1]);
                let has_one_field =
                    matches!(cql_type.unfrozen(), CqlType::Set(_) | CqlType::Map(..));
                if rows.len() <= 1 || has_one_field && is_one_value {
                    read.extend(rows);
                    continue;
                }
                let pieces = slice
                    .split(&layout, &[])
                    .unwrap_or_else(|| panic!("{cql_type}: {slice:?} cannot be divided"));
                pending.extend(pieces.into_iter().rev());
            }
            assert_eq!(read, keys, "{cql_type}, descending: {descending}");
        }
    }

    #[test]
    fn a_split_skips_the_rows_before_the_last_one_read() {
        let int = |number: i32| Bytes::from(number.to_be_bytes().to_vec());
        for (descending, expected) in [(false, [7, 8]), (true, [7, -5])] {
            let layout = clustered_by(Scalar::Int.into(), descending);
            let pieces = Slice::whole(&layout, Vec::new())
                .split(&layout, &[int(7), int(0)])
                .unwrap();
            let remaining: Vec<_> = [7, -5, 8]
                .into_iter()
                .filter(|number| {
                    pieces
                        .iter()
                        .any(|piece| contains(&layout, piece, &[int(*number), int(1)]))
                })
                .collect();
            assert_eq!(remaining, expected);
        }
    }
}
