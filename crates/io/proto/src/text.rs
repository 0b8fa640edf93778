//! Formats the typed values of the gRPC API as CQL literals, without quotes.
//!
//! Fields are not checked here. An invalid date or time gives a text that CQL's parser refuses.

use crate::v1::{Date, Duration, Time};
use std::fmt;

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { year, month, day } = *self;
        if (0..=9_999).contains(&year) {
            write!(f, "{year:04}-{month:02}-{day:02}")
        } else {
            write!(f, "{year:+05}-{month:02}-{day:02}")
        }
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:02}:{:02}:{:02}.{:09}",
            self.hour, self.minute, self.second, self.nanosecond
        )
    }
}

/// A literal has only one sign, so this is correct only if no two parts have different signs.
impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_negative = self.months < 0 || self.days < 0 || self.nanoseconds < 0;
        write!(
            f,
            "{}{}mo{}d{}ns",
            if is_negative { "-" } else { "" },
            self.months.unsigned_abs(),
            self.days.unsigned_abs(),
            self.nanoseconds.unsigned_abs()
        )
    }
}
