//! An engine that can write no more says so, and keeps what it acknowledged.

use super::*;
use crate::apply::Ack;
use crate::apply::ApplySink;
use crate::apply::Control;
use crate::apply::DirtyTables;
use crate::apply::Item;
use crate::apply::PreparedEntries;
use crate::apply::Told;
use crate::apply::Write;
use crate::apply::submit_control;
use quorate_commitlog::Applied;
use quorate_commitlog::Sink;
use rocksdb::FlushOptions;

/// Writes rows of 10 kB until one is refused.
fn write_until_refused(engine: &DiskEngine) -> (i32, EngineError) {
    for c in 0.. {
        if let Err(error) = block_on(engine.apply(insert(1, b"k", c, &[7; 10_000], 1))) {
            return (c, error);
        }
    }
    panic!("no write was refused")
}

#[test]
fn a_failed_log_is_told_and_files_keep_what_was_answered() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    // The next segment cannot be made, and what is in this one is lost.
    fs::remove_dir_all(place.path().join("commitlog")).unwrap();
    let (answered, refused) = write_until_refused(&engine);
    assert!(answered > 50, "{answered}");
    assert!(matches!(refused, EngineError::Poisoned(_)), "{refused}");
    let reason = block_on(engine.poisoned());
    assert!(reason.contains("No such file"), "{reason}");
    assert!(block_on(engine.close()).is_err());
    drop(engine);
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    for c in 0..answered {
        assert!(value(&engine, 1, b"k", c).is_some(), "{c} of {answered}");
    }
}

#[test]
fn a_flush_that_fails_in_the_background_is_told_without_another_write() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"v", 1));
    fs::rename(place.path().join("rocksdb"), place.path().join("gone")).unwrap();
    let state = &engine.inner.state;
    let table = state.table(table_id(1)).unwrap();
    let mut in_background = FlushOptions::default();
    in_background.set_wait(false);
    let family = table.handle(&state.db).unwrap();
    state.db.flush_cf_opt(&family, &in_background).unwrap();
    let reason = block_on(engine.poisoned());
    assert!(reason.contains("No such file"), "{reason}");
}

#[test]
fn what_is_in_the_log_when_the_disk_gets_full_waits_for_room() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"before", 1));
    let next_files =
        || (1..200).map(|number| place.path().join(format!("rocksdb/{number:06}.sst")));
    for file in next_files() {
        std::os::unix::fs::symlink("/dev/full", file).unwrap();
    }
    assert!(matches!(
        block_on(engine.flush(None)),
        Err(EngineError::DiskFull(_))
    ));
    // It was taken in a moment earlier.
    let (state, (tell, told)) = (&engine.inner.state, mpsc::channel());
    let table = state.table(table_id(1)).unwrap();
    let write = Write {
        entries: PreparedEntries::new(&table, insert(1, b"k", 2, b"logged", 1)),
        table,
        ack: Ack::One(Told::new(&state.health, move |end| drop(tell.send(end)))),
    };
    // The writer sets the flag again when RocksDB refuses the write.
    state.health.disk_full.store(false, Relaxed);
    assert!(engine.inner.writer.submit(Item::Write(write)).is_ok());
    until("the write finds the disk full", || {
        state.health.disk_full.load(Relaxed)
    });
    for file in next_files().filter(|file| file.is_symlink()) {
        // RocksDB deletes them too.
        drop(fs::remove_file(file));
    }
    assert_eq!(told.recv_timeout(HANG_LIMIT), Ok(Ok(())), "E10");
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "before");
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "logged");
}

#[test]
fn a_writer_that_panicked_is_told() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    let panics = Control::new(|_| Ok(()), |_| panic!("as asked"));
    let (state, writer) = (&engine.inner.state, &engine.inner.writer);
    submit_control(state, writer, panics).unwrap();
    assert!(block_on(engine.poisoned()).contains("panicked"));
    let refused = block_on(engine.apply(insert(1, b"k", 1, b"v", 1)));
    assert!(matches!(refused, Err(EngineError::Poisoned(_))));
}

#[test]
fn a_turn_never_waits_for_room_in_memtables() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"before", 1));
    let state = &engine.inner.state;
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    let stall = |files: &str| {
        let options = [
            ("level0_slowdown_writes_trigger", files),
            ("level0_stop_writes_trigger", files),
        ];
        state.db.set_options_cf(&family, &options).unwrap();
    };
    stall("1");
    block_on(engine.flush(None)).unwrap();
    // After a slow sync the log's thread takes every turn, so check the sink directly as well.
    let table = state.table(table_id(1)).unwrap();
    let items = vec![Item::Write(Write {
        entries: PreparedEntries::new(&table, insert(1, b"k", 4, b"direct", 1)),
        table,
        ack: Ack::One(Told::new(&state.health, drop)),
    })];
    let mut sink = ApplySink::new(Arc::clone(state), DirtyTables::new(), || {});
    let (applied_tx, applied) = mpsc::channel();
    let without_waiting = Control::new(
        move |turn| Ok(sink.apply(turn.log, items, &[turn.position], Ok(()), false)),
        move |outcome| drop(applied_tx.send(outcome)),
    );
    submit_control(state, &engine.inner.writer, without_waiting).unwrap();
    let Ok(applied) = applied.recv_timeout(HANG_LIMIT) else {
        stall("100");
        panic!("the sink waited");
    };
    assert_eq!(applied, Ok(Applied::Later));
    // From here on the test takes the turns, as a thread that runs requests does.
    engine.share_turns(|| true);
    let (first, second) = (
        engine.apply(insert(1, b"k", 2, b"first", 1)),
        engine.apply(insert(1, b"k", 3, b"second", 1)),
    );
    // The stall lasts until this test ends it, so a turn that waits for room does not return.
    let (done, is_done) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| {
            while engine.take_turn() {}
            done.send(()).unwrap();
        });
        if is_done.recv_timeout(HANG_LIMIT).is_err() {
            stall("100");
            panic!("a turn waited");
        }
    });
    until("the stall is counted", || {
        engine.counts().stalled_millis.load(Relaxed) > 0
    });
    assert_eq!(value(&engine, 1, b"k", 2), None, "there is no room yet");
    stall("100");
    block_on(first).unwrap();
    block_on(second).unwrap();
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "first");
    assert_eq!(value(&engine, 1, b"k", 3).unwrap(), "second");
}

#[test]
fn a_large_write_is_left_to_the_logs_own_thread() {
    let place = place();
    let (engine, _) = open(place.path(), &[schema(1, 0)]);
    let state = &engine.inner.state;
    let is_long = |bytes: usize| {
        let table = state.table(table_id(1)).unwrap();
        ApplySink::is_long(&Item::Write(Write {
            entries: PreparedEntries::new(&table, insert(1, b"k", 1, &vec![7; bytes], 1)),
            table,
            ack: Ack::One(Told::new(&state.health, drop)),
        }))
    };
    assert!(is_long(70_000));
    assert!(!is_long(50_000));
}
