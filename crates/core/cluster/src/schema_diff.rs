//! Finds the tables that differ between two states.
//!
//! Successive states share their unchanged keyspaces and tables, so pointers are compared instead of contents. A
//! decoded state shares nothing, and all its tables count as changed.

use crate::{Keyspace, TableSchema};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The old and the new version of a keyspace or table. One is missing if it was created or dropped.
type Versions<'a, T> = (Option<&'a Arc<T>>, Option<&'a Arc<T>>);

/// Returns the old and the new version of each table that two versions of a keyspace do not share, by name.
pub fn changed_tables<'a>(
    before: Option<&'a Arc<Keyspace>>,
    after: Option<&'a Arc<Keyspace>>,
) -> Vec<Versions<'a, TableSchema>> {
    static NO_TABLES: BTreeMap<String, Arc<TableSchema>> = BTreeMap::new();
    if before.map(Arc::as_ptr) == after.map(Arc::as_ptr) {
        return Vec::new();
    }
    let [before, after] =
        [before, after].map(|keyspace| keyspace.map_or(&NO_TABLES, |keyspace| &keyspace.tables));
    changed_values(before, after)
}

/// Returns the values that two maps do not share, by name.
pub(crate) fn changed_values<'a, T>(
    before: &'a BTreeMap<String, Arc<T>>,
    after: &'a BTreeMap<String, Arc<T>>,
) -> Vec<Versions<'a, T>> {
    let (mut before, mut after) = (before.iter().peekable(), after.iter().peekable());
    let mut changed = Vec::new();
    loop {
        let order = match (before.peek(), after.peek()) {
            (None, None) => return changed,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((_, old)), Some((_, new))) if Arc::ptr_eq(old, new) => Ordering::Equal,
            (Some((old, _)), Some((new, _))) => old.cmp(new),
        };
        let old = before.next_if(|_| order.is_le()).map(|(_, value)| value);
        let new = after.next_if(|_| order.is_ge()).map(|(_, value)| value);
        if old.map(Arc::as_ptr) != new.map(Arc::as_ptr) {
            changed.push((old, new));
        }
    }
}
