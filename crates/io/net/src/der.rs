//! Reads the few DER elements of certificates and revocation lists that rustls does not report.

use crate::error::SECONDS_OF_DAY;
use std::time::Duration;

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
pub(crate) const SEQUENCE: u8 = 0x30;

/// Removes the first element from `der` and returns its contents, if it has the tag `expected_tag`.
pub(crate) fn take<'a>(der: &mut &'a [u8], expected_tag: u8) -> Option<&'a [u8]> {
    let input: &'a [u8] = der;
    let (&[tag, short_length], rest) = input.split_first_chunk::<2>()?;
    let (length, rest) = match short_length {
        0..=0x7f => (usize::from(short_length), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(short_length - 0x80))?;
            let length = digits
                .iter()
                .fold(0_usize, |length, digit| length * 256 + usize::from(*digit));
            (length, rest)
        }
        _ => return None,
    };
    if tag != expected_tag {
        return None;
    }
    let (contents, rest) = rest.split_at_checked(length)?;
    *der = rest;
    Some(contents)
}

/// Removes a time of the form `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ`, and returns the time since 1970.
pub(crate) fn take_time(der: &mut &[u8]) -> Option<Duration> {
    let text = take(der, UTC_TIME).or_else(|| take(der, GENERALIZED_TIME))?;
    let pairs = text.strip_suffix(b"Z")?.chunks(2);
    let numbers: Vec<u64> = pairs
        .map(|pair| str::from_utf8(pair).ok()?.parse().ok())
        .collect::<Option<_>>()?;
    let (year, &[month, day, hour, minute, second]) = numbers.split_last_chunk::<5>()?;
    let year = match *year {
        [year @ 0..50] => 2000 + year,
        [year] => 1900 + year,
        [century, year] => century * 100 + year,
        _ => return None,
    };
    let leap_days = |year: u64| {
        u64::from(year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400)))
    };
    let months = [31, 28 + leap_days(year), 31, 30, 31, 30, 31, 31, 30, 31, 30];
    let days = (1970..year).map(|year| 365 + leap_days(year)).sum::<u64>()
        + months
            .get(..month.checked_sub(1)? as usize)?
            .iter()
            .sum::<u64>()
        + day.checked_sub(1)?;
    Some(Duration::from_secs(
        days * SECONDS_OF_DAY + hour * 3_600 + minute * 60 + second,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(tag: u8, text: &str) -> Option<u64> {
        let der = [&[tag, text.len() as u8][..], text.as_bytes()].concat();
        take_time(&mut der.as_slice()).map(|time| time.as_secs())
    }

    #[test]
    fn both_forms_of_a_time_are_read() {
        assert_eq!(seconds(UTC_TIME, "700101000000Z"), Some(0));
        assert_eq!(seconds(UTC_TIME, "240301010203Z"), Some(1_709_254_923));
        assert_eq!(
            seconds(GENERALIZED_TIME, "21001231235959Z"),
            Some(4_133_980_799)
        );
        for text in ["", "Z", "241301000000Z", "240100000000Z", "240101000000"] {
            assert_eq!(seconds(UTC_TIME, text), None, "{text}");
        }
    }

    #[test]
    fn truncated_element_is_rejected() {
        let der = [&[SEQUENCE, 0x82, 1, 0][..], &[7; 256]].concat();
        assert_eq!(take(&mut der.as_slice(), SEQUENCE), Some(&[7; 256][..]));
        for length in 0..der.len() {
            assert_eq!(take(&mut &der[..length], SEQUENCE), None);
        }
    }
}
