//! Tests that large partitions are found, and leave the list when they are removed.

use super::*;
use quorate_data::Slice;

const TOMBSTONE: Tombstone = Tombstone {
    deleted_at: 2,
    local_deletion_secs: 1_000,
};

fn start() -> (DiskEngine, TempDir) {
    let dir = temp_dir();
    (open(dir.path(), &[schema(1, 100)]).0, dir)
}

/// Writes rows of 128 KiB.
fn fill(engine: &DiskEngine, key: &[u8], rows: i32) {
    let value = vec![7; 128 << 10];
    for row in 0..rows {
        apply(engine, insert(1, key, row, &value, 1));
    }
}

fn delete(engine: &DiskEngine, key: &[u8], suffixes: impl IntoIterator<Item = Bytes>) {
    let deletion = Row {
        deletion: Some(TOMBSTONE),
        ..Row::default()
    };
    let mut change = mutation(1, key);
    for suffix in suffixes {
        change.insert(suffix, &deletion);
    }
    apply(engine, change.into());
}

fn sweep_at(engine: &DiskEngine, now: u32) {
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(now));
    block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap();
}

/// Returns the rows and tombstones of each listed partition.
fn listed(engine: &DiskEngine) -> Vec<(u64, u64)> {
    let listed = engine.large_partitions(table_id(1));
    listed.iter().map(|it| (it.rows, it.tombstones)).collect()
}

#[test]
fn new_partition_is_listed_without_a_sweep_until_it_is_deleted() {
    let (engine, _dir) = start();
    fill(&engine, b"large", 32);
    fill(&engine, b"small", 1);
    until("the partition is measured", || listed(&engine) == [(32, 0)]);
    let found = engine.large_partitions(table_id(1)).remove(0);
    assert_eq!(found.key, Some(Bytes::from_static(b"large")));
    assert_eq!(found.bytes >> 17, 32);
    assert_eq!(engine.max_partition_bytes(table_id(1)), Some(found.bytes));
    delete(&engine, b"large", [header_suffix()]);
    until("the partition leaves the list", || {
        listed(&engine).is_empty()
    });
}

#[test]
fn partition_is_listed_once_a_read_has_met_its_tombstones() {
    let (engine, _dir) = start();
    let rows = (0..1_001).map(|row| row_suffix(&clustering(row)));
    delete(&engine, b"queue", rows);
    let target = ReadTarget::Partition(Bytes::from_static(b"queue"));
    block_on(engine.read(command(1, target, vec![Slice::everything()]))).unwrap();
    until("the partition is measured", || {
        listed(&engine) == [(0, 1_001)]
    });
}

#[test]
fn sweep_lists_the_ten_largest_and_those_with_many_tombstones() {
    let (engine, _dir) = start();
    engine.inner.state.backlog.measurements.signal.stop();
    for rows in 8..20_i32 {
        fill(&engine, &rows.to_be_bytes(), rows);
    }
    delete(
        &engine,
        b"queue",
        (0..1_500).map(|row| row_suffix(&clustering(row))),
    );
    sweep_at(&engine, 1_000);
    let mut expected: Vec<_> = (10..20).rev().map(|rows| (rows, 0)).collect();
    expected.push((0, 1_500));
    assert_eq!(listed(&engine), expected);

    let mut change = mutation(1, &19_i32.to_be_bytes());
    change.insert_range_tombstone(&Slice::everything(), TOMBSTONE);
    apply(&engine, change.into());
    sweep_at(&engine, 2_000);
    let expected: Vec<_> = (9..19).rev().map(|rows| (rows, 0)).collect();
    assert_eq!(listed(&engine), expected);
}

#[test]
fn cleanup_and_truncation_empty_the_list() {
    let (engine, _dir) = start();
    let fill_and_measure = || {
        fill(&engine, &[b'k'; 2_000], 9);
        sweep_at(&engine, 0);
        assert_eq!(
            engine.large_partitions(table_id(1))[0].key,
            None,
            "a long key is left out"
        );
    };
    fill_and_measure();
    block_on(engine.clear(table_id(1), vec![TokenRange::FULL])).unwrap();
    assert_eq!(listed(&engine), []);
    fill_and_measure();
    truncate(&engine, 2);
    assert_eq!(engine.max_partition_bytes(table_id(1)), None);
}

#[test]
fn deleted_large_row_is_swept_when_its_growth_is_measured() {
    let (engine, _dir) = start();
    for column in 3..14 {
        let mut row = live_row(&vec![7; 400_000], 1);
        row.cells[0].column = quorate_data::ColumnId(column);
        let mut write = mutation(1, b"k");
        write.insert(row_suffix(&clustering(1)), &row);
        apply(&engine, write.into());
    }
    delete(&engine, b"k", [header_suffix()]);
    let entry = quorate_data::Entry {
        suffix: row_suffix(&clustering(1)),
        fragment: Row::default().encode(),
    };
    let target = ReadTarget::Growth(Bytes::from_static(b"k"), vec![entry]);
    until("the shadowed cell is removed", || {
        let reply = block_on(engine.read(command(1, target.clone(), Vec::new()))).unwrap();
        let growth = quorate_data::growth::RowGrowth::all_in(&reply).next();
        growth.is_some_and(|growth| growth.before == 0 && growth.shadowed == 0)
    });
}
