//! Time types: write timestamps, the query time used for expiry, monotonic time and deadlines. This module reads no
//! clock; callers pass the values in.

use std::fmt;
use std::time::Duration;

/// The timestamp of a write, in microseconds; the greater timestamp wins. Clients may choose any value except
/// `i64::MIN`, which means "no deletion".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteTimestamp(i64);

/// `i64::MIN` was given as a write timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Out of bound timestamp, must be in [{min}, {max}]", min = i64::MIN + 1, max = i64::MAX)]
pub struct TimestampOutOfBounds;

impl WriteTimestamp {
    /// The smallest valid timestamp.
    pub const MIN: Self = Self(i64::MIN + 1);
    /// The largest valid timestamp.
    pub const MAX: Self = Self(i64::MAX);

    /// Creates a timestamp from microseconds, rejecting `i64::MIN`.
    pub const fn new(micros: i64) -> Result<Self, TimestampOutOfBounds> {
        if micros == i64::MIN {
            Err(TimestampOutOfBounds)
        } else {
            Ok(Self(micros))
        }
    }

    /// Creates a timestamp from microseconds; `i64::MIN` becomes [`Self::MIN`].
    pub const fn saturating(micros: i64) -> Self {
        if micros == i64::MIN {
            Self::MIN
        } else {
            Self(micros)
        }
    }

    /// Microseconds.
    pub const fn micros(self) -> i64 {
        self.0
    }
}

impl fmt::Display for WriteTimestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The time, in seconds, at which a request evaluates expiry. It is sent to the replicas so that all use the same
/// value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NowInSeconds(pub u32);

/// Time since a node's start on its monotonic clock, in microseconds. Never compared between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Monotonic(pub u64);

impl Monotonic {
    /// Returns the instant `duration` later, saturating on overflow.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)),
        )
    }

    /// Time since `earlier`; zero when it is not earlier.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

/// The instant at which a request times out, on this node's monotonic clock. Messages between nodes carry the
/// remaining time instead of the instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(pub Monotonic);

impl Deadline {
    /// Returns the time remaining at `now`, or zero if the deadline has passed.
    pub const fn remaining(self, now: Monotonic) -> Duration {
        self.0.since(now)
    }

    /// Returns whether the deadline has passed at `now`.
    pub fn has_passed(self, now: Monotonic) -> bool {
        now >= self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_timestamp_rejects_i64_min() {
        assert_eq!(WriteTimestamp::new(i64::MIN), Err(TimestampOutOfBounds));
        assert_eq!(
            TimestampOutOfBounds.to_string(),
            "Out of bound timestamp, must be in [-9223372036854775807, 9223372036854775807]"
        );
        assert_eq!(WriteTimestamp::new(-5).map(WriteTimestamp::micros), Ok(-5));
    }

    #[test]
    fn passed_deadline_has_zero_remaining_time() {
        let deadline = Deadline(Monotonic(10).after(Duration::from_micros(5)));
        assert_eq!(deadline.remaining(Monotonic(12)), Duration::from_micros(3));
        assert_eq!(deadline.remaining(Monotonic(20)), Duration::ZERO);
        assert!(deadline.has_passed(Monotonic(15)));
    }
}
