//! Tests indexes under concurrent writes, crashes and truncations. An indexed read must match a scan, and must use the
//! index once it is built.

use super::*;
use quorate_cluster::{IndexSchema, IndexTarget};
use quorate_data::ColumnId;
use quorate_data::index::INDEXES_START;
use quorate_data::read::{Comparison, PredicateTarget, ReadOutput, ReplicaFilter, Source, Test};
use quorate_data::text::Folding;
use quorate_value::Scalar;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::AtomicBool;

const INDEX: Epoch = Epoch(2);

/// Returns table 1 with an index on the column that [`insert`] writes.
pub(super) fn indexed() -> Arc<TableSchema> {
    let mut table = TableSchema::clone(&schema(1, 0));
    table.indexes.push(IndexSchema {
        id: INDEX,
        name: "i".to_owned(),
        column: ColumnId(3),
        target: IndexTarget::Simple,
        class: None,
        options: BTreeMap::new(),
    });
    table.into()
}

pub(super) fn write(
    engine: &DiskEngine,
    keys: Range<u32>,
    value: impl Fn(u32) -> u8,
    timestamp: i64,
) {
    let keys: Vec<u32> = keys.collect();
    for keys in keys.chunks(2_000) {
        let row = |key: &u32| insert(1, &key.to_be_bytes(), 0, &[value(*key)], timestamp);
        block_on(engine.apply_many(keys.iter().map(row).collect())).unwrap();
    }
}

fn state(engine: &DiskEngine) -> IndexState {
    engine.index_state(table_id(1), INDEX)
}

pub(super) fn until_built(engine: &DiskEngine) {
    until("it is built", || state(engine).building.is_none());
}

/// Returns the number of rows with the value, and whether the indexed read examined no other rows. Checks that the
/// index and a scan agree.
pub(super) fn find(engine: &DiskEngine, value: u8) -> (usize, bool) {
    let read = |indexed| {
        let test = Test {
            source: Source::Row(ColumnId(3)),
            part: PredicateTarget::Any,
            cql_type: Scalar::Blob.into(),
            folding: Folding::NONE,
            comparison: Comparison::OneOf(vec![vec![value].into()]),
        };
        let choice = Some(ReplicaFilter {
            tests: vec![test],
            indexed,
            wanted: ReadOutput::Rows,
            has_static_rows: false,
            is_compared: true,
            rows_read_max: u32::MAX,
        });
        block_on(engine.read(ReadCommand {
            choice,
            ..whole_table(1)
        }))
        .unwrap()
    };
    let (found, scanned) = (read(1), read(0));
    let rows = found.partitions.len();
    assert_eq!(rows, scanned.partitions.len(), "rows with {value}");
    assert!(found.partitions == scanned.partitions);
    (rows, found.chosen.unwrap().rows_read as usize == rows)
}

/// Returns the number of index keys in the table.
fn entries(engine: &DiskEngine) -> usize {
    let state = &engine.inner.state;
    let table = state.table(table_id(1)).unwrap();
    let all = state.db.full_iterator_cf(
        &table.handle(&state.db).unwrap(),
        rocksdb::IteratorMode::Start,
    );
    let keys = all.map(|pair| pair.unwrap().0);
    keys.filter(|key| key.starts_with(&INDEXES_START)).count()
}

/// **IX5**.
#[test]
fn index_build_includes_concurrent_writes() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 0..20_000, |key| (key % 3) as u8, 1);
    let is_built = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..400).take_while(|_| !is_built.load(Relaxed)) {
                write(&engine, round * 100..round * 100 + 50, |_| 7, 2);
            }
        });
        block_on(engine.set_tables(vec![indexed()])).unwrap();
        until_built(&engine);
        is_built.store(true, Relaxed);
    });
    assert!([0, 1, 2, 7].iter().all(|value| find(&engine, *value).1));
}

#[test]
fn write_prepared_before_index_creation_is_indexed() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 0..10, |_| 0, 1);
    let table = engine.inner.state.table(table_id(1)).unwrap();
    let entries = PreparedEntries::new(&table, insert(1, b"late", 0, &[1], 1));
    block_on(engine.set_tables(vec![indexed()])).unwrap();
    until_built(&engine);
    let (result_tx, result_rx) = mpsc::channel();
    let completion = Completion::new(&engine.inner.state.health, move |end| {
        drop(result_tx.send(end));
    });
    let ack = Ack::One(completion);
    assert!(
        engine
            .inner
            .writer
            .submit(Item::Write(Box::new(Write {
                table,
                entries,
                ack
            })))
            .is_ok()
    );
    result_rx.recv().unwrap().unwrap();
    assert_eq!(find(&engine, 1), (1, true), "IX4");
}

#[test]
fn index_build_resumes_from_flushed_progress_after_a_crash() {
    let dir = temp_dir();
    let (mut engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 0..30_000, |key| (key % 3) as u8, 1);
    block_on(engine.set_tables(vec![indexed()])).unwrap();
    let progress = |engine: &DiskEngine| state(engine).building.unwrap_or(1.0);
    for (round, share) in (0..).zip([0.2, 0.4, 0.6]) {
        until("it gets on", || progress(&engine) >= share);
        block_on(engine.flush(None)).unwrap();
        write(&engine, 40_000 + round..40_001 + round, |_| 9, 1);
        drop(engine);
        engine = open(dir.path(), &[indexed()]).0;
        assert!(progress(&engine) >= share);
    }
    until_built(&engine);
    assert_eq!(
        [0, 1, 2].map(|value| find(&engine, value)),
        [(10_000, true); 3],
        "IX6"
    );
    assert_eq!(find(&engine, 9), (3, true));
}

#[test]
fn index_is_complete_after_a_crash_that_follows_its_build() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 0..600, |_| 0, 1);
    block_on(engine.flush(None)).unwrap();
    block_on(engine.set_tables(vec![indexed()])).unwrap();
    until_built(&engine);
    drop(engine);
    let (engine, _) = open(dir.path(), &[indexed()]);
    until_built(&engine);
    assert_eq!(find(&engine, 0), (600, true), "IX6");
}

#[test]
#[should_panic(expected = "rows with 0")]
fn injected_early_index_progress_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::SaveIndexProgressEarly));
    index_is_complete_after_a_crash_that_follows_its_build();
}

#[test]
fn index_missing_from_the_schema_at_startup_is_rebuilt() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[indexed()]);
    write(&engine, 0..10, |_| 0, 1);
    until_built(&engine);
    block_on(engine.flush(None)).unwrap();
    write(&engine, 10..15, |_| 1, 1);
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    block_on(engine.close()).unwrap();
    drop(engine);
    let (engine, _) = open(dir.path(), &[indexed()]);
    until_built(&engine);
    assert_eq!(find(&engine, 1), (5, true));
}

#[test]
fn index_cleanup_deletes_stale_entries_and_keeps_rewritten_ones() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[indexed()]);
    until_built(&engine);
    let empty = entries(&engine);
    write(&engine, 0..300, |_| 0, 1);
    write(&engine, 0..300, |_| 1, 2);
    // The old values return after their entries were found stale, but before the writer thread deletes them.
    let (go, wait) = mpsc::channel::<()>();
    let (state, writer) = (&engine.inner.state, &engine.inner.writer);
    let (blocked, is_blocked) = mpsc::channel();
    let held_up = crate::apply::Control::new(move |_| Ok((blocked.send(()), wait.recv())), drop);
    crate::apply::submit_control(state, writer, held_up).unwrap();
    is_blocked.recv().unwrap();
    let back = (0..300_u32)
        .step_by(3)
        .map(|key| insert(1, &key.to_be_bytes(), 0, &[0], 3));
    let back = engine.apply_many(back.collect());
    let (writes, _) = writer.queued();
    assert_eq!(find(&engine, 0), (0, true));
    state.indexer.request();
    until("the cleanup is queued behind the writes", || {
        writer.queued().0 > writes
    });
    drop(go);
    block_on(back).unwrap();
    until("200 are cleaned", || {
        find(&engine, 0);
        entries(&engine) <= empty + 400
    });
    assert_eq!(find(&engine, 0), (100, true));
}

#[test]
#[should_panic(expected = "rows with 0")]
fn injected_unchecked_index_cleanup_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::CleanIndexUnchecked));
    index_cleanup_deletes_stale_entries_and_keeps_rewritten_ones();
}

#[test]
fn mostly_stale_index_is_rebuilt_and_dropped_index_is_deleted() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[indexed()]);
    until_built(&engine);
    let empty = entries(&engine);
    // The rebuild check runs every 50,000 entries, which is at the last of these writes regardless of their speed.
    let entries_after = |values: Range<u8>| {
        for value in values {
            write(&engine, 0..1_000, |_| value, value.into());
        }
        until_built(&engine);
        entries(&engine) - empty
    };
    assert_eq!(entries_after(0..50), 50_000, "too few are stale");
    // The last write may come after the build has read its rows.
    assert!(entries_after(50..100) <= 2_000);
    assert_eq!([98, 99].map(|value| find(&engine, value).0), [0, 1_000]);
    block_on(engine.set_tables(vec![schema(1, 0)])).unwrap();
    assert_eq!(entries(&engine), 0);
}

#[test]
fn truncation_during_a_build_leaves_a_complete_index() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 0..20_000, |_| 0, 1);
    block_on(engine.set_tables(vec![indexed()])).unwrap();
    until("it gets on", || {
        state(&engine).building.is_none_or(|share| share > 0.1)
    });
    truncate(&engine, 1);
    write(&engine, 0..2_000, |key| (key % 2) as u8, 1);
    assert_eq!(find(&engine, 0).0, 1_000);
    until_built(&engine);
    assert_eq!([0, 1].map(|value| find(&engine, value)), [(1_000, true); 2]);
}

#[test]
fn import_omits_index_entries_and_the_index_can_be_rebuilt() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[indexed()]);
    write(&engine, 0..100, |key| key as u8 % 10, 1);
    until_built(&engine);
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    block_on(engine.set_tables(vec![truncated(&schema(1, 0), 1)])).unwrap();
    assert!(
        block_on(engine.import_snapshot(Epoch(5), table_id(1), (table_id(1), Epoch(1)))).unwrap()
    );
    assert_eq!(entries(&engine), 0);
    block_on(engine.set_tables(vec![truncated(&indexed(), 1)])).unwrap();
    until_built(&engine);
    assert_eq!(find(&engine, 3), (10, true));
}
