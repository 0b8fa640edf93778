//! Reads and writes numbers with decimal and thousands separators, and reads integers that a
//! spreadsheet wrote as `12.0` or `1.2E+03`.

use super::{Hint, cql};
use quorate_client::Value;
use quorate_value::Scalar;
use std::borrow::Cow;
use std::fmt;

/// The separators in numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Separators {
    pub(crate) decimal: char,
    pub(crate) thousands: Option<char>,
}

impl Separators {
    pub(crate) const CQL: Self = Self::new('.', None);

    const DETECTED: [Self; 6] = [
        Self::new(',', None),
        Self::new('.', Some(',')),
        Self::new(',', Some('.')),
        Self::new('.', Some(' ')),
        Self::new(',', Some(' ')),
        Self::new('.', Some('\'')),
    ];

    const fn new(decimal: char, thousands: Option<char>) -> Self {
        Self { decimal, thousands }
    }

    /// Detects separators from sample values. Returns `None` if CQL's notation fits, or if the
    /// notations that fit disagree, as they do for `1,234` alone.
    pub(super) fn detect(texts: &[&str]) -> Option<Self> {
        let number = |separators: Self, text: &str| {
            let has_stray_point = separators.decimal != '.'
                && separators.thousands != Some('.')
                && text.contains('.');
            let plain = separators.remove(text).ok().filter(|_| !has_stray_point)?;
            plain.parse::<f64>().ok().map(f64::to_bits)
        };
        let is_cql = |text: &str| number(Self::CQL, text).is_some();
        let is_local = |text: &str| {
            Self::DETECTED
                .iter()
                .any(|separators| number(*separators, text).is_some())
        };
        let numbers: Vec<&str> = texts
            .iter()
            .copied()
            .filter(|text| is_cql(text) || is_local(text))
            .collect();
        if numbers.iter().all(|text| is_cql(text)) {
            return None;
        }
        let mut fitting = Self::DETECTED.into_iter().filter_map(|separators| {
            let values: Option<Vec<u64>> = numbers
                .iter()
                .map(|text| number(separators, text))
                .collect();
            Some((separators, values?))
        });
        let (separators, values) = fitting.next()?;
        fitting
            .all(|(_, others)| others == values)
            .then_some(separators)
    }

    /// Converts a number to CQL's notation.
    fn remove(self, text: &str) -> Result<Cow<'_, str>, Hint> {
        if self == Self::CQL && text.is_ascii() {
            return Ok(Cow::Borrowed(text));
        }
        let mut text = text.replace('\u{2212}', "-");
        if let Some(separator) = self.thousands.filter(|separator| separator.is_whitespace()) {
            text = text.replace(char::is_whitespace, separator.encode_utf8(&mut [0; 4]));
        }
        let (whole, fraction) = match text.split_once(self.decimal) {
            Some((whole, fraction)) => (whole, Some(fraction)),
            None => (text.as_str(), None),
        };
        let mut plain = match self.thousands {
            Some(separator) if is_grouped(whole, separator) => whole.replace(separator, ""),
            Some(separator) if whole.contains(separator) => {
                return Err(
                    "The thousands separator is not followed by a group of three digits. \
                    Check THOUSANDSSEP and DECIMALSEP.",
                );
            }
            _ if is_grouped(whole, '.') => return Err(POINT_HINT),
            _ => whole.to_owned(),
        };
        if let Some(fraction) = fraction {
            plain.push('.');
            plain.push_str(fraction);
        }
        Ok(Cow::Owned(plain))
    }

    /// Converts a number from CQL's notation.
    pub(super) fn apply(self, text: &str) -> String {
        let (whole, fraction) = match text.split_once('.') {
            Some((whole, fraction)) => (whole, Some(fraction)),
            None => (text, None),
        };
        let digits = whole.trim_start_matches('-');
        let mut out = String::from(if digits.len() < whole.len() { "-" } else { "" });
        let thousands = self.thousands.filter(|_| is_digits(digits));
        for (index, digit) in digits.chars().enumerate() {
            if index > 0 && (digits.len() - index).is_multiple_of(3) {
                out.extend(thousands);
            }
            out.push(digit);
        }
        if let Some(fraction) = fraction {
            out.push(self.decimal);
            out.push_str(fraction);
        }
        out
    }
}

/// Formats the options that specify these separators.
impl fmt::Display for Separators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DECIMALSEP = '{}'", self.decimal)?;
        match self.thousands {
            Some('\'') => write!(f, " AND THOUSANDSSEP = ''''"),
            Some(separator) => write!(f, " AND THOUSANDSSEP = '{separator}'"),
            None => Ok(()),
        }
    }
}

const POINT_HINT: Hint = "If the point separates thousands, specify THOUSANDSSEP = '.'.";

const RANGE_HINT: Hint = "The number is out of range.";

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn unsigned(text: &str) -> &str {
    text.strip_prefix(['-', '+']).unwrap_or(text)
}

/// Returns whether the text is an integer with `separator` between its thousands. Inner groups of
/// two digits are valid in India.
pub(super) fn is_grouped(text: &str, separator: char) -> bool {
    let mut groups = unsigned(text).split(separator);
    let (Some(first), Some(last)) = (groups.next(), groups.next_back()) else {
        return false;
    };
    let has_digits =
        |group: &str, least: usize| is_digits(group) && (least..=3).contains(&group.len());
    has_digits(first, 1)
        && !first.starts_with('0')
        && has_digits(last, 3)
        && groups.all(|group| has_digits(group, 2))
}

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
