//! Keeps pages below the 4 MiB that gRPC clients accept by default.
//!
//! The size of a row in CQL's wire encoding is no guide to its size as a message. For example, a
//! float in a vector takes 4 bytes in the first and 11 in the second.

use bytes::Bytes;
use quorate_query::{ColumnSpec, MessageLimit};
use quorate_value::{CqlType, Scalar, parts};

/// Leaves 512 KiB for the columns, the paging state, warnings and the receipt.
pub(crate) const PAGE_LIMIT: MessageLimit = MessageLimit {
    bytes_max: (4 << 20) - (512 << 10),
    row_bytes,
};

/// The tags and lengths around a value. Also covers the growth of a number in its protobuf form.
const FRAMING_BYTES: usize = 10;
/// Overhead of a typed value over its wire bytes, apart from the digits of large numbers.
const TYPED_BYTES: usize = 32;

/// Returns an upper bound of the encoded size of a row, with or without typed values.
fn row_bytes(columns: &[ColumnSpec], row: &[Option<Bytes>]) -> usize {
    let cells = columns.iter().zip(row);
    let values = cells.map(|(column, cell)| value_bytes(&column.cql_type, cell.as_deref()));
    FRAMING_BYTES + values.sum::<usize>()
}

fn value_bytes(cql_type: &CqlType, cell: Option<&[u8]>) -> usize {
    let Some(wire) = cell else {
        return FRAMING_BYTES;
    };
    let content = match cql_type.scalar() {
        // A byte makes about 2.4 decimal digits.
        Some(Scalar::Varint | Scalar::Decimal) => 3 * wire.len() + TYPED_BYTES,
        Some(Scalar::Uuid | Scalar::Timeuuid | Scalar::Inet | Scalar::Duration) => {
            wire.len() + TYPED_BYTES
        }
        Some(_) => wire.len(),
        None => parts(cql_type, wire).map_or(wire.len(), |parts| {
            let sizes = parts
                .into_iter()
                .map(|(part_type, part)| value_bytes(part_type, part));
            sizes.sum()
        }),
    };
    FRAMING_BYTES + content
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto;
    use crate::values::{ValueFormat, to_proto};
    use prost::Message;
    use quorate_value::text::parse_text;

    #[test]
    fn estimated_value_size_is_never_below_the_encoded_size() {
        let (text, digits) = ("x".repeat(3 << 20), "9".repeat(2_000));
        for (type_name, literal) in [
            ("boolean", "true"),
            ("tinyint", "-128"),
            ("int", "-2147483648"),
            ("bigint", "-9223372036854775808"),
            ("float", "1.5"),
            ("text", text.as_str()),
            ("varint", digits.as_str()),
            ("decimal", "-1.5e-2000000000"),
            ("date", "-5000000-12-31"),
            ("time", "23:59:59.999999999"),
            ("duration", "-100000000y2000000000d2000000h"),
            ("uuid", "123e4567-e89b-12d3-a456-426614174000"),
            ("inet", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
            ("vector<float, 4>", "[1.0, 2.0, 3.0, 4.0]"),
            (
                "map<int, frozen<list<boolean>>>",
                "{1: [true, false], 2: [true]}",
            ),
        ] {
            let cql_type = CqlType::from_name(type_name).unwrap();
            let wire = parse_text(&cql_type, literal).unwrap();
            for format in [ValueFormat::Wire, ValueFormat::Typed] {
                let row = proto::Row {
                    values: vec![to_proto(&cql_type, Some(wire.clone()), format)],
                };
                let (bound, encoded) = (value_bytes(&cql_type, Some(&wire)), row.encoded_len());
                assert!(bound >= encoded, "{type_name}: {bound} < {encoded}");
            }
        }
    }
}
