//! The prepared statements of [`Client::cql`](crate::Client::cql), by keyspace and text.

use crate::PreparedStatement;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use tokio::sync::OnceCell;

/// An entry exists before its statement is prepared. Thus concurrent requests prepare it once, and a schema change
/// also discards a preparation that is in progress.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(crate) statement: OnceCell<PreparedStatement>,
    /// Whether the statement was found since the last eviction.
    is_used: AtomicBool,
}

pub(crate) struct StatementCache {
    capacity: usize,
    keyspaces: RwLock<BTreeMap<String, HashMap<String, Arc<Entry>>>>,
}

impl std::fmt::Debug for StatementCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The statements may contain data.
        f.debug_struct("StatementCache").finish_non_exhaustive()
    }
}

impl StatementCache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            keyspaces: RwLock::default(),
        }
    }

    pub(crate) fn get(&self, keyspace: &str, cql: &str) -> Option<PreparedStatement> {
        let keyspaces = self
            .keyspaces
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let entry = keyspaces.get(keyspace)?.get(cql)?;
        if !entry.is_used.load(Ordering::Relaxed) {
            entry.is_used.store(true, Ordering::Relaxed);
        }
        entry.statement.get().cloned()
    }

    /// Returns the entry in which to prepare a statement. It is a new one if the statement `is_suspect`.
    pub(crate) fn entry(&self, keyspace: &str, cql: &str, is_suspect: bool) -> Arc<Entry> {
        let mut keyspaces = self
            .keyspaces
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if keyspaces.values().map(HashMap::len).sum::<usize>() >= self.capacity {
            // Free at least a quarter, so that evictions are rare.
            let mut room = self.capacity / 4 * 3;
            keyspaces.retain(|_, statements| {
                statements.retain(|_, entry| {
                    let is_kept = entry.is_used.swap(false, Ordering::Relaxed) && room > 0;
                    room -= usize::from(is_kept);
                    is_kept
                });
                !statements.is_empty()
            });
        }
        let entry = keyspaces
            .entry(keyspace.to_owned())
            .or_default()
            .entry(cql.to_owned())
            .or_default();
        if is_suspect && entry.statement.initialized() {
            *entry = Arc::default();
        }
        Arc::clone(entry)
    }

    /// Discards a statement in every keyspace.
    pub(crate) fn remove(&self, cql: &str) {
        let mut keyspaces = self
            .keyspaces
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        for statements in keyspaces.values_mut() {
            statements.remove(cql);
        }
    }

    pub(crate) fn clear(&self) {
        self.keyspaces
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }
}
