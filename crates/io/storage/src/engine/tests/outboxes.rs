//! Tests of the outboxes of change feeds. Table 1 has the feed, and table 2 is a staging table.

use super::*;
use quorate_data::change::{ChangeId, FeedId};
use quorate_data::outbox::MemoryOutboxes;
use quorate_data::{Entry, Mutation};
use quorate_random::Random;

const FEED: FeedId = FeedId {
    epoch: Epoch(1),
    streams: 1,
    salt: 0,
    began_micros: None,
};
const OUTBOX: OutboxId = FEED.outbox(0);
const SECOND: u64 = 1_000_000;

fn open_at(dir: &TempDir) -> DiskEngine {
    let (engine, report) = open(dir.path(), &[schema(1, 0), truncated(&schema(2, 0), 1)]);
    assert_eq!(report.lost_writes, None);
    engine
}

fn write_to(feed: FeedId, micros: u64) -> Mutation {
    let mut write = expired_row(&micros.to_be_bytes(), 1);
    feed.stamp(&mut write, ChangeId::first_at(micros));
    write
}

fn write(engine: &DiskEngine, times: impl IntoIterator<Item = u64>) {
    let writes: Vec<_> = times
        .into_iter()
        .map(|micros| engine.apply(write_to(FEED, micros).into()))
        .collect();
    block_on(async {
        for write in writes {
            write.await.unwrap();
        }
    });
}

fn release(outbox: OutboxId, times: impl IntoIterator<Item = u64>) -> Mutation {
    let ids: Vec<_> = times.into_iter().map(ChangeId::first_at).collect();
    Mutation::of_outbox_entries(
        table_id(1),
        Epoch(1),
        Bytes::new(),
        vec![Entry::of_release(outbox, &ids)],
    )
}

/// Flushes as RocksDB does by itself, which leaves the recent changes in memory.
fn flush_rows(engine: &DiskEngine) {
    let state = &engine.inner.state;
    state.flush(&state.table(table_id(1)).unwrap()).unwrap();
}

/// Fills log segments with flushed writes to the other table, and deletes those that are obsolete.
fn advance_log(engine: &DiskEngine, segments: i32) -> u64 {
    for c in 0..4 * segments {
        apply(engine, insert(2, b"k", c, &vec![0; 250_000], 1));
    }
    block_on(engine.flush(Some(table_id(2)))).unwrap();
    trim(&engine.inner.state, &engine.inner.writer).unwrap();
    engine.inner.state.log.oldest_segment.load(Relaxed)
}

/// Returns the times of the changes in the first page.
fn times(engine: &DiskEngine, table: u128) -> Vec<u64> {
    let page =
        block_on(engine.read_outbox(table_id(table), OUTBOX, OutboxQuery::any(u32::MAX))).unwrap();
    page.changes.iter().map(|(id, _)| id.micros).collect()
}

/// Releases the first page, and returns its times.
fn publish(engine: &DiskEngine) -> Vec<u64> {
    let times = times(engine, 1);
    apply(engine, release(OUTBOX, times.clone()).into());
    times
}

/// **OB1**.
#[test]
fn outboxes_match_the_model_through_late_writes_flushes_and_crashes() {
    let (dir, seed) = (temp_dir(), Random::seed());
    let (mut engine, mut model, mut random) =
        (open_at(&dir), MemoryOutboxes::default(), Random::new(seed));
    for step in 1..=1_000 {
        let now = 100 * SECOND + step * 10_000;
        let feed = FeedId {
            epoch: Epoch(1 + random.below(2)),
            streams: 2,
            salt: 0,
            began_micros: None,
        };
        let outbox = feed.outbox(random.below(2) as u8);
        let query = OutboxQuery {
            horizon: now - random.below(SECOND / 4),
            future: now + random.below(SECOND),
            bytes_max: random.below(400) as u32,
        };
        let page = model.read(outbox, query);
        assert_eq!(
            block_on(engine.read_outbox(table_id(1), outbox, query)).as_ref(),
            Ok(&page),
            "step {step}"
        );
        let mutation = match random.below(8) {
            0 => write_to(feed, random.below(now)),
            1 => write_to(feed, now + random.below(2 * SECOND)),
            // These times repeat, and lie at the ends of spans.
            2 => write_to(feed, (now >> 17 << 17) - random.below(2)),
            3 | 4 => write_to(feed, now),
            _ => release(
                outbox,
                page.changes
                    .iter()
                    .filter(|_| !random.one_in(5))
                    .map(|(id, _)| id.micros),
            ),
        };
        model.apply(&mutation);
        apply(&engine, mutation.into());
        if step % 150 == 0 {
            block_on(engine.flush(None)).unwrap();
        }
        if step % 70 == 0 {
            flush_rows(&engine);
        }
        if step % 100 == 0 {
            drop(engine);
            engine = open_at(&dir);
        }
        let estimates = engine.outboxes(table_id(1));
        for exact in model.summaries() {
            assert!(
                estimates
                    .iter()
                    .any(|it| it.outbox == exact.outbox && it.oldest_micros <= exact.oldest_micros),
                "step {step}"
            );
        }
    }
}

#[test]
fn backlog_with_growing_spans_is_read_in_order_after_a_restart() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(
        &engine,
        (0..2_000).map(|index| index * 611 % 2_000 * 150_000),
    );
    block_on(engine.flush(None)).unwrap();
    drop(engine);
    let engine = open_at(&dir);
    let pages = std::iter::repeat_with(|| publish(&engine)).take_while(|page| !page.is_empty());
    assert!(pages.flatten().eq((0..2_000).map(|index| index * 150_000)));
    assert_eq!(engine.outboxes(table_id(1)), []);
}

#[test]
fn concurrent_reads_never_hide_a_late_write() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for micros in (0..200).rev() {
                write(&engine, [micros]);
                if micros % 8 == 0 {
                    block_on(engine.flush(None)).unwrap();
                }
                assert_eq!(publish(&engine), [micros]);
            }
        });
        while !writer.is_finished() {
            assert!(times(&engine, 1).len() <= 1);
        }
    });
}

#[test]
fn replay_does_not_restore_released_changes() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1, 2]);
    block_on(engine.flush(None)).unwrap();
    write(&engine, [3, 4]);
    apply(&engine, release(OUTBOX, [1, 3]).into());
    drop(engine);
    assert_eq!(times(&open_at(&dir), 1), [2, 4]);
}

/// **OB2**.
#[test]
fn recent_change_holds_the_log_until_that_is_too_large() {
    let dir = temp_dir();
    let mut engine = open_at(&dir);
    write(&engine, [1]);
    let first = advance_log(&engine, 0);
    for _ in 0..2 {
        flush_rows(&engine);
        assert_eq!(advance_log(&engine, 1), first);
        drop(engine);
        engine = open_at(&dir);
        assert_eq!(times(&engine, 1), [1]);
    }
    assert!(advance_log(&engine, 9) > first);
    drop(engine);
    assert_eq!(times(&open_at(&dir), 1), [1]);
}

#[test]
fn change_that_is_released_in_time_never_reaches_rocksdb() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    let deletions = || {
        let state = &engine.inner.state;
        let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
        state
            .db
            .property_int_value_cf(&family, "rocksdb.num-deletes-active-mem-table")
            .unwrap()
            .unwrap()
    };
    // Each round takes over half of the memory for recent changes.
    for round in 0..2 {
        write(&engine, (0..6_000).map(|index| round * SECOND + index));
        assert_eq!((publish(&engine).len(), deletions()), (6_000, 0));
    }
    flush_rows(&engine);
    write(&engine, 0..12_000);
    assert!(publish(&engine).into_iter().eq(0..12_000));
    assert!(times(&engine, 1).is_empty());
}

#[test]
fn recent_change_does_not_keep_rows_from_being_flushed_after_a_log_failure() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1]);
    for table in [1, 2] {
        apply(&engine, insert(table, b"saved", 0, b"v", 1));
    }
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    assert!(
        (0..100).any(|c| block_on(engine.apply(insert(2, b"k", c, &vec![0; 250_000], 1))).is_err())
    );
    assert!(block_on(engine.close()).is_err());
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0), truncated(&schema(2, 0), 1)]);
    for table in [1, 2] {
        assert!(value(&engine, table, b"saved", 0).is_some(), "{table}");
    }
    // The node fences itself, which reports the lost change.
    assert!(report.lost_writes.is_some());
}

#[test]
fn lookup_finds_a_recent_change() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1]);
    let change = write_to(FEED, 1).detach_changes();
    let target = ReadTarget::Entries(change.key, vec![change.entries[0].suffix.clone()]);
    let reply = block_on(engine.read(command(1, target, Vec::new()))).unwrap();
    assert_eq!(reply.partitions[0].entries, change.entries);
}

#[test]
fn truncation_empties_the_outbox_durably() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1]);
    truncate(&engine, 5);
    assert_eq!(engine.outboxes(table_id(1)), []);
    assert_eq!(
        block_on(engine.apply(write_to(FEED, 2).into())),
        Err(EngineError::Stale(table_id(1)))
    );
    apply(
        &engine,
        Mutation {
            epoch: Epoch(5),
            ..write_to(FEED, 3)
        }
        .into(),
    );
    block_on(engine.flush(None)).unwrap();
    drop(engine);
    assert_eq!(
        times(&open(dir.path(), &[truncated(&schema(1, 0), 5)]).0, 1),
        [3]
    );
}

#[test]
fn sweeps_cleanup_and_compaction_keep_the_outbox() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1]);
    block_on(engine.flush(None)).unwrap();
    write(&engine, [2]);
    let report = block_on(engine.sweep(
        table_id(1),
        TokenRange::FULL,
        PurgePolicy::after_gc_grace(NowInSeconds(1_000)),
    ))
    .unwrap();
    assert_eq!((report.entries_dropped, report.entries_corrupt), (2, 0));
    write(&engine, [3]);
    block_on(engine.compact(table_id(1))).unwrap();
    block_on(engine.clear(table_id(1), vec![TokenRange::FULL])).unwrap();
    block_on(engine.compact(table_id(1))).unwrap();
    assert_eq!(
        block_on(engine.read(whole_table(1))).unwrap().partitions,
        []
    );
    drop(engine);
    assert_eq!(times(&open_at(&dir), 1), [1, 2, 3]);
}

#[test]
fn imported_snapshot_has_the_rows_without_the_outbox() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    write(&engine, [1]);
    block_on(engine.flush(None)).unwrap();
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    assert_eq!(
        block_on(engine.import_snapshot(Epoch(5), table_id(1), (table_id(2), Epoch(1)))),
        Ok(true)
    );
    drop(engine);
    let engine = open_at(&dir);
    assert_eq!(engine.outboxes(table_id(2)), []);
    let mut written = write_to(FEED, 1);
    let target = ReadTarget::Entries(
        written.key.clone(),
        written
            .entries
            .iter()
            .map(|entry| entry.suffix.clone())
            .collect(),
    );
    let found = |table| {
        block_on(engine.read(command(table, target.clone(), Vec::new())))
            .unwrap()
            .partitions
            .remove(0)
            .entries
    };
    let changes = written.detach_changes();
    assert_eq!(found(2), written.entries);
    assert_eq!(found(1), written.merge(changes).entries);
}

#[test]
fn read_does_not_step_over_the_tombstones_of_published_changes() {
    let dir = temp_dir();
    let engine = open_at(&dir);
    let skipped_by_read = |expected: &[u64]| {
        let before = skipped_keys(&engine);
        assert_eq!(times(&engine, 1), expected);
        skipped_keys(&engine) - before
    };
    write(&engine, (0..2_000).map(|index| SECOND + index * 1_000));
    block_on(engine.flush(None)).unwrap();
    assert_eq!(publish(&engine).len(), 2_000);
    // The first read finds that the spans are empty.
    assert!(skipped_by_read(&[]) >= 2_000);
    write(&engine, [1, 4 * SECOND]);
    block_on(engine.flush(None)).unwrap();
    assert!(skipped_by_read(&[1, 4 * SECOND]) < 10);
}

/// Returns the number of tombstones and overwritten values that RocksDB's iterators have passed.
fn skipped_keys(engine: &DiskEngine) -> u64 {
    let statistics = engine
        .inner
        .state
        .db
        .property_value("rocksdb.options-statistics")
        .unwrap()
        .unwrap();
    let count = statistics
        .lines()
        .find_map(|line| line.strip_prefix("rocksdb.number.iter.skip COUNT : "));
    count.unwrap().parse().unwrap()
}
