//! The counters with which a read of a table does without a snapshot.

use crate::{check, check_orderings, race};
use loom::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};

#[derive(Default)]
struct Table {
    contents: AtomicU64,
    non_row_sequence: AtomicU64,
    visible_version: AtomicU64,
    /// Two entries in RocksDB, which publishes with release stores and reads with acquire loads.
    has_tombstone: AtomicBool,
    has_row: AtomicBool,
}

struct SkipIndex;

impl SkipIndex {
    fn version(&self) -> u64 {
        1
    }
}

include!(concat!(env!("OUT_DIR"), "/table.rs"));

/// The result of a read that has found the row, but not the tombstone that covers it.
const RESURRECTED: Option<(bool, bool)> = Some((false, true));

impl Table {
    fn skip_index(&self) -> SkipIndex {
        SkipIndex
    }

    fn commit_batch(&self) {
        self.mark_has_non_rows();
        self.has_tombstone.store(true, Release);
        self.has_row.store(true, Release);
        self.publish_changes();
    }
}

fn read_during_batch<T: Send + 'static>(read: fn(&Table) -> T) -> T {
    race(&Arc::new(Table::default()), Table::commit_batch, read).1
}

#[test]
fn slice_read_never_returns_a_row_without_its_tombstone() {
    check_orderings(|| {
        let result = read_during_batch(|table| {
            table.read_with_stable_non_rows(|| {
                let has_tombstone = table.has_tombstone.load(Acquire);
                (has_tombstone, table.has_row.load(Acquire))
            })
        });
        result != RESURRECTED
    });
}

#[test]
fn read_that_skips_tombstones_is_discarded_if_it_overlaps_the_first_one() {
    check(|| {
        let result = read_during_batch(|table| {
            table.read_only_rows(|| (false, table.has_row.load(Acquire)))
        });
        result != RESURRECTED
    });
}

#[test]
fn read_sees_the_writes_of_its_skip_index_version() {
    check_orderings(|| {
        read_during_batch(|table| table.visible_version() == 0 || table.has_row.load(Acquire))
    });
}
