//! The order-preserving encoding of composite values: their components in sequence, then a
//! terminator.
//!
//! Nulls at the end of a tuple or user type are left out, so that a value sorts as before when its type
//! gets another field.

use super::{CorruptKey, Reader, decode_part};
use crate::CqlType;
use crate::composite::{Parts, encode_parts, iter_parts};
use bytes::Bytes;

/// Encodes a null component; sorts before every value.
const NULL: u8 = 0x3E;
/// Follows the last component; sorts before any further component.
const END: u8 = 0x38;

pub(super) fn encode<E>(
    parts: Parts<'_>,
    out: &mut Vec<u8>,
    on_decimal: &impl Fn(usize) -> Result<(), E>,
) -> Result<(), E> {
    let mut filled = out.len();
    for (cql_type, part) in parts {
        if let Some(wire) = part {
            super::try_encode_component(cql_type, wire, false, out, on_decimal)?;
            filled = out.len();
        } else {
            out.push(NULL);
        }
    }
    out.truncate(filled);
    out.push(END);
    Ok(())
}

pub(super) fn decode(cql_type: &CqlType, reader: &mut Reader<'_>) -> Result<Bytes, CorruptKey> {
    let mut parts: Vec<Option<Bytes>> = Vec::new();
    loop {
        let separator = reader.next()?;
        if separator == END {
            break;
        }
        let Some(part_type) = cql_type.part_type(parts.len()) else {
            return Err(reader.corrupt("the end of a value"));
        };
        parts.push(match separator {
            NULL if has_nulls(cql_type) => None,
            separator => Some(decode_part(part_type, separator, reader)?),
        });
    }
    let is_whole = match cql_type.unfrozen() {
        CqlType::Map(..) => parts.len().is_multiple_of(2),
        CqlType::Vector(_, dimensions) => parts.len() == usize::from(*dimensions),
        _ => parts.last() != Some(&None),
    };
    if is_whole {
        Ok(encode_parts(cql_type, &parts))
    } else {
        Err(reader.corrupt("another component"))
    }
}

pub(super) fn may_lose_bytes(cql_type: &CqlType, wire: &[u8]) -> bool {
    let Ok(mut parts) = iter_parts(cql_type, wire) else {
        return false;
    };
    matches!(parts.clone().last(), Some((_, None)))
        || parts.any(|(part_type, part)| {
            part.is_some_and(|part| super::may_lose_bytes(part_type, part))
        })
}

fn has_nulls(cql_type: &CqlType) -> bool {
    matches!(
        cql_type.unfrozen(),
        CqlType::Tuple(_) | CqlType::UserType(_)
    )
}
