//! Tests of the writer on a simulated disk whose syncs can be held, with a manual clock.

mod pipeline;

use super::batches::{
    QUICK_SYNC, SLOW_SYNC, STALLED_SYNC, SYNC_MARK_DELAY, SYNC_SAMPLES, SyncLatency,
};
use super::*;
use crate::disk::simulated::SimulatedDisk;
use crate::{LogConfig, LogPosition, ReplayRecord, SyncMode};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, Sender, channel};

const LONG: Duration = Duration::from_hours(1);
/// Turns a hang into a failure. No test depends on its value.
const HANG_LIMIT: Duration = Duration::from_mins(1);
const MUST_SYNC: &[u8] = b"promise";

type Closure = Box<dyn FnOnce(&mut CommitLog) + Send>;

enum Item {
    Write(Vec<u8>),
    Control(Closure),
    Panic,
}

/// The result for one item: its name, its position, and whether it may be acknowledged.
type Answer = (String, LogPosition, Result<(), String>);

struct Answers {
    sender: Sender<Answer>,
    /// Whether the sink would block.
    is_stalled: Arc<AtomicBool>,
    kept: Vec<(String, LogPosition)>,
    /// Locked by a test to hold up pipelined batches.
    gate: Arc<Mutex<()>>,
}

impl Sink for Answers {
    type Item = Item;
    type Part = Vec<u8>;

    fn payload(item: &Item) -> Option<&[Vec<u8>]> {
        match item {
            Item::Write(payload) => Some(std::slice::from_ref(payload)),
            Item::Control(_) | Item::Panic => None,
        }
    }

    fn queued_bytes(item: &Item) -> usize {
        match item {
            Item::Write(payload) if payload.starts_with(b"large") => batches::PIPELINED_BYTES_MIN,
            Item::Write(payload) => payload.len(),
            Item::Control(_) | Item::Panic => 1,
        }
    }

    fn apply(
        &mut self,
        log: &mut CommitLog,
        items: Vec<Item>,
        positions: &[LogPosition],
        outcome: Result<(), &LogError>,
        may_wait: bool,
    ) -> Applied {
        assert_eq!(items.len(), positions.len());
        assert!(self.kept.is_empty(), "L8");
        let outcome = outcome.map_err(ToString::to_string);
        if items.is_empty() {
            self.sender
                .send(("nobody".to_owned(), log.end(), outcome.clone()))
                .unwrap();
        }
        for (item, position) in items.into_iter().zip(positions) {
            let name = match item {
                Item::Write(payload) => String::from_utf8_lossy(&payload).into_owned(),
                Item::Control(run) => {
                    run(log);
                    "control".to_owned()
                }
                Item::Panic => panic!("as asked"),
            };
            if !may_wait && self.is_stalled.load(Relaxed) {
                self.kept.push((name, *position));
                continue;
            }
            self.sender
                .send((name, *position, outcome.clone()))
                .unwrap();
        }
        if self.kept.is_empty() {
            Applied::Now
        } else {
            Applied::Later
        }
    }

    fn apply_pipelined(&mut self, items: Vec<Item>, positions: &[LogPosition], end: LogPosition) {
        let _open = lock(&self.gate);
        for (item, position) in items.into_iter().zip(positions) {
            let Item::Write(payload) = item else {
                panic!("L11")
            };
            assert!(*position < end && payload != b"large panic");
            self.sender
                .send((String::from_utf8(payload).unwrap(), *position, Ok(())))
                .unwrap();
        }
    }

    fn is_long(item: &Item) -> bool {
        matches!(item, Item::Control(_))
    }

    fn must_sync(item: &Item) -> bool {
        matches!(item, Item::Write(payload) if payload == MUST_SYNC)
    }

    fn resume_apply(&mut self, _: &mut CommitLog) {
        for (name, position) in self.kept.drain(..) {
            self.sender.send((name, position, Ok(()))).unwrap();
        }
    }
}

struct Rig {
    disk: SimulatedDisk,
    writer: LogWriter<Answers>,
    is_stalled: Arc<AtomicBool>,
    answers: Receiver<Answer>,
    gate: Arc<Mutex<()>>,
    /// Syncs that opening took.
    syncs_before: u64,
}

fn rig(sync_mode: SyncMode, config: WriterConfig) -> Rig {
    rig_with_clock(sync_mode, config, Clock::manual())
}

fn rig_with_clock(sync_mode: SyncMode, config: WriterConfig, clock: Clock) -> Rig {
    let disk = SimulatedDisk::default();
    let log_config = LogConfig {
        sync_mode,
        segment_bytes: 1 << 14,
        ..LogConfig::new("/simulated")
    };
    let (log, _) =
        CommitLog::open_on(Arc::new(disk.clone()), log_config, false, Duration::ZERO).unwrap();
    let (sender, answers) = channel();
    let syncs_before = disk.syncs();
    let is_stalled = Arc::new(AtomicBool::new(false));
    let gate = Arc::default();
    let sink = Answers {
        gate: Arc::clone(&gate),
        sender,
        is_stalled: Arc::clone(&is_stalled),
        kept: Vec::new(),
    };
    let writer = spawn_with_clock(log, sink, config, clock);
    Rig {
        disk,
        writer,
        is_stalled,
        answers,
        gate,
        syncs_before,
    }
}

impl Rig {
    fn submit(&self, name: &str) -> bool {
        self.writer
            .submit(Item::Write(name.as_bytes().to_vec()))
            .is_ok()
    }

    fn syncs(&self) -> u64 {
        self.disk.syncs() - self.syncs_before
    }

    fn end(&self) -> Result<(), LogError> {
        self.writer.shutdown();
        self.writer.join()
    }

    /// Waits until the log's thread is asleep and has no pending notification.
    fn wait_until_idle(&self) {
        let is_idle = |queue: &Queue<Item>| queue.idle && !queue.is_notified;
        wait_until("the log's thread is idle", || {
            is_idle(&self.writer.shared.lock())
        });
    }

    /// Advances the clock. The log's thread rechecks its deadline, as after a timed wait.
    fn advance(&self, by: Duration) {
        let shared = &self.writer.shared;
        let _queue = shared.lock();
        shared.clock.advance(by);
        shared.wake.notify_one();
    }

    /// Returns the names of the items applied since the last call. Complete only after the writer
    /// has stopped.
    fn names(&self) -> Vec<String> {
        self.answers.try_iter().map(|answer| answer.0).collect()
    }
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(
            begun.elapsed() < HANG_LIMIT,
            "timed out waiting until {what}"
        );
        thread::yield_now();
    }
}

fn replayed(disk: &SimulatedDisk) -> Vec<ReplayRecord> {
    let config = LogConfig {
        segment_bytes: 1 << 14,
        ..LogConfig::new("/simulated")
    };
    let (_, replay) =
        CommitLog::open_on(Arc::new(disk.killed()), config, false, Duration::ZERO).unwrap();
    replay.collect::<Result<_, _>>().unwrap()
}

#[test]
fn group_commit_acknowledges_after_sync_and_batches_queued_items() {
    let rig = rig(SyncMode::Group, WriterConfig::default());
    rig.disk.hold_syncs(true);
    rig.submit("first");
    rig.disk.wait_for_held_sync();
    for number in 0..99 {
        rig.submit(&number.to_string());
    }
    assert!(rig.answers.try_recv().is_err(), "L7");
    assert_eq!(rig.writer.queued().0, 99);
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    assert_eq!(rig.syncs(), 2);
    let answers: Vec<_> = rig.answers.try_iter().collect();
    assert_eq!(answers.len(), 100);
    assert!(answers.iter().all(|answer| answer.2.is_ok()));
    let positions: Vec<_> = answers.iter().map(|answer| answer.1).collect();
    let records = replayed(&rig.disk);
    assert_eq!(
        records
            .iter()
            .map(|record| record.position)
            .collect::<Vec<_>>(),
        positions
    );
}

#[test]
fn a_backlog_is_committed_in_batches_of_limited_size() {
    let config = WriterConfig {
        batch_bytes_max: 20,
        ..WriterConfig::default()
    };
    let rig = rig(SyncMode::Group, config);
    rig.disk.hold_syncs(true);
    rig.submit("first");
    rig.disk.wait_for_held_sync();
    for number in 10..60 {
        rig.submit(&number.to_string());
    }
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    assert_eq!((rig.syncs(), rig.names().len()), (1 + 5, 51));
}

#[test]
fn batch_mode_syncs_once_per_write() {
    let rig = rig(SyncMode::Batch, WriterConfig::default());
    rig.disk.hold_syncs(true);
    rig.submit("a");
    rig.disk.wait_for_held_sync();
    for name in ["b", "c", "d", "e"] {
        rig.submit(name);
    }
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    assert_eq!(rig.syncs(), 5);
    assert_eq!(rig.names(), ["a", "b", "c", "d", "e"]);
}

#[test]
fn periodic_mode_answers_without_a_sync_and_leaves_nothing_in_memory() {
    let rig = rig(
        SyncMode::Periodic { interval: LONG },
        WriterConfig::default(),
    );
    rig.disk.hold_syncs(true);
    rig.submit("a");
    assert_eq!(rig.answers.recv().unwrap().2, Ok(()));
    assert_eq!(rig.syncs(), 0);
    assert_eq!(
        replayed(&rig.disk).len(),
        1,
        "a killed process loses nothing"
    );
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    assert_eq!(rig.syncs(), 1, "ending syncs");
}

/// Uses the system clock to cover the timed wait of the log's thread. Any delay is acceptable.
#[test]
fn periodic_mode_syncs_while_idle() {
    let interval = Duration::from_millis(5);
    let mode = SyncMode::Periodic { interval };
    let rig = rig_with_clock(mode, WriterConfig::default(), Clock::default());
    rig.submit("a");
    rig.disk.wait_for_syncs(rig.syncs_before + 1);
    rig.submit("b");
    rig.disk.wait_for_syncs(rig.syncs_before + 2);
    rig.end().unwrap();
    assert_eq!(rig.names(), ["a", "b"]);
}

#[test]
fn periodic_mode_answers_wait_when_the_last_sync_is_too_old() {
    let rig = rig(
        SyncMode::Periodic {
            interval: Duration::ZERO,
        },
        WriterConfig::default(),
    );
    rig.disk.hold_syncs(true);
    rig.submit("a");
    rig.disk.wait_for_held_sync();
    assert!(rig.answers.try_recv().is_err());
    rig.disk.hold_syncs(false);
    assert_eq!(rig.answers.recv().unwrap().2, Ok(()));
    rig.end().unwrap();
}

#[test]
fn periodic_mode_syncs_must_sync_items_before_acknowledging() {
    let rig = rig(
        SyncMode::Periodic { interval: LONG },
        WriterConfig::default(),
    );
    rig.disk.hold_syncs(true);
    rig.writer
        .submit(Item::Write(MUST_SYNC.to_vec()))
        .map_err(drop)
        .unwrap();
    rig.disk.wait_for_held_sync();
    assert!(rig.answers.try_recv().is_err());
    rig.disk.hold_syncs(false);
    assert_eq!(rig.answers.recv().unwrap().2, Ok(()));
    rig.end().unwrap();
}

#[test]
fn a_full_queue_gives_the_item_back() {
    let few = WriterConfig {
        queue_items_max: 3,
        queue_bytes_max: 10,
        ..WriterConfig::default()
    };
    let rig = rig(SyncMode::Group, few);
    rig.disk.hold_syncs(true);
    rig.submit("taken");
    rig.disk.wait_for_held_sync();
    assert!(rig.submit("a huge one may wait alone"));
    assert!(!rig.submit("b"), "too many bytes");
    rig.disk.hold_syncs(false);
    assert!(rig.answers.iter().nth(1).is_some());
    rig.disk.hold_syncs(true);
    rig.submit("taken");
    rig.disk.wait_for_held_sync();
    assert!(rig.submit("a") && rig.submit("b") && rig.submit("c"));
    let back = rig.writer.submit(Item::Write(b"d".to_vec()));
    assert!(matches!(back, Err(Item::Write(payload)) if payload == b"d"));
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    assert_eq!(rig.names(), ["taken", "a", "b", "c"]);
    assert!(!rig.submit("after the end"));
}

#[test]
fn failed_sync_fails_all_items_and_rejects_new_ones() {
    let rig = rig(SyncMode::Group, WriterConfig::default());
    rig.disk.hold_syncs(true);
    rig.submit("a");
    rig.disk.wait_for_held_sync();
    rig.submit("b");
    let writer = rig.writer.clone();
    let (sender, taken) = channel();
    let control: Closure = Box::new(move |_| {
        let late = writer.submit(Item::Write(b"too late".to_vec()));
        sender.send(late.is_ok()).unwrap();
    });
    assert!(rig.writer.submit(Item::Control(control)).is_ok());
    rig.disk.fail_at(rig.disk.operations() + 1, false);
    rig.disk.hold_syncs(false);
    assert!(matches!(rig.writer.join(), Err(LogError::Poisoned { .. })));
    assert!(rig.writer.is_poisoned());
    assert!(!rig.submit("d"));
    assert_eq!(rig.syncs(), 0, "a sync is never tried again");
    let answers: Vec<_> = rig.answers.try_iter().collect();
    assert_eq!(answers.len(), 3);
    assert!(answers.iter().all(|answer| answer.2.is_err()));
    assert!(!taken.recv().unwrap(), "refused before any callback runs");
    assert!(
        answers[2]
            .2
            .as_ref()
            .is_err_and(|reason| reason.contains("injected"))
    );
}

#[test]
fn failed_periodic_sync_is_reported_to_the_sink() {
    let interval = Duration::from_millis(5);
    let rig = rig(SyncMode::Periodic { interval }, WriterConfig::default());
    rig.disk.hold_syncs(true);
    rig.submit("a");
    assert_eq!(rig.answers.recv_timeout(HANG_LIMIT).unwrap().2, Ok(()));
    rig.advance(interval);
    rig.disk.wait_for_held_sync();
    rig.disk.fail_at(rig.disk.operations() + 1, false);
    rig.disk.hold_syncs(false);
    let result = rig.answers.recv().unwrap();
    assert_eq!((result.0.as_str(), result.2.is_err()), ("nobody", true));
    assert!(rig.writer.join().is_err());
}

#[test]
fn a_record_that_is_refused_does_not_touch_its_neighbours() {
    let rig = rig(SyncMode::Group, WriterConfig::default());
    rig.disk.hold_syncs(true);
    rig.submit("first");
    rig.disk.wait_for_held_sync();
    rig.submit("a");
    rig.submit(&"x".repeat(1 << 13));
    rig.submit("b");
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    let outcomes: Vec<_> = rig
        .answers
        .try_iter()
        .map(|(name, _, outcome)| (name.len(), outcome.is_ok()))
        .collect();
    assert_eq!(
        outcomes,
        [(5, true), (1, true), (1, true), (1 << 13, false)]
    );
    assert_eq!(replayed(&rig.disk).len(), 3);
}

#[test]
fn control_items_keep_their_place_and_reach_the_log() {
    let rig = rig(SyncMode::Group, WriterConfig::default());
    let (sender, ends) = channel();
    rig.disk.hold_syncs(true);
    rig.submit("a");
    rig.disk.wait_for_held_sync();
    rig.submit("b");
    let control: Closure = Box::new(move |log| sender.send(log.end()).unwrap());
    assert!(rig.writer.submit(Item::Control(control)).is_ok());
    rig.submit("c");
    rig.disk.hold_syncs(false);
    rig.end().unwrap();
    let answers: Vec<_> = rig.answers.try_iter().collect();
    let names: Vec<_> = answers.iter().map(|answer| answer.0.as_str()).collect();
    assert_eq!(names, ["a", "b", "control", "c"], "L8");
    assert_eq!(answers[2].1, answers[3].1, "where the next record starts");
    assert!(ends.recv().unwrap() > answers[3].1);
}

#[test]
fn many_submitters_are_each_answered_once_and_in_their_order() {
    let rig = rig(
        SyncMode::Group,
        WriterConfig {
            batch_items_max: 7,
            ..WriterConfig::default()
        },
    );
    thread::scope(|scope| {
        for submitter in 0..8 {
            let writer = rig.writer.clone();
            scope.spawn(move || {
                for number in 0..100 {
                    let name = format!("{submitter} {number}");
                    assert!(writer.submit(Item::Write(name.into_bytes())).is_ok());
                }
            });
        }
    });
    rig.end().unwrap();
    let names = rig.names();
    assert_eq!(names.len(), 800, "L9");
    for submitter in 0..8 {
        let own = names
            .iter()
            .filter(|name| name.starts_with(&format!("{submitter} ")));
        let expected = (0..100).map(|number| format!("{submitter} {number}"));
        assert!(own.cloned().eq(expected), "L8");
    }
    let logged = replayed(&rig.disk);
    assert!(
        logged
            .iter()
            .map(|record| &record.payload[..])
            .eq(names.iter().map(String::as_bytes))
    );
}

#[test]
fn the_thread_ends_with_the_last_handle() {
    let Rig {
        writer, answers, ..
    } = rig(SyncMode::Group, WriterConfig::default());
    let other = writer.clone();
    drop(writer);
    assert!(other.submit(Item::Write(b"a".to_vec())).is_ok());
    drop(other);
    // Ends when the sink, which holds the sender, is dropped.
    assert_eq!(answers.iter().count(), 1);
}

#[test]
fn a_sink_that_panics_ends_the_writer_and_not_the_program() {
    let rig = rig(SyncMode::Group, WriterConfig::default());
    assert!(rig.writer.submit(Item::Panic).is_ok());
    assert!(matches!(rig.writer.join(), Err(LogError::Poisoned { .. })));
    assert!(!rig.submit("a"));
}

/// Returns a rig in which the test commits inline, like a worker thread that has run out of other
/// work.
fn shared_rig(sync_mode: SyncMode) -> Rig {
    let rig = rig(sync_mode, WriterConfig::default());
    rig.writer.allow_inline_commits(|| true);
    rig.wait_until_idle();
    rig
}

#[test]
fn inline_commit_drains_queue_and_acknowledges_after_sync() {
    let rig = shared_rig(SyncMode::Group);
    for name in ["a", "b", "c"] {
        assert!(rig.submit(name));
    }
    // If a submission had woken the log's thread, it would empty the queue before it is idle again.
    rig.wait_until_idle();
    assert_eq!(rig.writer.queued().0, 3, "nobody else takes them");
    rig.disk.hold_syncs(true);
    thread::scope(|scope| {
        let commit = scope.spawn(|| rig.writer.try_commit_inline());
        rig.disk.wait_for_held_sync();
        assert!(rig.answers.try_recv().is_err(), "L7");
        assert!(!rig.writer.try_commit_inline(), "a commit is in progress");
        rig.disk.hold_syncs(false);
        assert!(!commit.join().unwrap(), "nothing is left");
    });
    assert_eq!(rig.names(), ["a", "b", "c"]);
    assert_eq!(rig.syncs(), 1);
    assert!(!rig.writer.try_commit_inline());
    rig.end().unwrap();
    assert_eq!(replayed(&rig.disk).len(), 3);
}

#[test]
fn inline_commit_reports_items_queued_meanwhile() {
    let rig = shared_rig(SyncMode::Group);
    rig.submit("a");
    rig.disk.hold_syncs(true);
    thread::scope(|scope| {
        let commit = scope.spawn(|| rig.writer.try_commit_inline());
        rig.disk.wait_for_held_sync();
        rig.submit("b");
        assert!(!rig.writer.try_commit_inline());
        rig.disk.hold_syncs(false);
        assert!(commit.join().unwrap(), "an item is left");
        rig.writer.try_commit_inline();
    });
    assert_eq!(rig.answers.recv().unwrap().0, "a");
    assert_eq!(rig.answers.recv().unwrap().0, "b");
    rig.end().unwrap();
}

/// **E3**.
#[test]
fn long_items_run_on_the_log_thread_in_order() {
    let rig = shared_rig(SyncMode::Group);
    rig.submit("a");
    let (sender, threads) = channel();
    let control: Closure = Box::new(move |_| sender.send(thread::current().id()).unwrap());
    assert!(rig.writer.submit(Item::Control(control)).is_ok());
    rig.submit("b");
    while rig.writer.queued().0 > 0 {
        rig.writer.try_commit_inline();
    }
    assert_ne!(threads.recv().unwrap(), thread::current().id());
    rig.end().unwrap();
    assert_eq!(rig.names(), ["a", "control", "b"], "L8");
}

#[test]
fn slow_syncs_disable_inline_commits() {
    let rig = shared_rig(SyncMode::Group);
    let is_slow = || rig.writer.shared.lock().is_slow;
    let answer = || {
        let answer = rig.answers.recv_timeout(HANG_LIMIT);
        rig.wait_until_idle();
        answer.unwrap().0
    };
    for _ in 0..SYNC_SAMPLES {
        rig.disk.hold_syncs(true);
        rig.submit("slow");
        thread::scope(|scope| {
            let commit = scope.spawn(|| rig.writer.try_commit_inline());
            rig.disk.wait_for_held_sync();
            rig.advance(2 * SLOW_SYNC);
            rig.disk.hold_syncs(false);
            commit.join().unwrap();
        });
        assert_eq!(answer(), "slow");
    }
    // The log's thread commits these, until syncs are fast again.
    let mut answered = 0;
    while is_slow() && answered < 10_000 {
        rig.submit("quick");
        assert_eq!(answer(), "quick");
        answered += 1;
    }
    assert!((SYNC_SAMPLES..10_000).contains(&answered), "{answered}");
    rig.submit("ours");
    assert!(!rig.writer.shared.lock().is_notified);
    rig.writer.try_commit_inline();
    assert_eq!(answer(), "ours");
    rig.end().unwrap();
}

#[test]
fn deferred_batch_is_applied_before_later_ones() {
    let rig = shared_rig(SyncMode::Group);
    rig.is_stalled.store(true, Relaxed);
    rig.submit("a");
    rig.submit("b");
    rig.writer.try_commit_inline();
    rig.submit("c");
    rig.end().unwrap();
    assert_eq!(rig.names(), ["a", "b", "c"], "L9");
    assert_eq!(replayed(&rig.disk).len(), 3);
}

#[test]
fn inline_commits_keep_order_across_segment_rolls() {
    let rig = shared_rig(SyncMode::Group);
    let payload = "x".repeat(1 << 12);
    for number in 0..40 {
        assert!(rig.submit(&format!("{number} {payload}")));
        rig.writer.try_commit_inline();
    }
    rig.end().unwrap();
    let names = rig.names();
    let numbers = names.iter().map(|name| name.split(' ').next().unwrap());
    assert!(numbers.eq((0..40).map(|number| number.to_string())), "L8");
    assert_eq!(replayed(&rig.disk).len(), 40);
}

#[test]
fn concurrent_inline_commits_apply_every_item() {
    for sync_mode in [SyncMode::Group, SyncMode::Batch] {
        let rig = shared_rig(sync_mode);
        thread::scope(|scope| {
            for submitter in 0..4 {
                let writer = rig.writer.clone();
                scope.spawn(move || {
                    for number in 0..500 {
                        let name = format!("{submitter} {number}");
                        assert!(writer.submit(Item::Write(name.into_bytes())).is_ok());
                        while writer.try_commit_inline() {}
                    }
                });
            }
        });
        // No further commit or shutdown is needed: each item was committed by its submitter or by
        // the lock holder.
        let mut answered: Vec<String> = Vec::new();
        while answered.len() < 2_000 {
            answered.push(rig.answers.recv_timeout(HANG_LIMIT).unwrap().0);
        }
        for submitter in 0..4 {
            let prefix = format!("{submitter} ");
            let own = answered.iter().filter(|name| name.starts_with(&prefix));
            let expected = (0..500).map(|number| format!("{submitter} {number}"));
            assert!(own.cloned().eq(expected), "L8");
        }
        rig.end().unwrap();
    }
}

#[test]
fn the_mark_of_the_last_sync_is_written_although_nothing_follows() {
    let rig = shared_rig(SyncMode::Group);
    rig.submit("a");
    rig.writer.try_commit_inline();
    let before = rig.disk.operations();
    rig.wait_until_idle();
    let shared = &rig.writer.shared;
    let due = shared.clock.now() + SYNC_MARK_DELAY;
    assert_eq!(shared.lock().wakes_at, Some(due));
    // The thread does not write the mark early, even if it is woken.
    rig.advance(SYNC_MARK_DELAY * 9 / 10);
    shared.notify(&mut shared.lock());
    rig.wait_until_idle();
    assert_eq!(rig.disk.operations(), before);
    rig.advance(SYNC_MARK_DELAY / 10);
    wait_until("the mark is written", || rig.disk.operations() > before);
    rig.end().unwrap();
}

#[test]
fn periodic_syncs_continue_with_inline_commits() {
    let interval = Duration::from_millis(5);
    let rig = shared_rig(SyncMode::Periodic { interval });
    let shared = &rig.writer.shared;
    for (syncs, name) in (0..).zip(["a", "b"]) {
        rig.submit(name);
        rig.writer.try_commit_inline();
        assert_eq!(rig.answers.recv().unwrap().0, name);
        rig.wait_until_idle();
        // Before "b", the thread was waiting for the later deadline of the sync mark.
        assert_eq!(shared.lock().wakes_at, Some(shared.clock.now() + interval));
        assert_eq!(rig.syncs(), syncs);
        rig.advance(interval);
        wait_until("the log is synced", || rig.syncs() > syncs);
        rig.wait_until_idle();
    }
    rig.end().unwrap();
}

#[test]
fn full_queue_wakes_the_log_thread() {
    let few = WriterConfig {
        queue_items_max: 2,
        ..WriterConfig::default()
    };
    let rig = rig(SyncMode::Group, few);
    rig.writer.allow_inline_commits(|| true);
    // The test never commits inline, like a thread that only retries its submission.
    for number in 0..20 {
        while !rig.submit(&number.to_string()) {
            thread::yield_now();
        }
    }
    rig.end().unwrap();
    assert_eq!(rig.names().len(), 20);
}

#[test]
fn one_sync_that_stalls_is_enough_to_call_the_disk_slow() {
    let mut syncs = SyncLatency::default();
    syncs.note(9 * STALLED_SYNC / 10);
    assert_eq!(syncs.estimate, Duration::ZERO);
    syncs.note(2 * STALLED_SYNC);
    assert!(syncs.estimate > SLOW_SYNC);
    for _ in 0..SYNC_SAMPLES {
        syncs.note(QUICK_SYNC / 2);
    }
    assert!(syncs.estimate < QUICK_SYNC);
}

#[test]
fn panic_in_inline_commit_stops_the_writer() {
    let rig = shared_rig(SyncMode::Group);
    assert!(rig.writer.submit(Item::Panic).is_ok());
    let writer = rig.writer.clone();
    assert!(
        thread::spawn(move || writer.try_commit_inline())
            .join()
            .is_err()
    );
    assert!(matches!(rig.writer.join(), Err(LogError::Poisoned { .. })));
    assert!(!rig.submit("a"));
}
