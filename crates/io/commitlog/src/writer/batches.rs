//! What is done in a turn: a batch is appended, synced and applied; on the log's own thread, one after another.
//!
//! Decides how much a batch takes, and when syncs are too slow for threads that must not wait.

use super::clock::Clock;
use super::company::Company;
use super::{Applied, Queue, Shared, Sink};
use crate::frame::{RECORD_OVERHEAD, SYNCED_BYTES};
use crate::{CommitLog, LogError, LogPosition, SyncMode};
use std::time::{Duration, Instant};

/// When syncs take longer than this, turns are left to the log's thread,
pub(super) const SLOW_SYNC: Duration = Duration::from_millis(1);
/// until they take less than this.
pub(super) const QUICK_SYNC: Duration = Duration::from_micros(500);
/// The quickest of so many syncs says how quick the disk is: the others may have waited for a processor,
pub(super) const SYNCS_JUDGED: u32 = 8;
/// but none for so long.
pub(super) const STALLED_SYNC: Duration = Duration::from_millis(10);
/// What a turn that must not take long may take of the queue, by [`Sink::queued_bytes`].
pub(super) const QUICK_BYTES: usize = 512 << 10;
/// The mark of the last sync is written after so long at the latest, should no other write take it along.
pub(super) const MARKED_WITHIN: Duration = Duration::from_secs(1);

/// The log and its sink, for whoever has the turn.
pub(super) struct Batches<S: Sink> {
    mode: SyncMode,
    items_max: usize,
    log: CommitLog,
    sink: S,
    clock: Clock,
    /// When everything appended was last known to be synced.
    last_sync: Instant,
    syncs: Syncs,
    company: Company,
    /// Items taken by somebody who could not have carried them out without waiting.
    left: Vec<S::Item>,
    /// The sink kept a batch for later.
    is_behind: bool,
}

impl<S: Sink> Batches<S> {
    pub(super) fn new(log: CommitLog, sink: S, items_max: usize, clock: Clock) -> Self {
        Self {
            mode: log.config().sync_mode,
            items_max: items_max.max(1),
            log,
            sink,
            last_sync: clock.now(),
            clock,
            syncs: Syncs::default(),
            company: Company::new(),
            left: Vec::new(),
            is_behind: false,
        }
    }

    /// One batch, on a thread that must not wait. Gives back when the next one had better begin, if not at once.
    pub(super) fn take_quick_turn(&mut self, shared: &Shared<S>) -> Option<Instant> {
        let items = self.next_batch(shared, QUICK_BYTES, |queue| queue.has_quick_turn());
        if items.is_empty() {
            return None;
        }
        let (begun, count) = (self.clock.now(), items.len());
        let payloads = items.iter().filter_map(|item| self.sink.payload(item));
        let bytes: usize = payloads
            .map(|payload| payload.len() + RECORD_OVERHEAD as usize)
            .sum();
        if self.log.has_room(bytes + SYNCED_BYTES as usize) {
            self.is_behind = self.carry_out(items, false, shared) == Applied::Later;
        } else {
            self.left = items;
        }
        let has_left = self.is_behind || !self.left.is_empty();
        let is_slow = self.syncs.takes > SLOW_SYNC;
        if has_left || is_slow {
            let mut queue = shared.lock();
            queue.has_left |= has_left;
            queue.is_slow |= is_slow;
            shared.call(&mut queue);
        }
        let wait = match self.mode {
            SyncMode::Group => self.company.note(begun, count),
            SyncMode::Batch | SyncMode::Periodic { .. } => Duration::ZERO,
        };
        (!wait.is_zero()).then(|| begun + wait)
    }

    /// Everything that is there to do, on the log's own thread.
    pub(super) fn work_off(&mut self, shared: &Shared<S>) {
        loop {
            if std::mem::take(&mut self.is_behind) {
                self.sink.go_on(&mut self.log);
                self.note_poison(shared);
            }
            let mut items = std::mem::take(&mut self.left);
            if items.is_empty() {
                items = self.next_batch(shared, usize::MAX, |queue| {
                    queue.has_left = false;
                    true
                });
            }
            if items.is_empty() {
                break;
            }
            self.carry_out(items, true, shared);
            self.share_turns_when_quick(shared);
            self.do_what_is_due(shared);
        }
        self.do_what_is_due(shared);
    }

    fn share_turns_when_quick(&self, shared: &Shared<S>) {
        if self.syncs.takes > SLOW_SYNC {
            shared.lock().is_slow = true;
        } else if self.syncs.takes < QUICK_SYNC {
            shared.lock().is_slow = false;
        }
    }

    /// What is next, if that is for the caller.
    fn next_batch(
        &self,
        shared: &Shared<S>,
        bytes_max: usize,
        is_for_me: impl FnOnce(&mut Queue<S::Item>) -> bool,
    ) -> Vec<S::Item> {
        let mut queue = shared.lock();
        if !is_for_me(&mut queue) {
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
        queue.bytes = queue.bytes.saturating_sub(bytes);
        queue.long -= batch.iter().filter(|item| S::is_long(item)).count();
        batch
    }

    /// When something is to be done although nobody submits anything.
    pub(super) fn due(&self) -> Option<Instant> {
        let after = match self.mode {
            SyncMode::Periodic { interval } if self.log.has_unsynced() => interval,
            _ if self.log.has_unwritten() => MARKED_WITHIN,
            _ => return None,
        };
        self.last_sync.checked_add(after)
    }

    fn do_what_is_due(&mut self, shared: &Shared<S>) {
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
            self.sink
                .apply(&mut self.log, Vec::new(), &[], failed, true);
        }
    }

    fn carry_out(&mut self, items: Vec<S::Item>, may_wait: bool, shared: &Shared<S>) -> Applied {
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
        let outcome = outcome.as_ref().copied();
        let applied = self
            .sink
            .apply(&mut self.log, items, &positions, outcome, may_wait);
        for (item, position, error) in refused {
            let refusal = Err(&error);
            self.sink
                .apply(&mut self.log, vec![item], &[position], refusal, may_wait);
        }
        // The sink has the log too.
        self.note_poison(shared);
        applied
    }

    fn append(&mut self, items: Vec<S::Item>) -> Appended<S::Item> {
        if !self.log.has_unsynced() {
            self.last_sync = self.clock.now();
        }
        let mut appended = Appended {
            positions: Vec::with_capacity(items.len()),
            items: Vec::with_capacity(items.len()),
            refused: Vec::new(),
            failure: None,
        };
        for item in items {
            let position = match self.sink.payload(&item) {
                Some(payload) if appended.failure.is_none() => self.log.append(payload),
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

    /// Does for what was appended what the mode promises before an acknowledgement.
    fn make_durable(&mut self, must_sync: bool) -> Result<(), LogError> {
        match self.mode {
            SyncMode::Group | SyncMode::Batch => self.sync(),
            SyncMode::Periodic { interval } => {
                self.log.write_buffered()?;
                // Acknowledgements wait rather than widen the promised loss window.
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
            self.sink.sync_begins(begun);
        }
        self.log.sync_and_mark_later()?;
        self.last_sync = self.clock.now();
        let took = self.last_sync - begun;
        self.syncs.note(took);
        if has_unsynced {
            self.sink.synced(took);
        }
        Ok(())
    }

    /// From here on submits are refused; what is queued is still taken out and answered.
    fn note_poison(&self, shared: &Shared<S>) {
        if let Some(reason) = self.log.poison_reason() {
            let mut queue = shared.lock();
            queue.failure.get_or_insert_with(|| reason.to_owned());
            shared.call(&mut queue);
        }
    }

    pub(super) fn close(self) -> Result<(), LogError> {
        self.log.close()
    }
}

/// How long the disk takes for a sync.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    pub(super) takes: Duration,
    /// Of those that are being judged: how many, and the quickest.
    count: u32,
    least: Duration,
}

impl Syncs {
    pub(super) fn note(&mut self, took: Duration) {
        self.least = if self.count == 0 {
            took
        } else {
            self.least.min(took)
        };
        self.count += 1;
        if took > STALLED_SYNC {
            (self.takes, self.count) = (took, 0);
        } else if self.count == SYNCS_JUDGED {
            self.takes = self.least;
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
