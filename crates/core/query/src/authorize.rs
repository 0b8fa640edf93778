//! The permission checks that all kinds of plans share.

use quorate_cluster::{Metadata, Resource, TableSchema};
use quorate_types::{Permission, RequestError};

/// Returns the resource whose permissions govern a table. For a view, this is its base table.
pub(crate) fn of_table(table: &TableSchema) -> Resource {
    let base = table
        .view
        .as_ref()
        .map(|view| view.base_name.as_str())
        .or_else(|| table.feed_base_name());
    Resource::table(&table.keyspace, base.unwrap_or(&table.name))
}

/// Checks one permission, and converts a denial into a client error.
pub(crate) fn require(
    metadata: &Metadata,
    actor: &str,
    permission: Permission,
    resource: &Resource,
) -> Result<(), RequestError> {
    metadata
        .roles
        .authorize(actor, permission, resource)
        .map_err(|denied| RequestError::Unauthorized(denied.to_string()))
}

/// Returns whether a mask hides the elements of one of the table's collections from `actor`. Each element has a cell
/// of its own, so even a list of the row's cells would reveal them.
pub fn hides_elements(metadata: &Metadata, table: &TableSchema, actor: &str) -> bool {
    let mut columns = table.columns().iter();
    columns.any(|column| column.mask.is_some() && column.cql_type.is_multi_cell())
        && require(metadata, actor, Permission::Unmask, &of_table(table)).is_err()
}
