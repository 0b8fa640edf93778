//! The functions that derived implementations call. They are not part of the driver's stable API.

use crate::params::bind;
use crate::value::{cannot_bind, cannot_read, type_error};
use crate::{ClientError, ColumnSpec, CqlType, FromValue, ToValue, Value};
use quorate_value::UserType;

/// Returns the value of each marker. An unused value is an error: in `SET v = ? ... IF v = ?`, both markers are named
/// `v`, and a second field for the condition would be ignored.
pub fn bind_named(
    fields: &[(&str, &dyn ToValue)],
    markers: &[ColumnSpec],
) -> Result<Vec<Value>, String> {
    let mut values = Vec::with_capacity(markers.len());
    for marker in markers {
        let Some((_, field)) = fields.iter().find(|(name, _)| *name == marker.name) else {
            return Err(format!(
                "no value was given for bind marker '{}'",
                marker.name
            ));
        };
        values.push(bind(*field, marker)?);
    }
    match fields
        .iter()
        .find(|(name, _)| !markers.iter().any(|marker| marker.name == *name))
    {
        Some((name, _)) => Err(format!("the statement has no bind marker '{name}'")),
        None => Ok(values),
    }
}

/// Converts the fields of `T` to a user-defined type.
pub fn write_fields<T>(
    fields: &[(&str, &dyn ToValue)],
    cql_type: &CqlType,
) -> Result<Value, String> {
    let CqlType::UserType(user_type) = cql_type.unfrozen() else {
        return Err(cannot_bind::<T>(cql_type));
    };
    let mut parts = vec![Value::Null; user_type.fields.len()];
    for (name, field) in fields {
        let (index, field_type) = find_field(user_type, name)?;
        if let Some(part) = parts.get_mut(index) {
            *part = field
                .to_cql_value(field_type)
                .map_err(|error| format!("field '{name}': {error}"))?;
        }
    }
    Ok(Value::Parts(parts))
}

/// Reads a field of a user-defined type.
pub fn read_field<T: FromValue>(
    name: &str,
    value: &Value,
    cql_type: &CqlType,
) -> Result<T, String> {
    let (Value::Parts(parts), CqlType::UserType(user_type)) = (value, cql_type.unfrozen()) else {
        return type_error("a user-defined type", value, cql_type);
    };
    let (index, field_type) = find_field(user_type, name)?;
    // A value lacks the fields that were added after it was written.
    T::from_value(parts.get(index).unwrap_or(&Value::Null), field_type)
        .map_err(|error| format!("field '{name}': {}", cannot_read::<T>(field_type, &error)))
}

/// Checks that a column of a result can be read into a field of type `T`.
pub fn check_column<T: FromValue>(name: &str, columns: &[ColumnSpec]) -> Result<(), ClientError> {
    crate::from_row::check_column::<T>(name, columns)
}

/// Checks that a field of a user-defined type can be read as `T`.
pub fn check_field<T: FromValue>(name: &str, cql_type: &CqlType) -> Result<(), String> {
    let CqlType::UserType(user_type) = cql_type.unfrozen() else {
        return Err("expected a user-defined type".to_owned());
    };
    let (_, field_type) = find_field(user_type, name)?;
    T::check_cql_type(field_type)
        .map_err(|error| format!("field '{name}': {}", cannot_read::<T>(field_type, &error)))
}

fn find_field<'a>(user_type: &'a UserType, name: &str) -> Result<(usize, &'a CqlType), String> {
    user_type
        .field(name)
        .ok_or_else(|| format!("type {} has no field '{name}'", user_type.name))
}
