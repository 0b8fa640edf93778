//! Converts the dates of Spark's legacy calendar, which is Julian before 15 October 1582.
//!
//! Parquet and CQL use the Gregorian calendar for all times. The conversion keeps the year, month and day.

use parquet::basic::{LogicalType, Type};
use parquet::schema::types::ColumnDescriptor;
use quorate_value::Value;
use std::collections::BTreeMap;

const VERSION_KEY: &str = "org.apache.spark.version";
const LEGACY_KEY: &str = "org.apache.spark.legacyDateTime";
const LEGACY_INT96_KEY: &str = "org.apache.spark.legacyINT96";
/// The keys of a file's metadata that determine its calendar.
pub(crate) const KEYS: [&str; 3] = [VERSION_KEY, LEGACY_KEY, LEGACY_INT96_KEY];

/// 15 October 1582, in days since 1970.
const FIRST_GREGORIAN_DAY: i64 = -141_427;
/// 1 March of the Julian year 0. Centuries that are counted from here end with their leap day.
const JULIAN_ORIGIN: i64 = -719_470;
const DAYS_PER_JULIAN_CENTURY: i64 = 36_525;
const MILLIS_PER_DAY: i64 = 86_400_000;

/// The kinds of a file's columns that use the legacy calendar.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LegacyCalendar {
    in_int96: bool,
    in_others: bool,
}

impl LegacyCalendar {
    pub(crate) fn of(metadata: &BTreeMap<&str, &[u8]>) -> Self {
        let version = metadata.get(VERSION_KEY).copied().unwrap_or_default();
        let is_spark_2 = version.starts_with(b"2.");
        Self {
            in_int96: is_spark_2
                || version.starts_with(b"3.0.")
                || metadata.contains_key(LEGACY_INT96_KEY),
            in_others: is_spark_2 || metadata.contains_key(LEGACY_KEY),
        }
    }

    pub(crate) fn applies_to(self, column: &ColumnDescriptor) -> bool {
        match (column.physical_type(), column.logical_type_ref()) {
            (Type::INT96, _) => self.in_int96,
            // Spark's timestamps without a zone are always Gregorian.
            (_, Some(LogicalType::Timestamp(time))) if !time.is_adjusted_to_u_t_c => false,
            _ => self.in_others,
        }
    }
}

/// Converts a date or timestamp of the legacy calendar, and returns other values unchanged.
pub(crate) fn to_gregorian(value: Value) -> Value {
    match value {
        Value::Date(biased) => {
            let shift = shift_days(i64::from(biased) + i64::from(i32::MIN));
            Value::Date(biased.saturating_add_signed(shift as i32))
        }
        Value::Timestamp(millis) => Value::Timestamp(
            millis + shift_days(millis.div_euclid(MILLIS_PER_DAY)) * MILLIS_PER_DAY,
        ),
        other => other,
    }
}

const fn shift_days(day: i64) -> i64 {
    if day >= FIRST_GREGORIAN_DAY {
        return 0;
    }
    // The calendars agree in the third century, and drift apart by three days in four centuries.
    let century = (day - JULIAN_ORIGIN).div_euclid(DAYS_PER_JULIAN_CENTURY);
    2 - century + century.div_euclid(4)
}
