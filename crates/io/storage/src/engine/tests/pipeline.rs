//! Tests of pipelined commits, and of the threads on which writes are completed.

use super::*;
use crate::apply::{Control, run_completions, submit_control};
use std::task::{Context, Waker};

/// Submits a write. The receiver gets the name of the thread that acknowledges it.
fn submit(engine: &DiskEngine, mutation: EncodedMutation) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    engine.apply_with_callback(mutation, move |result, _| {
        result.unwrap();
        sender
            .send(thread::current().name().unwrap().to_owned())
            .unwrap();
    });
    receiver
}

#[test]
fn pipelined_writes_keep_their_place_around_a_flush_and_survive_a_crash() {
    let dir = temp_dir();
    let mut one_per_batch = config(dir.path());
    one_per_batch.log.sync_mode = SyncMode::Batch;
    let (engine, _) = DiskEngine::open(one_per_batch, &[schema(1, 0)]).unwrap();
    let control =
        |control| submit_control(&engine.inner.state, &engine.inner.writer, control).unwrap();
    let (resume, resumed) = mpsc::channel::<()>();
    control(Control::new(move |_| Ok(resumed.recv()), drop));
    let (large, mut writes) = (vec![7; 9_000], Vec::new());
    for c in 0..10 {
        if c == 6 {
            control(Control::new(
                |context| context.state.flush(&*context.state.table(table_id(1))?),
                Result::unwrap,
            ));
        }
        writes.push(submit(&engine, insert(1, b"k", c, &large, 1)));
    }
    drop(resume);
    let threads: Vec<_> = writes
        .iter()
        .map(|write| write.recv_timeout(HANG_LIMIT).unwrap())
        .collect();
    assert!(
        threads.iter().any(|name| name == "commit-apply"),
        "{threads:?}"
    );
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 4, "E2");
    for c in 0..10 {
        assert_eq!(value(&engine, 1, b"k", c).unwrap(), large);
    }
}

#[test]
fn a_write_is_completed_by_its_own_thread_until_that_stops() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let applied = |c| {
        let write = submit(&engine, insert(1, b"k", c, b"v", 1));
        run_on_writer(&engine.inner.state, &engine.inner.writer, |_| Ok(())).unwrap();
        write
    };
    let worker = || {
        let mut completions = Box::pin(run_completions());
        let mut poll = || {
            assert!(
                completions
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            );
        };
        poll();
        let first = applied(1);
        assert!(first.try_recv().is_err());
        poll();
        assert_eq!(first.try_recv().unwrap(), "worker");
        let paxos = submit(&engine, accepted(1, true));
        assert_eq!(paxos.recv_timeout(HANG_LIMIT).unwrap(), "commit-log");
        let second = applied(2);
        drop(completions);
        assert_eq!(second.try_recv().unwrap(), "worker");
        assert_eq!(applied(3).try_recv().unwrap(), "commit-log");
    };
    thread::scope(|scope| {
        drop(
            thread::Builder::new()
                .name("worker".to_owned())
                .spawn_scoped(scope, worker)
                .unwrap(),
        );
    });
}
