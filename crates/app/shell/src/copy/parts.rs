//! Divides a row that is too large for one write into several writes.
//!
//! Inserts write some columns each, and leave the others unset. A large collection is inserted with its first
//! elements, which replaces the stored one, and the other elements are appended. All parts have the row's timestamp,
//! so a later record with the same key replaces all of them.

use super::column::Column;
use bytes::Bytes;
use quorate_client::{ColumnKind, CqlType, Value};

/// The estimated size from which a row may exceed the largest write.
const WRITE_BYTES_MAX: usize = 15 << 20;
/// The size of a part, unless a single value is larger.
pub(super) const PART_BYTES: usize = 2 << 20;
/// An upper estimate of the bytes that a write adds to each element of a collection.
const ELEMENT_BYTES: usize = 32;

/// One write of a divided row.
#[derive(Debug, PartialEq)]
pub(super) enum Part {
    /// The values for the row's `INSERT`.
    Insert(Vec<Value>),
    /// More elements for the column with this index.
    Append(usize, Value),
}

/// Returns whether the elements of a column can be written separately.
pub(super) const fn is_divisible(column: &Column) -> bool {
    matches!(
        column.cql_type,
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..)
    )
}

/// Returns whether a row with these values must be divided.
pub(super) fn is_too_large(columns: &[Column], values: &[Value]) -> bool {
    let sizes = columns.iter().zip(values);
    let bytes = sizes.map(|(column, value)| written_bytes(column, value));
    bytes.sum::<usize>() > WRITE_BYTES_MAX
}

/// Returns the parts of a row, in the order in which they must be written. Values after those of `columns` belong to
/// every insert, as the key does.
pub(super) fn divide(columns: &[Column], values: &[Value], part_bytes: usize) -> Vec<Part> {
    let is_data = |column: &Column| matches!(column.kind, ColumnKind::Static | ColumnKind::Regular);
    let mut only_key = Vec::with_capacity(values.len());
    for (index, value) in values.iter().enumerate() {
        only_key.push(if columns.get(index).is_some_and(is_data) {
            Value::Unset
        } else {
            value.clone()
        });
    }
    let mut parts = Vec::new();
    let mut appends = Vec::new();
    let mut insert = only_key.clone();
    let mut insert_bytes = 0;
    for (index, (column, value)) in columns.iter().zip(values).enumerate() {
        if !is_data(column) {
            continue;
        }
        let mut slices = match value {
            Value::Wire(wire) if is_divisible(column) => {
                slice_collection(&column.cql_type, wire, part_bytes).unwrap_or_default()
            }
            _ => Vec::new(),
        }
        .into_iter();
        let first = slices.next().unwrap_or_else(|| value.clone());
        appends.extend(slices.map(|slice| Part::Append(index, slice)));
        let bytes = written_bytes(column, &first);
        if insert_bytes > 0 && bytes > 0 && insert_bytes + bytes > part_bytes {
            let full = std::mem::replace(&mut insert, only_key.clone());
            parts.push(Part::Insert(full));
            insert_bytes = 0;
        }
        insert_bytes += bytes;
        if let Some(slot) = insert.get_mut(index) {
            *slot = first;
        }
    }
    parts.push(Part::Insert(insert));
    parts.extend(appends);
    parts
}

fn written_bytes(column: &Column, value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Wire(wire) if is_divisible(column) => {
            wire.len() + length_at(wire, 0).unwrap_or(0) * ELEMENT_BYTES
        }
        Value::Wire(wire) => wire.len(),
        _ => 0,
    }
}

fn length_at(wire: &[u8], offset: usize) -> Option<usize> {
    let length = wire.get(offset..)?.first_chunk::<4>()?;
    Some(u32::from_be_bytes(*length) as usize)
}

/// Divides an encoded collection into collections of at most `part_bytes`, or of one element. Returns `None` if it is
/// malformed.
fn slice_collection(cql_type: &CqlType, wire: &[u8], part_bytes: usize) -> Option<Vec<Value>> {
    let encode = |count: usize, elements: &[u8]| {
        let count = (count as u32).to_be_bytes();
        Value::Wire(Bytes::from([count.as_slice(), elements].concat()))
    };
    let mut slices = Vec::new();
    let mut start = 4;
    let mut end = start;
    let mut count = 0;
    for _ in 0..length_at(wire, 0)? {
        let mut next = end + 4 + length_at(wire, end)?;
        if matches!(cql_type, CqlType::Map(..)) {
            next += 4 + length_at(wire, next)?;
        }
        if count > 0 && next - start + (count + 1) * ELEMENT_BYTES > part_bytes {
            slices.push(encode(count, wire.get(start..end)?));
            start = end;
            count = 0;
        }
        end = next;
        count += 1;
    }
    slices.push(encode(count, wire.get(start..end)?));
    Some(slices)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::{Scalar, compose};
    use std::sync::Arc;

    fn column(cql_type: CqlType, kind: ColumnKind) -> Column {
        Column {
            name: "c".to_owned(),
            cql_type,
            kind,
        }
    }

    #[test]
    fn large_row_is_divided_into_columns_and_elements() {
        let int = CqlType::from(Scalar::Int);
        let map_type = CqlType::Map(Arc::new(int.clone()), Arc::new(int.clone()));
        let map = |keys: &[i32]| {
            let parts = keys.iter().flat_map(|key| [*key, -*key]);
            let parts = parts.map(|part| Some(Bytes::copy_from_slice(&part.to_be_bytes())));
            Value::Wire(compose(&map_type, parts.collect()).unwrap())
        };
        let columns = [
            column(int, ColumnKind::PartitionKey),
            column(Scalar::Text.into(), ColumnKind::Regular),
            column(map_type.clone(), ColumnKind::Regular),
        ];
        let row = |text: Value, map: Value| vec![Value::Integer(1), text, map, Value::Integer(77)];
        let text = Value::Text("x".repeat(150));
        let values = row(text.clone(), map(&[1, 2, 3, 4, 5]));
        assert_eq!(
            divide(&columns, &values, 100),
            [
                Part::Insert(row(text, Value::Unset)),
                Part::Insert(row(Value::Unset, map(&[1, 2]))),
                Part::Append(2, map(&[3, 4])),
                Part::Append(2, map(&[5])),
            ]
        );
        assert!(!is_too_large(&columns, &values));
        let large = row(Value::Text("x".repeat(WRITE_BYTES_MAX)), map(&[1]));
        assert!(is_too_large(&columns, &large));
    }
}
