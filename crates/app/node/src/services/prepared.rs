//! The cache of prepared statements, by id. Executing one needs no parsing and no name resolution.

use arc_swap::ArcSwapOption;
use papaya::HashMap;
use quorate_query::{Prepared, plan_bytes};
use quorate_request::StatementId;
use quorate_types::{Epoch, RequestError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// A plan, with the text from which it is made again after a schema change.
#[derive(Debug)]
pub(crate) struct CachedStatement {
    pub(crate) prepared: Prepared,
    pub(crate) text: String,
    pub(crate) keyspace: Option<String>,
    /// The schema epoch for which it was planned.
    pub(crate) schema_epoch: Epoch,
    /// Whether its result columns have changed since a client prepared it.
    pub(crate) have_columns_changed: bool,
    /// Its result columns or markers have changed, and no client has prepared it again since.
    pub(crate) is_outdated: bool,
    /// Whether it is in the cache.
    pub(crate) is_kept: bool,
}

impl CachedStatement {
    /// Returns whether a client may have cached other result columns than those of `replanned`.
    pub(crate) fn columns_change_with(&self, replanned: &Prepared) -> bool {
        self.have_columns_changed
            || replanned.result_metadata_id != self.prepared.result_metadata_id
    }

    /// Returns whether a client must prepare the statement again once `replanned` is its plan.
    pub(crate) fn is_outdated_by(&self, replanned: &Prepared) -> bool {
        self.is_outdated
            || replanned.result_metadata_id != self.prepared.result_metadata_id
            || replanned.markers != self.prepared.markers
    }
}

/// The statements that clients have prepared on this node.
#[derive(Debug)]
pub(crate) struct PreparedStatements {
    kept: HashMap<StatementId, CacheEntry, foldhash::fast::RandomState>,
    count_max: usize,
    /// The current size in bytes.
    bytes: AtomicUsize,
    bytes_max: usize,
    /// A logical clock for least recently used eviction. Insertions advance it, and requests only read it.
    generation: AtomicU64,
}

#[derive(Debug)]
struct CacheEntry {
    /// Cleared at eviction, because the map frees its entries only later.
    statement: ArcSwapOption<CachedStatement>,
    bytes: usize,
    /// The generation in which it was last used.
    used: AtomicU64,
}

/// A full cache evicts one in this many statements, least recently used first.
const EVICTED_SHARE: usize = 16;

impl PreparedStatements {
    pub(crate) fn new(count_max: usize, bytes_max: usize) -> Self {
        Self {
            kept: HashMap::default(),
            count_max,
            bytes: AtomicUsize::new(0),
            bytes_max,
            generation: AtomicU64::new(0),
        }
    }

    pub(crate) fn get(&self, id: &StatementId) -> Option<Arc<CachedStatement>> {
        let pinned = self.kept.pin();
        let kept = pinned.get(id)?;
        let generation = self.generation.load(Ordering::Relaxed);
        // Write only on a change, because all threads read this for every request.
        if kept.used.load(Ordering::Relaxed) != generation {
            kept.used.store(generation, Ordering::Relaxed);
        }
        kept.statement.load_full()
    }

    pub(crate) fn all(&self) -> Vec<Arc<CachedStatement>> {
        let pinned = self.kept.pin();
        let statements = pinned
            .values()
            .filter_map(|kept| kept.statement.load_full());
        statements.collect()
    }

    /// Caches a plan. If the cache is full, other statements are evicted, and their clients prepare them
    /// again.
    pub(crate) fn insert(
        &self,
        statement: CachedStatement,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let bytes = plan_bytes(&statement.text)
            + statement.prepared.expanded_bytes
            + statement.prepared.routine_bytes();
        if bytes > self.bytes_max {
            return Err(RequestError::Invalid(format!(
                "The prepared statement needs {bytes} bytes of memory, but the prepared statement \
                 cache holds only {} bytes: use bind markers for long lists and large values",
                self.bytes_max
            )));
        }
        let pinned = self.kept.pin();
        let id = statement.prepared.id;
        if pinned.len() >= self.count_max && !pinned.contains_key(&id) {
            self.evict(pinned.len().div_ceil(EVICTED_SHARE));
        }
        while self.bytes.load(Ordering::Relaxed) + bytes > self.bytes_max && !pinned.is_empty() {
            self.evict(pinned.len().div_ceil(EVICTED_SHARE));
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let statement = Arc::new(statement);
        let used = self.generation.fetch_add(1, Ordering::Relaxed) + 1;
        let kept = CacheEntry {
            statement: ArcSwapOption::new(Some(Arc::clone(&statement))),
            bytes,
            used: AtomicU64::new(used),
        };
        if let Some(before) = pinned.insert(id, kept) {
            self.release(before);
        }
        Ok(statement)
    }

    /// Evicts the `count` least recently used statements.
    fn evict(&self, count: usize) {
        let pinned = self.kept.pin();
        let used = |kept: &CacheEntry| kept.used.load(Ordering::Relaxed);
        let mut all: Vec<(u64, StatementId)> =
            pinned.iter().map(|(id, kept)| (used(kept), *id)).collect();
        all.sort_unstable();
        for (_, id) in all.iter().take(count) {
            if let Some(gone) = pinned.remove(id) {
                self.release(gone);
            }
        }
    }

    fn release(&self, gone: &CacheEntry) {
        gone.statement.store(None);
        self.bytes.fetch_sub(gone.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::Metadata;
    use quorate_types::Epoch;

    fn statement(number: u16) -> CachedStatement {
        let text = format!("LIST ROLES OF r{number}");
        let prepared = quorate_query::prepare(&text, &Metadata::empty("test"), None).unwrap();
        CachedStatement {
            prepared,
            text,
            keyspace: None,
            schema_epoch: Epoch::NONE,
            have_columns_changed: false,
            is_outdated: false,
            is_kept: true,
        }
    }

    #[test]
    fn recently_used_statements_are_not_evicted() {
        let statements = PreparedStatements::new(100, 1 << 20);
        let favourites: Vec<StatementId> = (0..10)
            .map(|number| statements.insert(statement(number)).unwrap().prepared.id)
            .collect();
        for number in 10..5_000 {
            let id = statements.insert(statement(number)).unwrap().prepared.id;
            assert!(statements.get(&id).is_some(), "a new one is not there");
            for (number, id) in favourites.iter().enumerate() {
                assert!(statements.get(id).is_some(), "favourite {number} is gone");
            }
            assert!(statements.kept.len() <= 100);
        }
    }

    #[test]
    fn cache_stays_within_its_byte_limit() {
        let statements = PreparedStatements::new(10_000, 100_000);
        let long = |number: u16| CachedStatement {
            text: format!("LIST ROLES OF r{number}{}", " ".repeat(20_000)),
            ..statement(number)
        };
        for number in 0..100 {
            statements.insert(long(number)).unwrap();
            let pinned = statements.kept.pin();
            let bytes: usize = pinned.values().map(|kept| kept.bytes).sum();
            assert_eq!(bytes, statements.bytes.load(Ordering::Relaxed));
            assert!(bytes <= 100_000 && !pinned.is_empty());
        }
        let huge = CachedStatement {
            text: " ".repeat(100_000),
            ..statement(0)
        };
        assert!(statements.insert(huge).is_err());
    }
}
