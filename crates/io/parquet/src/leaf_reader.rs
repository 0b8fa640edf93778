//! Reads a leaf column one row at a time, and converts its values to CQL scalars.

use crate::calendar::{LegacyCalendar, to_gregorian};
use crate::datum::ROW_VALUES_MAX;
use crate::error::decoding;
use crate::sentinel::Creator;
use crate::{Datum, Error, Unit};
use bytes::Bytes;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{DataType, Int96};
use parquet::schema::types::ColumnDescriptor;
use quorate_value::{Duration, Scalar, Value};
use std::collections::VecDeque;

const NANOS_PER_MILLI: i64 = 1_000_000;
const NANOS_PER_DAY: i64 = 86_400_000 * NANOS_PER_MILLI;

/// The maximum size of a row's values. Dictionaries let a small file describe a huge row.
pub(crate) const ROW_BYTES_MAX: usize = 64 << 20;

/// The capacity that the buffers of a leaf keep between rows.
const RETAINED_ENTRIES: usize = 64;

/// The logical type of a leaf, from its current or legacy annotation.
#[derive(Debug, Clone, Copy)]
enum Annotation {
    None,
    Text,
    Unsigned,
    Decimal { scale: i32 },
    Date,
    Time { unit_nanos: i64 },
    Timestamp { unit_nanos: i64 },
    Uuid,
    Float16,
    Interval,
}

impl Annotation {
    fn of(column: &ColumnDescriptor) -> Self {
        use ConvertedType as Legacy;
        let nanos = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => NANOS_PER_MILLI,
            TimeUnit::MICROS => 1_000,
            TimeUnit::NANOS => 1,
        };
        // The `parquet` crate derives the legacy annotation from the current one, if there is one.
        match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Time(time)), _) => Self::Time {
                unit_nanos: nanos(&time.unit),
            },
            (Some(LogicalType::Timestamp(time)), _) => Self::Timestamp {
                unit_nanos: nanos(&time.unit),
            },
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Float16,
            (_, Legacy::UTF8 | Legacy::ENUM | Legacy::JSON) => Self::Text,
            (_, Legacy::UINT_32 | Legacy::UINT_64) => Self::Unsigned,
            (_, Legacy::DECIMAL) => Self::Decimal {
                scale: column.type_scale(),
            },
            (_, Legacy::DATE) => Self::Date,
            (_, Legacy::TIME_MILLIS) => Self::Time {
                unit_nanos: NANOS_PER_MILLI,
            },
            (_, Legacy::TIME_MICROS) => Self::Time { unit_nanos: 1_000 },
            (_, Legacy::TIMESTAMP_MILLIS) => Self::Timestamp {
                unit_nanos: NANOS_PER_MILLI,
            },
            (_, Legacy::TIMESTAMP_MICROS) => Self::Timestamp { unit_nanos: 1_000 },
            (_, Legacy::INTERVAL) => Self::Interval,
            _ => Self::None,
        }
    }
}

/// Totals over the values of one row.
#[derive(Debug, Default)]
pub(crate) struct RowStats {
    bytes: usize,
    entries: usize,
    /// The number of values that have been assembled.
    pub(crate) values: usize,
    /// Whether a timestamp had digits below a millisecond.
    pub(crate) has_truncated: bool,
}

impl RowStats {
    fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > ROW_BYTES_MAX {
            return Err(Error::too_large("the row", ROW_BYTES_MAX));
        }
        Ok(())
    }
}

/// The entries of one leaf in the current row. Levels are absent if they are always zero.
#[derive(Default)]
pub(crate) struct Entries {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    values: VecDeque<Value>,
    next: usize,
    count: usize,
}

impl Entries {
    pub(crate) fn definition(&self) -> i16 {
        self.definitions.get(self.next).copied().unwrap_or(0)
    }

    pub(crate) fn repetition(&self) -> i16 {
        self.repetitions.get(self.next).copied().unwrap_or(0)
    }

    pub(crate) const fn skip_null(&mut self) {
        self.next += 1;
    }

    /// Frees the memory of a long row, or each leaf would keep that of its longest.
    pub(crate) fn clear(&mut self) {
        for levels in [&mut self.definitions, &mut self.repetitions] {
            levels.clear();
            levels.shrink_to(RETAINED_ENTRIES);
        }
        self.values.shrink_to(RETAINED_ENTRIES);
        self.next = 0;
    }

    pub(crate) fn is_consumed(&self) -> bool {
        self.next == self.count && self.values.is_empty()
    }

    /// Reads the next row, after the previous one was cleared. Without `stats`, the row is discarded.
    fn read<T: DataType>(
        &mut self,
        column: &mut ColumnReaderImpl<T>,
        stats: Option<&mut RowStats>,
        convert: impl Fn(T::T, &mut RowStats) -> Result<Value, Error>,
    ) -> Result<(), Error> {
        let mut values = Vec::new();
        let (defined, repeated) = (Some(&mut self.definitions), Some(&mut self.repetitions));
        (_, _, self.count) = decoding(|| column.read_records(1, defined, repeated, &mut values))?;
        if self.count == 0 {
            return Err(Error::corrupt(
                "the column has fewer rows than its row group",
            ));
        }
        if let Some(stats) = stats {
            stats.entries += self.count;
            if stats.entries > ROW_VALUES_MAX {
                return Err(Error::too_many_values());
            }
            self.values.reserve(values.len());
            for value in values {
                self.values.push_back(convert(value, stats)?);
            }
        } else {
            self.clear();
        }
        Ok(())
    }
}

/// The reader of one leaf in one row group. It holds one page and the dictionary in memory.
pub(crate) struct LeafReader {
    column: ColumnReader,
    annotation: Annotation,
    unit: Option<Unit>,
    creator: Creator,
    has_legacy_calendar: bool,
    pub(crate) entries: Entries,
}

impl LeafReader {
    pub(crate) fn new(
        column: ColumnReader,
        descriptor: &ColumnDescriptor,
        unit: Option<Unit>,
        creator: Creator,
        calendar: LegacyCalendar,
    ) -> Self {
        Self {
            column,
            annotation: Annotation::of(descriptor),
            unit,
            creator,
            has_legacy_calendar: calendar.applies_to(descriptor),
            entries: Entries::default(),
        }
    }

    /// Consumes an entry that is not null.
    pub(crate) fn take_value(&mut self) -> Option<Datum> {
        self.entries.next += 1;
        Some(match (self.entries.values.pop_front()?, self.unit) {
            (Value::Bigint(count), Some(unit)) => Datum::Count(count, unit),
            (value, _) if self.has_legacy_calendar => Datum::Scalar(to_gregorian(value)),
            (value, _) => Datum::Scalar(value),
        })
    }

    /// Reads the entries of the next row. Without `stats`, the row is discarded.
    pub(crate) fn advance(&mut self, stats: Option<&mut RowStats>) -> Result<(), Error> {
        let (entries, annotation) = (&mut self.entries, self.annotation);
        let creator = self.creator;
        match &mut self.column {
            ColumnReader::BoolColumnReader(column) => {
                entries.read(column, stats, |value, _| Ok(Value::Boolean(value)))
            }
            ColumnReader::FloatColumnReader(column) => {
                entries.read(column, stats, |value, _| Ok(Value::Float(value)))
            }
            ColumnReader::DoubleColumnReader(column) => {
                entries.read(column, stats, |value, _| Ok(Value::Double(value)))
            }
            ColumnReader::Int32ColumnReader(column) => {
                entries.read(column, stats, |value: i32, stats| match annotation {
                    Annotation::Unsigned => Ok(Value::Bigint(value.cast_unsigned().into())),
                    Annotation::Date => Ok(creator
                        .date_sentinel(value)
                        .unwrap_or_else(|| Value::Date(value.abs_diff(i32::MIN)))),
                    _ => Ok(integer(value.into(), annotation, stats)),
                })
            }
            ColumnReader::Int64ColumnReader(column) => {
                entries.read(column, stats, |value, stats| {
                    if let Annotation::Timestamp { unit_nanos } = annotation
                        && let Some(name) = creator.timestamp_sentinel(value, unit_nanos)
                    {
                        return Ok(name);
                    }
                    Ok(integer(value, annotation, stats))
                })
            }
            ColumnReader::Int96ColumnReader(column) => {
                entries.read(column, stats, |value: Int96, stats| {
                    let millis = int96_millis(value);
                    // Nanoseconds since 1970 wrap around in the same way on both sides.
                    stats.has_truncated |= value.to_nanos() != millis.wrapping_mul(NANOS_PER_MILLI);
                    Ok(Value::Timestamp(millis))
                })
            }
            ColumnReader::ByteArrayColumnReader(column) => {
                entries.read(column, stats, |value, stats| {
                    binary(value.data(), annotation, stats)
                })
            }
            ColumnReader::FixedLenByteArrayColumnReader(column) => {
                entries.read(column, stats, |value, stats| {
                    binary(value.data(), annotation, stats)
                })
            }
        }
    }
}

/// Converts a Julian day and the nanoseconds within it.
fn int96_millis(value: Int96) -> i64 {
    // Spark counts microseconds from Julian day 0 in 64 bits, which overflows after the year 287564.
    // The same overflow in the other direction restores the time.
    match value.to_millis() {
        millis if millis < i64::MIN / 1_000 => value.to_micros().div_euclid(1_000),
        millis => millis,
    }
}

fn integer(value: i64, annotation: Annotation, stats: &mut RowStats) -> Value {
    match annotation {
        Annotation::Unsigned => Value::Varint(value.cast_unsigned().into()),
        Annotation::Decimal { scale } => Value::Decimal {
            scale,
            unscaled: value.into(),
        },
        Annotation::Time { unit_nanos } => match value.saturating_mul(unit_nanos) {
            nanos @ 0..NANOS_PER_DAY => Value::Time(nanos),
            // SQL has this time, but CQL does not.
            NANOS_PER_DAY => Value::Text("24:00:00".to_owned()),
            nanos => Value::Duration(Duration {
                months: 0,
                days: 0,
                nanos,
            }),
        },
        Annotation::Timestamp { unit_nanos } => {
            let per_milli = NANOS_PER_MILLI / unit_nanos;
            stats.has_truncated |= value % per_milli != 0;
            Value::Timestamp(value.div_euclid(per_milli))
        }
        _ => Value::Bigint(value),
    }
}

/// Converts a byte array. Bytes that are invalid for their annotation are returned as a blob.
fn binary(bytes: &[u8], annotation: Annotation, stats: &mut RowStats) -> Result<Value, Error> {
    stats.add(bytes.len())?;
    let decode = |scalar, wire: &[u8]| Value::decode(scalar, wire).ok().flatten();
    let value = match annotation {
        Annotation::Text => str::from_utf8(bytes)
            .ok()
            .map(|text| Value::Text(text.to_owned())),
        Annotation::Uuid => decode(Scalar::Uuid, bytes),
        Annotation::Decimal { scale } => decode(
            Scalar::Decimal,
            &[scale.to_be_bytes().as_slice(), bytes].concat(),
        ),
        Annotation::Float16 => bytes
            .first_chunk()
            .map(|bits| Value::Float(float16(u16::from_le_bytes(*bits)))),
        Annotation::Interval => interval(bytes).map(Value::Duration),
        _ => None,
    };
    Ok(value.unwrap_or_else(|| Value::Blob(Bytes::copy_from_slice(bytes))))
}

fn interval(bytes: &[u8]) -> Option<Duration> {
    let [months, days, millis] = bytes
        .as_chunks::<4>()
        .0
        .first_chunk::<3>()?
        .map(u32::from_le_bytes);
    Some(Duration {
        months: months.try_into().ok()?,
        days: days.try_into().ok()?,
        nanos: i64::from(millis) * NANOS_PER_MILLI,
    })
}

/// Widens an IEEE 754 half-precision number.
fn float16(bits: u16) -> f32 {
    let magnitude = match ((bits >> 10) & 0x1f, bits & 0x3ff) {
        (0, fraction) => f32::from(fraction) * 2_f32.powi(-24),
        (0x1f, 0) => f32::INFINITY,
        (0x1f, _) => f32::NAN,
        (exponent, fraction) => f32::from(fraction | 0x400) * 2_f32.powi(i32::from(exponent) - 25),
    };
    if bits & 0x8000 == 0 {
        magnitude
    } else {
        -magnitude
    }
}
