//! Splits a line of JSON into the members of its object.

use crate::copy::record::FIELDS_MAX;
use crate::copy::values::excerpt_of_bytes;
use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;

/// The words that Python and DuckDB write for numbers that JSON lacks.
pub(super) const NON_FINITE: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];

/// The text of each value, by key.
type Members<'j> = BTreeMap<String, &'j [u8]>;

pub(super) fn members_of(line: &[u8]) -> Result<Members<'_>, String> {
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err(format!(
            "invalid JSON: {} is not a JSON object",
            excerpt_of_bytes(line)
        ));
    }
    parse(line).or_else(|_| {
        let masked = mask_non_finite(line);
        let members = parse(&masked).map_err(|error| invalid(&error))?;
        let original = |value: &[u8]| {
            let start = value.as_ptr().addr() - masked.as_ptr().addr();
            line.get(start..start + value.len()).unwrap_or_default()
        };
        Ok(members
            .into_iter()
            .map(|(key, value)| (key, original(value)))
            .collect())
    })
}

pub(super) fn invalid(error: &serde_json::Error) -> String {
    // The parser sees a single line, so its line number would mislead.
    format!("invalid JSON object: {error}").replace(" at line 1 column ", " at character ")
}

/// Replaces each of [`NON_FINITE`] outside of strings with a JSON value of the same length.
fn mask_non_finite(line: &[u8]) -> Vec<u8> {
    let mut masked = Vec::with_capacity(line.len());
    let mut is_in_string = false;
    while let Some(rest @ [byte, after @ ..]) = line.get(masked.len()..) {
        if !is_in_string && let Some(word) = NON_FINITE.iter().find(|word| rest.starts_with(word)) {
            masked.push(b'[');
            masked.resize(masked.len() + word.len() - 2, b' ');
            masked.push(b']');
            continue;
        }
        masked.push(*byte);
        is_in_string ^= *byte == b'"';
        if *byte == b'\\' {
            masked.extend(after.first());
        }
    }
    masked
}

fn parse(line: &[u8]) -> serde_json::Result<Members<'_>> {
    let mut parser = serde_json::Deserializer::from_slice(line);
    let members = parser.deserialize_map(LimitedObject)?;
    parser.end()?;
    Ok(members)
}

struct LimitedObject;

impl<'j> Visitor<'j> for LimitedObject {
    type Value = Members<'j>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'j>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = Members::new();
        for _ in 0..=FIELDS_MAX {
            let Some((key, value)) = map.next_entry::<String, &RawValue>()? else {
                return Ok(members);
            };
            members.insert(key, value.get().as_bytes());
        }
        Err(M::Error::custom(format!("more than {FIELDS_MAX} keys")))
    }
}
