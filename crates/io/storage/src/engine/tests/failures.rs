//! Tests that an engine that can no longer write reports the failure and keeps its acknowledged writes.

use super::*;
use crate::apply::{
    Ack, ApplySink, Completion, Control, Item, PreparedEntries, Write, submit_control,
};
use crate::dirty::DirtyTables;
use quorate_commitlog::{Applied, Sink};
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
fn log_failure_poisons_the_engine_and_close_flushes_acknowledged_writes() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    // The next segment cannot be created, and the current one is lost.
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    let (answered, refused) = write_until_refused(&engine);
    assert!(answered > 50, "{answered}");
    assert!(matches!(refused, EngineError::Poisoned(_)), "{refused}");
    let reason = block_on(engine.poisoned());
    assert!(reason.contains("No such file"), "{reason}");
    assert!(block_on(engine.close()).is_err());
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..answered {
        assert!(value(&engine, 1, b"k", c).is_some(), "{c} of {answered}");
    }
}

#[test]
fn background_flush_failure_poisons_the_engine_without_another_write() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"v", 1));
    fs::rename(dir.path().join("rocksdb"), dir.path().join("gone")).unwrap();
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
fn logged_write_waits_for_disk_space() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"before", 1));
    let next_files = || (1..200).map(|number| dir.path().join(format!("rocksdb/{number:06}.sst")));
    for file in next_files() {
        std::os::unix::fs::symlink("/dev/full", file).unwrap();
    }
    assert!(matches!(
        block_on(engine.flush(None)),
        Err(EngineError::DiskFull(_))
    ));
    // Simulate a write that was accepted just before the disk became full.
    let (state, (result_tx, result_rx)) = (&engine.inner.state, mpsc::channel());
    let table = state.table(table_id(1)).unwrap();
    let write = Write {
        entries: PreparedEntries::new(&table, insert(1, b"k", 2, b"logged", 1)),
        table,
        ack: Ack::One(Completion::new(&state.health, move |end| {
            drop(result_tx.send(end));
        })),
    };
    // The writer sets the flag again when RocksDB refuses the write.
    state.health.disk_full.store(false, Relaxed);
    assert!(
        engine
            .inner
            .writer
            .submit(Item::Write(Box::new(write)))
            .is_ok()
    );
    until("the write finds the disk full", || {
        state.health.disk_full.load(Relaxed)
    });
    for file in next_files().filter(|file| file.is_symlink()) {
        // RocksDB deletes them too.
        drop(fs::remove_file(file));
    }
    assert_eq!(result_rx.recv_timeout(HANG_LIMIT), Ok(Ok(())), "E10");
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "before");
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "logged");
}

#[test]
fn writer_panic_poisons_the_engine() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let panics = Control::new(|_| Ok(()), |_| panic!("as asked"));
    let (state, writer) = (&engine.inner.state, &engine.inner.writer);
    submit_control(state, writer, panics).unwrap();
    assert!(block_on(engine.poisoned()).contains("panicked"));
    let refused = block_on(engine.apply(insert(1, b"k", 1, b"v", 1)));
    assert!(matches!(refused, Err(EngineError::Poisoned(_))));
}

#[test]
fn commit_batch_on_a_request_thread_never_blocks_on_a_write_stall() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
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
    // After a slow sync the writer thread runs every commit batch, so check the sink directly as well.
    let table = state.table(table_id(1)).unwrap();
    let items = vec![Item::Write(Box::new(Write {
        entries: PreparedEntries::new(&table, insert(1, b"k", 4, b"direct", 1)),
        table,
        ack: Ack::One(Completion::new(&state.health, drop)),
    }))];
    let mut sink = ApplySink::new(Arc::clone(state), DirtyTables::new(), || {});
    let (applied_tx, applied) = mpsc::channel();
    let without_waiting = Control::new(
        move |context| Ok(sink.apply(context.log, items, &[context.position], Ok(()), false)),
        move |outcome| drop(applied_tx.send(outcome)),
    );
    submit_control(state, &engine.inner.writer, without_waiting).unwrap();
    let Ok(applied) = applied.recv_timeout(HANG_LIMIT) else {
        stall("100");
        panic!("the sink waited");
    };
    assert_eq!(applied, Ok(Applied::Later));
    // From here on the test runs the commit batches, as a request thread does.
    engine.allow_inline_commits(|| true);
    let (first, second) = (
        engine.apply(insert(1, b"k", 2, b"first", 1)),
        engine.apply(insert(1, b"k", 3, b"second", 1)),
    );
    // The stall lasts until this test ends it, so a commit batch that blocks on it never returns.
    let (done, is_done) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| {
            while engine.try_commit_inline() {}
            done.send(()).unwrap();
        });
        if is_done.recv_timeout(HANG_LIMIT).is_err() {
            stall("100");
            panic!("a commit batch blocked");
        }
    });
    until("the stall is counted", || {
        engine.counts().stalled_millis.load(Relaxed) > 0
    });
    assert_eq!(value(&engine, 1, b"k", 2), None, "the disk is still full");
    stall("100");
    block_on(first).unwrap();
    block_on(second).unwrap();
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "first");
    assert_eq!(value(&engine, 1, b"k", 3).unwrap(), "second");
}

#[test]
fn a_large_write_is_left_to_the_logs_own_thread() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let state = &engine.inner.state;
    let is_long = |bytes: usize| {
        let table = state.table(table_id(1)).unwrap();
        ApplySink::is_long(&Item::Write(Box::new(Write {
            entries: PreparedEntries::new(&table, insert(1, b"k", 1, &vec![7; bytes], 1)),
            table,
            ack: Ack::One(Completion::new(&state.health, drop)),
        })))
    };
    assert!(is_long(70_000));
    assert!(!is_long(50_000));
}

#[test]
fn table_with_a_compaction_backlog_cannot_fill_the_queue_of_other_tables() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    let state = &engine.inner.state;
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    state
        .db
        .set_options_cf(&family, &[("disable_auto_compactions", "true")])
        .unwrap();
    // Returns how many of five large writes to each table are accepted while the writer is busy.
    let accepted = || {
        write_stall::update_shares(state);
        let (release, released) = mpsc::channel::<()>();
        let busy = Control::new(move |_| Ok(released.recv()), drop);
        submit_control(state, &engine.inner.writer, busy).unwrap();
        let value = vec![0; 400 << 10];
        let writes =
            [1, 2].map(|table| [0; 5].map(|c| engine.apply(insert(table, b"k", c, &value, 1))));
        drop(release);
        writes.map(|writes| writes.map(block_on).iter().flatten().count())
    };
    let flush_until = |files| {
        while engine.stats().level0_files_max < files {
            apply(&engine, insert(1, b"k", 1, b"v", 1));
            block_on(engine.flush(None)).unwrap();
        }
    };
    flush_until(20);
    assert_eq!([accepted(), accepted()], [[3, 5]; 2]);
    flush_until(31);
    assert_eq!(accepted(), [0, 5]);
    assert!(engine.is_behind_on_writes(table_id(1)) && !engine.is_behind_on_writes(table_id(2)));
    block_on(engine.compact(table_id(1))).unwrap();
    assert_eq!(accepted(), [5, 5]);
}

#[test]
fn queue_share_is_limited_while_rocksdb_throttles_writes() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let state = &engine.inner.state;
    let table = state.table(table_id(1)).unwrap();
    let family = table.handle(&state.db).unwrap();
    let set = |name, value| state.db.set_options_cf(&family, &[(name, value)]).unwrap();
    set("level0_file_num_compaction_trigger", "100");
    while engine.stats().level0_files_max < 20 {
        apply(&engine, insert(1, b"k", 1, b"v", 1));
        block_on(engine.flush(None)).unwrap();
    }
    until("the share is limited", || table.queue_share.is_limited());
    set("level0_file_num_compaction_trigger", "4");
    until("the limit is lifted", || !table.queue_share.is_limited());
}
