//! Parses the document of INSERT JSON into column values.

use crate::error::invalid;
use crate::term::Bound;
use quorate_cluster::TableSchema;
use quorate_types::RequestError;
use quorate_value::text::{column_name, parse_json, parse_json_object};

/// The source of the JSON text: a literal or a bind marker.
#[derive(Debug, Clone)]
pub(super) enum JsonText {
    Written(String),
    Marker(usize),
}

/// The JSON of an INSERT.
#[derive(Debug, Clone)]
pub(super) struct JsonSource {
    pub(super) text: JsonText,
    /// Whether columns that it does not name stay as they are, instead of becoming null.
    pub(super) default_unset: bool,
}

impl JsonSource {
    /// Returns a value for each column of the table, by position.
    pub(super) fn columns(
        &self,
        table: &TableSchema,
        markers: &[Bound],
    ) -> Result<Vec<Bound>, RequestError> {
        let bound;
        let text = match &self.text {
            JsonText::Written(text) => text,
            JsonText::Marker(index) => match markers.get(*index) {
                Some(Bound::Value(text)) => {
                    bound = String::from_utf8_lossy(text).into_owned();
                    &bound
                }
                _ => return Err(invalid("Got null for INSERT JSON values")),
            },
        };
        let members = parse_json_object(text).map_err(|error| {
            invalid(format!(
                "Could not decode JSON string as a map: {error}. (String was: {text})"
            ))
        })?;
        let members = members.ok_or_else(|| invalid("Got null for INSERT JSON values"))?;
        let omitted = if self.default_unset {
            Bound::Unset
        } else {
            Bound::Null
        };
        let mut columns = vec![omitted; table.columns().len()];
        for (key, value) in members {
            let name = column_name(&key);
            let position = table.position(&name).ok_or_else(|| {
                invalid(format!(
                    "JSON values map contains unrecognized column: {name}"
                ))
            })?;
            let (Some(slot), Some(column)) =
                (columns.get_mut(position), table.columns().get(position))
            else {
                continue;
            };
            let value = parse_json(&column.cql_type, value.get()).map_err(|error| {
                invalid(format!("Error decoding JSON value for {name}: {error}"))
            })?;
            *slot = value.into();
        }
        Ok(columns)
    }
}
