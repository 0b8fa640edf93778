//! Conversions between scalar types: `CAST(a AS b)`.

use crate::arithmetic::wrapped;
use crate::decimal::{Decimal, low_i64};
use crate::text::float::Shortest;
use crate::text::format_java;
use crate::{InvalidValue, Scalar, Value, time};
use bytes::Bytes;

/// Whether `CAST(from AS to)` is supported.
pub fn can_cast(from: Scalar, to: Scalar) -> bool {
    let to_text = matches!(to, Scalar::Text | Scalar::Ascii);
    if from == to {
        return true;
    }
    if from.is_numeric() {
        return to_text || to.is_numeric() && to != Scalar::Counter;
    }
    match from {
        Scalar::Ascii => to == Scalar::Text,
        Scalar::Boolean | Scalar::Inet | Scalar::Uuid | Scalar::Time => to_text,
        Scalar::Timeuuid => to_text || matches!(to, Scalar::Timestamp | Scalar::Date),
        Scalar::Timestamp => {
            to_text || matches!(to, Scalar::Date | Scalar::Bigint | Scalar::Varint)
        }
        Scalar::Date => to_text || to == Scalar::Timestamp,
        _ => false,
    }
}

/// `CAST(value AS to)`. The empty value stays empty.
pub fn cast(from: Scalar, to: Scalar, wire: &[u8]) -> Result<Bytes, InvalidValue> {
    if !can_cast(from, to) {
        return Err(InvalidValue(format!("{from} cannot be cast to {to}")));
    }
    let Some(value) = Value::decode(from, wire)? else {
        return Ok(Bytes::new());
    };
    if from == to {
        return Ok(Bytes::copy_from_slice(wire));
    }
    if matches!(to, Scalar::Text | Scalar::Ascii) {
        return Ok(format_java(&value, 'T').into());
    }
    let cast = match &value {
        Value::Timeuuid(uuid) => timestamp_or_date(time::millis_of_timeuuid(*uuid), to)?,
        Value::Timestamp(millis) if to.is_numeric() => cast_number(&Value::Bigint(*millis), to)?,
        Value::Timestamp(millis) => timestamp_or_date(*millis, to)?,
        // Cannot overflow: 2^32 days in milliseconds fit in 64 bits.
        Value::Date(date) => Value::Timestamp(time::days_of_date(*date) * time::MILLIS_PER_DAY),
        number => cast_number(number, to)?,
    };
    Ok(cast.encode())
}

fn timestamp_or_date(millis: i64, to: Scalar) -> Result<Value, InvalidValue> {
    if to == Scalar::Timestamp {
        return Ok(Value::Timestamp(millis));
    }
    time::date_of_days(millis.div_euclid(time::MILLIS_PER_DAY))
        .map(Value::Date)
        .ok_or_else(|| InvalidValue(format!("the timestamp {millis} is out of range for a date")))
}

fn cast_number(value: &Value, to: Scalar) -> Result<Value, InvalidValue> {
    Ok(match to {
        Scalar::Float => Value::Float(to_f32(value)),
        Scalar::Double => Value::Double(to_f64(value)),
        Scalar::Decimal => to_decimal(value)?.into(),
        Scalar::Varint => Value::Varint(to_i64(value).into()),
        narrow => match value {
            // As in Java, a float first saturates to 32 bits and is then truncated to the target.
            Value::Float(number) if narrow != Scalar::Bigint => {
                wrapped(narrow, (*number as i32).into())
            }
            Value::Double(number) if narrow != Scalar::Bigint => {
                wrapped(narrow, (*number as i32).into())
            }
            other => wrapped(narrow, to_i64(other)),
        },
    })
}

/// Converts to `i64`, rounding toward zero. Floats saturate; wider numbers lose their high bits.
fn to_i64(value: &Value) -> i64 {
    match value {
        Value::Float(number) => *number as i64,
        Value::Double(number) => *number as i64,
        Value::Varint(number) => low_i64(number),
        Value::Decimal { scale, unscaled } => Decimal {
            scale: *scale,
            unscaled: unscaled.clone(),
        }
        .to_i64_wrapping(),
        integer => integer.as_integer().unwrap_or(0),
    }
}

/// Formats a varint or decimal as text, so that parsing it as either float type rounds correctly.
fn float_text(value: &Value) -> Option<String> {
    match value {
        Value::Varint(number) => Some(Decimal::from(number.clone()).float_text()),
        Value::Decimal { scale, unscaled } => Some(
            Decimal {
                scale: *scale,
                unscaled: unscaled.clone(),
            }
            .float_text(),
        ),
        _ => None,
    }
}

fn to_f64(value: &Value) -> f64 {
    match value {
        Value::Float(number) => (*number).into(),
        Value::Double(number) => *number,
        other => match float_text(other) {
            Some(text) => text.parse().unwrap_or(f64::NAN),
            None => other.as_integer().unwrap_or(0) as f64,
        },
    }
}

fn to_f32(value: &Value) -> f32 {
    match value {
        Value::Float(number) => *number,
        Value::Double(number) => *number as f32,
        other => match float_text(other) {
            Some(text) => text.parse().unwrap_or(f32::NAN),
            None => other.as_integer().unwrap_or(0) as f32,
        },
    }
}

/// Converts to a decimal. A float uses its shortest representation: the float 5.2 becomes the
/// decimal 5.2.
fn to_decimal(value: &Value) -> Result<Decimal, InvalidValue> {
    let shortest = match value {
        Value::Float(number) => Shortest::from(*number),
        Value::Double(number) => Shortest::from(*number),
        Value::Varint(number) => return Ok(number.clone().into()),
        integer => {
            let number = integer.as_integer().unwrap_or(0);
            return Ok(num_bigint::BigInt::from(number).into());
        }
    };
    Decimal::parse(&shortest.with_point()).ok_or_else(|| {
        InvalidValue(format!(
            "{} cannot be converted into a decimal",
            shortest.with_point()
        ))
    })
}

#[cfg(test)]
mod tests;
