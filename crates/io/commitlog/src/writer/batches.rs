//! Commits batches: appends the items, syncs once and applies them. An inline commit handles one
//! batch, and the log's thread drains the queue.
//!
//! This module limits the size of a batch, and detects when syncs are too slow for threads that
//! must not block.

use super::clock::Clock;
use super::delay::GroupCommitDelay;
use super::pipeline::{Logged, Pipeline};
use super::{Applied, LogObserver, Queue, Shared, Sink};
use crate::frame::{RECORD_OVERHEAD, SYNCED_BYTES, group_bytes, payload_bytes};
use crate::{CommitLog, LogError, LogPosition, SyncMode};
use std::time::{Duration, Instant};

/// Sync latency above which all commits are left to the log's thread.
pub(super) const SLOW_SYNC: Duration = Duration::from_millis(1);
/// Sync latency below which inline commits resume.
pub(super) const QUICK_SYNC: Duration = Duration::from_micros(500);
/// Number of syncs whose minimum is taken as the disk's latency. The slower ones may have waited
/// for a CPU.
pub(super) const SYNC_SAMPLES: u32 = 8;
/// A single sync that takes longer than this marks the disk as slow at once.
pub(super) const STALLED_SYNC: Duration = Duration::from_millis(10);
/// Size limit of an inline batch, by [`Sink::queued_bytes`].
pub(super) const INLINE_BATCH_BYTES: usize = 512 << 10;
/// The size of a batch, by [`Sink::queued_bytes`], that is worth waking the apply thread for.
pub(super) const PIPELINED_BYTES_MIN: usize = 16 << 10;
/// If this much is queued during one inline commit, commits limit the throughput. The log's thread then
/// commits until the queue is empty.
pub(super) const BACKLOG_BYTES: usize = 128 << 10;
/// Time after which the last sync mark is written if no other write has carried it.
pub(super) const SYNC_MARK_DELAY: Duration = Duration::from_secs(1);

/// The log and its sink, protected by the writer lock.
pub(super) struct Batches<S: Sink> {
    mode: SyncMode,
    items_max: usize,
    log: CommitLog,
    pipeline: Pipeline<S>,
    observer: Box<dyn LogObserver>,
    /// The active segment when the sink last had access to the log.
    segment_seen: Option<u64>,
    clock: Clock,
    /// When everything appended was last known to be synced.
    last_sync: Instant,
    syncs: SyncLatency,
    delay: GroupCommitDelay,
    /// Items that an inline commit dequeued but could not commit without blocking.
    deferred: Vec<S::Item>,
    /// Whether the sink has deferred a batch.
    sink_has_deferred: bool,
}

impl<S: Sink> Batches<S> {
    pub(super) fn new(log: CommitLog, sink: S, items_max: usize, clock: Clock) -> Self {
        Self {
            mode: log.config().sync_mode,
            items_max: items_max.max(1),
            log,
            observer: sink.observer(),
            pipeline: Pipeline::new(sink),
            segment_seen: None,
            last_sync: clock.now(),
            clock,
            syncs: SyncLatency::default(),
            delay: GroupCommitDelay::new(),
            deferred: Vec::new(),
            sink_has_deferred: false,
        }
    }

    /// Commits one batch on a thread that must not block. Returns the end of the group commit
    /// delay, if one applies.
    pub(super) fn commit_inline(&mut self, shared: &Shared<S>) -> Option<Instant> {
        let items = self.next_batch(shared, INLINE_BATCH_BYTES, |queue| {
            queue.can_commit_inline()
        });
        if items.is_empty() {
            return None;
        }
        let (begun, count) = (self.clock.now(), items.len());
        let left_bytes = shared.lock().bytes;
        let frame_bytes = |item: &S::Item| match S::group(item) {
            Some(payloads) => group_bytes(&payloads),
            None => S::payload(item).map_or(0, |payload| {
                payload_bytes(payload) + RECORD_OVERHEAD as usize
            }),
        };
        let bytes: usize = items.iter().map(frame_bytes).sum();
        if self.log.has_capacity(bytes + SYNCED_BYTES as usize) {
            self.sink_has_deferred = self.commit(items, false, shared) == Applied::Later;
        } else {
            self.deferred = items;
        }
        let has_deferred = self.sink_has_deferred
            || !self.deferred.is_empty()
            || shared.lock().bytes >= left_bytes + BACKLOG_BYTES;
        let is_slow = self.syncs.estimate > SLOW_SYNC;
        if has_deferred || is_slow {
            let mut queue = shared.lock();
            queue.has_deferred |= has_deferred;
            queue.is_slow |= is_slow;
            shared.notify(&mut queue);
        }
        let wait = match self.mode {
            SyncMode::Group => self.delay.note(begun, count),
            SyncMode::Batch | SyncMode::Periodic { .. } => Duration::ZERO,
        };
        (!wait.is_zero()).then(|| begun + wait)
    }

    /// Commits all deferred and queued items and does the periodic work, on the log's own thread.
    pub(super) fn drain(&mut self, shared: &Shared<S>) {
        loop {
            if std::mem::take(&mut self.sink_has_deferred) {
                self.pipeline.sink().resume_apply(&mut self.log);
                self.note_poison(shared);
            }
            let mut items = std::mem::take(&mut self.deferred);
            if items.is_empty() {
                // Two batches in the pipeline take no more memory than one large batch.
                let room = shared
                    .config
                    .queue_bytes_max
                    .saturating_sub(self.pipeline.lent_bytes())
                    .min(shared.config.batch_bytes_max);
                items = self.next_batch(shared, room.max(1), |queue| {
                    queue.has_deferred = false;
                    true
                });
            }
            if items.is_empty() {
                break;
            }
            self.commit(items, true, shared);
            self.update_slow_flag(shared);
            self.run_periodic_work(shared);
        }
        self.run_periodic_work(shared);
    }

    fn update_slow_flag(&self, shared: &Shared<S>) {
        if self.syncs.estimate > SLOW_SYNC {
            shared.lock().is_slow = true;
        } else if self.syncs.estimate < QUICK_SYNC {
            shared.lock().is_slow = false;
        }
    }

    /// Dequeues the next batch if `may_take` allows it.
    fn next_batch(
        &self,
        shared: &Shared<S>,
        bytes_max: usize,
        may_take: impl FnOnce(&mut Queue<S::Item>) -> bool,
    ) -> Vec<S::Item> {
        let mut queue = shared.lock();
        if !may_take(&mut queue) {
            return Vec::new();
        }
        let count = match self.mode {
            SyncMode::Batch => 1,
            SyncMode::Group | SyncMode::Periodic { .. } => self.items_max,
        };
        let count = count.min(queue.items.len());
        let mut batch = Vec::with_capacity(count);
        let mut bytes = 0;
        while batch.len() < count
            && bytes < bytes_max
            && let Some((item, item_bytes)) = queue.items.pop_front()
        {
            bytes += item_bytes;
            batch.push(item);
        }
        queue.bytes -= bytes;
        shared.intake.release(batch.len(), bytes);
        queue.long -= batch.iter().filter(|item| S::is_long(item)).count();
        batch
    }

    /// Returns the time at which a periodic sync or the write of a sync mark is due.
    pub(super) fn due(&self) -> Option<Instant> {
        let after = match self.mode {
            SyncMode::Periodic { interval } if self.log.has_unsynced() => interval,
            _ if self.log.has_unwritten() => SYNC_MARK_DELAY,
            _ => return None,
        };
        self.last_sync.checked_add(after)
    }

    fn run_periodic_work(&mut self, shared: &Shared<S>) {
        if self.log.is_poisoned() || self.due().is_none_or(|due| due > self.clock.now()) {
            return;
        }
        let done = if self.log.has_unsynced() {
            self.sync()
        } else {
            self.log.write_buffered()
        };
        if let Err(error) = done {
            self.note_poison(shared);
            let failed = Err(&error);
            self.pipeline
                .sink()
                .apply(&mut self.log, Vec::new(), &[], failed, true);
        }
    }

    fn commit(&mut self, items: Vec<S::Item>, may_wait: bool, shared: &Shared<S>) -> Applied {
        let must_sync = items.iter().any(S::must_sync);
        let Appended {
            items,
            positions,
            refused,
            failure,
        } = self.append(items);
        let outcome = match failure {
            Some(error) => Err(error),
            None => self.make_durable(must_sync),
        };
        self.note_poison(shared);
        if may_wait
            && outcome.is_ok()
            && refused.is_empty()
            && let Some(bytes) = self.bytes_to_pipeline(&items, shared)
        {
            let end = self.log.end();
            self.pipeline.apply(
                Logged {
                    items,
                    positions,
                    end,
                },
                bytes,
            );
            return Applied::Now;
        }
        let (outcome, sink) = (outcome.as_ref().copied(), self.pipeline.sink());
        let applied = sink.apply(&mut self.log, items, &positions, outcome, may_wait);
        for (item, position, error) in refused {
            let refusal = Err(&error);
            sink.apply(&mut self.log, vec![item], &[position], refusal, may_wait);
        }
        self.segment_seen = Some(self.log.end().segment);
        // The sink can use the log too, and may have poisoned it.
        self.note_poison(shared);
        applied
    }

    /// Returns the size of a logged batch, if the apply thread should get it. That requires a further batch in the
    /// queue, so the sink is always back when [`Self::drain`] returns, and an inline commit never waits for it.
    fn bytes_to_pipeline(&self, items: &[S::Item], shared: &Shared<S>) -> Option<usize> {
        if self.segment_seen != Some(self.log.end().segment) || shared.lock().items.is_empty() {
            return None;
        }
        let sizes = items
            .iter()
            .map(|item| S::payload(item).and(Some(S::queued_bytes(item))));
        sizes
            .sum::<Option<usize>>()
            .filter(|bytes| *bytes >= PIPELINED_BYTES_MIN)
    }

    fn append(&mut self, items: Vec<S::Item>) -> Appended<S::Item> {
        if !self.log.has_unsynced() {
            self.last_sync = self.clock.now();
        }
        self.observer.before_batch(&mut self.log);
        let mut appended = Appended {
            positions: Vec::with_capacity(items.len()),
            items: Vec::with_capacity(items.len()),
            refused: Vec::new(),
            failure: None,
        };
        for item in items {
            let position = match S::payload(&item) {
                Some(payload) if appended.failure.is_none() => match S::group(&item) {
                    Some(payloads) => self.log.append_group(&payloads),
                    None => self.log.append_record(payload),
                },
                Some(_) | None => Ok(self.log.end()),
            };
            let position = match position {
                Ok(position) => position,
                Err(error) if self.log.is_poisoned() => {
                    appended.failure = Some(error);
                    self.log.end()
                }
                Err(error) => {
                    appended.refused.push((item, self.log.end(), error));
                    continue;
                }
            };
            appended.items.push(item);
            appended.positions.push(position);
        }
        appended
    }

    /// Makes the appended records as durable as the sync mode requires before an acknowledgement.
    fn make_durable(&mut self, must_sync: bool) -> Result<(), LogError> {
        match self.mode {
            SyncMode::Group | SyncMode::Batch => self.sync(),
            SyncMode::Periodic { interval } => {
                self.log.write_buffered()?;
                // Delay the acknowledgements, or a power cut could lose more writes than periodic mode
                // allows.
                if must_sync || self.clock.now() - self.last_sync >= interval + interval / 2 {
                    self.sync()?;
                }
                Ok(())
            }
        }
    }

    fn sync(&mut self) -> Result<(), LogError> {
        let begun = self.clock.now();
        let has_unsynced = self.log.has_unsynced();
        if has_unsynced {
            self.observer.sync_begins(begun);
        }
        self.log.sync_and_mark_later()?;
        self.last_sync = self.clock.now();
        let took = self.last_sync - begun;
        self.syncs.note(took);
        if has_unsynced {
            self.observer.synced(took);
        }
        Ok(())
    }

    /// If the log is poisoned, rejects further submissions. Queued items are still dequeued and
    /// replied to.
    fn note_poison(&self, shared: &Shared<S>) {
        if let Some(reason) = self.log.poison_reason() {
            let mut queue = shared.lock();
            queue.failure.get_or_insert_with(|| reason.to_owned());
            shared.close(&mut queue);
        }
    }

    pub(super) fn close(self) -> Result<(), LogError> {
        self.log.close()
    }
}

/// Estimates the disk's sync latency.
#[derive(Debug, Default)]
pub(super) struct SyncLatency {
    pub(super) estimate: Duration,
    /// Number of syncs in the current sample, whose minimum latency is in `least`.
    count: u32,
    least: Duration,
}

impl SyncLatency {
    pub(super) fn note(&mut self, took: Duration) {
        self.least = if self.count == 0 {
            took
        } else {
            self.least.min(took)
        };
        self.count += 1;
        if took > STALLED_SYNC {
            (self.estimate, self.count) = (took, 0);
        } else if self.count == SYNC_SAMPLES {
            self.estimate = self.least;
            self.count = 0;
        }
    }
}

struct Appended<I> {
    items: Vec<I>,
    positions: Vec<LogPosition>,
    refused: Vec<(I, LogPosition, LogError)>,
    failure: Option<LogError>,
}
