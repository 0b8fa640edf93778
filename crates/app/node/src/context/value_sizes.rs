//! Finds the values that violate the guardrail on the size of a column value.

use super::live_settings::LiveSettings;
use crate::World;
use quorate_cluster::{Guardrail, Metadata};
use quorate_data::{CellState, Mutation, Row};

/// Returns the size of the largest value that the mutations write, and a description of it, if it may violate the
/// guardrail. Deletions are exempt, so that oversized data can be removed.
pub(crate) fn largest_value<W: World>(
    live: &LiveSettings<W>,
    metadata: &Metadata,
    mutations: &[Mutation],
) -> Option<(u64, String)> {
    let mut largest = None;
    for mutation in mutations {
        // Decode only the rows that are large enough to contain a violation.
        let rows = mutation
            .entries
            .iter()
            .filter(|entry| {
                live.violation(Guardrail::ColumnValueSize, entry.fragment.len() as u64)
                    .is_some()
            })
            .filter_map(|entry| Row::decode_shared(&entry.fragment).ok());
        for cell in rows.flat_map(|row| row.cells) {
            if let CellState::Live(value) | CellState::Expiring(value, _) = &cell.state
                && cell.column != quorate_data::spelling::COLUMN
            {
                // The path holds a set element or a map key.
                let bytes = value.len().max(cell.path.as_deref().map_or(0, <[u8]>::len));
                largest = largest.max(Some((bytes, mutation.table, cell.column)));
            }
        }
    }
    let (bytes, table, column) = largest?;
    let name = metadata.table_by_id(table).and_then(|table| {
        Some(format!(
            "{}.{:.256}",
            table.full_name(),
            table.column_by_id(column)?.name
        ))
    });
    let detail = format!(
        "a value of column {} has {bytes} bytes",
        name.unwrap_or_default()
    );
    Some((bytes as u64, detail))
}
