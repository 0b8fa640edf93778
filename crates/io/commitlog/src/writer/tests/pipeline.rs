//! Tests of the pipelined commit. Items whose names begin with "large" are worth pipelining.

use super::super::batches::{BACKLOG_BYTES, PIPELINED_BYTES_MIN};
use super::*;
use quorate_random::Random;

fn write(name: &str) -> Item {
    Item::Write(name.as_bytes().to_vec())
}

/// Returns a rig with one item per batch, which has committed "first" and queued `items`. It continues when the returned
/// sender is dropped.
fn paused_with(items: impl IntoIterator<Item = Item>) -> (Rig, Sender<()>) {
    let rig = rig(
        SyncMode::Group,
        WriterConfig {
            batch_items_max: 1,
            ..WriterConfig::default()
        },
    );
    let (resume, resumed) = channel();
    let pause = Item::Control(Box::new(move |_| _ = resumed.recv()));
    for item in [write("first"), pause].into_iter().chain(items) {
        assert!(rig.writer.submit(item).is_ok());
    }
    assert_eq!(rig.answers.recv_timeout(HANG_LIMIT).unwrap().0, "first");
    (rig, resume)
}

#[test]
fn one_batch_is_synced_while_the_previous_one_is_applied() {
    let (rig, resume) = paused_with(["large a", "large b", "c"].map(write));
    let closed = lock(&rig.gate);
    drop(resume);
    wait_until("both large batches are synced", || rig.syncs() >= 3);
    assert_eq!(rig.names(), ["control"]);
    assert_eq!(rig.writer.queued().0, 1, "the pipeline holds two batches");
    drop(closed);
    rig.end().unwrap();
    assert_eq!(rig.names(), ["large a", "large b", "c"], "L8");
}

#[test]
fn a_control_item_waits_for_the_pipeline() {
    let (rig, resume) = paused_with([
        write("large a"),
        Item::Control(Box::new(|_| {})),
        write("b"),
    ]);
    let closed = lock(&rig.gate);
    drop(resume);
    wait_until("the control item is next", || rig.writer.queued().0 <= 1);
    assert_eq!(rig.names(), ["control"]);
    drop(closed);
    rig.end().unwrap();
    assert_eq!(rig.names(), ["large a", "control", "b"], "L11");
}

#[test]
fn a_panic_on_the_apply_thread_stops_the_writer() {
    let (rig, resume) = paused_with(["large panic", "b"].map(write));
    drop(resume);
    assert!(matches!(rig.writer.join(), Err(LogError::Poisoned { .. })));
    assert_eq!(rig.names(), ["control"]);
    assert!(!rig.submit("c"));
}

/// The disk stops at each of its operations in turn, including those that start a new segment.
#[test]
fn a_power_cut_loses_no_pipelined_write_that_was_acknowledged() {
    let names: Vec<_> = (0..16)
        .map(|number| format!("large {number:2000}"))
        .collect();
    for operation in 1.. {
        let (rig, resume) = paused_with(names.iter().map(|name| write(name)));
        rig.disk.fail_at(rig.disk.operations() + operation, true);
        drop(resume);
        let is_intact = rig.end().is_ok();
        let answers: Vec<_> = rig.answers.try_iter().skip(1).collect();
        assert!(answers.iter().map(|answer| &answer.0).eq(&names), "L9");
        let acknowledged = answers.iter().filter(|answer| answer.2.is_ok()).count();
        for kept_in_4 in [0, 2] {
            let records = replayed(&rig.disk.power_cut(&mut Random::new(operation), kept_in_4));
            let payloads = records
                .iter()
                .skip(1)
                .take(acknowledged)
                .map(|record| &record.payload[..]);
            assert!(
                payloads.eq(names[..acknowledged].iter().map(String::as_bytes)),
                "L7 at {operation}"
            );
        }
        if is_intact {
            assert_eq!(acknowledged, names.len());
            assert!(operation > 2 * names.len() as u64);
            break;
        }
    }
}

#[test]
fn the_log_thread_takes_over_a_backlog() {
    let rig = shared_rig(SyncMode::Group);
    let count = BACKLOG_BYTES / PIPELINED_BYTES_MIN;
    rig.submit("a");
    rig.disk.hold_syncs(true);
    thread::scope(|scope| {
        let commit = scope.spawn(|| rig.writer.try_commit_inline());
        rig.disk.wait_for_held_sync();
        for _ in 0..count {
            rig.submit("large");
        }
        rig.disk.hold_syncs(false);
        assert!(!commit.join().unwrap(), "nothing is left for the worker");
    });
    for _ in 0..=count {
        assert_eq!(rig.answers.recv_timeout(HANG_LIMIT).unwrap().2, Ok(()));
    }
    rig.end().unwrap();
}
