//! Tracks the tables that have unflushed writes, and so the commit log records that are still needed.

use crate::table::{CLEAN, Table};
use quorate_commitlog::LogPosition;
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The log range of a table's unflushed writes.
#[derive(Debug, Clone)]
pub(crate) struct Dirty {
    pub(crate) table: Arc<Table>,
    /// A position at or before the oldest unflushed record.
    pub(crate) from: LogPosition,
    /// The position that the table's newest batch stored.
    pub(crate) applied: LogPosition,
}

/// The tables that have unflushed writes.
pub(crate) type DirtyTables = BTreeMap<TableId, Dirty>;

/// Records that a table's memtable holds the records from `from` on, and the position `applied`.
pub(crate) fn note_dirty(
    dirty: &mut DirtyTables,
    table: &Arc<Table>,
    from: LogPosition,
    applied: LogPosition,
) {
    dirty
        .entry(table.id)
        .and_modify(|known| {
            assert!(known.applied <= applied, "E2: positions only rise");
            known.applied = applied;
        })
        .or_insert_with(|| {
            table.set_dirty_segment(from.segment);
            Dirty {
                table: Arc::clone(table),
                from,
                applied,
            }
        });
}

/// Marks a table as having no unflushed writes, so that its log records are no longer needed.
pub(crate) fn mark_clean(dirty: &mut DirtyTables, table: &Table) {
    dirty.remove(&table.id);
    table.set_dirty_segment(CLEAN);
}
