//! Parses a collection of many small elements directly into its wire form, without keeping a value for each.

use super::{read_scalar_or_json, read_text, string_content};
use crate::meter::Meter;
use crate::{CqlType, InvalidValue};
use bytes::{BufMut, Bytes};

/// The general method is used if it takes less memory than this.
const MEMBERS_BYTES_MIN: usize = 128 << 10;

/// Returns whether a text should be read here, given the memory that the general method needs for its members.
pub(super) fn applies(cql_type: &CqlType, text: &str, members_bytes: usize) -> bool {
    members_bytes >= MEMBERS_BYTES_MIN.max(text.len())
        && match cql_type.unfrozen() {
            CqlType::List(_) | CqlType::Set(_) => text.starts_with('['),
            CqlType::Map(..) => text.starts_with('{'),
            _ => false,
        }
}

/// Reads a list, set or map from valid JSON that has at least one member.
pub(super) fn read_collection(
    cql_type: &CqlType,
    text: &str,
    meter: &dyn Meter,
) -> Result<Bytes, InvalidValue> {
    let (key_type, value_type, place) = match cql_type.unfrozen() {
        CqlType::Map(key, value) => (Some(key), value, "value in map"),
        CqlType::Set(element) => (None, element, "element in set"),
        CqlType::List(element) => (None, element, "element in list"),
        _ => return Err(InvalidValue(format!("{cql_type} is not a collection"))),
    };
    let start = meter.allocated();
    let parts_per_element = 1 + usize::from(key_type.is_some());
    let mut out: Vec<u8> = Vec::new();
    out.put_u32((members(text).count() / parts_per_element) as u32);
    for (index, member) in members(text).enumerate() {
        let mark = meter.allocated();
        let part = match key_type {
            Some(key_type) if index.is_multiple_of(2) => {
                meter.allocate(member.len())?;
                read_scalar_or_json(key_type, &string_content(member), meter)?
            }
            _ => read_text(value_type, member, meter)?
                .ok_or_else(|| InvalidValue(format!("Invalid null {place}")))?,
        };
        meter.free_to(mark);
        // A growing buffer needs up to three times the memory of its content.
        meter.allocate(3 * (4 + part.len()))?;
        out.put_u32(part.len() as u32);
        out.put_slice(&part);
    }
    let wire = Bytes::from(out.into_boxed_slice());
    meter.free_to(start + wire.len());
    cql_type.canonical_metered(&wire, meter)
}

/// Returns the elements of a valid JSON array, or the keys and values of an object in turn.
fn members(text: &str) -> impl Iterator<Item = &str> {
    let mut bytes = text.bytes().enumerate().skip(1);
    let mut start = 1;
    std::iter::from_fn(move || {
        let (mut depth, mut is_in_string) = (0_usize, false);
        loop {
            let (position, byte) = bytes.next()?;
            match byte {
                b'"' => is_in_string = !is_in_string,
                b'\\' => {
                    bytes.next();
                }
                _ if is_in_string => {}
                b',' | b':' | b']' | b'}' if depth == 0 => {
                    let member = text.get(start..position)?;
                    start = position + 1;
                    return Some(member.trim_ascii());
                }
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scalar;
    use crate::meter::Unmetered;
    use crate::text::json::read_value;

    #[test]
    fn result_equals_that_of_the_general_method() {
        let lists = CqlType::map(Scalar::Int, CqlType::list(Scalar::Int));
        for (cql_type, text) in [
            (CqlType::list(Scalar::Text), r#"[ "a,]\"", "\\" ,"é:"]"#),
            (CqlType::set(Scalar::Int), "[3, 1,\n2, 1]"),
            (CqlType::set(Scalar::Int), "[3, null]"),
            (lists, r#"{"10": [1, 2], "9" : []}"#),
        ] {
            assert_eq!(
                read_collection(&cql_type, text, &Unmetered).map(Some),
                read_value(&cql_type, text, &Unmetered)
            );
        }
    }
}
