//! Converts a result to `PackedRows`, which needs no message for each value.

use crate::{proto, user_types};
use bytes::BufMut;
use prost::encoding::{WireType, encode_key, encode_varint, message, string};
use quorate_query::{ColumnSpec, ResultSet};
use std::fmt::Write;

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
        columns: encode_columns(&result.columns).into(),
        row_count,
        values: values.into(),
        paging_state: result.paging_state.unwrap_or_default(),
    }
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
