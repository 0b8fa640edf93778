//! Gives each thread its own copy of the entries of a shared map, so that requests need not lock the map.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use thread_local::ThreadLocal;

/// The entries that each thread has read from a source that seldom changes.
#[derive(Debug)]
pub struct ThreadCache<K: Send, V: Send> {
    generation: AtomicU64,
    threads: ThreadLocal<RefCell<(u64, BTreeMap<K, V>)>>,
}

impl<K: Send, V: Send> Default for ThreadCache<K, V> {
    fn default() -> Self {
        Self {
            generation: AtomicU64::new(0),
            threads: ThreadLocal::new(),
        }
    }
}

impl<K: Send, V: Send> ThreadCache<K, V> {
    /// Runs `act` on this thread's entries. It may add entries that it reads from the source, but must not call this
    /// method again.
    #[inline]
    pub fn with<R>(&self, act: impl FnOnce(&mut BTreeMap<K, V>) -> R) -> R {
        let current = self.generation.load(Ordering::Acquire);
        let (generation, entries) = &mut *self.threads.get_or_default().borrow_mut();
        if *generation != current {
            *generation = current;
            entries.clear();
        }
        act(entries)
    }

    /// Discards the entries of all threads. Call it after a change of the source, or under the source's lock.
    pub fn invalidate(&self) {
        self.generation.fetch_add(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_is_read_during_a_change_is_not_kept() {
        let cache = ThreadCache::default();
        cache.with(|entries| entries.insert(1, "kept"));
        cache.with(|entries| {
            assert_eq!(entries[&1], "kept");
            std::thread::scope(|scope| drop(scope.spawn(|| cache.invalidate())));
            entries.insert(2, "outdated");
        });
        cache.with(|entries| assert!(entries.is_empty()));
    }
}
