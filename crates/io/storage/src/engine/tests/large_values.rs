//! Tests the compression and compaction of tables with large values.

use super::*;
use crate::large_values::{DeepTables, IDLE_TIME};
use crate::rocks::Flushed;
use crate::stats::available_bytes;
use quorate_random::Random;
use quorate_types::TableId;
use std::collections::BTreeMap;

const VALUE_BYTES: usize = 32 << 10;

#[test]
fn compression_resumes_after_incompressible_values() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let noise = Random::new(1).bytes(VALUE_BYTES);
    let zeros = vec![0; VALUE_BYTES];
    let value_of = |c: i32| if c < 40 { &noise } else { &zeros };
    for first in (0..160).step_by(10) {
        let mut rows = mutation(1, b"k");
        for c in first..first + 10 {
            rows.insert(row_suffix(&clustering(c)), &live_row(value_of(c), 1));
        }
        apply(&engine, rows.into());
    }
    block_on(engine.flush(None)).unwrap();
    block_on(engine.compact(table_id(1))).unwrap();
    let files = engine.inner.state.db.live_files().unwrap();
    let bytes: usize = files.iter().map(|file| file.size).sum();
    assert!(bytes < 80 * VALUE_BYTES, "{bytes}");
    for c in 0..160 {
        assert!(value(&engine, 1, b"k", c).is_some_and(|stored| stored[..] == value_of(c)[..]));
    }
}

/// Returns a flush of table 1.
fn flush_of(entries: u64, average_bytes: u64) -> BTreeMap<TableId, Flushed> {
    let flushed = Flushed {
        entries,
        value_bytes: entries * average_bytes,
    };
    BTreeMap::from([(table_id(1), flushed)])
}

fn is_deep(engine: &DiskEngine) -> bool {
    let table = engine.inner.state.table(table_id(1)).unwrap();
    table.queue_share.throttle_files() > 20
}

#[test]
fn level0_is_deep_only_for_many_large_values_and_with_ample_space() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let mut tables = DeepTables::default();
    let now = Instant::now();
    let mut after = |flushes, free_bytes: u64| {
        tables.apply(&engine.inner.state, flushes, free_bytes, now);
        is_deep(&engine)
    };
    let large = || flush_of(64, 64 << 10);
    assert!(!after(flush_of(2, 64 << 10), u64::MAX), "few values");
    assert!(!after(large(), 4 << 30), "little space");
    assert!(after(large(), u64::MAX));
    assert!(after(flush_of(1, 45), u64::MAX), "only the log position");
    assert!(!after(flush_of(20_000, 200), u64::MAX), "small values");
    assert!(after(large(), u64::MAX));
    assert!(!after(flush_of(4, 1 << 20), u64::MAX), "little memory");
    assert!(after(large(), u64::MAX));
    assert!(!after(BTreeMap::new(), 4 << 30), "the disk fills up");
    assert!(after(large(), u64::MAX));
    truncate(&engine, 2);
    assert!(!after(BTreeMap::new(), u64::MAX), "a new column family");
}

#[test]
fn deep_level0_keeps_the_newest_values_and_is_compacted_when_idle() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let state = &engine.inner.state;
    let mut tables = DeepTables::default();
    let now = Instant::now();
    tables.apply(state, flush_of(64, 64 << 10), u64::MAX, now);
    for version in 1..=17_u8 {
        apply(&engine, insert(1, b"k", 1, &[version], version.into()));
        block_on(engine.flush(None)).unwrap();
    }
    assert_eq!(engine.stats().level0_files_max, 17);
    assert_eq!(value(&engine, 1, b"k", 1).unwrap()[..], [17]);
    tables.apply(state, BTreeMap::new(), u64::MAX, now + IDLE_TIME);
    assert!(is_deep(&engine), "three flushes would throttle all tables");
    until("level 0 is compacted", || {
        engine.stats().level0_files_max < 4
    });
    tables.apply(state, BTreeMap::new(), u64::MAX, now + IDLE_TIME);
    assert!(!is_deep(&engine));
    assert_eq!(value(&engine, 1, b"k", 1).unwrap()[..], [17]);
}

#[test]
fn flush_of_large_values_deepens_level0() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let large = vec![7; 2 * VALUE_BYTES];
    for c in 0..24 {
        apply(&engine, insert(1, b"k", c, &large, 1));
    }
    block_on(engine.flush(None)).unwrap();
    let state = &engine.inner.state;
    until("the flush has been seen", || {
        // A small disk keeps the usual depth.
        is_deep(&engine) || available_bytes(state) < 10 << 30
    });
}

#[test]
fn level0_that_is_deep_at_the_start_keeps_the_higher_limit_until_it_is_compacted() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    assert!(!is_deep(&engine));
    let state = &engine.inner.state;
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    // After a real restart, the compaction would race with the test.
    let pause = |is_paused: &str| {
        let options = [("disable_auto_compactions", is_paused)];
        state.db.set_options_cf(&family, &options).unwrap();
    };
    pause("true");
    for version in 1..=10_u8 {
        apply(&engine, insert(1, b"k", 1, &[version], version.into()));
        block_on(engine.flush(None)).unwrap();
    }
    let mut tables = DeepTables::at_start(state);
    assert!(is_deep(&engine));
    pause("false");
    until("level 0 is compacted", || {
        engine.stats().level0_files_max < 4
    });
    tables.apply(state, BTreeMap::new(), u64::MAX, Instant::now());
    assert!(!is_deep(&engine));
}
