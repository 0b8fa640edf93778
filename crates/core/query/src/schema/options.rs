//! Converts and checks the options in the WITH clause of a schema statement.

use crate::error::invalid;
use quorate_cluster::Property;
use quorate_cql::ast;
use quorate_cql::ast::{LiteralKind, PropertyValue};
use quorate_types::{RequestError, TableId};
use std::collections::BTreeMap;

/// Converts the written properties, with their names in lower case.
pub(super) fn properties(written: &ast::Properties) -> BTreeMap<String, Property> {
    let property = |value: &PropertyValue| match value {
        PropertyValue::Literal(literal) if literal.kind == LiteralKind::String => {
            Property::quoted(&literal.text)
        }
        PropertyValue::Literal(literal) => Property::bare(&literal.text),
        PropertyValue::Map(entries) => Property::Map(
            entries
                .iter()
                .map(|(key, value)| (key.text.clone(), value.text.clone()))
                .collect(),
        ),
    };
    written
        .iter()
        .map(|(name, value)| (name.to_lowercase(), property(value)))
        .collect()
}

/// Rejects the id of a system table. Conflicts with user tables are detected when the transformation is
/// applied.
pub(super) fn check_id(id: TableId) -> Result<(), RequestError> {
    match quorate_system::table_by_id(id) {
        None => Ok(()),
        Some(other) => Err(invalid(format!(
            "Table id {id} belongs to table {}",
            other.full_name()
        ))),
    }
}
