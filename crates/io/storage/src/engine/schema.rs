//! Applies a new schema to the stored tables.
//!
//! Successive schemas share their unchanged tables, which are recognized by their pointers and skipped. After startup
//! or a failure, every table is checked.

use super::Inner;
use crate::apply::run_on_writer;
use crate::dropping::delete_family;
use crate::index;
use crate::rocks::changeable_options;
use crate::space::check_space_for_schema_change;
use crate::state::State;
use crate::table::Table;
use quorate_cluster::TableSchema;
use quorate_engine::EngineError;
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

impl Inner {
    pub(super) fn set_tables(&self, tables: Vec<Arc<TableSchema>>) -> Result<(), EngineError> {
        let state = &self.state;
        state.health.check_running()?;
        check_space_for_schema_change(&state.config)?;
        let mut applied = lock(&self.applied_schema);
        let mut deferred = lock(&self.deferred_exports);
        let (mut dropped, changed) = self.changes(applied.take().as_deref(), &tables);
        dropped.sort_by_key(|table| table.id);
        deferred.drop_or_keep(state, &self.writer, dropped)?;
        for schema in &changed {
            deferred.release(state, &self.writer, schema.id)?;
        }
        let is_stored = |schema: &&Arc<TableSchema>| state.stored_table(schema.id).is_some();
        let (stored, new): (Vec<_>, Vec<_>) = changed.iter().partition(is_stored);
        // Existing tables come first, because truncating them may free disk space.
        for schema in stored.into_iter().chain(new) {
            self.apply_table(schema)?;
        }
        *applied = Some(tables);
        Ok(())
    }

    /// Returns the tables to drop, and the schemas to apply.
    fn changes(
        &self,
        applied: Option<&[Arc<TableSchema>]>,
        tables: &[Arc<TableSchema>],
    ) -> (Vec<Arc<Table>>, Vec<Arc<TableSchema>>) {
        let (mut dropped, changed): (Vec<_>, Vec<_>) = if let Some(applied) = applied {
            let mut old: HashMap<_, _> = applied
                .iter()
                .map(|schema| (Arc::as_ptr(schema), schema))
                .collect();
            let changed = tables
                .iter()
                .filter(|schema| old.remove(&Arc::as_ptr(schema)).is_none());
            let changed = changed.cloned().collect();
            let old = old
                .values()
                .filter_map(|schema| self.state.stored_table(schema.id));
            (old.collect(), changed)
        } else {
            (self.state.all_tables(), tables.to_vec())
        };
        let kept: BTreeSet<TableId> = changed.iter().map(|schema| schema.id).collect();
        dropped.retain(|table| !kept.contains(&table.id));
        (dropped, changed)
    }

    /// Creates, alters or truncates a table, as its schema requires.
    fn apply_table(&self, schema: &Arc<TableSchema>) -> Result<(), EngineError> {
        let state = &self.state;
        let table = if let Some(table) = state.stored_table(schema.id) {
            update_table(state, &table, schema);
            table
        } else {
            // A new table can have the ID of a dropped one.
            delete_family(state, schema.id)?;
            let table = Table::new(schema.id, Some(Arc::clone(schema)));
            state.create_family(&table)?;
            state.insert_table(table)
        };
        let epoch = schema.truncated;
        if table.truncated() < epoch {
            let table = Arc::clone(&table);
            run_on_writer(state, &self.writer, move |context| {
                context.truncate(&table, epoch)
            })?;
        }
        if index::differs_from_schema(&table) {
            run_on_writer(state, &self.writer, move |context| {
                index::apply_schema(context, &table)
            })?;
        }
        Ok(())
    }
}

fn update_table(state: &State, table: &Table, schema: &Arc<TableSchema>) {
    let before = table.schema();
    let options = changeable_options(schema);
    let changed = before.is_none_or(|before| changeable_options(&before) != options);
    table.set_schema(schema);
    if changed && let Some(family) = table.handle(&state.db) {
        let set = state.db.set_options_cf(&family, &options);
        if let Err(error) = set {
            tracing::warn!(table = %schema.full_name(), %error, "failed to change the table's compression; the previous setting stays in effect");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::test_support::{open, schema, table_id, truncated};

    #[test]
    fn a_schema_change_visits_only_the_changed_tables() {
        let directory = tempfile::tempdir().unwrap();
        let mut tables: Vec<_> = (1..=8).map(|number| schema(number, 0)).collect();
        let (engine, _) = open(directory.path(), &tables);
        let inner = &engine.inner;
        let changes = |tables: &[Arc<TableSchema>]| {
            inner.changes(lock(&inner.applied_schema).as_deref(), tables)
        };
        assert_eq!(
            changes(&tables).1,
            tables,
            "the first change checks every table"
        );
        inner.set_tables(tables.clone()).unwrap();
        tables[1] = truncated(&tables[1], 5);
        tables[2] = schema(9, 0);
        let (dropped, changed) = changes(&tables);
        assert!(dropped.iter().map(|table| table.id).eq([table_id(3)]));
        assert_eq!(changed, tables[1..3]);
    }
}
