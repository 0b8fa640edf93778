//! Collects the facts for the receipt of a failed request, the slow-query log and the statement statistics.
//!
//! An error is rewritten several times on its way to the client, and a request with several parts returns only one of
//! their errors. The parts therefore report to a shared [`Recorder`], which the executor reads if the request fails.
//!
//! Reads always add their counts. A part reports its steps and replicas only if it is *delayed*: it ends after half of the
//! slow-query threshold. A quick request without a receipt therefore takes no lock here, unless it is sampled.
//!
//! # Invariants
//!
//! * **OC1** A request is reported as `failed` only if none of its parts, under any plan, was sent to a replica, a
//!   hint file or a batch log.

use crate::World;
use crate::context::conditions::Health;
use bytes::Bytes;
use quorate_cluster::ReplicaSet;
use quorate_coordinator::{Receipt, ReplicaReceipt};
use quorate_data::{ReplyTrailer, ScanCounts};
use quorate_diagnostics::requests::{SERVICE_LEVEL_QUEUE, Timeline};
use quorate_request::Explanation;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Epoch, HostId, Monotonic, TableId, Token};
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, fence};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest partition key that a [`PartitionWait`] keeps.
const KEY_BYTES_MAX: usize = 1 << 10;

/// A handle to the facts of one request. The default handle is disabled and allocates nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorder(Option<Arc<State>>);

#[derive(Debug, Default)]
struct State {
    wants_receipt: AtomicBool,
    slow_micros: AtomicU64,
    rows: AtomicU32,
    tombstones: AtomicU32,
    has_read: AtomicBool,
    /// The strongest [`Effect`] that a part has reported.
    effect: AtomicU8,
    /// Whether `recording` must be cleared before the next request.
    is_dirty: AtomicBool,
    recording: Mutex<Recording>,
}

/// The explanation of a `ReadTimeout` behind a lock.
pub(crate) const WAITED_FOR_LOCK: &str = "The request waited for the lock on a partition.";

/// What is known about the effect of a request. A later variant overrides an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// No part has been sent.
    None,
    Possible,
    /// No attempt of the request has been applied, and none will be.
    Rejected,
    Applied,
}

/// The facts that the parts of a request have reported.
#[derive(Debug, Default)]
pub(crate) struct Recording {
    pub(crate) explanation: Option<Box<Explanation>>,
    /// The part that failed last.
    pub(crate) failed_part: Option<Box<Receipt>>,
    timeline: Timeline,
    /// The start of the first delayed write. The writes of a batch run concurrently.
    writes_begun: Option<Duration>,
    replicas: Vec<ReplicaWait>,
    /// Whether the request has one partition, of which this node is no replica; `None` before the first partition.
    is_misrouted: Option<bool>,
    contention: Option<PartitionWait>,
    /// The service level in whose queue the request was delayed.
    service_level: Option<String>,
}

/// The time for which a request has waited for other requests to one partition.
#[derive(Debug)]
pub(crate) struct PartitionWait {
    pub(crate) table: TableId,
    pub(crate) token: Token,
    /// The serialized key, unless it is too long.
    pub(crate) key: Option<Bytes>,
    pub(crate) for_lock: Duration,
    pub(crate) in_queue: Duration,
}

/// The longest wait of a request for one node.
#[derive(Debug)]
pub(crate) struct ReplicaWait {
    pub(crate) host: HostId,
    pub(crate) answer: String,
    pub(crate) waited: Duration,
    pub(crate) trailer: ReplyTrailer,
}

impl Recorder {
    pub(crate) fn enabled() -> Self {
        Self(Some(Arc::default()))
    }

    /// Returns a handle for another request, unless a part of the previous one is still running.
    #[inline]
    pub(crate) fn reuse(&self) -> Option<Self> {
        self.0
            .as_ref()
            .filter(|state| Arc::strong_count(state) == 1)?;
        // Pairs with the release of the last other handle.
        fence(Acquire);
        Some(self.clone())
    }

    /// Clears the facts for a new request. With a `slow_millis` of zero, it never counts as slow.
    #[inline]
    pub(crate) fn begin(&self, wants_receipt: bool, slow_millis: u64) {
        let Some(state) = &self.0 else { return };
        state.wants_receipt.store(wants_receipt, Relaxed);
        state.slow_micros.store(
            if slow_millis == 0 {
                u64::MAX
            } else {
                slow_millis * 1_000
            },
            Relaxed,
        );
        state.rows.store(0, Relaxed);
        state.tombstones.store(0, Relaxed);
        state.has_read.store(false, Relaxed);
        state.effect.store(Effect::None as u8, Relaxed);
        if state.is_dirty.load(Relaxed) {
            self.take();
            state.is_dirty.store(false, Relaxed);
        }
    }

    #[cold]
    fn update<T: Default>(&self, change: impl FnOnce(&mut Recording) -> T) -> T {
        self.0.as_ref().map_or_else(T::default, |state| {
            state.is_dirty.store(true, Relaxed);
            change(&mut lock(&state.recording))
        })
    }

    #[inline]
    fn wants_receipt(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|state| state.wants_receipt.load(Relaxed))
    }

    #[inline]
    fn slow_micros(&self) -> u64 {
        self.0
            .as_ref()
            .map_or(u64::MAX, |state| state.slow_micros.load(Relaxed))
    }

    /// Returns whether the request is slow if it takes this long.
    #[inline]
    pub(crate) fn is_slow(&self, micros: u64) -> bool {
        micros >= self.slow_micros()
    }

    /// Returns the time from which a part of the request is delayed.
    #[inline]
    pub(crate) fn delayed_from(&self, started: Monotonic) -> Monotonic {
        Monotonic(started.0 + self.slow_micros() / 2)
    }

    /// Returns whether a part is delayed if it ends `elapsed` after the start of the request.
    pub(crate) fn is_delayed(&self, elapsed: Duration) -> bool {
        elapsed.as_micros() as u64 >= self.slow_micros() / 2
    }

    /// Adds the counts of a finished read.
    #[inline]
    pub(crate) fn add_scanned(&self, scanned: ScanCounts) {
        if let Some(state) = &self.0 {
            state.rows.fetch_add(scanned.rows, Relaxed);
            state.tombstones.fetch_add(scanned.tombstones, Relaxed);
            state.has_read.store(true, Relaxed);
        }
    }

    /// Returns the counts of all finished reads.
    #[inline]
    pub(crate) fn scanned(&self) -> ScanCounts {
        self.0
            .as_ref()
            .map_or(ScanCounts::NONE, |state| ScanCounts {
                rows: state.rows.load(Relaxed),
                tombstones: state.tombstones.load(Relaxed),
            })
    }

    /// Returns whether a read has finished.
    pub(crate) fn has_read(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|state| state.has_read.load(Relaxed))
    }

    /// Discards the description of a failure that the request has survived, so that no later error gets it.
    #[cold]
    pub(crate) fn forget_failure(&self) {
        self.update(|recording| {
            recording.explanation = None;
            recording.failed_part = None;
        });
    }

    /// Notes that a step ended `elapsed` after the start of the request.
    pub(crate) fn end_step(&self, name: &'static str, elapsed: Duration) {
        self.update(|recording| recording.timeline.end_step(name, elapsed));
    }

    /// Notes a wait for a node whose reply has no trailer.
    pub(crate) fn waited_for(&self, host: HostId, answer: &str, waited: Duration) {
        self.add_wait(ReplicaWait {
            host,
            answer: answer.to_owned(),
            waited,
            trailer: ReplyTrailer::NONE,
        });
    }

    /// Notes the replicas of a part that ran between these times after the start of the request.
    pub(crate) fn waited_for_replicas(
        &self,
        replicas: &[ReplicaReceipt],
        begun: Duration,
        ended: Duration,
    ) {
        for one in replicas.iter().filter(|one| one.asked || !one.alive) {
            let (answer, until) = match one.answer {
                _ if !one.alive => ("down".to_owned(), begun),
                Some(_) if one.took >= begun => (one.answer_text(), one.took),
                _ => (one.answer_text(), ended),
            };
            self.add_wait(ReplicaWait {
                host: one.replica.host_id,
                answer,
                waited: until.saturating_sub(begun),
                trailer: one.trailer,
            });
        }
    }

    /// Notes the end of a delayed write. A write does not read the clock when it is sent, so it is assumed to follow the
    /// previous step.
    #[cold]
    pub(crate) fn end_write(&self, replicas: &[ReplicaReceipt], ended: Duration) {
        let begun = self.update(|recording| {
            *recording
                .writes_begun
                .get_or_insert(recording.timeline.end())
        });
        self.end_step("write", ended);
        self.waited_for_replicas(replicas, begun, ended);
    }

    fn add_wait(&self, wait: ReplicaWait) {
        self.update(|recording| {
            match recording
                .replicas
                .iter_mut()
                .find(|kept| kept.host == wait.host)
            {
                Some(kept) if kept.waited < wait.waited => *kept = wait,
                Some(_) => {}
                None => recording.replicas.push(wait),
            }
        });
    }

    /// Notes a wait for a partition's lock, or in its queue of LWTs. Only the partition with the longest is kept.
    #[cold]
    pub(crate) fn waited_for_partition(
        &self,
        table: TableId,
        key: &[u8],
        for_lock: Duration,
        in_queue: Duration,
    ) {
        let token = Token::of_key(key);
        self.update(|recording| match &mut recording.contention {
            Some(kept) if kept.table == table && kept.token == token => {
                kept.for_lock += for_lock;
                kept.in_queue += in_queue;
            }
            Some(kept) if kept.for_lock + kept.in_queue >= for_lock + in_queue => {}
            slot => {
                *slot = Some(PartitionWait {
                    table,
                    token,
                    key: (key.len() <= KEY_BYTES_MAX).then(|| Bytes::copy_from_slice(key)),
                    for_lock,
                    in_queue,
                });
            }
        });
    }

    /// Takes the longest wait for a partition.
    pub(crate) fn take_contention(&self) -> Option<PartitionWait> {
        self.update(|recording| recording.contention.take())
    }

    /// Notes that the request has left the queue of a service level, `elapsed` after its start.
    #[cold]
    pub(crate) fn waited_for_level(&self, name: &str, elapsed: Duration) {
        self.update(|recording| {
            recording.timeline.end_step(SERVICE_LEVEL_QUEUE, elapsed);
            recording.service_level = Some(name.to_owned());
        });
    }

    /// Takes the name of the service level that has delayed the request.
    pub(crate) fn take_service_level(&self) -> Option<String> {
        self.update(|recording| recording.service_level.take())
    }

    /// Takes the steps and the waits of the delayed parts.
    pub(crate) fn take_times(&self) -> (Timeline, Vec<ReplicaWait>) {
        self.update(|recording| {
            (
                std::mem::take(&mut recording.timeline),
                std::mem::take(&mut recording.replicas),
            )
        })
    }

    /// Notes a partition of a sampled request. `is_local` returns whether this node is one of its replicas.
    pub(crate) fn note_partition(&self, is_local: impl FnOnce() -> bool) {
        self.update(|recording| {
            recording.is_misrouted = Some(recording.is_misrouted.is_none() && !is_local());
        });
    }

    /// Returns whether a token-aware driver would have sent a sampled request to another node.
    pub(crate) fn is_misrouted(&self) -> bool {
        self.update(|recording| recording.is_misrouted == Some(true))
    }

    /// Notes that the request may take effect even if it returns an error (**OC1**).
    #[inline]
    pub(crate) fn may_take_effect(&self) {
        self.raise(Effect::Possible);
    }

    /// Notes that the replicas have rejected every attempt of the request.
    pub(crate) fn note_rejected(&self) {
        self.raise(Effect::Rejected);
    }

    /// Notes that the whole request has taken effect, whatever error follows.
    pub(crate) fn note_applied(&self) {
        self.raise(Effect::Applied);
    }

    /// Forgets the reports of a run that had no effect, before the request runs again.
    pub(crate) fn restart(&self) {
        if let Some(state) = &self.0 {
            state.effect.store(Effect::None as u8, Relaxed);
        }
        self.update(|recording| {
            recording.explanation = None;
            recording.failed_part = None;
        });
    }

    #[inline]
    fn raise(&self, effect: Effect) {
        if let Some(state) = &self.0 {
            state.effect.fetch_max(effect as u8, Relaxed);
        }
    }

    /// Returns the strongest effect that has been noted.
    pub(crate) fn effect(&self) -> Effect {
        let noted = self.0.as_ref().map(|state| state.effect.load(Relaxed));
        let mut effects = [Effect::Possible, Effect::Rejected, Effect::Applied].into_iter();
        effects
            .find(|effect| Some(*effect as u8) == noted)
            .unwrap_or(Effect::None)
    }

    /// Adds sentences to the message of the request's error. Reports show them too, so they must not quote a key or value.
    pub(crate) fn explain(&self, text: &str) {
        self.explain_with(Explanation {
            text: text.to_owned(),
            ..Explanation::default()
        });
    }

    /// Replaces the explanation, but keeps the causes of other replicas, because the error may be that of an earlier part.
    pub(crate) fn explain_with(&self, mut explanation: Explanation) {
        self.update(|recording| {
            if let Some(earlier) = recording.explanation.take() {
                for (address, cause) in earlier.causes {
                    if explanation.cause_of(&address).is_none() {
                        explanation.causes.push((address, cause));
                    }
                }
            }
            recording.explanation = Some(Box::new(explanation));
        });
    }

    /// Records a part that failed. The executor replaces its outcome and guarantees.
    pub(crate) fn failed(&self, part: impl FnOnce() -> Receipt) {
        if self.wants_receipt() {
            let part = Box::new(part());
            self.update(|recording| recording.failed_part = Some(part));
        }
    }

    /// Records a part whose plan was stale. It may still succeed, so it does not replace a part that has failed.
    pub(crate) fn replanned(&self, part: impl FnOnce() -> Receipt) {
        if self.wants_receipt() {
            let part = Box::new(part());
            self.update(|recording| {
                recording.failed_part.get_or_insert(part);
            });
        }
    }

    /// Records a part that was rejected before any replica was contacted.
    pub(crate) fn unplanned(
        &self,
        epoch: Epoch,
        level: ConsistencyLevel,
        replicas: &ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) {
        self.failed(|| unplanned_receipt(epoch, level, replicas, is_up));
    }

    /// Takes the facts that have been reported so far.
    pub(crate) fn take(&self) -> Recording {
        self.update(std::mem::take)
    }
}

/// Returns a receipt that lists the replicas and their liveness, none of them as contacted.
pub(crate) fn unplanned_receipt(
    epoch: Epoch,
    level: ConsistencyLevel,
    replicas: &ReplicaSet,
    is_up: impl Fn(HostId) -> bool,
) -> Receipt {
    let entries = replicas
        .all()
        .map(|one| ReplicaReceipt::not_asked(one, is_up(one.host_id)));
    Receipt {
        replication_factor: replicas.natural.len() as u32,
        replicas: entries.collect(),
        ..Receipt::new(epoch, level)
    }
}

/// Returns whether any of these replicas may acknowledge a write before it has synced it.
pub(crate) fn any_unsynced<W: World>(health: &Health<W>, holders: &[HostId]) -> bool {
    !holders.iter().all(|host| health.syncs_before_ack(*host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_recorder_has_no_facts_of_the_previous_request() {
        let pooled = Recorder::enabled();
        let first = pooled.reuse().unwrap();
        first.begin(true, 500);
        first.may_take_effect();
        first.add_scanned(ScanCounts {
            rows: 1,
            tombstones: 2,
        });
        assert!(first.is_slow(500_000) && pooled.reuse().is_none());
        drop(first);
        let second = pooled.reuse().unwrap();
        second.begin(true, 0);
        assert_eq!(second.scanned(), ScanCounts::NONE);
        assert!(second.effect() == Effect::None && !second.is_slow(500_000));
    }

    #[test]
    fn waits_for_one_partition_add_up_and_displace_a_shorter_one() {
        let recorder = Recorder::enabled();
        let table = TableId(uuid::Uuid::nil());
        for (key, millis) in [(b"a", 5), (b"b", 6), (b"b", 6), (b"c", 11)] {
            recorder.waited_for_partition(
                table,
                key,
                Duration::from_millis(millis),
                Duration::ZERO,
            );
        }
        let wait = recorder.take_contention().unwrap();
        assert_eq!(wait.key.unwrap(), &b"b"[..]);
        assert_eq!(wait.for_lock, Duration::from_millis(12));
    }

    #[test]
    fn wait_for_a_service_level_is_not_counted_as_planning() {
        let recorder = Recorder::enabled();
        recorder.waited_for_level("reports", Duration::from_micros(900));
        recorder.end_step("plan", Duration::from_micros(910));
        let steps = recorder.take_times().0.steps();
        let steps: Vec<_> = steps
            .iter()
            .map(|step| (&*step.name, step.micros))
            .collect();
        assert_eq!(steps, [(SERVICE_LEVEL_QUEUE, 900), ("plan", 10)]);
        assert_eq!(recorder.take_service_level().as_deref(), Some("reports"));
    }

    #[test]
    fn replanned_part_does_not_hide_a_failed_one() {
        let recorder = Recorder::enabled();
        recorder.begin(true, 0);
        let part = |epoch| Receipt::new(Epoch(epoch), ConsistencyLevel::One);
        recorder.replanned(|| part(1));
        recorder.failed(|| part(2));
        recorder.replanned(|| part(3));
        assert_eq!(recorder.take().failed_part.unwrap().epoch, Epoch(2));
    }
}
