//! Maps CQL types to the Parquet types that an export has.

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};
use quorate_value::{CqlType, Scalar};
use std::sync::Arc;

/// Returns the schema of a file. Every value is optional, except for map keys.
pub(crate) fn file_schema(columns: &[(String, CqlType)]) -> Result<TypePtr> {
    let root = Type::group_type_builder("schema").with_fields(optional_fields(columns)?);
    root.build().map(Arc::new)
}

/// Returns the number of leaf columns that store a type.
pub(crate) fn leaf_count(cql_type: &CqlType) -> usize {
    match cql_type {
        CqlType::Scalar(_) => 1,
        CqlType::List(of) | CqlType::Set(of) | CqlType::Vector(of, _) | CqlType::Frozen(of) => {
            leaf_count(of)
        }
        CqlType::Map(key, value) => leaf_count(key) + leaf_count(value),
        CqlType::Tuple(components) => components.iter().map(leaf_count).sum(),
        CqlType::UserType(user_type) => user_type.fields.iter().map(|(_, of)| leaf_count(of)).sum(),
    }
}

fn optional_fields(fields: &[(String, CqlType)]) -> Result<Vec<TypePtr>> {
    fields
        .iter()
        .map(|(name, of)| field(name, of, Repetition::OPTIONAL))
        .collect()
}

fn field(name: &str, cql_type: &CqlType, repetition: Repetition) -> Result<TypePtr> {
    let repeated = |name, fields| group(name, Repetition::REPEATED, None, fields);
    let (logical, fields) = match cql_type {
        CqlType::Frozen(of) => return field(name, of, repetition),
        CqlType::Scalar(scalar) => {
            let (physical, logical) = leaf_type(*scalar);
            let leaf = Type::primitive_type_builder(name, physical).with_logical_type(logical);
            return leaf.with_repetition(repetition).build().map(Arc::new);
        }
        CqlType::List(of) | CqlType::Set(of) | CqlType::Vector(of, _) => {
            let element = field("element", of, Repetition::OPTIONAL)?;
            (
                Some(LogicalType::List),
                vec![repeated("list", vec![element])?],
            )
        }
        CqlType::Map(key, value) => {
            let entry = vec![
                field("key", key, Repetition::REQUIRED)?,
                field("value", value, Repetition::OPTIONAL)?,
            ];
            (Some(LogicalType::Map), vec![repeated("key_value", entry)?])
        }
        CqlType::Tuple(components) => {
            let names = (1..=components.len()).map(|number| format!("_{number}"));
            let fields: Vec<_> = names.zip(components.iter().cloned()).collect();
            (None, optional_fields(&fields)?)
        }
        CqlType::UserType(user_type) => (None, optional_fields(&user_type.fields)?),
    };
    group(name, repetition, logical, fields)
}

fn group(
    name: &str,
    repetition: Repetition,
    logical: Option<LogicalType>,
    fields: Vec<TypePtr>,
) -> Result<TypePtr> {
    let group = Type::group_type_builder(name).with_repetition(repetition);
    group
        .with_logical_type(logical)
        .with_fields(fields)
        .build()
        .map(Arc::new)
}

fn leaf_type(scalar: Scalar) -> (Physical, Option<LogicalType>) {
    match scalar {
        Scalar::Boolean => (Physical::BOOLEAN, None),
        Scalar::Tinyint => (Physical::INT32, Some(LogicalType::integer(8, true))),
        Scalar::Smallint => (Physical::INT32, Some(LogicalType::integer(16, true))),
        Scalar::Int => (Physical::INT32, None),
        Scalar::Bigint | Scalar::Counter => (Physical::INT64, None),
        Scalar::Float => (Physical::FLOAT, None),
        Scalar::Double => (Physical::DOUBLE, None),
        Scalar::Date => (Physical::INT32, Some(LogicalType::Date)),
        Scalar::Timestamp => (
            Physical::INT64,
            Some(LogicalType::timestamp(true, TimeUnit::MILLIS)),
        ),
        Scalar::Blob => (Physical::BYTE_ARRAY, None),
        // Parquet's DECIMAL and INTERVAL cannot hold every CQL value, and not all common readers
        // support its UUID and its TIME in nanoseconds.
        Scalar::Ascii
        | Scalar::Text
        | Scalar::Inet
        | Scalar::Varint
        | Scalar::Decimal
        | Scalar::Duration
        | Scalar::Uuid
        | Scalar::Timeuuid
        | Scalar::Time => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
    }
}
