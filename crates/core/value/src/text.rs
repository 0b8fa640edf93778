//! Converts values to and from text: CQL literals, CSV fields, shell output and JSON.
//!
//! Parsing accepts the same forms as CQL, except for `now`, because this crate has no clock. A time
//! zone is an offset or a name from the compiled-in IANA database. Formatting never fails: bytes
//! that are not a valid value of the type are printed as `0x...`.

mod composite;
mod datetime;
pub(crate) mod float;
mod json;
mod json_writer;
mod zone;

use crate::composite::parts;
use crate::decimal::{Decimal, parse_digits};
pub use crate::hex::Hex;
use crate::meter::Unmetered;
use crate::name::quoted_name;
use crate::time::{NANOS_PER_DAY, date_of_days, days_of_date};
use crate::{CqlType, Duration, InvalidValue, Scalar, Value};
use bytes::Bytes;
use composite::parse_composite;
use float::Shortest;
pub use json::{column_name, is_json, parse_json, parse_json_metered, parse_json_object};
pub use json_writer::JsonWriter;
use std::fmt::Write as _;
use std::net::IpAddr;
use uuid::Uuid;

fn invalid(message: &str, text: &str) -> InvalidValue {
    // Limit the excerpt: the value may be megabytes long.
    let shown: String = text.chars().take(200).collect();
    InvalidValue(message.replace("%s", &shown))
}

/// The wire bytes of a value from its text form: the content of a CQL literal, a CSV field, a
/// shell's argument. No text at all is the empty value, for types that have one.
pub fn parse_text(cql_type: &CqlType, text: &str) -> Result<Bytes, InvalidValue> {
    let Some(scalar) = cql_type.scalar() else {
        return parse_composite(cql_type, text);
    };
    if text.is_empty() && scalar.validate(&[]).is_ok() {
        return Ok(Bytes::new());
    }
    Ok(parse_value(scalar, text)?.encode())
}

fn parse_value(scalar: Scalar, text: &str) -> Result<Value, InvalidValue> {
    let error = |message: &str| invalid(message, text);
    Ok(match scalar {
        Scalar::Ascii if !text.is_ascii() => {
            return Err(error("Invalid ASCII character in string literal: %s"));
        }
        Scalar::Ascii => Value::Ascii(text.to_owned()),
        Scalar::Text => Value::Text(text.to_owned()),
        Scalar::Blob => Value::Blob(parse_blob(text)?),
        Scalar::Boolean if text.eq_ignore_ascii_case("true") => Value::Boolean(true),
        Scalar::Boolean if text.eq_ignore_ascii_case("false") => Value::Boolean(false),
        Scalar::Boolean => return Err(error("Unable to make boolean from '%s'")),
        Scalar::Tinyint => Value::Tinyint(number(text, "Unable to make byte from '%s'")?),
        Scalar::Smallint => Value::Smallint(number(text, "Unable to make short from '%s'")?),
        Scalar::Int => Value::Int(number(text, "Unable to make int from '%s'")?),
        Scalar::Bigint => Value::Bigint(number(text, "Unable to make long from '%s'")?),
        Scalar::Counter => Value::Counter(number(text, "Unable to make long from '%s'")?),
        Scalar::Float => {
            let number: f32 = number(text, "Unable to make float from '%s'")?;
            Value::Float(if number.is_nan() { f32::NAN } else { number })
        }
        Scalar::Double => {
            let number: f64 = number(text, "Unable to make double from '%s'")?;
            Value::Double(if number.is_nan() { f64::NAN } else { number })
        }
        Scalar::Varint => parse_varint(text)?,
        Scalar::Decimal => Decimal::parse(text)
            .ok_or_else(|| error("unable to make BigDecimal from '%s'"))?
            .into(),
        Scalar::Uuid => {
            Value::Uuid(parse_uuid(text).ok_or_else(|| error("Unable to make UUID from '%s'"))?)
        }
        Scalar::Timeuuid => {
            let uuid =
                parse_uuid(text).ok_or_else(|| error("Unknown timeuuid representation: %s"))?;
            if uuid.get_version_num() != 1 {
                return Err(error("TimeUUID supports only version 1 UUIDs"));
            }
            Value::Timeuuid(uuid)
        }
        Scalar::Inet => Value::Inet(
            text.parse::<IpAddr>()
                .map_err(|_| error("Unable to make inet address from '%s'"))?
                .to_canonical(),
        ),
        Scalar::Timestamp => Value::Timestamp(parse_timestamp(text)?),
        Scalar::Date => Value::Date(parse_date(text)?),
        Scalar::Time => Value::Time(parse_time(text)?),
        Scalar::Duration => Value::Duration(Duration::parse(text)?),
    })
}

fn number<T: std::str::FromStr>(text: &str, message: &str) -> Result<T, InvalidValue> {
    text.parse().map_err(|_| invalid(message, text))
}

fn parse_blob(text: &str) -> Result<Bytes, InvalidValue> {
    let digits = text
        .strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))
        .ok_or_else(|| {
            invalid(
                "String representation of blob is missing 0x prefix: %s",
                text,
            )
        })?;
    let invalid_hex = || invalid("cannot parse '%s' as hex bytes", text);
    if digits.len() % 2 != 0 {
        return Err(invalid_hex());
    }
    let nibble = |byte: u8| char::from(byte).to_digit(16);
    digits
        .as_bytes()
        .chunks(2)
        .map(|pair| match pair {
            [high, low] => Some((nibble(*high)? << 4 | nibble(*low)?) as u8),
            _ => None,
        })
        .collect::<Option<Vec<u8>>>()
        .map(Bytes::from)
        .ok_or_else(invalid_hex)
}

fn parse_varint(text: &str) -> Result<Value, InvalidValue> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_number.then(|| parse_digits(digits)).flatten();
    let number = number.ok_or_else(|| invalid("unable to make int from '%s'", text))?;
    Ok(Value::Varint(if negative { -number } else { number }))
}

/// Only the form with hyphens.
fn parse_uuid(text: &str) -> Option<Uuid> {
    let hyphens = [8, 13, 18, 23].map(|index| text.as_bytes().get(index).copied());
    if text.len() != 36 || hyphens != [Some(b'-'); 4] {
        return None;
    }
    Uuid::try_parse(text).ok()
}

fn parse_timestamp(text: &str) -> Result<i64, InvalidValue> {
    if datetime::is_whole_number(text) {
        return number(text, "Unable to make long (for date) from: '%s'");
    }
    datetime::parse_timestamp(text)
        .ok_or_else(|| invalid("Unable to parse a date/time from '%s'", text))
}

fn parse_date(text: &str) -> Result<u32, InvalidValue> {
    if datetime::is_whole_number(text) {
        return number(text, "Unable to make unsigned int (for date) from: '%s'");
    }
    let days = datetime::parse_date(text)
        .ok_or_else(|| invalid("Unable to coerce '%s' to a formatted date (long)", text))?;
    date_of_days(days).ok_or_else(|| {
        if days < 0 {
            let least = datetime::format_date(days_of_date(0));
            invalid("Input date %s is less than min supported date ", text).and(&least)
        } else {
            let greatest = datetime::format_date(days_of_date(u32::MAX));
            invalid("Input date %s is greater than max supported date ", text).and(&greatest)
        }
    })
}

impl InvalidValue {
    fn and(mut self, more: &str) -> Self {
        self.0.push_str(more);
        self
    }
}

fn parse_time(text: &str) -> Result<i64, InvalidValue> {
    if datetime::is_whole_number(text) {
        let message = "Unable to make long (for time) from: '%s'";
        return number(text, message).and_then(|nanos| {
            if (0..NANOS_PER_DAY).contains(&nanos) {
                Ok(nanos)
            } else {
                Err(invalid(message, text))
            }
        });
    }
    datetime::parse_time(text).ok_or_else(|| {
        invalid(
            "(TimeType) Unable to coerce '%s' to a formatted time (long)",
            text,
        )
    })
}

/// Formats a value for the shell. Invalid bytes print as `0x...`, and the empty value of a type
/// that is not text prints as an empty string.
pub fn format_text(cql_type: &CqlType, wire: &[u8]) -> String {
    let Some(scalar) = cql_type.scalar() else {
        return format_composite(cql_type, wire);
    };
    match Value::decode(scalar, wire) {
        Ok(Some(value)) => format_shell(&value),
        Ok(None) => String::new(),
        Err(_) => format!("0x{}", Hex(wire)),
    }
}

fn format_shell(value: &Value) -> String {
    match value {
        Value::Float(number) => Shortest::from(*number).brief(),
        Value::Double(number) => Shortest::from(*number).brief(),
        Value::Timestamp(millis) => {
            format!("{}000+0000", datetime::format_timestamp(*millis, ' '))
        }
        Value::Inet(address) => address.to_string(),
        other => format_java(other, ' '),
    }
}

/// Formats a value as Cassandra does in casts to text and in JSON. `separator` goes between the
/// date and the time of a timestamp.
pub(crate) fn format_java(value: &Value, separator: char) -> String {
    match value {
        Value::Ascii(text) | Value::Text(text) => text.clone(),
        Value::Blob(bytes) => format!("0x{}", Hex(bytes)),
        Value::Boolean(boolean) => boolean.to_string(),
        Value::Tinyint(number) => number.to_string(),
        Value::Smallint(number) => number.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Bigint(number) | Value::Counter(number) => number.to_string(),
        Value::Varint(number) => number.to_string(),
        Value::Decimal { scale, unscaled } => Decimal {
            scale: *scale,
            unscaled: unscaled.clone(),
        }
        .to_string(),
        Value::Float(number) => Shortest::from(*number).with_point(),
        Value::Double(number) => Shortest::from(*number).with_point(),
        Value::Timestamp(millis) => {
            format!("{}Z", datetime::format_timestamp(*millis, separator))
        }
        Value::Date(date) => datetime::format_date(days_of_date(*date)),
        Value::Time(nanos) => datetime::format_time(*nanos),
        Value::Duration(duration) => duration.to_string(),
        Value::Uuid(uuid) | Value::Timeuuid(uuid) => uuid.to_string(),
        Value::Inet(IpAddr::V4(address)) => address.to_string(),
        Value::Inet(IpAddr::V6(address)) => {
            address.segments().map(|part| format!("{part:x}")).join(":")
        }
    }
}

/// Formats a value as a CQL literal, quoted if the type requires it; [`parse_text`] of its content
/// gives the same value again. Bytes that have no literal (the empty value and invalid bytes) are
/// formatted as a call of `blob_as_<type>`.
pub fn format_literal(cql_type: &CqlType, wire: &[u8]) -> String {
    let Some(scalar) = cql_type.scalar() else {
        return format_composite(cql_type, wire);
    };
    let Ok(Some(value)) = Value::decode(scalar, wire) else {
        return format!("blob_as_{scalar}(0x{})", Hex(wire));
    };
    match &value {
        Value::Ascii(_)
        | Value::Text(_)
        | Value::Inet(_)
        | Value::Date(_)
        | Value::Time(_)
        | Value::Timestamp(_) => {
            let text = match &value {
                Value::Timestamp(_) => format_java(&value, 'T'),
                Value::Inet(address) => address.to_string(),
                other => format_java(other, 'T'),
            };
            format!("'{}'", text.replace('\'', "''"))
        }
        other => format_java(other, 'T'),
    }
}

/// Formats a composite value as a literal.
fn format_composite(cql_type: &CqlType, wire: &[u8]) -> String {
    let Ok(parts) = parts(cql_type, wire) else {
        return format!("0x{}", Hex(wire));
    };
    let literals = parts.into_iter().map(|(part_type, part)| match part {
        Some(part) => format_literal(part_type, part),
        None => "null".to_owned(),
    });
    let literals = with_nulls(cql_type, literals);
    match cql_type.unfrozen() {
        CqlType::Tuple(_) => format!("({})", literals.join(", ")),
        CqlType::Set(_) => format!("{{{}}}", literals.join(", ")),
        CqlType::Map(..) | CqlType::UserType(_) => {
            let entry = |(name, value)| format!("{name}: {value}");
            let entries = entries(cql_type, literals).map(entry);
            let entries: Vec<String> = entries.collect();
            format!("{{{}}}", entries.join(", "))
        }
        _ => format!("[{}]", literals.join(", ")),
    }
}

/// Pads the formatted components of a tuple or user type with `null` for missing trailing ones.
fn with_nulls(cql_type: &CqlType, parts: impl Iterator<Item = String>) -> Vec<String> {
    let mut parts: Vec<String> = parts.collect();
    let count = match cql_type.unfrozen() {
        CqlType::Tuple(components) => components.len(),
        CqlType::UserType(user_type) => user_type.fields.len(),
        _ => return parts,
    };
    parts.resize(count, "null".to_owned());
    parts
}

/// Pairs the formatted parts of a map or user type as key and value, or field name and value.
fn entries(cql_type: &CqlType, parts: Vec<String>) -> impl Iterator<Item = (String, String)> {
    let names: Vec<String> = match cql_type.unfrozen() {
        CqlType::UserType(user_type) => {
            let fields = user_type.fields.iter();
            fields.map(|(name, _)| quoted_name(name)).collect()
        }
        _ => parts.iter().step_by(2).cloned().collect(),
    };
    let skipped = usize::from(names.len() != parts.len());
    let values = parts.into_iter().skip(skipped).step_by(1 + skipped);
    names.into_iter().zip(values)
}

/// Formats a name as a JSON key. A name with upper-case letters gets inner quotes, to preserve its
/// case.
pub fn json_name(name: &str) -> String {
    if name.chars().any(char::is_uppercase) {
        quote_json(&format!("\"{name}\""))
    } else {
        quote_json(name)
    }
}

/// Formats a value as JSON.
pub fn format_json(cql_type: &CqlType, wire: &[u8]) -> String {
    let Some(scalar) = cql_type.scalar() else {
        let mut writer = JsonWriter::new(&Unmetered);
        writer
            .value(cql_type, Some(wire))
            .expect("only a meter can fail");
        return writer.finish();
    };
    let value = match Value::decode(scalar, wire) {
        Ok(Some(value)) => value,
        Ok(None) => return "\"\"".to_owned(),
        Err(_) => return format!("\"0x{}\"", Hex(wire)),
    };
    match &value {
        Value::Float(number) if !number.is_finite() => "null".to_owned(),
        Value::Double(number) if !number.is_finite() => "null".to_owned(),
        Value::Boolean(_)
        | Value::Tinyint(_)
        | Value::Smallint(_)
        | Value::Int(_)
        | Value::Bigint(_)
        | Value::Counter(_)
        | Value::Varint(_)
        | Value::Decimal { .. }
        | Value::Float(_)
        | Value::Double(_) => format_java(&value, ' '),
        Value::Blob(bytes) => format!("\"0x{}\"", Hex(bytes)),
        other => quote_json(&format_java(other, ' ')),
    }
}

fn quote_json(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    push_quoted_json(&mut out, text);
    out
}

fn push_quoted_json(out: &mut String, text: &str) {
    out.push('"');
    for char in text.chars() {
        match char {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{C}' => out.push_str("\\f"),
            control if control < ' ' => {
                // Writing to a string cannot fail.
                let _ = write!(out, "\\u{:04X}", u32::from(control));
            }
            other => out.push(other),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests;
