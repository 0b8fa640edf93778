//! The copies of a shared map that each thread keeps.

use crate::{check_orderings, race};
use loom::sync::atomic::AtomicU64;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use thread_local::ThreadLocal;

include!(concat!(env!("OUT_DIR"), "/thread_cache.rs"));

/// Both reads of the model use the same copy, because `ThreadLocal` does not know loom's threads.
fn read((cache, source): &(ThreadCache<(), u64>, AtomicU64)) -> u64 {
    cache.with(|entries| *entries.entry(()).or_insert_with(|| source.load(Relaxed)))
}

#[test]
fn old_entry_does_not_outlast_an_invalidation() {
    check_orderings(|| {
        let shared = Arc::new((ThreadCache::<(), u64>::default(), AtomicU64::new(0)));
        race(
            &shared,
            |(cache, source)| {
                source.store(1, Relaxed);
                cache.invalidate();
            },
            read,
        );
        read(&shared) == 1
    });
}
