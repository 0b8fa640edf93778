//! Tests of dropping many tables.

use super::*;
use crate::table::family_name;
use crate::trim::DROP_RECORDS_MAX;
use std::sync::atomic::Ordering::Relaxed;

const TABLES: u128 = 30;

/// Opens an engine in which the last two tables have a flushed and an unflushed row.
fn filled(directory: &Path) -> DiskEngine {
    let schemas: Vec<_> = (1..=TABLES).map(|number| schema(number, 0)).collect();
    let (engine, _) = open(directory, &schemas);
    for table in [TABLES - 1, TABLES] {
        apply(&engine, insert(table, b"k", 1, b"flushed", 1));
        block_on(engine.flush(Some(table_id(table)))).unwrap();
        apply(&engine, insert(table, b"k", 2, b"logged", 1));
    }
    engine
}

fn families(engine: &DiskEngine) -> usize {
    (1..=TABLES)
        .filter_map(|number| {
            engine
                .inner
                .state
                .db
                .cf_handle(&family_name(table_id(number)))
        })
        .count()
}

#[test]
fn many_tables_are_dropped_in_one_commit_batch() {
    let dir = temp_dir();
    let engine = filled(dir.path());
    let before = engine.inner.state.log.batches.load(Relaxed);
    block_on(engine.set_tables(Vec::new())).unwrap();
    until("all column families are deleted", || families(&engine) == 0);
    // The last write and the log trimmer may also be counted.
    assert!(engine.inner.state.log.batches.load(Relaxed) - before < 10);
}

#[test]
fn rows_that_await_deletion_never_return() {
    let dir = temp_dir();
    let engine = filled(dir.path());
    engine.inner.state.backlog.signal.stop();
    block_on(engine.set_tables(Vec::new())).unwrap();
    assert!(families(&engine) > 2);
    let rows =
        |engine: &DiskEngine, table| [1, 2, 3].map(|c| value(engine, table, b"k", c).is_some());

    block_on(engine.set_tables(vec![schema(TABLES, 0)])).unwrap();
    apply(&engine, insert(TABLES, b"k", 3, b"new", 1));
    assert_eq!(rows(&engine, TABLES), [false, false, true]);

    drop(engine);
    let schemas = [schema(TABLES - 1, 0), schema(TABLES, 0)];
    let (engine, _) = open(dir.path(), &schemas);

    until("the other column families are deleted", || {
        families(&engine) == 2
    });
    assert_eq!(rows(&engine, TABLES - 1), [false; 3]);
    assert_eq!(rows(&engine, TABLES), [false, false, true]);
}

/// RocksDB's own logger would repeat each table's options in every later file.
#[test]
fn rocksdb_log_does_not_accumulate_the_options_of_dropped_tables() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[]);
    for number in 1..=TABLES {
        block_on(engine.set_tables(vec![schema(number, 0)])).unwrap();
    }
    drop(engine);
    let log = fs::read_to_string(dir.path().join("rocksdb/LOG")).unwrap();
    assert!(log.contains("Dropped column family"), "{log}");
    assert!(log.len() < 2_000 * TABLES as usize, "{log}");
}

#[test]
fn drop_records_are_removed_although_the_log_segment_never_fills() {
    let dir = temp_dir();
    let tables = [1, 2, 3].map(|number| schema(number, 0));
    let (engine, _) = open(dir.path(), &tables);
    apply(&engine, insert(1, b"k", 1, b"before", 1));
    apply(&engine, insert(3, b"k", 1, b"dropped", 1));
    block_on(engine.set_tables(tables[..2].to_vec())).unwrap();
    let Inner { state, writer, .. } = &*engine.inner;
    run_on_writer(state, writer, |context| {
        let ids = (100..).take(DROP_RECORDS_MAX).map(table_id);
        context
            .state
            .truncations
            .record_drops(ids, context.position, |_, _| false)
    })
    .unwrap();
    trim(state, writer).unwrap();
    apply(&engine, insert(1, b"k", 2, b"after", 1));
    block_on(engine.set_tables(tables[..1].to_vec())).unwrap();
    assert_eq!(state.truncations.all().len(), 1);

    drop(engine);
    let (engine, report) = open(dir.path(), &tables);
    assert_eq!(report.lost_writes, None);
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "before");
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "after");
    assert_eq!(value(&engine, 3, b"k", 1), None);
}
