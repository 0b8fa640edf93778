//! Detects, removes and inserts the decimal and thousands separators of numbers.

use std::borrow::Cow;
use std::fmt;

/// The separators in numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Separators {
    pub(super) decimal: char,
    pub(super) thousands: Option<char>,
}

impl Separators {
    pub(super) const CQL: Self = Self::new('.', None);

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

    /// Converts a number to CQL's notation. The error is a hint for the user.
    pub(super) fn remove(self, text: &str) -> Result<Cow<'_, str>, &'static str> {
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

pub(super) const POINT_HINT: &str = "If the point separates thousands, specify THOUSANDSSEP = '.'.";

pub(super) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(super) fn unsigned(text: &str) -> &str {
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
