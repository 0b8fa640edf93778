//! Crash recovery tests. An engine that is dropped without closing flushes nothing, so all unflushed writes must be
//! replayed from the commit log.

use super::*;
use quorate_types::Epoch;
use std::path::PathBuf;

/// Flips a bit in the `nth` occurrence of `pattern` in a directory's files, in name order. `nth` counts from 0, and a
/// value that is too large selects the last occurrence.
pub(super) fn flip(directory: &Path, pattern: &[u8], nth: usize) {
    let mut files: Vec<PathBuf> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    let mut occurrences = Vec::new();
    for file in files {
        let bytes = fs::read(&file).unwrap();
        let found = bytes
            .windows(pattern.len())
            .enumerate()
            .filter(|(_, window)| *window == pattern);
        occurrences.extend(found.map(|(offset, _)| (file.clone(), offset)));
    }
    let (file, offset) = occurrences.get(nth.min(occurrences.len() - 1)).unwrap();
    let mut bytes = fs::read(file).unwrap();
    bytes[*offset] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn acknowledged_writes_survive_a_crash() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..30 {
        apply(&engine, insert(1, b"k", c, b"v", 1));
        if c == 10 {
            block_on(engine.flush(None)).unwrap();
        }
    }
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    // Exactly the unflushed records are replayed.
    assert_eq!((report.records_replayed, report.records_durable), (19, 11));
    for c in 0..30 {
        assert_eq!(value(&engine, 1, b"k", c).unwrap(), "v");
    }
    drop(engine);
    let (_, again) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!((again.records_replayed, again.records_durable), (19, 11));
}

#[test]
fn tables_are_replayed_each_from_its_own_position() {
    let dir = temp_dir();
    let tables = [schema(1, 0), schema(2, 0)];
    let (engine, _) = open(dir.path(), &tables);
    for c in 0..10 {
        apply(&engine, insert(1, b"k", c, b"v", 1));
        apply(&engine, insert(2, b"k", c, b"v", 1));
        if c == 4 {
            block_on(engine.flush(Some(table_id(1)))).unwrap();
        }
        if c == 7 {
            block_on(engine.flush(Some(table_id(2)))).unwrap();
        }
    }
    drop(engine);
    let (engine, report) = open(dir.path(), &tables);
    assert_eq!((report.records_replayed, report.records_durable), (7, 13));
    for c in 0..10 {
        assert_eq!(value(&engine, 1, b"k", c).unwrap(), "v");
        assert_eq!(value(&engine, 2, b"k", c).unwrap(), "v");
    }
}

/// An acknowledged record must have been synced. The test corrupts it in a copy of the log: if opening reports a torn
/// tail instead of corruption, the record had not been synced.
/// **E1**.
#[test]
fn an_acknowledged_write_had_been_synced() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let mut round = 0;
    for count in [1, 1, 3, 20] {
        for _ in 0..count {
            round += 1;
            let value = format!("VALUE-{round:04}-OF-A-ROUND");
            apply(&engine, insert(1, b"k", round, value.as_bytes(), 1));
        }
        // The sync marker is written with the next write.
        apply(&engine, insert(1, b"k", 0, b"next", 1));
        let image = tempfile::tempdir().unwrap();
        copy_tree(
            &dir.path().join("commitlog"),
            &image.path().join("commitlog"),
        );
        let pattern = format!("VALUE-{round:04}-OF-A-ROUND");
        flip(
            &image.path().join("commitlog"),
            pattern.as_bytes(),
            usize::MAX,
        );
        let opened = DiskEngine::open(config(image.path()), &[schema(1, 0)]);
        assert!(
            opened.is_err(),
            "write {round} was answered and could be lost: {:?}",
            opened.map(|(_, report)| report)
        );
    }
}

#[test]
#[should_panic(expected = "was answered and could be lost")]
fn injected_acknowledgement_before_sync_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::AckBeforeSync));
    an_acknowledged_write_had_been_synced();
}

#[test]
fn torn_tail_loses_no_acknowledged_write() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..5 {
        apply(&engine, insert(1, b"k", c, b"v", 1));
    }
    drop(engine);
    // Half a record after the last sync.
    let log = dir.path().join("commitlog");
    let segment = fs::read_dir(&log)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| fs::metadata(path).unwrap().len() > 1_000)
        .min()
        .unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let before = bytes.clone();
    bytes[end + 16..end + 80].fill(0xAB);
    assert_ne!(before, bytes);
    fs::write(&segment, bytes).unwrap();
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 5);
    assert_eq!(value(&engine, 1, b"k", 4).unwrap(), "v");
}

#[test]
fn a_truncated_table_stays_empty_after_a_crash() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"flushed", 1));
    block_on(engine.flush(None)).unwrap();
    apply(&engine, insert(1, b"k", 2, b"logged", 1));
    truncate(&engine, 1);
    assert_eq!(value(&engine, 1, b"k", 1), None);
    let planned_before = insert(1, b"k", 1, b"late", 9).planned_under(Epoch::NONE);
    let stale = Err(EngineError::Stale(table_id(1)));
    assert_eq!(block_on(engine.apply(planned_before.clone())), stale);
    apply(&engine, insert(1, b"k", 3, b"after", 1));
    drop(engine);
    for _ in 0..2 {
        let (engine, _) = open(dir.path(), &[schema(1, 0)]);
        assert_eq!(value(&engine, 1, b"k", 1), None);
        assert_eq!(block_on(engine.apply(planned_before.clone())), stale);
        assert_eq!(value(&engine, 1, b"k", 2), None);
        assert_eq!(value(&engine, 1, b"k", 3).unwrap(), "after");
    }
}

#[test]
fn truncation_known_only_to_the_metadata_is_applied_at_startup() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"flushed", 1));
    block_on(engine.flush(None)).unwrap();
    apply(&engine, insert(1, b"k", 2, b"logged", 1));
    drop(engine);
    for start in 0..3 {
        let (engine, _) = open(dir.path(), &[truncated(&schema(1, 0), 1)]);
        assert_eq!(value(&engine, 1, b"k", 1), None);
        assert_eq!(value(&engine, 1, b"k", 2), None);
        for c in 10..10 + start {
            assert_eq!(value(&engine, 1, b"k", c).unwrap(), "after", "once");
        }
        apply(&engine, insert(1, b"k", 10 + start, b"after", 1));
    }
}

#[test]
fn interrupted_truncation_is_finished_at_startup() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    apply(&engine, insert(1, b"k", 1, b"flushed", 1));
    apply(&engine, insert(2, b"k", 1, b"other", 1));
    block_on(engine.flush(None)).unwrap();
    apply(&engine, insert(1, b"k", 2, b"logged", 1));
    // Simulate a crash after the truncation is recorded and before the rows are deleted.
    let state = &engine.inner.state;
    run_on_writer(state, &engine.inner.writer, |_| Ok(())).unwrap();
    let truncation = crate::truncation_file::Truncation {
        position: run_on_writer(state, &engine.inner.writer, |context| Ok(context.position))
            .unwrap(),
        epoch: Epoch(1),
    };
    state.truncations.record(table_id(1), truncation).unwrap();
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    assert_eq!(report.truncations_finished, 1);
    assert_eq!(value(&engine, 1, b"k", 1), None);
    assert_eq!(value(&engine, 1, b"k", 2), None);
    assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "other");
    apply(&engine, insert(1, b"k", 3, b"after", 1));
    block_on(engine.flush(None)).unwrap();
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    assert_eq!(report.truncations_finished, 0);
    assert_eq!(value(&engine, 1, b"k", 3).unwrap(), "after");
}

#[test]
fn writes_after_a_lost_log_are_replayed() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..20 {
        apply(&engine, insert(1, b"k", c, b"v", 1));
    }
    block_on(engine.flush(None)).unwrap();
    drop(engine);
    // The whole log is lost, so the table's files hold a position that the new log has not reached.
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 100, b"new", 1));
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 1);
    assert_eq!(value(&engine, 1, b"k", 100).unwrap(), "new");
    assert_eq!(value(&engine, 1, b"k", 19).unwrap(), "v");
}

#[test]
fn truncation_is_not_repeated_after_a_lost_log() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"old", 1));
    truncate(&engine, 1);
    apply(&engine, insert(1, b"k", 2, b"young", 1));
    block_on(engine.close()).unwrap();
    drop(engine);
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    for start in 3..6 {
        let (engine, report) = open(dir.path(), &[schema(1, 0)]);
        assert_eq!(report.truncations_finished, 0);
        assert_eq!(value(&engine, 1, b"k", 1), None);
        for c in 2..start {
            assert_eq!(
                value(&engine, 1, b"k", c).unwrap(),
                "young",
                "start {start}"
            );
        }
        apply(&engine, insert(1, b"k", start, b"young", 1));
    }
}

#[test]
fn crash_during_writes_loses_no_acknowledged_write() {
    let dir = temp_dir();
    let mut answered: Vec<Vec<u8>> = Vec::new();
    for round in 0u8..6 {
        let (engine, _) = open(dir.path(), &[schema(1, 0)]);
        for key in &answered {
            assert_eq!(value(&engine, 1, key, 0).unwrap(), "v");
        }
        let keys = (0u8..100).map(|number| vec![round, number]);
        let pending: Vec<_> = keys
            .map(|key| (key.clone(), engine.apply(insert(1, &key, 0, b"v", 1))))
            .collect();
        for (index, (key, write)) in pending.into_iter().enumerate() {
            // The engine is dropped while the second half of the writes is in flight.
            if index < 50 {
                block_on(write).unwrap();
                answered.push(key);
            }
        }
        if round % 2 == 0 {
            block_on(engine.flush(None)).unwrap();
        }
    }
}

#[test]
fn a_close_that_has_no_time_to_flush_is_clean_and_loses_nothing() {
    let dir = temp_dir();
    let tables = [schema(1, 0), schema(2, 0)];
    let mut hurried = config(dir.path());
    hurried.close_flush_time = Duration::ZERO;
    hurried.log.sync_mode = SyncMode::Periodic {
        interval: Duration::from_hours(1),
    };
    let (engine, _) = DiskEngine::open(hurried, &tables).unwrap();
    for table in [1, 2] {
        apply(&engine, insert(table, b"k", 1, b"logged", 1));
    }
    let position = engine.log_position();
    block_on(engine.close()).unwrap();
    assert!(engine.inner.state.db.live_files().unwrap().is_empty());
    engine.inner.state.health.check_not_poisoned().unwrap();
    drop(engine);
    let (engine, report) = open(dir.path(), &tables);
    assert_eq!(
        (
            report.records_replayed,
            report.torn_tail,
            report.lost_writes
        ),
        (2, None, None)
    );
    assert_eq!(engine.log_position(), position);
    for table in [1, 2] {
        assert_eq!(value(&engine, table, b"k", 1).unwrap(), "logged");
    }
}

#[test]
fn encrypted_engine_recovers_from_crashes() {
    encrypted(acknowledged_writes_survive_a_crash);
    encrypted(torn_tail_loses_no_acknowledged_write);
    encrypted(crash_during_writes_loses_no_acknowledged_write);
}
