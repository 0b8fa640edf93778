//! Reads dates, times and timestamps: in DATETIMEFORMAT, in CQL's notation, or in another common
//! notation that is unambiguous. A timestamp without a zone is in UTC.

use super::{Hint, Warning, cql};
use crate::copy::options::SPREADSHEET_FORMAT;
use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::TimeZone;
use quorate_client::Value;
use quorate_value::Scalar;
use std::ops::RangeInclusive;

/// CQL's numbers for the dates from the year 0 to 9999. 1970-01-01 is 2^31.
const CQL_DAY_NUMBERS: RangeInclusive<i64> = (1 << 31) - 719_528..=(1 << 31) + 2_932_896;

/// Milliseconds from 1973 to 2286. Other numbers are probably in another unit.
const PLAUSIBLE_MILLIS: RangeInclusive<u64> = 100_000_000_000..=9_999_999_999_999;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

const FORMAT_HINT: Hint = "Write dates as YYYY-MM-DD, or specify a matching format, for example \
    DATETIMEFORMAT = '%d/%m/%y %H:%M'.";

const ORDER_HINT: Hint = "The order of day and month is ambiguous. Specify \
    DATETIMEFORMAT = '%d/%m/%Y' or DATETIMEFORMAT = '%m/%d/%Y'.";

const NUMBER_HINT: Hint = "For the day numbers of a spreadsheet, specify DATETIMEFORMAT = 'excel'. \
    For seconds since 1970, specify DATETIMEFORMAT = '%s'.";

const IMPLAUSIBLE_MILLIS: Warning = "is read as milliseconds since 1970, which is probably not \
    intended. Specify DATETIMEFORMAT = 'excel' for the day numbers of a spreadsheet, '%s' for \
    seconds since 1970, or a format such as '%Y%m%d'.";

const IMPLAUSIBLE_NANOS: Warning = "is read as nanoseconds since midnight, which is probably not \
    intended. Write times as HH:MM:SS.";

/// The order of day and month in a date that ends with the year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    DayFirst,
    MonthFirst,
}

/// The notation of dates in a file.
#[derive(Debug, Clone)]
pub(super) struct Dates {
    /// DATETIMEFORMAT.
    format: Option<String>,
    order: Option<Order>,
    /// Whether years before 1000 lack their leading zeros, as in the exports of cqlsh.
    has_short_years: bool,
}

impl Dates {
    /// The order of day and month in `format` also applies to values that do not match the whole
    /// format, such as dates when the format has a time.
    pub(super) fn new(format: Option<String>, has_short_years: bool) -> Self {
        let order = format.as_deref().and_then(|format| {
            let find = |specifiers: &[&str]| {
                specifiers
                    .iter()
                    .find_map(|specifier| format.find(specifier))
            };
            let (day, month) = (find(&["%d", "%-d", "%e"])?, find(&["%m", "%-m"])?);
            let ends_with_year = find(&["%Y", "%y"])? > day.max(month);
            ends_with_year.then_some(if day < month {
                Order::DayFirst
            } else {
                Order::MonthFirst
            })
        });
        Self {
            format,
            order,
            has_short_years,
        }
    }

    /// Detects the order of day and month from sample values with a number above 12, and returns
    /// a note about it.
    pub(super) fn detect_order(&mut self, texts: &[&str]) -> Option<&'static str> {
        if self.format.is_some() {
            return None;
        }
        let mut orders = texts.iter().filter_map(|text| {
            let [first, second, year] = date_parts(split_time(text).0)?;
            match (
                first.parse::<u8>().ok()?,
                second.parse::<u8>().ok()?,
                year.len(),
            ) {
                (13..=31, 1..=12, 4) => Some(Order::DayFirst),
                (1..=12, 13..=31, 4) => Some(Order::MonthFirst),
                _ => None,
            }
        });
        let order = orders.next()?;
        self.order = orders.all(|other| other == order).then_some(order);
        Some(match self.order? {
            Order::DayFirst => "Detected dates with the day before the month.",
            Order::MonthFirst => "Detected dates with the month before the day.",
        })
    }

    pub(super) fn timestamp(
        &self,
        text: &str,
        warning: &mut Option<Warning>,
    ) -> Result<Value, Hint> {
        if let Some(millis) = self
            .parse_formatted(text)
            .and_then(|parts| millis_of(&parts))
        {
            return Ok(Value::Integer(millis));
        }
        if let Ok(millis) = text.parse::<i64>() {
            if millis != 0 && !PLAUSIBLE_MILLIS.contains(&millis.unsigned_abs()) {
                *warning = Some(IMPLAUSIBLE_MILLIS);
            }
            return Ok(Value::Integer(millis));
        }
        cql(Scalar::Timestamp, text).or_else(|_| {
            let (date, time) = split_time(text);
            let mut iso = self.iso_date(date)?;
            if !time.is_empty() {
                let (clock, zone) = iso_time(time).ok_or(FORMAT_HINT)?;
                iso = format!("{iso} {clock} {zone}");
            }
            cql(Scalar::Timestamp, iso.trim_end()).map_err(|_| FORMAT_HINT)
        })
    }

    pub(super) fn date(&self, text: &str) -> Result<Value, Hint> {
        let formatted = self.parse_formatted(text).and_then(|parts| {
            let of_timestamp = || {
                Some(
                    parts
                        .to_timestamp()
                        .ok()?
                        .to_zoned_datetime(TimeZone::UTC)
                        .date(),
                )
            };
            parts.to_date().ok().or_else(of_timestamp)
        });
        if let Some(date) = formatted {
            return cql(Scalar::Date, &date.to_string());
        }
        if let Ok(number) = text.parse::<i64>() {
            let iso = match number {
                _ if CQL_DAY_NUMBERS.contains(&number) => text.to_owned(),
                10_000_000..=99_999_999 => format!(
                    "{}-{:02}-{:02}",
                    number / 10_000,
                    number / 100 % 100,
                    number % 100
                ),
                _ => return Err(NUMBER_HINT),
            };
            return cql(Scalar::Date, &iso).map_err(|_| FORMAT_HINT);
        }
        cql(Scalar::Date, text).or_else(|_| {
            let (date, time) = split_time(text);
            let iso = self.iso_date(date)?;
            let is_midnight =
                |(clock, _): (String, &str)| clock.chars().all(|c| matches!(c, '0' | ':' | '.'));
            if !time.is_empty() && !iso_time(time).is_some_and(is_midnight) {
                return Err("A date column cannot store a time of day.");
            }
            cql(Scalar::Date, &iso).map_err(|_| FORMAT_HINT)
        })
    }

    /// Formats a timestamp in DATETIMEFORMAT, if there is one.
    pub(super) fn format(&self, millis: i64) -> Option<String> {
        let format = self.format.as_ref()?;
        let timestamp = Timestamp::from_millisecond(millis).ok()?;
        strtime::format(format, &timestamp.to_zoned_datetime(TimeZone::UTC)).ok()
    }

    fn parse_formatted(&self, text: &str) -> Option<BrokenDownTime> {
        let format = self.format.as_ref()?;
        if format.eq_ignore_ascii_case(SPREADSHEET_FORMAT) {
            // Excel counts a 29 February 1900, so numbers below 61 differ between programs.
            let days = text
                .replace(',', ".")
                .parse::<f64>()
                .ok()
                .filter(|days| *days >= 61.0)?;
            let millis = ((days - 25_569.0) * 86_400_000.0).round() as i64;
            let millis = Some(millis).filter(|millis| *millis < Timestamp::MAX.as_millisecond())?;
            let timestamp = Timestamp::from_millisecond(millis).ok()?;
            return Some(BrokenDownTime::from(
                &timestamp.to_zoned_datetime(TimeZone::UTC),
            ));
        }
        // %Y accepts "24" as the year 24, which is never the intention.
        let parts = strtime::parse(format, text).ok()?;
        let is_short_year = parts
            .year()
            .is_some_and(|year| (0..100).contains(&year) && !text.contains(&format!("{year:04}")));
        (!is_short_year).then_some(parts)
    }

    /// Converts a date with a four-digit year to `YYYY-MM-DD`.
    fn iso_date(&self, text: &str) -> Result<String, Hint> {
        if text
            .trim_start_matches(['+', '-'])
            .eq_ignore_ascii_case("infinity")
        {
            return Err(
                "CQL has no infinite dates. Replace them with null or a date such as 9999-12-31.",
            );
        }
        if text.replace(',', ".").parse::<f64>().is_ok() {
            return Err(NUMBER_HINT);
        }
        let [first, second, third] = date_parts(text).ok_or(FORMAT_HINT)?;
        let is_year = |part: &str| part.len() == 4 && part.parse::<u16>().is_ok();
        let is_short_year = self.has_short_years
            && self.format.is_none()
            && third.len() == 2
            && text == [first, second, third].join("-")
            && first.parse::<u16>().is_ok();
        let (year, month, day) = if is_year(first) || is_short_year {
            (first, second, third)
        } else if !is_year(third) {
            return Err(FORMAT_HINT);
        } else if month_named(first).is_some() {
            (third, first, second)
        } else if month_named(second).is_some() {
            (third, second, first)
        } else {
            // Locales that separate with points put the day first.
            let implied = (text.contains('.') || first == second).then_some(Order::DayFirst);
            match self.order.or(implied).ok_or(ORDER_HINT)? {
                Order::DayFirst => (third, second, first),
                Order::MonthFirst => (third, first, second),
            }
        };
        let month = month_named(month)
            .or_else(|| month.parse().ok())
            .ok_or(FORMAT_HINT)?;
        let day: u8 = day.parse().map_err(|_| FORMAT_HINT)?;
        Ok(format!("{year:0>4}-{month:02}-{day:02}"))
    }
}

/// Reads a time of day.
pub(super) fn time(text: &str, warning: &mut Option<Warning>) -> Result<Value, Hint> {
    if text
        .parse::<u64>()
        .is_ok_and(|nanos| (1..1_000_000_000).contains(&nanos))
    {
        *warning = Some(IMPLAUSIBLE_NANOS);
    }
    let value = cql(Scalar::Time, text).ok().or_else(|| {
        let (clock, _) = iso_time(text).filter(|(_, zone)| zone.is_empty())?;
        cql(Scalar::Time, &clock).ok()
    });
    value.ok_or("Write times as HH:MM:SS, without a zone.")
}

fn millis_of(parts: &BrokenDownTime) -> Option<i64> {
    let timestamp = parts.to_timestamp().ok().or_else(|| {
        let midnight = || Some(parts.to_date().ok()?.at(0, 0, 0, 0));
        let local = parts.to_datetime().ok().or_else(midnight)?;
        Some(local.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp())
    })?;
    Some(timestamp.as_millisecond())
}

/// Splits text into a date and a time, which may be empty.
fn split_time(text: &str) -> (&str, &str) {
    let Some((before, _)) = text.split_once(':') else {
        return (text, "");
    };
    let (date, time) = text.split_at(before.trim_end_matches(|c: char| c.is_ascii_digit()).len());
    (date.trim_end_matches([' ', ',', 'T']), time)
}

fn date_parts(text: &str) -> Option<[&str; 3]> {
    let parts = text
        .split(['-', '/', '.', ',', ' '])
        .filter(|part| !part.is_empty());
    let parts: Vec<&str> = parts.take(4).collect();
    parts.try_into().ok().filter(|_| !text.starts_with('-'))
}

/// Returns the number of an English month name or its abbreviation.
fn month_named(name: &str) -> Option<usize> {
    let name = name.to_ascii_lowercase();
    let index = MONTHS
        .iter()
        .position(|month| name.len() >= 3 && month.starts_with(&name))?;
    Some(index + 1)
}

/// Converts a time such as `9:30 PM` to `HH:MM:SS`, and returns the zone that follows it.
fn iso_time(text: &str) -> Option<(String, &str)> {
    let end = text.find(|c: char| !matches!(c, '0'..='9' | ':' | '.'));
    let (clock, suffix) = text.split_at(end.unwrap_or(text.len()));
    let (hour, rest) = clock.split_once(':')?;
    let mut hour: u8 = hour.parse().ok()?;
    let mut zone = suffix.trim_start();
    if let Some((meridiem, after)) = zone.split_at_checked(2)
        && let Some(half) = ["am", "pm"]
            .iter()
            .position(|name| name.eq_ignore_ascii_case(meridiem))
    {
        hour = (1..=12)
            .contains(&hour)
            .then(|| hour % 12 + 12 * half as u8)?;
        zone = after.trim_start();
    }
    let seconds = if rest.contains(':') { "" } else { ":00" };
    Some((format!("{hour:02}:{rest}{seconds}"), zone))
}
