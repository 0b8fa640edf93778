//! Splits CQL values into the entries of leaf columns, and buffers them for one row group.

use crate::Error;
use crate::schema::leaf_count;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use quorate_value::text::format_text;
use quorate_value::{CqlType, Part, Scalar, Value, parts};

/// The entries of one leaf. Only the vector of values for its physical type is used.
#[derive(Default)]
pub(crate) struct LeafBuffer {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    booleans: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    arrays: Vec<ByteArray>,
    /// The approximate memory use.
    pub(crate) bytes: usize,
}

/// The position of a value within its column's nested type.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Levels {
    /// The definition level of the parent.
    definition: i16,
    /// The repetition level of the value's first entry.
    repetition: i16,
    /// The number of enclosing lists and maps.
    depth: i16,
    /// Whether the value is a map key, which is required and so adds no definition level.
    is_key: bool,
}

/// Appends a value to the leaves of its type. Parquet has no empty value of a type such as `int`, so
/// those are written as null. Returns their number.
pub(crate) fn append(
    leaves: &mut [LeafBuffer],
    (cql_type, wire): Part<'_>,
    mut levels: Levels,
) -> Result<u64, Error> {
    let can_be_empty = matches!(
        cql_type.scalar(),
        Some(Scalar::Text | Scalar::Ascii | Scalar::Blob)
    );
    let Some(wire) = wire.filter(|wire| can_be_empty || !wire.is_empty()) else {
        if levels.is_key {
            return Err(Error(format!(
                "Parquet cannot store the empty value of type {cql_type} as a map key"
            )));
        }
        push_levels(leaves, levels);
        return Ok(u64::from(wire.is_some()));
    };
    levels.definition += i16::from(!std::mem::take(&mut levels.is_key));
    if let (Some(scalar), [leaf]) = (cql_type.scalar(), &mut *leaves) {
        leaf.push_value(scalar, wire)?;
        push_levels(leaves, levels);
        return Ok(0);
    }
    let parts = parts(cql_type, wire)?;
    if parts.is_empty()
        || matches!(
            cql_type.unfrozen(),
            CqlType::Tuple(_) | CqlType::UserType(_)
        )
    {
        return append_fields(leaves, &parts, levels);
    }
    levels.definition += 1;
    levels.depth += 1;
    levels.is_key = matches!(cql_type.unfrozen(), CqlType::Map(..));
    let mut empty_values = 0;
    for entry in parts.chunks(if levels.is_key { 2 } else { 1 }) {
        empty_values += append_fields(leaves, entry, levels)?;
        levels.repetition = levels.depth;
    }
    Ok(empty_values)
}

/// Appends the fields of a group, of which only the first can be a key. Missing fields are null.
fn append_fields(
    mut leaves: &mut [LeafBuffer],
    fields: &[Part<'_>],
    mut levels: Levels,
) -> Result<u64, Error> {
    let mut empty_values = 0;
    for field in fields {
        let (own, rest) = leaves.split_at_mut(leaf_count(field.0));
        empty_values += append(own, *field, levels)?;
        leaves = rest;
        levels.is_key = false;
    }
    push_levels(leaves, levels);
    Ok(empty_values)
}

fn push_levels(leaves: &mut [LeafBuffer], levels: Levels) {
    for leaf in leaves {
        leaf.definitions.push(levels.definition);
        leaf.repetitions.push(levels.repetition);
        leaf.bytes += 2 * size_of::<i16>() + size_of::<i64>();
    }
}

impl LeafBuffer {
    pub(crate) const fn entries(&self) -> usize {
        self.definitions.len()
    }

    fn push_value(&mut self, scalar: Scalar, wire: &[u8]) -> Result<(), Error> {
        match Value::decode(scalar, wire)? {
            Some(Value::Boolean(value)) => self.booleans.push(value),
            Some(Value::Tinyint(value)) => self.ints.push(value.into()),
            Some(Value::Smallint(value)) => self.ints.push(value.into()),
            Some(Value::Int(value)) => self.ints.push(value),
            Some(Value::Date(days)) => self.ints.push(i32::MIN.wrapping_add_unsigned(days)),
            Some(Value::Bigint(value) | Value::Counter(value) | Value::Timestamp(value)) => {
                self.longs.push(value);
            }
            Some(Value::Float(value)) => self.floats.push(value),
            Some(Value::Double(value)) => self.doubles.push(value),
            Some(Value::Blob(bytes)) => self.push_array(bytes.into()),
            Some(Value::Text(text) | Value::Ascii(text)) => {
                self.push_array(text.into_bytes().into());
            }
            _ => self.push_array(format_text(&scalar.into(), wire).into_bytes().into()),
        }
        Ok(())
    }

    fn push_array(&mut self, array: ByteArray) {
        self.bytes += size_of::<ByteArray>() + array.len();
        self.arrays.push(array);
    }

    pub(crate) fn write_to(self, column: &mut ColumnWriter<'_>) -> Result<(), Error> {
        let (defined, repeated) = (Some(&*self.definitions), Some(&*self.repetitions));
        match column {
            ColumnWriter::BoolColumnWriter(out) => {
                out.write_batch(&self.booleans, defined, repeated)
            }
            ColumnWriter::Int32ColumnWriter(out) => out.write_batch(&self.ints, defined, repeated),
            ColumnWriter::Int64ColumnWriter(out) => out.write_batch(&self.longs, defined, repeated),
            ColumnWriter::FloatColumnWriter(out) => {
                out.write_batch(&self.floats, defined, repeated)
            }
            ColumnWriter::DoubleColumnWriter(out) => {
                out.write_batch(&self.doubles, defined, repeated)
            }
            ColumnWriter::ByteArrayColumnWriter(out) => {
                out.write_batch(&self.arrays, defined, repeated)
            }
            _ => unreachable!("no CQL type maps to another physical type"),
        }?;
        Ok(())
    }
}
