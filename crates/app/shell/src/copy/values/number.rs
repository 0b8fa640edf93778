//! Reads numbers with decimal and thousands separators, and reads integers that a
//! spreadsheet wrote as `12.0` or `1.2E+03`.

use super::{Hint, cql};
use crate::copy::separators::{POINT_HINT, Separators, is_digits, is_grouped, unsigned};
use quorate_client::Value;
use quorate_value::Scalar;

const RANGE_HINT: Hint = "The number is out of range.";

/// Reads a number of a numeric type.
pub(super) fn read(
    scalar: Scalar,
    text: &str,
    separators: Option<Separators>,
) -> Result<Value, Hint> {
    let plain = separators.unwrap_or(Separators::CQL).remove(text)?;
    let value = match scalar {
        Scalar::Decimal => cql(scalar, &plain),
        Scalar::Float | Scalar::Double => {
            let overflows = match scalar {
                Scalar::Float => plain.parse().is_ok_and(f32::is_infinite),
                _ => plain.parse().is_ok_and(f64::is_infinite),
            };
            if overflows && plain.contains(|c: char| c.is_ascii_digit()) {
                return Err(RANGE_HINT);
            }
            cql(scalar, &plain)
        }
        _ if is_digits(unsigned(&plain)) => integer(scalar, &plain),
        _ if separators.is_none() && is_grouped(&plain, '.') => Err(POINT_HINT),
        _ => whole_number(&plain).and_then(|digits| integer(scalar, &digits)),
    };
    value.map_err(|hint| match hint {
        "" if text.contains(',')
            && text
                .chars()
                .all(|c| c.is_ascii_digit() || ",.+-eE ".contains(c)) =>
        {
            "Specify DECIMALSEP = ',' if the comma is a decimal separator, or THOUSANDSSEP = ',' \
             if it separates thousands."
        }
        "" if text.contains(char::is_numeric) => {
            "A number consists of a leading sign, the digits 0 to 9 and separators (DECIMALSEP, \
             THOUSANDSSEP), without a unit or other text."
        }
        other => other,
    })
}

fn integer(scalar: Scalar, text: &str) -> Result<Value, Hint> {
    let value = match scalar {
        Scalar::Bigint => text.parse().ok().map(Value::Integer),
        Scalar::Int => text.parse::<i32>().ok().map(Value::from),
        Scalar::Smallint => text.parse::<i16>().ok().map(Value::from),
        Scalar::Tinyint => text.parse::<i8>().ok().map(Value::from),
        _ => cql(scalar, text).ok(),
    };
    value.ok_or(RANGE_HINT)
}

/// Converts a number with a fraction or an exponent to the digits of the same integer.
fn whole_number(text: &str) -> Result<String, Hint> {
    // Spreadsheets round numbers of 12 digits or more to a short mantissa, and a double holds 15.
    const PADDED_DIGITS_MAX: usize = 11;
    const EXACT_DIGITS_MAX: usize = 15;
    const ROUNDED: Hint = "A number of this size in floating-point notation may have lost digits. \
        Export the column as integers or text.";
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: i16 = exponent.parse().map_err(|_| "")?;
    let (whole, fraction) = unsigned(mantissa)
        .split_once('.')
        .unwrap_or((unsigned(mantissa), ""));
    let mut digits = format!("{whole}{fraction}");
    if !is_digits(&digits) {
        return Err("");
    }
    let shift = isize::from(exponent) - fraction.len() as isize;
    if shift > 0 {
        if digits.len() + shift.unsigned_abs() > PADDED_DIGITS_MAX {
            return Err(ROUNDED);
        }
        digits.push_str(&"0".repeat(shift.unsigned_abs()));
    } else {
        let dropped = digits.split_off(digits.len().saturating_sub(shift.unsigned_abs()));
        if dropped.bytes().any(|digit| digit != b'0') {
            return Err("The number is not an integer.");
        }
    }
    if digits.len() > EXACT_DIGITS_MAX {
        return Err(ROUNDED);
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    Ok(format!("{sign}0{digits}"))
}
