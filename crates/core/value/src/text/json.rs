//! Parses values from JSON. As in Cassandra, error messages describe the offending JSON value by
//! the Java class that it would be parsed to.

mod large;

use super::{invalid, parse_text};
use crate::composite::assemble;
use crate::meter::{Meter, Unmetered};
use crate::{CqlType, InvalidValue, Scalar};
use bytes::Bytes;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Parses a JSON object into its members, whose values are left unparsed. Returns `None` for
/// `null`.
pub fn parse_json_object<'a>(
    text: &'a str,
    meter: &dyn Meter,
) -> Result<Option<BTreeMap<String, &'a RawValue>>, String> {
    meter
        .allocate(members_bytes(text))
        .map_err(|error| error.0)?;
    serde_json::from_str(text).map_err(|error| error.to_string())
}

/// Returns whether a text is one JSON value.
pub fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<&RawValue>(text).is_ok()
}

/// Parses a JSON value into wire bytes. Returns `None` for `null`.
///
/// # Errors
/// Fails if the text is not JSON or not a valid value of the type.
pub fn parse_json(cql_type: &CqlType, text: &str) -> Result<Option<Bytes>, InvalidValue> {
    parse_json_metered(cql_type, text, &Unmetered)
}

/// Like [`parse_json`], within the limits of a meter. Only the result stays counted.
pub fn parse_json_metered(
    cql_type: &CqlType,
    text: &str,
    meter: &dyn Meter,
) -> Result<Option<Bytes>, InvalidValue> {
    let raw: &RawValue = serde_json::from_str(text).map_err(|error| {
        InvalidValue(format!(
            "Could not decode JSON string '{text:.1024}': {error}"
        ))
    })?;
    read(cql_type, raw, meter)
}

/// Returns the memory that it takes to split a JSON array or object into its members.
fn members_bytes(text: &str) -> usize {
    /// The memory of an element, key or value, apart from its content.
    const MEMBER_BYTES: usize = 96;
    let mut total = MEMBER_BYTES;
    let mut depth = 0_isize;
    let mut member_start = 0;
    let mut is_in_string = false;
    let mut bytes = text.bytes().enumerate();
    while let Some((position, byte)) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => {
                bytes.next();
            }
            _ if is_in_string => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b',' if depth == 1 => {
                total += MEMBER_BYTES;
                member_start = position;
            }
            // Keys are copied.
            b':' if depth == 1 => {
                total += MEMBER_BYTES + position - member_start;
                member_start = position;
            }
            _ => {}
        }
    }
    total
}

fn read(
    cql_type: &CqlType,
    raw: &RawValue,
    meter: &dyn Meter,
) -> Result<Option<Bytes>, InvalidValue> {
    read_text(cql_type, raw.get(), meter)
}

/// Reads a text that is valid JSON, and has no surrounding space.
fn read_text(
    cql_type: &CqlType,
    text: &str,
    meter: &dyn Meter,
) -> Result<Option<Bytes>, InvalidValue> {
    let mark = meter.allocated();
    let bytes = if text.starts_with(['[', '{']) {
        members_bytes(text)
    } else {
        2 * text.len()
    };
    let value = if large::applies(cql_type, text, bytes) {
        Some(large::read_collection(cql_type, text, meter)?)
    } else {
        meter.allocate(bytes)?;
        read_value(cql_type, text, meter)?
    };
    meter.free_to(mark);
    meter.allocate(value.as_ref().map_or(0, Bytes::len))?;
    Ok(value)
}

fn read_value(
    cql_type: &CqlType,
    text: &str,
    meter: &dyn Meter,
) -> Result<Option<Bytes>, InvalidValue> {
    if text == "null" {
        return Ok(None);
    }
    if let Some(scalar) = cql_type.scalar() {
        return read_scalar(scalar, text).map(Some);
    }
    // A composite value may be given as a string that contains JSON, as map keys are.
    if text.starts_with('"') {
        return parse_json_metered(cql_type, &string_content(text), meter);
    }
    let expected =
        |what: &str| InvalidValue(format!("Expected {what}, but got a {}", describe(text)));
    let listed = |what: &str| {
        let list: Result<Vec<&RawValue>, _> = serde_json::from_str(text);
        list.map_err(|_| expected(what))
    };
    let filled = |of: &CqlType, raw: &RawValue, place: &str| {
        let value = read(of, raw, meter)?;
        value.ok_or_else(|| InvalidValue(format!("Invalid null {place}")))
    };
    let mut parts = Vec::new();
    match cql_type.unfrozen() {
        CqlType::List(element) => {
            for raw in listed("a list")? {
                parts.push(Some(filled(element, raw, "element in list")?));
            }
        }
        CqlType::Vector(element, dimensions) => {
            let elements = listed("a list")?;
            if elements.len() != usize::from(*dimensions) {
                return Err(InvalidValue(format!(
                    "List had incorrect size: expected {dimensions} but given {}; {}",
                    elements.len(),
                    excerpt(text)
                )));
            }
            for raw in elements {
                parts.push(Some(filled(element, raw, "element in list")?));
            }
        }
        CqlType::Set(element) => {
            for raw in listed("a list (representing a set)")? {
                parts.push(Some(filled(element, raw, "element in set")?));
            }
        }
        CqlType::Tuple(components) => {
            let values = listed("a list representation of a tuple")?;
            let difference = match values.len() {
                more if more > components.len() => "contains extra",
                fewer if fewer < components.len() => "is missing",
                _ => "",
            };
            if !difference.is_empty() {
                return Err(InvalidValue(format!(
                    "Tuple {difference} items (expected {}): {}",
                    components.len(),
                    excerpt(text)
                )));
            }
            for (component, raw) in components.iter().zip(values) {
                parts.push(read(component, raw, meter)?);
            }
        }
        CqlType::Map(key_type, value_type) => {
            let entries: BTreeMap<String, &RawValue> =
                serde_json::from_str(text).map_err(|_| expected("a map"))?;
            for (key, raw) in entries {
                let key = read_scalar_or_json(key_type, &key, meter)?;
                parts.push(Some(key));
                parts.push(Some(filled(value_type, raw, "value in map")?));
            }
        }
        CqlType::UserType(user_type) => {
            let fields: BTreeMap<String, &RawValue> =
                serde_json::from_str(text).map_err(|_| expected("a map"))?;
            parts.resize(user_type.fields.len(), None);
            for (name, raw) in fields {
                let name = column_name(&name);
                let Some((index, field_type)) = user_type.field(&name) else {
                    return Err(InvalidValue(format!(
                        "Unknown field '{name}' in value of user defined type {}",
                        user_type.name
                    )));
                };
                if let Some(slot) = parts.get_mut(index) {
                    *slot = read(field_type, raw, meter)?;
                }
            }
        }
        CqlType::Scalar(_) | CqlType::Frozen(_) => {}
    }
    assemble(cql_type, parts, meter).map(Some)
}

/// Returns the name that a JSON key denotes: folded to lower case, unless it has inner quotes.
pub fn column_name(key: &str) -> String {
    let quoted = key
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    quoted.map_or_else(|| key.to_lowercase(), str::to_owned)
}

/// Parses a map key, which JSON represents as a string for every key type.
fn read_scalar_or_json(
    cql_type: &CqlType,
    key: &str,
    meter: &dyn Meter,
) -> Result<Bytes, InvalidValue> {
    match cql_type.scalar() {
        Some(Scalar::Boolean) if key.is_empty() => parse_text(cql_type, "false"),
        Some(_) => {
            meter.allocate(key.len())?;
            parse_text(cql_type, key)
        }
        None => parse_json_metered(cql_type, key, meter)?
            .ok_or_else(|| InvalidValue("Invalid null key in map".to_owned())),
    }
}

fn read_scalar(scalar: Scalar, text: &str) -> Result<Bytes, InvalidValue> {
    let of_text = |text: &str| parse_text(&scalar.into(), text);
    if text.starts_with('"') {
        let text = string_content(text);
        return match scalar {
            Scalar::Boolean if text.is_empty() => of_text("false"),
            Scalar::Text => Ok(text.into()),
            Scalar::Blob if !text.starts_with("0x") => Err(InvalidValue(format!(
                "Value '{text:.1024}' is not a valid blob representation: String representation of blob is missing 0x prefix: {text:.1024}"
            ))),
            Scalar::Decimal | Scalar::Varint => {
                of_text(&text).map_err(|_| invalid_number(scalar, &text))
            }
            _ => of_text(&text),
        };
    }
    let is_whole = || {
        text.bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_digit())
    };
    let is_number = text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let expected = match scalar {
        Scalar::Boolean if matches!(text, "true" | "false") => return of_text(text),
        Scalar::Decimal | Scalar::Varint => {
            return of_text(text).map_err(|_| invalid_number(scalar, text));
        }
        Scalar::Float | Scalar::Double if is_number => return of_text(text),
        Scalar::Tinyint | Scalar::Smallint if is_whole() => return of_text(text),
        Scalar::Int if is_whole() && text.parse::<i32>().is_ok() => return of_text(text),
        Scalar::Bigint | Scalar::Counter | Scalar::Timestamp
            if is_whole() && text.parse::<i64>().is_ok() =>
        {
            return of_text(text);
        }
        Scalar::Ascii => "an ascii string",
        Scalar::Text => "a UTF-8 string",
        Scalar::Boolean => "a boolean value",
        Scalar::Tinyint => "a byte value",
        Scalar::Smallint => "a short value",
        Scalar::Int => "an int value",
        Scalar::Bigint | Scalar::Counter => "a bigint value",
        Scalar::Float => "a float value",
        Scalar::Double => "a double value",
        Scalar::Timestamp => "a long or a datestring representation of a timestamp value",
        Scalar::Date => "a string representation of a date value",
        Scalar::Time => "a string representation of a time value",
        Scalar::Duration => "a string representation of a duration",
        Scalar::Inet => "a string representation of an inet value",
        Scalar::Uuid => "a string representation of a uuid",
        Scalar::Timeuuid => "a string representation of a timeuuid",
        Scalar::Blob => {
            return Err(invalid(
                "Value '%s' is not a valid blob representation",
                text,
            ));
        }
    };
    Err(InvalidValue(format!(
        "Expected {expected}, but got a {}",
        describe(text)
    )))
}

fn invalid_number(scalar: Scalar, text: &str) -> InvalidValue {
    invalid(
        &format!("Value '%s' is not a valid representation of a {scalar} value"),
        text,
    )
}

/// Returns the content of a JSON string.
fn string_content(text: &str) -> String {
    serde_json::from_str(text).unwrap_or_default()
}

/// Describes a JSON value for an error message, by its Java class and its text.
fn describe(text: &str) -> String {
    let class = match text.as_bytes().first() {
        Some(b'"') => "String",
        Some(b'[') => "ArrayList",
        Some(b'{') => "LinkedHashMap",
        Some(b't' | b'f') => "Boolean",
        _ if text.contains(['.', 'e', 'E']) => "Double",
        _ if text.parse::<i32>().is_ok() => "Integer",
        _ if text.parse::<i64>().is_ok() => "Long",
        _ => "BigInteger",
    };
    format!("{class}: {}", excerpt(text))
}

/// Returns the start of `text` for an error message; the value may be megabytes long.
fn excerpt(text: &str) -> String {
    text.chars().take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::super::format_json;
    use super::*;

    fn read(type_name: &str, json: &str) -> Result<String, String> {
        let cql_type = CqlType::from_name(type_name).unwrap();
        let wire = parse_json(&cql_type, json).map_err(|error| error.to_string())?;
        Ok(wire.map_or_else(
            || "null".to_owned(),
            |wire| {
                cql_type.validate(&wire).unwrap();
                format_json(&cql_type, &wire)
            },
        ))
    }

    #[test]
    fn json_values_parse_to_their_type() {
        for (type_name, json, expected) in [
            ("int", "5", "5"),
            ("int", "\"5\"", "5"),
            ("int", "null", "null"),
            (
                "varint",
                "123456789012345678901234567890",
                "123456789012345678901234567890",
            ),
            ("decimal", "1.50", "1.50"),
            ("boolean", "\"true\"", "true"),
            ("double", "2", "2.0"),
            ("text", "\"a\\\"\\u00e9\"", "\"a\\\"é\""),
            ("blob", "\"0xcafe\"", "\"0xcafe\""),
            (
                "frozen<set<text>>",
                " [\"b\", \"a\", \"b\"] ",
                "[\"a\", \"b\"]",
            ),
            (
                "frozen<map<int, frozen<list<int>>>>",
                "{\"2\": [1], \"1\": []}",
                "{\"1\": [], \"2\": [1]}",
            ),
            (
                "frozen<map<frozen<list<int>>, int>>",
                "{\"[1, 2]\": 1}",
                "{\"[1, 2]\": 1}",
            ),
            ("tuple<int, text>", "[null, \"x\"]", "[null, \"x\"]"),
            ("vector<float, 2>", "[1, 2.5]", "[1.0, 2.5]"),
        ] {
            assert_eq!(
                read(type_name, json).as_deref(),
                Ok(expected),
                "{type_name} {json}"
            );
        }
    }

    #[test]
    fn json_of_wrong_type_is_rejected() {
        for (type_name, json, message) in [
            ("text", "5", "Expected a UTF-8 string, but got a Integer: 5"),
            ("int", "1.5", "Expected an int value, but got a Double: 1.5"),
            (
                "int",
                "99999999999",
                "Expected an int value, but got a Long: 99999999999",
            ),
            ("int", "\"x\"", "Unable to make int from 'x'"),
            (
                "boolean",
                "1",
                "Expected a boolean value, but got a Integer: 1",
            ),
            (
                "blob",
                "\"xyz\"",
                "Value 'xyz' is not a valid blob representation: String representation of blob is missing 0x prefix: xyz",
            ),
            (
                "decimal",
                "true",
                "Value 'true' is not a valid representation of a decimal value",
            ),
            (
                "frozen<list<int>>",
                "5",
                "Expected a list, but got a Integer: 5",
            ),
            (
                "frozen<list<int>>",
                "[null]",
                "Invalid null element in list",
            ),
            (
                "frozen<map<int, int>>",
                "[1]",
                "Expected a map, but got a ArrayList: [1]",
            ),
            (
                "frozen<map<int, int>>",
                "{\"1\": null}",
                "Invalid null value in map",
            ),
            (
                "tuple<int, int>",
                "[1]",
                "Tuple is missing items (expected 2): [1]",
            ),
            (
                "vector<float, 2>",
                "[1]",
                "List had incorrect size: expected 2 but given 1; [1]",
            ),
        ] {
            assert_eq!(
                read(type_name, json).unwrap_err(),
                message,
                "{type_name} {json}"
            );
        }
        assert!(
            read("int", "x")
                .unwrap_err()
                .starts_with("Could not decode JSON string 'x'")
        );
    }
}
