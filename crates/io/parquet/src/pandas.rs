//! Reads the metadata of pandas: an index that has no column, and the types of integer columns.

use crate::Unit;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

pub(crate) const KEY: &str = "pandas";

const METADATA_BYTES_MAX: usize = 8 << 20;

/// A named index of evenly spaced integers, which pandas stores only in the metadata.
#[derive(Debug, Clone, Deserialize)]
pub struct RangeIndex {
    /// The name of the index.
    pub name: String,
    start: i64,
    stop: i64,
    step: i64,
}

impl RangeIndex {
    /// Returns whether the index has this many rows. Programs that filter or split a file copy its metadata.
    pub fn has_rows(&self, rows: u64) -> bool {
        let is_empty = self.stop.cmp(&self.start) != self.step.cmp(&0);
        let span = if is_empty {
            0
        } else {
            self.stop.abs_diff(self.start)
        };
        self.step != 0 && span.div_ceil(self.step.unsigned_abs()) == rows
    }

    /// Returns the value for a row within the index, counted from 0.
    pub const fn value(&self, row: u64) -> i64 {
        self.start
            .wrapping_add(self.step.wrapping_mul(row.cast_signed()))
    }
}

#[derive(Default)]
pub(crate) struct Pandas {
    pub(crate) index: Option<RangeIndex>,
    /// The units by column name. They matter if the file has no Arrow schema.
    pub(crate) units: BTreeMap<String, Unit>,
}

#[derive(Deserialize)]
struct Metadata<'j> {
    #[serde(borrow, default)]
    index_columns: Vec<&'j RawValue>,
    #[serde(borrow, default)]
    columns: Vec<&'j RawValue>,
}

#[derive(Deserialize)]
struct Column {
    field_name: String,
    numpy_type: String,
}

impl Pandas {
    /// Returns `None` if the metadata is invalid.
    pub(crate) fn parse(json: &[u8]) -> Option<Self> {
        if json.len() > METADATA_BYTES_MAX {
            return None;
        }
        let metadata: Metadata<'_> = serde_json::from_slice(json).ok()?;
        let units = metadata.columns.iter().filter_map(|column| {
            let column: Column = serde_json::from_str(column.get()).ok()?;
            Some((column.field_name, unit(&column.numpy_type)?))
        });
        Some(Self {
            index: metadata
                .index_columns
                .iter()
                .find_map(|index| serde_json::from_str(index.get()).ok()),
            units: units.collect(),
        })
    }
}

fn unit(numpy_type: &str) -> Option<Unit> {
    match numpy_type.strip_suffix(']')?.split_once('[')? {
        ("period", frequency) => Some(Unit::of_period(frequency)),
        ("timedelta64", unit) => Some(Unit::Duration {
            nanos: nanos_of(unit)?,
        }),
        _ => None,
    }
}

fn nanos_of(unit: &str) -> Option<i64> {
    Some(match unit {
        "h" | "H" => 3_600_000_000_000,
        "min" | "T" => 60_000_000_000,
        "s" | "S" => 1_000_000_000,
        "ms" | "L" => 1_000_000,
        "us" | "U" => 1_000,
        "ns" | "N" => 1,
        _ => return None,
    })
}

impl Unit {
    /// Returns the unit of periods with a frequency such as `M`, `15min` or `Q-DEC`.
    pub(crate) fn of_period(frequency: &str) -> Self {
        let name = frequency.trim_start_matches(|c: char| c.is_ascii_digit());
        match name.split('-').next().unwrap_or_default() {
            "Y" | "A" | "YE" => Self::Year,
            "Q" | "QE" => Self::Quarter,
            "M" | "ME" => Self::Month,
            "D" => Self::Day,
            other => nanos_of(other).map_or(Self::OtherPeriod, |nanos| Self::Timestamp { nanos }),
        }
    }
}
