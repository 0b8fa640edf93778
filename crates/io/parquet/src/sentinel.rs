//! Recognizes the extreme numbers that some programs write for dates and timestamps that are not points in time.

use crate::checksum::CREATOR;
use quorate_value::Value;

/// The program that wrote a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Creator {
    Quorate,
    DuckDb,
    /// Another program, which may have received its values from DuckDB.
    Other,
}

impl Creator {
    pub(crate) fn of(created_by: &[u8]) -> Self {
        if created_by.starts_with(CREATOR.as_bytes()) {
            Self::Quorate
        } else if created_by.starts_with(b"DuckDB") {
            Self::DuckDb
        } else {
            Self::Other
        }
    }

    /// Returns the name of a date that is a sentinel.
    pub(crate) fn date_sentinel(self, days: i32) -> Option<Value> {
        (self != Self::Quorate && days.checked_abs() == Some(i32::MAX)).then(|| infinity(days < 0))
    }

    /// Returns the name of a timestamp that is a sentinel.
    pub(crate) fn timestamp_sentinel(self, count: i64, unit_nanos: i64) -> Option<Value> {
        match (count.checked_abs(), self, unit_nanos) {
            // The greatest number of milliseconds is a valid timestamp in CQL, and that of nanoseconds in pandas.
            (Some(i64::MAX), Self::DuckDb, _) | (Some(i64::MAX), _, 1_000) => {
                Some(infinity(count < 0))
            }
            (None, _, 1 | 1_000) => Some(Value::Text("NaT".to_owned())),
            _ => None,
        }
    }
}

fn infinity(is_negative: bool) -> Value {
    Value::Text(if is_negative { "-infinity" } else { "infinity" }.to_owned())
}
