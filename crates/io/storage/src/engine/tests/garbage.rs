//! Counts the work of tombstone GC when garbage statistics choose where it runs.

use super::*;
use quorate_data::{CellState, Expiring, Slice};
use quorate_repair::{CollectionPlanner, GarbageMap, SweepRange};
use quorate_types::Monotonic;
use std::collections::BTreeMap;

const VALUE_BYTES: usize = 208;
const DELETION: Tombstone = Tombstone {
    deleted_at: i64::MAX,
    local_deletion_secs: 1_000,
};

/// Writes incompressible rows to a partition.
fn write(engine: &DiskEngine, key: u8, rows: std::ops::Range<i32>, expiring: Option<Expiring>) {
    let mut change = mutation(1, &[key]);
    for c in rows {
        let value: Vec<u8> = (0..VALUE_BYTES / 8)
            .flat_map(|word| {
                Token::of_key(format!("{key} {c} {word}").as_bytes()).to_sorted_bytes()
            })
            .collect();
        let mut row = live_row(&value, 1);
        if let Some(expiring) = expiring {
            row.cells[0].state = CellState::Expiring(value.into(), expiring);
        }
        change.insert(row_suffix(&clustering(c)), &row);
    }
    apply(engine, change.into());
}

fn file_sizes(engine: &DiskEngine) -> BTreeMap<String, u64> {
    let files = engine.inner.state.db.live_files().unwrap();
    files
        .into_iter()
        .map(|file| (file.name, file.size as u64))
        .collect()
}

fn disk_bytes(engine: &DiskEngine) -> u64 {
    file_sizes(engine).values().sum()
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Work {
    entries_read: u64,
    bytes_written: u64,
}

/// Runs one round of tombstone GC as the node does.
fn collect(engine: &DiskEngine, now: u32, grace_secs: u32) -> Work {
    let local = SweepRange {
        tokens: TokenRange::FULL,
        purge_before_secs: now - grace_secs,
        paxos_before_secs: now - grace_secs,
    };
    let files = block_on(engine.garbage(table_id(1))).unwrap();
    let map = GarbageMap::new(&files, &[local], NowInSeconds(now));
    let Some(collection) =
        CollectionPlanner::new(Duration::ZERO).choose(table_id(1), &map, false, Monotonic(0))
    else {
        return Work::default();
    };
    let before = file_sizes(engine);
    let policy = PurgePolicy {
        is_background: true,
        ..PurgePolicy::after_gc_grace(NowInSeconds(now))
    };
    let report = block_on(engine.sweep(table_id(1), collection.tokens, policy)).unwrap();
    assert_eq!(report.entries_read_again, 0);
    block_on(engine.flush(None)).unwrap();
    let mut written = file_sizes(engine);
    block_on(engine.reclaim(table_id(1), collection.tokens)).unwrap();
    written.extend(file_sizes(engine));
    written.retain(|name, _| !before.contains_key(name));
    Work {
        entries_read: report.entries_read,
        bytes_written: written.values().sum(),
    }
}

#[test]
fn time_series_has_a_flat_size_and_is_written_at_most_six_times() {
    const TTL: u32 = 30;
    for grace_secs in [0, 45] {
        let dir = temp_dir();
        let (engine, _) = open(dir.path(), &[schema(1, grace_secs)]);
        let mut bytes_per_ttl = 0;
        let mut bytes_written = 0;
        let mut bytes_max = 0;
        // Count three TTLs in the steady state, which begins when the first rows expire.
        for round in 0..4 * TTL {
            let now = 1_000 + round;
            let first = round as i32 * 20;
            write(
                &engine,
                round as u8 % 7,
                first..first + 20,
                Some(Expiring {
                    ttl: TTL,
                    expiry: now + TTL,
                }),
            );
            if round == TTL - 1 {
                block_on(engine.flush(None)).unwrap();
                bytes_per_ttl = disk_bytes(&engine);
            }
            let work = collect(&engine, now, grace_secs);
            assert!(round >= TTL || work == Work::default());
            bytes_written += work.bytes_written;
            let files = block_on(engine.garbage(table_id(1))).unwrap();
            let unflushed: u64 = files
                .iter()
                .filter(|file| file.bytes_on_disk == 0)
                .map(|file| file.summary.as_ref().unwrap().bytes)
                .sum();
            bytes_max = bytes_max.max(disk_bytes(&engine) + unflushed);
        }
        let amplification = bytes_written as f64 / (3 * bytes_per_ttl) as f64;
        let size = bytes_max as f64 / bytes_per_ttl as f64;
        println!("gc_grace_seconds {grace_secs}: written {amplification:.2} times, size {size:.2}");
        assert!(amplification <= 6.0 && size <= 1.4);
    }
}

#[test]
fn sparse_garbage_is_not_read_but_a_manual_sweep_purges_it() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 1, 0..1_000, None);
    apply(&engine, expired_row(b"k", 0).into());
    block_on(engine.close()).unwrap();
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(collect(&engine, 2_000, 0), Work::default());
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(2_000));
    assert_eq!(
        block_on(engine.sweep(table_id(1), TokenRange::FULL, policy))
            .unwrap()
            .entries_dropped,
        1
    );
}

#[test]
fn data_under_small_tombstones_is_collected_without_reading_the_rest() {
    let deleted = Row {
        deletion: Some(DELETION),
        ..Row::default()
    };
    let mut partition = mutation(1, &[0]);
    partition.insert(header_suffix(), &deleted);
    let mut range = mutation(1, &[0]);
    range.insert_range_tombstone(&Slice::everything(), DELETION);
    let mut rows = mutation(1, &[0]);
    for c in 0..300 {
        rows.insert(row_suffix(&clustering(c)), &deleted);
    }
    for (deletion, entries) in [(partition, 301), (range, 302), (rows, 300)] {
        for is_flushed in [false, true] {
            let dir = temp_dir();
            let (engine, _) = open(dir.path(), &[schema(1, 100)]);
            for key in 0..3 {
                write(&engine, key, 0..300, None);
            }
            block_on(engine.compact(table_id(1))).unwrap();
            let bytes_before = disk_bytes(&engine);
            assert_eq!(collect(&engine, 1_000, 100), Work::default());
            apply(&engine, deletion.clone().into());
            if is_flushed {
                block_on(engine.flush(None)).unwrap();
            }
            assert_eq!(collect(&engine, 1_000, 100).entries_read, entries);
            assert!(disk_bytes(&engine) < bytes_before / 4 * 3);
            assert_eq!(collect(&engine, 1_000, 100), Work::default());
        }
    }
}

#[test]
fn reclaiming_does_not_repeat_a_compaction_that_came_first() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 1, 0..100, None);
    apply(&engine, expired_row(b"k", 0).into());
    block_on(engine.flush(None)).unwrap();
    block_on(engine.garbage(table_id(1))).unwrap();
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(2_000));
    block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap();
    let compacted = file_sizes(&engine);
    block_on(engine.reclaim(table_id(1), TokenRange::FULL)).unwrap();
    assert_eq!(file_sizes(&engine), compacted);
}

#[test]
fn ingested_files_have_statistics() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    write(
        &engine,
        1,
        0..100,
        Some(Expiring {
            ttl: 1_000,
            expiry: 2_000,
        }),
    );
    let page = block_on(engine.read(whole_table(1))).unwrap().partitions;
    truncate(&engine, 2);
    ingest_pages(&engine, (table_id(1), Epoch(2)), [page]).unwrap();
    assert_eq!(collect(&engine, 1_999, 0), Work::default());
    assert_eq!(collect(&engine, 2_000, 0).entries_read, 100);
}

#[test]
fn file_without_statistics_gets_them_when_it_is_reclaimed() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let outside = temp_dir();
    let path = outside.path().join("old.sst");
    let options = rocksdb::Options::default();
    let mut file = rocksdb::SstFileWriter::create(&options);
    file.open(&path).unwrap();
    let mut key = quorate_data::key::partition_prefix(Token::of_key(b"k"), b"k");
    key.extend_from_slice(&row_suffix(&clustering(1)));
    file.put(key, live_row(b"old", 1).encode()).unwrap();
    file.finish().unwrap();
    let state = &engine.inner.state;
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    state
        .db
        .ingest_external_file_cf(&family, vec![path])
        .unwrap();
    assert_eq!(collect(&engine, 1_000, 0).entries_read, 1);
    assert_eq!(collect(&engine, 1_000, 0), Work::default());
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "old");
}

#[test]
fn verification_finds_corruption_behind_the_block_cache() {
    use std::os::unix::fs::FileExt;
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    write(&engine, 1, 0..300, None);
    block_on(engine.flush(None)).unwrap();
    block_on(engine.read(whole_table(1))).unwrap();
    block_on(engine.verify(table_id(1), TokenRange::FULL)).unwrap();
    let (name, bytes) = file_sizes(&engine).pop_first().unwrap();
    let path = dir
        .path()
        .join("rocksdb")
        .join(name.trim_start_matches('/'));
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"corrupt", bytes / 2).unwrap();
    block_on(engine.verify(table_id(1), TokenRange::only(Token::MIN))).unwrap();
    let error = block_on(engine.verify(table_id(1), TokenRange::FULL)).unwrap_err();
    assert!(error.to_string().contains("checksum mismatch"), "{error}");
    until("the table is reported", || {
        engine.corrupt_tables() == [table_id(1)]
    });
}
