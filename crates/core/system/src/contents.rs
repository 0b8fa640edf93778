//! Generates the rows of each system table from a snapshot of the node's state.

mod feeds;
mod indexes;
mod logins;
mod nodes;
mod peers;
mod reported;
mod requests;
mod roles;
mod routines;
mod schema;
mod sizes;
mod statistics;
mod tasks;
mod traces;
mod views;

use crate::rows::{TableBuilder, blob, text, text_or_null};
use crate::{Snapshot, table_by_id};
use quorate_data::ReadCommand;
use quorate_data::memory::MemoryTable;
use quorate_types::TableId;

pub use feeds::shows_generation;
pub use reported::{report_sections, shows_table_statistics};
pub use sizes::{estimated_tables, primary_fraction, shows_size_estimates};
pub use statistics::measured_tables;

/// Rows of a system table.
#[derive(Debug, Default)]
pub struct Contents {
    /// The rows.
    pub rows: MemoryTable,
    /// Whether they serve only the reads that they were generated for.
    pub is_partial: bool,
}

/// Returns all rows of a system table, or `None` if `table` is not a system table.
pub fn contents(table: TableId, snapshot: &Snapshot<'_>) -> Option<MemoryTable> {
    Some(contents_for(table, snapshot, None)?.rows)
}

/// Like [`contents`], but may leave out the rows that `commands` do not need.
pub fn contents_for(
    table: TableId,
    snapshot: &Snapshot<'_>,
    commands: Option<&[ReadCommand]>,
) -> Option<Contents> {
    let table = table_by_id(table)?;
    let mut rows = TableBuilder::of(table, commands);
    match (table.keyspace.as_str(), table.name.as_str()) {
        ("system", "local") => nodes::local(&mut rows, snapshot),
        ("system", "peers") => nodes::peers(&mut rows, snapshot),
        ("system", "peers_v2") => nodes::peers_v2(&mut rows, snapshot),
        ("system", "IndexInfo") => indexes::built(&mut rows, snapshot),
        ("system_schema", "indexes") => indexes::definitions(&mut rows, snapshot),
        ("system_views", "indexes") => indexes::states(&mut rows, snapshot),
        ("system", "prepared_statements") => prepared_statements(&mut rows, snapshot),
        ("system", "size_estimates") => sizes::estimates(&mut rows, snapshot, false),
        ("system", "table_estimates") => sizes::estimates(&mut rows, snapshot, true),
        ("system", "built_views") => schema::built_views(&mut rows, snapshot),
        ("system", "view_builds_in_progress") => schema::view_builds(&mut rows, snapshot),
        ("system_distributed", "view_build_status") => schema::view_status(&mut rows, snapshot),
        ("system_distributed", "cdc_generation_timestamps") => {
            feeds::generations(&mut rows, snapshot);
        }
        ("system_distributed", "cdc_streams_descriptions_v2") => {
            feeds::streams(&mut rows, snapshot);
        }
        ("system_schema", "keyspaces") => schema::keyspaces(&mut rows, snapshot),
        ("system_schema", "tables") => schema::tables(&mut rows, snapshot),
        ("system_schema", "views") => schema::views(&mut rows, snapshot),
        ("system_schema", "columns") => schema::columns(&mut rows, snapshot),
        ("system_schema", "column_masks") => schema::column_masks(&mut rows, snapshot),
        ("system_schema", "types") => schema::types(&mut rows, snapshot),
        ("system_schema", "functions") => routines::functions(&mut rows, snapshot),
        ("system_schema", "aggregates") => routines::aggregates(&mut rows, snapshot),
        ("system_schema", "dropped_columns") => schema::dropped_columns(&mut rows, snapshot),
        ("system_virtual_schema", "keyspaces") => schema::virtual_keyspaces(&mut rows),
        ("system_virtual_schema", "tables") => schema::virtual_tables(&mut rows),
        ("system_virtual_schema", "columns") => schema::virtual_columns(&mut rows),
        ("system_auth", "roles") => roles::roles(&mut rows, snapshot),
        ("system_auth", "role_members") => roles::role_members(&mut rows, snapshot),
        ("system_auth", "role_permissions") => roles::role_permissions(&mut rows, snapshot),
        ("system_auth", "resource_role_permissons_index") => {
            roles::roles_by_resource(&mut rows, snapshot);
        }
        ("system_auth", name) => logins::LoginTables(snapshot.metadata).fill(&mut rows, name),
        ("system_traces", "sessions") => traces::sessions(&mut rows, snapshot),
        ("system_traces", "events") => traces::events(&mut rows, snapshot),
        ("system_views", "clients") => views::clients(&mut rows, snapshot),
        ("system_views", "gossip_info") => views::gossip_info(&mut rows, snapshot),
        ("system_views", "settings") => views::settings(&mut rows, snapshot),
        ("system_views", "superseded_writes") => views::superseded_writes(&mut rows, snapshot),
        ("system_views", "sai_column_indexes") => indexes::sai_states(&mut rows, snapshot),
        ("system_views", "cql_metrics") => views::cql_metrics(&mut rows, snapshot),
        ("system_views", "internode_inbound") => peers::inbound(&mut rows, snapshot),
        ("system_views", "internode_outbound") => peers::outbound(&mut rows, snapshot),
        ("system_views", "pending_hints") => peers::pending_hints(&mut rows, snapshot),
        ("system_views", name) => reported::fill(&mut rows, name, snapshot),
        // The other tables are empty: Quorate lacks the feature or does not expose it in a table.
        _ => {}
    }
    Some(Contents {
        is_partial: rows.is_partial(),
        rows: rows.finish(),
    })
}

fn prepared_statements(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let statements = snapshot.prepared.iter();
    let statements = statements.map(|statement| (&statement.id, statement));
    rows.partitions(statements, |rows, statement| {
        rows.put(&[
            ("prepared_id", blob(&statement.id)),
            ("logged_keyspace", text_or_null(statement.keyspace.as_ref())),
            ("query_string", text(&statement.query)),
        ]);
    });
}

#[cfg(test)]
mod tests;
