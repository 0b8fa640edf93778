//! Converts a result to `PackedRows`, which needs no message for each value.

use crate::{proto, user_types};
use bytes::{BufMut, Bytes};
use prost::encoding::{WireType, encode_key, encode_varint, message, string};
use quorate_query::{ColumnSpec, ResultSet};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::{Arc, Weak};

/// The number of statements whose encoded columns a thread keeps, and the largest size of those.
const CACHED_STATEMENTS: usize = 16;
const CACHED_BYTES_MAX: usize = 8 << 10;

thread_local! {
    /// The weak reference keeps other columns from getting the same address.
    static CACHED_COLUMNS: RefCell<VecDeque<(Weak<[ColumnSpec]>, Bytes)>> = RefCell::default();
}

pub(crate) fn of(result: ResultSet) -> proto::PackedRows {
    let row_count = (result.encoded_rows.count + result.rows.len()) as u32;
    let mut values = result.encoded_rows.bytes;
    let cells = result.rows.iter().flatten();
    values.reserve_exact(
        cells
            .map(|cell| 4 + cell.as_deref().map_or(0, <[u8]>::len))
            .sum(),
    );
    for cell in result.rows.into_iter().flatten() {
        match cell {
            Some(value) => {
                values.put_i32(value.len() as i32);
                values.extend_from_slice(&value);
            }
            None => values.put_i32(-1),
        }
    }
    proto::PackedRows {
        columns: cached_columns(&result.columns),
        row_count,
        values: values.into(),
        paging_state: result.paging_state.unwrap_or_default(),
    }
}

/// Returns the encoded columns, which all results of a prepared statement share.
fn cached_columns(columns: &Arc<[ColumnSpec]>) -> Bytes {
    CACHED_COLUMNS.with_borrow_mut(|cache| {
        let mut entries = cache.iter();
        let found = entries.find(|(key, _)| std::ptr::eq(key.as_ptr(), Arc::as_ptr(columns)));
        if let Some((_, encoded)) = found {
            return encoded.clone();
        }
        let encoded = Bytes::from(encode_columns(columns));
        if encoded.len() <= CACHED_BYTES_MAX {
            cache.truncate(CACHED_STATEMENTS - 1);
            cache.push_front((Arc::downgrade(columns), encoded.clone()));
        }
        encoded
    })
}

/// Encodes `Rows.columns` without copying each name first.
fn encode_columns(columns: &[ColumnSpec]) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(64 * columns.len());
    let mut type_name = String::new();
    for column in columns {
        type_name.clear();
        // Writing to a string cannot fail.
        let _ = write!(type_name, "{}", column.cql_type);
        let texts = [
            (1, &column.keyspace),
            (2, &column.table),
            (3, &column.name),
            (4, &type_name),
        ];
        let user_types = user_types::user_types(&column.cql_type);
        let text_bytes: usize = texts
            .iter()
            .map(|(field, text)| string::encoded_len(*field, text))
            .sum();
        let length = text_bytes + message::encoded_len_repeated(5, &user_types);
        encode_key(1, WireType::LengthDelimited, &mut encoded);
        encode_varint(length as u64, &mut encoded);
        for (field, text) in texts {
            string::encode(field, text, &mut encoded);
        }
        message::encode_repeated(5, &user_types, &mut encoded);
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    #[test]
    fn cache_is_bounded_and_never_returns_the_columns_of_another_statement() {
        for number in 0..100 {
            let columns: Arc<[ColumnSpec]> = Arc::new([ColumnSpec {
                keyspace: "k".to_owned(),
                table: "t".to_owned(),
                name: format!("c{number}"),
                cql_type: Scalar::Int.into(),
            }]);
            let (first, second) = (cached_columns(&columns), cached_columns(&columns));
            assert_eq!(first, encode_columns(&columns));
            assert_eq!(first.as_ptr(), second.as_ptr());
        }
        assert_eq!(CACHED_COLUMNS.with_borrow(VecDeque::len), CACHED_STATEMENTS);
    }
}
