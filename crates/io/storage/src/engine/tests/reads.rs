//! The scheduling of reads, the lookups of a point read, and the effect of the memtable budget.

use super::*;
use crate::Machine;
use crate::pairs::{BEFORE_LOOKUP, STEPS};
use crate::read::pool::Pool;
use crate::read::route::Flow;
use crate::work_queue::BUSY_WRITES;
use quorate_data::{Mutation, Slice};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Waker};

const SCANNER: ReadOrigin = ReadOrigin::Connection(1);
const OTHER: ReadOrigin = ReadOrigin::Connection(2);

/// Jobs that hold their threads until this value is dropped.
struct BlockedJobs {
    started: Arc<AtomicUsize>,
    _releases: Vec<mpsc::Sender<()>>,
}

impl BlockedJobs {
    /// Submits `count` scans of [`SCANNER`], and waits until `running` of them have started.
    fn submit(pool: &Arc<Pool>, count: usize, running: usize) -> Self {
        let started = Arc::new(AtomicUsize::new(0));
        let mut releases = Vec::new();
        for _ in 0..count {
            let (release, released) = mpsc::channel::<()>();
            let started = Arc::clone(&started);
            let job = move || {
                started.fetch_add(1, Relaxed);
                let _ = released.recv_timeout(HANG_LIMIT);
            };
            pool.submit(Flow::of(SCANNER, &scan()), Box::new(job))
                .unwrap();
            releases.push(release);
        }
        until("the jobs have started", || started.load(Relaxed) == running);
        Self {
            started,
            _releases: releases,
        }
    }
}

fn scan() -> ReadCommand {
    whole_table(1).for_client(1_000)
}

fn slice(key: &'static [u8]) -> ReadCommand {
    ReadCommand {
        target: ReadTarget::Partition(key.into()),
        slices: vec![Slice::everything()],
        ..scan()
    }
}

fn rows(reply: Result<DataReply, EngineError>) -> usize {
    reply
        .unwrap()
        .partitions
        .iter()
        .map(|partition| partition.entries.len())
        .sum()
}

fn is_pending(read: Pin<&mut impl Future>) -> bool {
    read.poll(&mut Context::from_waker(Waker::noop()))
        .is_pending()
}

fn insert_rows(engine: &DiskEngine, key: &[u8], count: i32, value: &[u8]) {
    let writes = (0..count).map(|c| insert(1, key, c, value, c.into()));
    block_on(engine.apply_many(writes.collect())).unwrap();
}

fn partition_deletion(key: &[u8], deleted_at: i64) -> Mutation {
    let deletion = Some(Tombstone {
        deleted_at,
        local_deletion_secs: 1_000,
    });
    let mut write = mutation(1, key);
    write.insert(
        header_suffix(),
        &Row {
            deletion,
            ..Row::default()
        },
    );
    write
}

#[test]
fn no_read_of_another_client_waits_for_32_scans() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    // The rows fill two blocks, because a trim of the log may cache the one with the log position.
    insert_rows(&engine, b"k", 2, &[0; 10_000]);
    block_on(engine.flush(None)).unwrap();
    let scans = BlockedJobs::submit(&engine.inner.readers.long, 32, 2);
    for _ in 0..2 {
        assert_eq!(rows(block_on(engine.read_for(OTHER, slice(b"k")))), 2);
        assert_eq!(engine.counts().cache_misses.load(Relaxed), 1);
    }
    assert_eq!(rows(block_on(engine.read_for(OTHER, scan()))), 2);
    assert_eq!(rows(block_on(engine.read(whole_table(1)))), 2);
    assert_eq!(scans.started.load(Relaxed), 2);
}

#[test]
fn only_reads_of_clients_are_refused_after_their_longest_wait() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    insert_rows(&engine, b"k", 2, b"v");
    engine.limit_read_waits(HANG_LIMIT, Duration::ZERO);
    let late = block_on(engine.read_for(SCANNER, scan()));
    assert!(late.unwrap_err().is_overloaded());
    assert_eq!(rows(block_on(engine.read_for(SCANNER, slice(b"k")))), 2);
    assert_eq!(rows(block_on(engine.read_for(SCANNER, whole_table(1)))), 2);
    assert_eq!(rows(block_on(engine.read(scan()))), 2);
    engine.limit_read_waits(Duration::ZERO, HANG_LIMIT);
    assert_eq!(rows(block_on(engine.read_for(SCANNER, scan()))), 2);
}

#[test]
fn large_replies_are_processed_off_the_caller_and_in_turn() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[]);
    let mut blocked = Vec::new();
    for _ in 0..32 {
        let (release, released) = mpsc::channel::<()>();
        let mut work =
            Box::pin(engine.process_replies(SCANNER, move || released.recv_timeout(HANG_LIMIT)));
        assert!(is_pending(work.as_mut()));
        blocked.push((release, work));
    }
    assert_eq!(block_on(engine.process_replies(OTHER, || 7)), Ok(7));
    for (release, work) in blocked {
        release.send(()).unwrap();
        assert_eq!(block_on(work), Ok(Ok(())));
    }
}

#[test]
fn large_replies_share_the_threads_of_long_reads() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.scan_threads = 1;
    let (engine, _) = DiskEngine::open(config, &[]).unwrap();
    let name = || thread::current().name().map(str::to_owned);
    let name = block_on(engine.process_replies(SCANNER, name)).unwrap();
    assert_eq!(name.as_deref(), Some("scan"));
}

#[test]
fn large_slices_leave_the_caller_and_the_short_pool() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.read_threads = 1;
    config.scan_threads = 1;
    let (engine, _) = DiskEngine::open(config, &[schema(1, 0)]).unwrap();
    insert_rows(&engine, b"cold", 2_000, b"v");
    block_on(engine.flush(None)).unwrap();
    let scans = BlockedJobs::submit(&engine.inner.readers.long, 1, 1);
    let mut cold = Box::pin(engine.read(slice(b"cold")));
    assert!(is_pending(cold.as_mut()));
    // This job starts when the short pool's only thread has given up the slice.
    let misses = BlockedJobs::submit(&engine.inner.readers.short, 1, 1);
    assert!(is_pending(cold.as_mut()));

    insert_rows(&engine, b"many", 1_000, b"v");
    insert_rows(&engine, b"wide", 30, &vec![7; 40_000]);
    let warm = [(b"many", 130), (b"wide", 16)].map(|(key, steps_max)| {
        let mut read = Box::pin(engine.read(slice(key)));
        STEPS.set(0);
        assert!(is_pending(read.as_mut()));
        assert!(STEPS.get() <= steps_max, "{} steps", STEPS.get());
        read
    });
    drop(scans);
    assert_eq!(rows(block_on(cold)), 2_000);
    drop(misses);
    assert_eq!(warm.map(|read| rows(block_on(read))), [1_000, 30]);
}

#[test]
fn read_threads_start_on_demand_and_end_when_idle() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.read_threads = 64;
    let (engine, _) = DiskEngine::open(config, &[]).unwrap();
    let pool = &engine.inner.readers.short;
    assert_eq!(pool.thread_count(), 1);
    for _ in 0..2 {
        let jobs = BlockedJobs::submit(pool, 100, 56);
        assert_eq!(pool.thread_count(), 56);
        drop(jobs);
        until("the idle threads have ended", || pool.thread_count() == 1);
    }
}

/// Returns the number of lookups in a point read, and whether it finds the row.
fn lookups(engine: &DiskEngine, key: &[u8]) -> (usize, bool) {
    // Fills the block cache, so that the next read stays on this thread.
    value(engine, 1, key, 1);
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    BEFORE_LOOKUP.set(Some(Box::new(move |_: &[u8], has_snapshot: bool| {
        assert!(!has_snapshot);
        counted.set(counted.get() + 1);
    })));
    let is_found = value(engine, 1, key, 1).is_some();
    BEFORE_LOOKUP.set(None);
    (count.get(), is_found)
}

#[test]
fn a_deletion_adds_a_lookup_only_in_its_own_partition() {
    let (dir, schemas) = (temp_dir(), [schema_with(1, 0, false)]);
    let check = |engine: &DiskEngine| {
        assert_eq!(lookups(engine, b"kept"), (1, true));
        assert_eq!(lookups(engine, b"flushed"), (2, false));
        assert_eq!(lookups(engine, b"logged"), (2, false));
    };
    let (engine, _) = open(dir.path(), &schemas);
    apply(&engine, partition_deletion(b"flushed", 2).into());
    block_on(engine.flush(None)).unwrap();
    apply(&engine, partition_deletion(b"logged", 2).into());
    for key in ["kept", "flushed", "logged"] {
        apply(&engine, insert(1, key.as_bytes(), 1, b"v", 1));
    }
    check(&engine);
    drop(engine);
    let (engine, _) = open(dir.path(), &schemas);
    check(&engine);
    block_on(engine.set_tables(vec![schema(1, 0)])).unwrap();
    assert_eq!(
        lookups(&engine, b"logged").0,
        3,
        "the table now has a static column"
    );
    assert_eq!(lookups(&engine, b"kept").0, 1);
}

#[test]
fn imported_table_needs_one_lookup_again_after_a_restart() {
    let (dir, schema) = (temp_dir(), schema_with(1, 0, false));
    let emptied = [truncated(&schema, 1)];
    let (engine, _) = open(dir.path(), &[schema]);
    apply(&engine, partition_deletion(b"deleted", 2).into());
    for key in ["kept", "deleted"] {
        apply(&engine, insert(1, key.as_bytes(), 1, b"v", 1));
    }
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    block_on(engine.set_tables(emptied.to_vec())).unwrap();
    let import = engine.import_snapshot(Epoch(5), table_id(1), (table_id(1), Epoch(1)));
    assert_eq!(block_on(import), Ok(true));
    drop(engine);
    let (engine, _) = open(dir.path(), &emptied);
    assert_eq!(lookups(&engine, b"kept"), (1, true));
    assert_eq!(lookups(&engine, b"deleted"), (2, false));
}

#[test]
fn many_deletions_in_one_file_hold_after_a_restart_and_slow_few_other_reads() {
    let (dir, schemas) = (temp_dir(), [schema_with(1, 0, false)]);
    let (engine, _) = open(dir.path(), &schemas);
    let keys = || (0..8_400_u32).map(u32::to_be_bytes);
    let writes: Vec<_> = keys()
        .map(|key| engine.apply(partition_deletion(&key, 2).into()))
        .collect();
    for write in writes {
        block_on(write).unwrap();
    }
    block_on(engine.flush(None)).unwrap();
    drop(engine);
    let (engine, _) = open(dir.path(), &schemas);
    let others = (10_000..10_200_u32).map(u32::to_be_bytes);
    let slowed = others.filter(|key| lookups(&engine, key).0 > 1).count();
    assert!(slowed < 30, "{slowed} of 200 reads need a second lookup");
    for key in keys().step_by(100) {
        apply(&engine, insert(1, &key, 1, b"v", 1));
        assert_eq!(value(&engine, 1, &key, 1), None);
    }
}

#[test]
fn a_point_read_never_sees_half_of_a_write() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, partition_deletion(b"other", 1).into());
    let mut with_static = mutation(1, b"s");
    with_static.insert(static_suffix(), &live_row(b"new", 10));
    for (key, mut write) in [(b"d", partition_deletion(b"d", 20)), (b"s", with_static)] {
        let row = row_suffix(&clustering(1));
        write.insert(row.clone(), &live_row(b"new", 10));
        let mut write = Some(write);
        let writer = engine.clone();
        BEFORE_LOOKUP.set(Some(Box::new(move |key: &[u8], _: bool| {
            if key.ends_with(&row)
                && let Some(write) = write.take()
            {
                let applied = writer.apply(write.into());
                thread::spawn(move || block_on(applied))
                    .join()
                    .unwrap()
                    .unwrap();
            }
        })));
        let during = block_on(engine.read(point(1, key, 1))).unwrap();
        BEFORE_LOOKUP.set(None);
        assert_eq!(during.partitions.len(), 1);
        assert_eq!(during, block_on(engine.read(point(1, key, 1))).unwrap());
    }
}

#[test]
fn only_a_busy_table_gets_a_memtable_filter() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    insert_rows(&engine, b"k", BUSY_WRITES as i32, b"v");
    let has_filter = |table| {
        apply(&engine, insert(table, b"k", 0, b"v", 1));
        block_on(engine.flush(Some(table_id(table)))).unwrap();
        // RocksDB reports the size as of the last write, so it omits the filter of an empty memtable.
        apply(&engine, insert(table, b"k", 0, b"v", 1));
        engine.table_stats(table_id(table)).memtable_bytes > 40_000
    };
    until("the new memtable has a filter", || has_filter(1));
    assert!(!has_filter(2));
    insert_rows(&engine, b"new", 3, b"v");
    apply(
        &engine,
        partition_deletion(b"k", i64::from(i32::MAX)).into(),
    );
    assert!(value(&engine, 1, b"new", 2).is_some());
    assert_eq!(value(&engine, 1, b"k", 2), None);
    for reversed in [false, true] {
        let command = ReadCommand {
            reversed,
            ..slice(b"new")
        };
        assert_eq!(rows(block_on(engine.read(command))), 3);
    }
    // The fourth entry is the partition tombstone.
    assert_eq!(rows(block_on(engine.read(scan()))), 4);
}

/// Writes 200 MiB to each of 32 tables, with all sizes divided by 256. Returns the ratio of the bytes that flushes and
/// compactions wrote to those that flushes wrote.
fn write_amplification(write_buffer_bytes: usize) -> f64 {
    const SCALE: usize = 256;
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.memory.write_buffer_bytes = write_buffer_bytes;
    config.fit(Machine {
        cores: 2,
        memory_bytes: 64 << 30,
        disk_bytes: Some(2 << 40),
    });
    config.memtable_bytes_max = Some(config.memtable_limit() / SCALE);
    config.memory.write_buffer_bytes /= SCALE;
    config.log.bytes_max /= SCALE as u64;
    config.log.segment_bytes = 128 << 10;
    let tables: Vec<_> = (1..=32).map(|table| schema(table, 0)).collect();
    let (engine, _) = DiskEngine::open(config, &tables).unwrap();
    let value: Vec<u8> = (0..1_024_u32)
        .flat_map(|number| Token::of_key(&number.to_be_bytes()).to_sorted_bytes())
        .collect();
    for row in 0..100_i64 {
        let writes = (1..=32).map(|table| insert(table, &row.to_be_bytes(), 0, &value, row));
        block_on(engine.apply_many(writes.collect())).unwrap();
    }
    block_on(engine.flush(None)).unwrap();
    let db = &engine.inner.state.db;
    db.wait_for_compact(&rocksdb::WaitForCompactOptions::default())
        .unwrap();
    let statistics = db
        .property_value("rocksdb.options-statistics")
        .unwrap()
        .unwrap();
    let bytes = |name: &str| -> f64 {
        let line = statistics
            .lines()
            .find(|line| line.starts_with(name))
            .unwrap();
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    1.0 + bytes("rocksdb.compact.write.bytes") / bytes("rocksdb.flush.write.bytes")
}

#[test]
fn a_large_memtable_budget_writes_32_busy_tables_about_once() {
    let amplification = write_amplification(6 << 30);
    assert!(amplification <= 1.4, "{amplification}");
}

#[test]
#[ignore = "release tier: process"]
fn a_small_memtable_budget_rewrites_32_busy_tables() {
    let amplification = write_amplification(256 << 20);
    println!("the tables were written {amplification:.1} times");
    assert!(amplification > 1.4, "{amplification}");
}

#[test]
fn replies_in_memory_exclude_large_reads_but_not_small_or_bulk_ones() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.memory.reply_bytes = 250_000;
    let (engine, _) = DiskEngine::open(config, &[schema(1, 0)]).unwrap();
    insert_rows(&engine, b"large", 1, &vec![0; 100_000]);
    insert_rows(&engine, b"small", 1, b"v");
    // These finish on the caller's thread and on a read thread.
    for large in [point(1, b"large", 0), scan()] {
        let read = || block_on(engine.read(large.clone()));
        let held: Vec<_> = (0..3).map(|_| read().unwrap()).collect();
        assert!(read().unwrap_err().is_overloaded());
        assert_eq!(rows(block_on(engine.read(point(1, b"small", 0)))), 1);
        assert_eq!(rows(block_on(engine.read(whole_table(1)))), 2);
        drop(held);
        assert!(read().unwrap().charge.bytes() > 100_000);
    }
}
