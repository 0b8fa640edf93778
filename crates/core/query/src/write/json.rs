//! Parses the document of INSERT JSON into column values.

use crate::budget::Budget;
use crate::error::invalid;
use crate::term::Bound;
use quorate_cluster::TableSchema;
use quorate_types::RequestError;
use quorate_value::text::{column_name, parse_json_metered, parse_json_object};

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
        budget: &Budget<'_>,
    ) -> Result<Vec<Bound>, RequestError> {
        let bound;
        let text: &str = match &self.text {
            JsonText::Written(text) => text,
            JsonText::Marker(index) => match markers.get(*index) {
                Some(Bound::Value(text)) => {
                    bound = String::from_utf8_lossy(text);
                    &bound
                }
                _ => return Err(invalid("Got null for INSERT JSON values")),
            },
        };
        let members = parse_json_object(text, budget).map_err(|error| {
            budget.failure_or(invalid(format!(
                "Could not decode JSON string as a map: {error:.1024}. (String was: {text:.1024})"
            )))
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
            let value =
                parse_json_metered(&column.cql_type, value.get(), budget).map_err(|error| {
                    budget.failure_or(invalid(format!(
                        "Error decoding JSON value for {name}: {error}"
                    )))
                })?;
            *slot = value.into();
        }
        Ok(columns)
    }
}
