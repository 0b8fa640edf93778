//! Literals: the types that each kind of literal can have, and its serialized value.

use crate::error::{invalid, of_value};
use bytes::Bytes;
use quorate_cql::ast::{Literal, LiteralKind};
use quorate_types::RequestError;
use quorate_value::text::parse_text;
use quorate_value::{CqlType, Scalar};

/// Returns whether a literal of this kind can be a value of the type.
pub(crate) fn fits(kind: LiteralKind, cql_type: &CqlType) -> bool {
    let Some(scalar) = cql_type.scalar() else {
        return false;
    };
    match kind {
        LiteralKind::String => matches!(
            scalar,
            Scalar::Ascii
                | Scalar::Text
                | Scalar::Inet
                | Scalar::Timestamp
                | Scalar::Date
                | Scalar::Time
        ),
        LiteralKind::Integer => {
            scalar.is_numeric() || matches!(scalar, Scalar::Timestamp | Scalar::Date | Scalar::Time)
        }
        LiteralKind::Float => matches!(scalar, Scalar::Float | Scalar::Double | Scalar::Decimal),
        LiteralKind::Boolean => matches!(scalar, Scalar::Boolean),
        LiteralKind::Uuid => matches!(scalar, Scalar::Uuid | Scalar::Timeuuid),
        LiteralKind::Hex => matches!(scalar, Scalar::Blob),
        LiteralKind::Duration => matches!(scalar, Scalar::Duration),
    }
}

/// Serializes a literal as a value of the type.
pub(crate) fn value(
    kind: LiteralKind,
    text: &str,
    receiver: &str,
    cql_type: &CqlType,
) -> Result<Bytes, RequestError> {
    if !fits(kind, cql_type) {
        return Err(invalid(format!(
            "Invalid {} constant ({text}) for \"{receiver}\" of type {cql_type}",
            kind.as_str()
        )));
    }
    if *cql_type == Scalar::Text {
        return Ok(Bytes::copy_from_slice(text.as_bytes()));
    }
    parse_text(cql_type, text).map_err(of_value)
}

/// Returns the default type of a literal without a receiver. An integer is the narrowest of `int`, `bigint`
/// and `varint`.
pub(crate) fn own_type(literal: &Literal) -> Scalar {
    match literal.kind {
        LiteralKind::String => Scalar::Text,
        LiteralKind::Integer if literal.text.parse::<i32>().is_ok() => Scalar::Int,
        LiteralKind::Integer if literal.text.parse::<i64>().is_ok() => Scalar::Bigint,
        LiteralKind::Integer => Scalar::Varint,
        LiteralKind::Float => match literal.text.parse::<f64>() {
            Ok(number) if number.is_infinite() && !literal.text.contains("nfinity") => {
                Scalar::Decimal
            }
            _ => Scalar::Double,
        },
        LiteralKind::Boolean => Scalar::Boolean,
        LiteralKind::Uuid => Scalar::Uuid,
        LiteralKind::Hex => Scalar::Blob,
        LiteralKind::Duration => Scalar::Duration,
    }
}

/// Formats a literal for error messages and column names.
pub(crate) fn shown(literal: &Literal) -> String {
    match literal.kind {
        LiteralKind::String => format!("'{}'", literal.text.replace('\'', "''")),
        _ => literal.text.clone(),
    }
}
