//! The look-ups and totals over all tables. An update reads only the tables that have changed.

use crate::schema_diff::{changed_tables, changed_values};
use crate::{Keyspace, Level, TableSchema};
use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The data that is derived from the tables (**MD1**).
#[derive(Debug, Clone, Default)]
pub(super) struct TableDirectory {
    /// The source of the other fields. These references prevent changes in place, so equal pointers imply equal
    /// contents.
    keyspaces: BTreeMap<String, Arc<Keyspace>>,
    pub(super) by_id: BTreeMap<TableId, Arc<TableSchema>>,
    /// The materialized views, by keyspace and name.
    pub(super) views: Vec<Arc<TableSchema>>,
    pub(super) views_by_base: BTreeMap<TableId, Vec<Arc<TableSchema>>>,
    /// The epoch of the last TRUNCATE of any table, or `None` if there are no tables.
    pub(super) truncated: Option<Epoch>,
    /// The sum of [`TableSchema::encoded_len`].
    pub(super) encoded_len: usize,
    /// The format level that `encoded_len` was computed for.
    level: Option<Level>,
}

impl TableDirectory {
    fn empty(level: Level) -> Arc<Self> {
        Arc::new(Self {
            level: Some(level),
            ..Self::default()
        })
    }

    /// Returns the directory of `keyspaces` in a cluster of `level`.
    pub(super) fn updated(
        self: &Arc<Self>,
        keyspaces: &BTreeMap<String, Arc<Keyspace>>,
        level: Level,
    ) -> Arc<Self> {
        if self.level != Some(level) {
            return Self::empty(level).updated(keyspaces, level);
        }
        let changed = changed_values(&self.keyspaces, keyspaces);
        if changed.is_empty() {
            return Arc::clone(self);
        }
        let count: usize = keyspaces
            .values()
            .map(|keyspace| keyspace.tables.len())
            .sum();
        if count < self.by_id.len() / 2 {
            // Adding the remaining tables is cheaper than removing the others.
            return Self::empty(level).updated(keyspaces, level);
        }
        let changed: Vec<_> = changed
            .into_iter()
            .flat_map(|(old, new)| changed_tables(old, new))
            .collect();
        let removed = || changed.iter().filter_map(|(old, _)| *old);
        let added = || changed.iter().filter_map(|(_, new)| *new);
        let mut next = Self::clone(self);
        next.keyspaces.clone_from(keyspaces);
        // Remove first, because a renamed table keeps its ID.
        for table in removed() {
            next.by_id.remove(&table.id);
            next.encoded_len -= table.encoded_len(level);
        }
        next.views.retain(|view| next.by_id.contains_key(&view.id));
        for table in added() {
            next.by_id.insert(table.id, Arc::clone(table));
            next.encoded_len += table.encoded_len(level);
        }
        next.views
            .extend(added().filter(|table| table.view.is_some()).cloned());
        next.group_views();
        next.truncated = if last_truncation(removed()) > last_truncation(added()) {
            last_truncation(next.by_id.values())
        } else {
            self.truncated.max(last_truncation(added()))
        };
        Arc::new(next)
    }

    fn group_views(&mut self) {
        self.views
            .sort_by(|one, other| (&one.keyspace, &one.name).cmp(&(&other.keyspace, &other.name)));
        self.views_by_base.clear();
        for table in &self.views {
            if let Some(view) = &table.view {
                self.views_by_base
                    .entry(view.base)
                    .or_default()
                    .push(Arc::clone(table));
            }
        }
    }
}

fn last_truncation<'a>(tables: impl Iterator<Item = &'a Arc<TableSchema>>) -> Option<Epoch> {
    tables.map(|table| table.truncated).max()
}
