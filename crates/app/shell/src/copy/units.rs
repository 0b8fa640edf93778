//! Converts the integers of a Parquet file whose unit is in the metadata of Arrow or pandas.

use quorate_parquet::Unit;
use quorate_value::{Duration, Scalar, Value};

const NANOS_PER_MILLI: i128 = 1_000_000;
const NANOS_PER_DAY: i64 = 86_400_000_000_000;
const OUT_OF_RANGE: &str = "the time or duration is out of range";

/// Returns the value of `count` units for a column of the type `target`.
pub(super) fn convert(
    count: i64,
    unit: Unit,
    target: Option<Scalar>,
) -> Result<Value, &'static str> {
    let is_number = target.is_some_and(|scalar| scalar.is_numeric() || scalar == Scalar::Counter);
    let is_date = matches!(target, Some(Scalar::Date | Scalar::Timestamp));
    let year = |per_year| i128::from(count.div_euclid(per_year)) + 1970;
    Ok(match unit {
        Unit::Duration { .. } | Unit::Time { .. } if is_number => Value::Bigint(count),
        Unit::Duration { nanos } | Unit::Time { nanos } => {
            let nanos = count.checked_mul(nanos).ok_or(OUT_OF_RANGE)?;
            let is_time = target == Some(Scalar::Time) || matches!(unit, Unit::Time { .. });
            if is_time && (0..NANOS_PER_DAY).contains(&nanos) {
                Value::Time(nanos)
            } else {
                Value::Duration(Duration {
                    months: 0,
                    days: 0,
                    nanos,
                })
            }
        }
        Unit::Timestamp { nanos } => {
            let nanos = i128::from(count) * i128::from(nanos);
            if nanos % NANOS_PER_MILLI != 0 {
                return Err("the period has digits below a millisecond");
            }
            Value::Timestamp(
                (nanos / NANOS_PER_MILLI)
                    .try_into()
                    .map_err(|_| OUT_OF_RANGE)?,
            )
        }
        Unit::Day => Value::Date(
            i32::try_from(count)
                .map_err(|_| OUT_OF_RANGE)?
                .abs_diff(i32::MIN),
        ),
        Unit::Month if !is_date => {
            Value::Text(format!("{:04}-{:02}", year(12), count.rem_euclid(12) + 1))
        }
        Unit::Quarter if !is_date => {
            Value::Text(format!("{}Q{}", year(4), count.rem_euclid(4) + 1))
        }
        Unit::Year if !is_date => Value::Text(year(1).to_string()),
        Unit::Month | Unit::Quarter | Unit::Year | Unit::OtherPeriod => {
            return Err(
                "this kind of pandas period cannot be loaded into the column. Convert it \
                with to_timestamp() or astype(str).",
            );
        }
    })
}
