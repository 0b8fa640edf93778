//! Conversions of `timestamp`, `date`, `time` and `duration`.
//!
//! Each Rust type supplies two functions, to and from a number: milliseconds since 1970, days since 1970, or
//! nanoseconds since midnight. A timestamp is rounded down to a millisecond.

use super::{FromValue, ToValue, Value, cannot_bind, type_error};
use quorate_value::{CqlType, Scalar, Value as ScalarValue};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The encoding of 1970-01-01.
const EPOCH_DAY: i64 = 1 << 31;
const NANOS_PER_MILLI: i128 = 1_000_000;
const NANOS_PER_DAY: i64 = 86_400_000_000_000;
const OUT_OF_RANGE: &str = "the value is out of range";

fn write<T>(number: Option<i64>, scalar: Scalar, cql_type: &CqlType) -> Result<Value, String> {
    if *cql_type != scalar {
        return Err(cannot_bind::<T>(cql_type));
    }
    number
        .and_then(|number| match scalar {
            Scalar::Date => Some(ScalarValue::Date((number + EPOCH_DAY).try_into().ok()?).into()),
            Scalar::Time if number >= NANOS_PER_DAY => None,
            _ => Some(Value::Integer(number)),
        })
        .ok_or_else(|| format!("{}: {OUT_OF_RANGE}", cannot_bind::<T>(cql_type)))
}

fn read(value: &Value, scalar: Scalar, cql_type: &CqlType) -> Result<i64, String> {
    if *cql_type == scalar {
        if let Value::Integer(number) = value {
            return Ok(*number);
        }
        if let Ok(ScalarValue::Date(day)) = ScalarValue::from_value(value, cql_type) {
            return Ok(i64::from(day) - EPOCH_DAY);
        }
    }
    type_error(&format!("a {}", CqlType::from(scalar)), value, cql_type)
}

fn check_temporal(cql_type: &CqlType, scalar: Scalar) -> Result<(), String> {
    if *cql_type == scalar {
        return Ok(());
    }
    Err(format!("expected a {}", CqlType::from(scalar)))
}

fn millis(nanos: i128) -> Option<i64> {
    nanos.div_euclid(NANOS_PER_MILLI).try_into().ok()
}

macro_rules! temporal {
    ($rust:ty, $scalar:ident, $to_number:expr, $from_number:expr) => {
        impl ToValue for $rust {
            fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
                let to_number: fn(Self) -> Option<i64> = $to_number;
                write::<Self>(to_number(*self), Scalar::$scalar, cql_type)
            }
        }

        impl FromValue for $rust {
            fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
                check_temporal(cql_type, Scalar::$scalar)
            }

            fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
                let from_number: fn(i64) -> Option<Self> = $from_number;
                from_number(read(value, Scalar::$scalar, cql_type)?)
                    .ok_or_else(|| OUT_OF_RANGE.to_owned())
            }
        }
    };
}

temporal!(
    SystemTime,
    Timestamp,
    |time| match time.duration_since(UNIX_EPOCH) {
        Ok(after) => millis(after.as_nanos() as i128),
        Err(before) => millis(-(before.duration().as_nanos() as i128)),
    },
    |millis| {
        let distance = Duration::from_millis(millis.unsigned_abs());
        if millis < 0 {
            UNIX_EPOCH.checked_sub(distance)
        } else {
            UNIX_EPOCH.checked_add(distance)
        }
    }
);

#[cfg(feature = "chrono")]
const _: () = {
    use chrono::{DateTime, NaiveDate, NaiveTime, TimeDelta, Utc};
    const EPOCH: NaiveDate = DateTime::UNIX_EPOCH.naive_utc().date();
    temporal!(
        DateTime<Utc>,
        Timestamp,
        |time| Some(time.timestamp_millis()),
        DateTime::from_timestamp_millis
    );
    temporal!(
        NaiveDate,
        Date,
        |date| Some((date - EPOCH).num_days()),
        |days| EPOCH.checked_add_signed(TimeDelta::try_days(days)?)
    );
    temporal!(
        NaiveTime,
        Time,
        |time| (time - NaiveTime::MIN).num_nanoseconds(),
        |nanos| (0..NANOS_PER_DAY)
            .contains(&nanos)
            .then(|| NaiveTime::MIN + TimeDelta::nanoseconds(nanos))
    );
};

#[cfg(feature = "time")]
const _: () = {
    use time::{Date, Duration, OffsetDateTime, Time};
    const EPOCH: Date = OffsetDateTime::UNIX_EPOCH.date();
    temporal!(
        OffsetDateTime,
        Timestamp,
        |time| millis(time.unix_timestamp_nanos()),
        |millis| OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * NANOS_PER_MILLI)
            .ok()
    );
    temporal!(
        Date,
        Date,
        |date| Some((date - EPOCH).whole_days()),
        |days| EPOCH.checked_add(Duration::days(days))
    );
    temporal!(
        Time,
        Time,
        |time| (time - Time::MIDNIGHT).whole_nanoseconds().try_into().ok(),
        |nanos| (0..NANOS_PER_DAY)
            .contains(&nanos)
            .then(|| Time::MIDNIGHT + Duration::nanoseconds(nanos))
    );
};

/// Converts the types of one major version of jiff.
#[cfg(any(feature = "jiff", feature = "jiff-1"))]
macro_rules! jiff_types {
    ($jiff:ident) => {
        const _: () = {
            use $jiff::civil::{Date, Time};
            use $jiff::{SignedDuration, Timestamp};
            const EPOCH: Date = Date::constant(1970, 1, 1);
            temporal!(
                Timestamp,
                Timestamp,
                |time| millis(time.as_nanosecond()),
                |millis| Timestamp::from_millisecond(millis).ok()
            );
            temporal!(
                Date,
                Date,
                |date| Some(date.duration_since(EPOCH).as_hours() / 24),
                |days| EPOCH
                    .checked_add(SignedDuration::from_hours(days * 24))
                    .ok()
            );
            temporal!(
                Time,
                Time,
                |time| time.duration_since(Time::MIN).as_nanos().try_into().ok(),
                |nanos| Time::MIN
                    .checked_add(SignedDuration::from_nanos(nanos))
                    .ok()
            );
        };
    };
}

#[cfg(feature = "jiff")]
jiff_types!(jiff02);
#[cfg(feature = "jiff-1")]
jiff_types!(jiff);

/// A CQL `duration`. Its parts cannot be converted into one another, and must not have different signs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct CqlDuration {
    /// Calendar months.
    pub months: i32,
    /// Calendar days.
    pub days: i32,
    /// Nanoseconds.
    pub nanoseconds: i64,
}

impl CqlDuration {
    /// Creates a duration from its parts.
    pub const fn new(months: i32, days: i32, nanoseconds: i64) -> Self {
        Self {
            months,
            days,
            nanoseconds,
        }
    }
}

impl ToValue for CqlDuration {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        if *cql_type != Scalar::Duration {
            return Err(cannot_bind::<Self>(cql_type));
        }
        let duration = quorate_value::Duration {
            months: self.months,
            days: self.days,
            nanos: self.nanoseconds,
        };
        Ok(ScalarValue::Duration(duration).into())
    }
}

impl FromValue for CqlDuration {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_temporal(cql_type, Scalar::Duration)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match ScalarValue::from_value(value, cql_type) {
            Ok(ScalarValue::Duration(duration)) => {
                Ok(Self::new(duration.months, duration.days, duration.nanos))
            }
            _ => type_error("a duration", value, cql_type),
        }
    }
}

impl ToValue for Duration {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        if *cql_type != Scalar::Duration {
            return Err(cannot_bind::<Self>(cql_type));
        }
        let nanos = self.as_nanos().try_into().map_err(|_| OUT_OF_RANGE)?;
        CqlDuration::new(0, 0, nanos).to_cql_value(cql_type)
    }
}

impl FromValue for Duration {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_temporal(cql_type, Scalar::Duration)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match ScalarValue::from_value(value, cql_type) {
            Ok(ScalarValue::Duration(duration)) => duration
                .elapsed()
                .ok_or_else(|| "the duration is negative or has no fixed length".to_owned()),
            _ => type_error("a duration", value, cql_type),
        }
    }
}
