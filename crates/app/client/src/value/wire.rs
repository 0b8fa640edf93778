//! Decodes CQL's wire encoding into the [`Value`] that a node sends for unpacked rows.

use super::{FromValue, Value};
use bytes::Bytes;
use quorate_value::{CqlType, Scalar, Value as ScalarValue, parts};

#[inline(never)]
pub(super) fn convert<T: FromValue>(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<T, String> {
    T::from_value(&decode(bytes, cql_type), cql_type)
}

#[inline]
pub(super) fn integer(bytes: Option<&[u8]>, cql_type: &CqlType) -> Option<i64> {
    let bytes = bytes?;
    Some(match cql_type.scalar()? {
        Scalar::Bigint | Scalar::Counter | Scalar::Timestamp | Scalar::Time => {
            i64::from_be_bytes(bytes.try_into().ok()?)
        }
        Scalar::Int => i32::from_be_bytes(bytes.try_into().ok()?).into(),
        Scalar::Smallint => i16::from_be_bytes(bytes.try_into().ok()?).into(),
        Scalar::Tinyint => i8::from_be_bytes(bytes.try_into().ok()?).into(),
        _ => return None,
    })
}

/// Empty and invalid values stay bytes.
pub(super) fn decode(bytes: Option<&[u8]>, cql_type: &CqlType) -> Value {
    let Some(wire) = bytes else {
        return Value::Null;
    };
    let decoded = match cql_type.scalar() {
        Some(
            scalar @ (Scalar::Boolean
            | Scalar::Float
            | Scalar::Double
            | Scalar::Text
            | Scalar::Ascii),
        ) => match ScalarValue::decode(scalar, wire).ok().flatten() {
            Some(ScalarValue::Boolean(value)) => Some(value.into()),
            Some(ScalarValue::Float(number)) => Some(number.into()),
            Some(ScalarValue::Double(number)) => Some(number.into()),
            Some(ScalarValue::Text(text) | ScalarValue::Ascii(text)) => Some(text.into()),
            _ => None,
        },
        Some(_) => integer(bytes, cql_type).map(Value::Integer),
        None => parts(cql_type, wire).ok().map(|parts| {
            Value::Parts(
                parts
                    .into_iter()
                    .map(|(part_type, part)| decode(part, part_type))
                    .collect(),
            )
        }),
    };
    decoded.unwrap_or_else(|| Value::Wire(Bytes::copy_from_slice(wire)))
}
