//! Parses a collection of many small elements directly into its wire form, without keeping a value for each.

use super::{describe, read_scalar_or_json, read_text};
use crate::meter::Meter;
use crate::{CqlType, InvalidValue};
use bytes::{BufMut, Bytes};
use std::borrow::Cow;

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
    let mut out: Vec<u8> = Vec::new();
    let read_member = |member: &str| {
        read_text(value_type, member, meter)?
            .ok_or_else(|| InvalidValue(format!("Invalid null {place}")))
    };
    if let Some(key_type) = key_type {
        let entries = distinct_entries(text, meter)?;
        out.put_u32(entries.len() as u32);
        for (key, value) in entries {
            append(&mut out, meter, || {
                read_scalar_or_json(key_type, &key, meter)
            })?;
            append(&mut out, meter, || read_member(value))?;
        }
    } else {
        out.put_u32(members(text).count() as u32);
        for member in members(text) {
            append(&mut out, meter, || read_member(member))?;
        }
    }
    let wire = Bytes::from(out.into_boxed_slice());
    meter.free_to(start + wire.len());
    cql_type.canonical_metered(&wire, meter)
}

/// Reads one part of a collection, and appends it with its length.
fn append(
    out: &mut Vec<u8>,
    meter: &dyn Meter,
    read: impl FnOnce() -> Result<Bytes, InvalidValue>,
) -> Result<(), InvalidValue> {
    let mark = meter.allocated();
    let part = read()?;
    meter.free_to(mark);
    // A growing buffer needs up to three times the memory of its content.
    meter.allocate(3 * (4 + part.len()))?;
    out.put_u32(part.len() as u32);
    out.put_slice(&part);
    Ok(())
}

/// Returns the entries of a valid JSON object as the general method sees them: sorted by the text of their keys, and
/// with only the last value of a repeated key. That order decides between two spellings of one key, such as "1" and "01".
fn distinct_entries<'a>(
    text: &'a str,
    meter: &dyn Meter,
) -> Result<Vec<(Cow<'a, str>, &'a str)>, InvalidValue> {
    let count = members(text).count() / 2;
    meter.allocate(count * size_of::<(Cow<'_, str>, &str)>())?;
    let mut entries: Vec<(Cow<'a, str>, &'a str)> = Vec::with_capacity(count);
    let mut parts = members(text);
    while let (Some(quoted), Some(value)) = (parts.next(), parts.next()) {
        let key = if quoted.contains('\\') {
            meter.allocate(quoted.len())?;
            Cow::Owned(serde_json::from_str::<String>(quoted).map_err(|_| {
                InvalidValue(format!("Expected a map, but got a {}", describe(text)))
            })?)
        } else {
            Cow::Borrowed(quoted.trim_matches('"'))
        };
        entries.push((key, value));
    }
    meter.read(text.len())?;
    // The address of a value is its position in the text. A stable sort would need a buffer.
    entries.sort_unstable_by(|a, b| a.0.cmp(&b.0).then(b.1.as_ptr().cmp(&a.1.as_ptr())));
    entries.dedup_by(|a, b| a.0 == b.0);
    Ok(entries)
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
        let numbers = || CqlType::map(Scalar::Int, Scalar::Int);
        for (cql_type, text) in [
            (numbers(), r#"{"1": 1, "2": 2, "1": 3}"#),
            (numbers(), r#"{"1": 1, "01": 2}"#),
            (numbers(), r#"{"01": 1, "1": 2, "+1": 3}"#),
            (numbers(), r#"{"1": null, "1": "x", "\u0031": 3}"#),
            (numbers(), r#"{"1": 1, "1": null}"#),
            (numbers(), r#"{"2": "x", "1": "y"}"#),
            (numbers(), r#"{"\ud800": 1}"#),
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
