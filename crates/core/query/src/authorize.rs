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
