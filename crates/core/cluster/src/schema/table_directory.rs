//! The look-ups and totals over all tables. An update reads only the tables that have changed.

use crate::schema_diff::{changed_tables, changed_values};
use crate::{Keyspace, Level, TableSchema, View};
use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The data that is derived from the tables (**MD1**).
#[derive(Debug, Clone, Default)]
pub struct TableDirectory {
    /// The source of the other fields. These references prevent changes in place, so equal pointers imply equal
    /// contents.
    keyspaces: BTreeMap<String, Arc<Keyspace>>,
    pub(super) by_id: BTreeMap<TableId, Arc<TableSchema>>,
    /// The materialized views, by keyspace and name.
    views: Vec<Arc<TableSchema>>,
    views_by_base: BTreeMap<TableId, Vec<Arc<TableSchema>>>,
    /// The epoch of the last TRUNCATE of any table, or `None` if there are no tables.
    truncated: Option<Epoch>,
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

    /// Whether there is any materialized view.
    #[inline]
    pub fn has_views(&self) -> bool {
        !self.views.is_empty()
    }

    /// Returns every materialized view with its definition, by keyspace and name.
    pub fn views(&self) -> impl Iterator<Item = (&Arc<TableSchema>, &View)> {
        let views = self.views.iter();
        views.filter_map(|table| Some((table, table.view.as_deref()?)))
    }

    /// The materialized views of a table, by name.
    pub fn views_of(&self, base: TableId) -> &[Arc<TableSchema>] {
        self.views_by_base.get(&base).map_or(&[], Vec::as_slice)
    }

    /// Returns the epoch of the last TRUNCATE of any existing table.
    pub fn truncated(&self) -> Epoch {
        self.truncated.unwrap_or(Epoch::NONE)
    }

    /// How many tables there are, those of the system aside.
    pub fn table_count(&self) -> usize {
        self.by_id.len()
    }
}

fn last_truncation<'a>(tables: impl Iterator<Item = &'a Arc<TableSchema>>) -> Option<Epoch> {
    tables.map(|table| table.truncated).max()
}
