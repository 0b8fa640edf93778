//! The function `floor(value, duration, start)`: rounds a timestamp, date or time down to a whole
//! number of durations after the start.

use crate::{Duration, InvalidValue, Scalar, Value, time};
use bytes::Bytes;

fn invalid<T>(message: impl Into<String>) -> Result<T, InvalidValue> {
    Err(InvalidValue(message.into()))
}

/// Returns the floor of a timestamp, date or time, in wire bytes. Steps are counted from `start`,
/// or from 1970 if there is none; for a time, always from midnight. The empty value stays empty.
pub fn floor(
    cql_type: Scalar,
    wire: &[u8],
    duration: &[u8],
    start: Option<&[u8]>,
) -> Result<Bytes, InvalidValue> {
    let step = Duration::from_wire(duration)?;
    let start = match start {
        Some(start) => Value::decode(cql_type, start)?,
        None => None,
    };
    Ok(match (Value::decode(cql_type, wire)?, start) {
        (Some(Value::Timestamp(millis)), start) => {
            if step.nanos % 1_000_000 != 0 {
                return invalid(format!(
                    "The floor cannot be computed for the {step} duration as precision is below 1 millisecond"
                ));
            }
            let start = match start {
                Some(Value::Timestamp(start)) => start,
                _ => 0,
            };
            Value::Timestamp(floor_millis(millis, step, start)?).encode()
        }
        (Some(Value::Date(date)), start) => {
            if step.nanos % time::NANOS_PER_DAY != 0 {
                return invalid(format!(
                    "The floor on date values cannot be computed for the {step} duration as precision is below 1 day"
                ));
            }
            let millis_of = |date| time::days_of_date(date) * time::MILLIS_PER_DAY;
            let start = match start {
                Some(Value::Date(start)) => millis_of(start),
                _ => 0,
            };
            let floor = floor_millis(millis_of(date), step, start)?;
            let date = time::date_of_days(floor.div_euclid(time::MILLIS_PER_DAY));
            Value::Date(date.unwrap_or_default()).encode()
        }
        (Some(Value::Time(nanos)), _) => {
            check_direction(step)?;
            if step.months != 0 || step.days != 0 || step.nanos > time::NANOS_PER_DAY {
                return invalid(
                    "For time values, the floor can only be computed for durations smaller that a day",
                );
            }
            Value::Time(nanos - nanos % step.nanos.max(1)).encode()
        }
        _ => Bytes::new(),
    })
}

fn check_direction(step: Duration) -> Result<(), InvalidValue> {
    if step.months < 0 || step.days < 0 || step.nanos < 0 {
        return invalid("Negative durations are not supported by the floor function");
    }
    Ok(())
}

fn floor_millis(millis: i64, step: Duration, start: i64) -> Result<i64, InvalidValue> {
    if start > millis {
        return invalid("The floor function starting time is greater than the provided time");
    }
    check_direction(step)?;
    let (months, days) = (i64::from(step.months), i64::from(step.days));
    let step_millis = step.nanos / 1_000_000;
    let passed = i128::from(millis) - i128::from(start);
    // A lower bound on the length of a step: a month has at least 28 days.
    let least =
        i128::from(28 * months + days) * i128::from(time::MILLIS_PER_DAY) + i128::from(step_millis);
    if least == 0 {
        return Ok(millis);
    }
    let after = |steps: i64| {
        time::millis_plus(
            start,
            months.checked_mul(steps)?,
            days.checked_mul(steps)?,
            step_millis.checked_mul(steps)?,
        )
    };
    // Binary search for the largest number of steps that does not pass `millis`.
    let (mut low, mut high) = (
        0_i64,
        i64::try_from(passed / least)
            .unwrap_or(i64::MAX)
            .saturating_add(1),
    );
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if after(middle).is_some_and(|timestamp| timestamp <= millis) {
            low = middle;
        } else {
            high = middle;
        }
    }
    Ok(after(low).unwrap_or(start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::{format_text, parse_text};

    fn floored(cql_type: Scalar, value: &str, step: &str, start: &str) -> Result<String, String> {
        let wire = |cql_type: Scalar, text: &str| parse_text(&cql_type.into(), text).unwrap();
        let start = (!start.is_empty()).then(|| wire(cql_type, start));
        let floor = floor(
            cql_type,
            &wire(cql_type, value),
            &wire(Scalar::Duration, step),
            start.as_deref(),
        );
        let floor = floor.map_err(|error| error.to_string())?;
        Ok(format_text(&cql_type.into(), &floor))
    }

    #[test]
    fn steps_are_counted_from_the_start() {
        let timestamp = "2024-02-29 10:11:12.345Z";
        for (cql_type, value, step, start, expected) in [
            (
                Scalar::Timestamp,
                timestamp,
                "1h",
                "",
                "2024-02-29 10:00:00.000000+0000",
            ),
            (
                Scalar::Timestamp,
                timestamp,
                "1mo",
                "",
                "2024-02-01 00:00:00.000000+0000",
            ),
            (
                Scalar::Timestamp,
                timestamp,
                "1mo1d",
                "",
                "2024-02-20 00:00:00.000000+0000",
            ),
            (
                Scalar::Timestamp,
                timestamp,
                "3mo",
                "2023-11-30",
                "2024-02-29 00:00:00.000000+0000",
            ),
            (
                Scalar::Timestamp,
                timestamp,
                "15m",
                "2024-02-29 10:05:00Z",
                "2024-02-29 10:05:00.000000+0000",
            ),
            (Scalar::Date, "2024-02-29", "7d", "", "2024-02-29"),
            (Scalar::Date, "2024-02-29", "1y", "", "2024-01-01"),
            (Scalar::Time, "10:11:12.5", "15m", "", "10:00:00.000000000"),
        ] {
            let floor = floored(cql_type, value, step, start);
            assert_eq!(floor.as_deref(), Ok(expected), "{value} {step} {start}");
        }
    }

    #[test]
    fn floor_rejects_invalid_step_or_start() {
        for (cql_type, value, step, start, message) in [
            (
                Scalar::Timestamp,
                "2024-01-01",
                "1us",
                "",
                "The floor cannot be computed for the 1us duration as precision is below 1 millisecond",
            ),
            (
                Scalar::Date,
                "2024-01-01",
                "1h",
                "",
                "The floor on date values cannot be computed for the 1h duration as precision is below 1 day",
            ),
            (
                Scalar::Time,
                "10:00:00",
                "2d",
                "",
                "For time values, the floor can only be computed for durations smaller that a day",
            ),
            (
                Scalar::Timestamp,
                "2024-01-01",
                "1h",
                "2030-01-01",
                "The floor function starting time is greater than the provided time",
            ),
            (
                Scalar::Timestamp,
                "2024-01-01",
                "-1h",
                "",
                "Negative durations are not supported by the floor function",
            ),
        ] {
            assert_eq!(floored(cql_type, value, step, start).unwrap_err(), message);
        }
    }
}
