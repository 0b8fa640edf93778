//! The write queues of the simulated engine, and the changes that a sync applies to the disk.

use super::SimEngine;
use crate::bugs::InjectedBug;
use crate::disk::Disk;
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::{EncodedMutation, Mutation, PartitionData};
use quorate_engine::{EngineError, Hint, LogRecord, PurgePolicy, SweepReport};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// A write queue that syncs independently of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueKind {
    Log,
    Hints,
    Blobs,
}

/// A change to the disk.
pub(super) enum Effect {
    Write(EncodedMutation),
    /// Only waits for a sync.
    Sync,
    /// Truncates a table.
    Truncate(Arc<TableSchema>),
    Clear(TableId, Vec<TokenRange>),
    /// Empties ranges of a table, together with a corrupt file within them.
    Discard(TableId, Vec<TokenRange>),
    /// Replaces the contents of a table with an export, and sets `found` if the export exists.
    Import {
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
        found: Arc<Mutex<bool>>,
    },
    Ingest((TableId, Epoch), Vec<PartitionData>),
    Sweep {
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
        report: Arc<Mutex<SweepReport>>,
    },
    StoreHint {
        target: HostId,
        hint: Hint,
    },
    DeleteHints {
        target: HostId,
        up_to: u64,
    },
    Blob(String, Bytes),
    /// Flushes one table, or all tables for `None`.
    Flush(Option<TableId>),
}

/// A change that waits for its sync, with its completion channel.
pub(super) struct Job {
    pub(super) effect: Effect,
    done: oneshot::Sender<Result<(), EngineError>>,
    /// Whether the preceding job survives a crash only together with this one.
    pub(super) continues_group: bool,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Job>,
    syncing: Vec<Job>,
    completed_syncs: u64,
}

#[derive(Default)]
pub(super) struct WriteQueues {
    log: Queue,
    hints: Queue,
    blobs: Queue,
    delayed: Option<DelayedWrites>,
    /// The time at which all syncs that have begun will have ended.
    busy_until_micros: u64,
}

/// The writes to a table that the node has admitted, but that have not reached the queue of the commit log.
struct DelayedWrites {
    table: TableId,
    jobs: Vec<Job>,
}

impl WriteQueues {
    const fn of(&mut self, kind: QueueKind) -> &mut Queue {
        match kind {
            QueueKind::Log => &mut self.log,
            QueueKind::Hints => &mut self.hints,
            QueueKind::Blobs => &mut self.blobs,
        }
    }

    /// Returns whether a group of writes waits for the commit log.
    pub(super) fn has_group(&self) -> bool {
        let mut jobs = self.log.waiting.iter().chain(&self.log.syncing);
        jobs.any(|job| job.continues_group)
    }

    /// Returns the number of completed syncs of the commit log, if another is under way.
    pub(super) fn log_syncs_if_busy(&self) -> Option<u64> {
        (!self.log.syncing.is_empty()).then_some(self.log.completed_syncs)
    }

    /// Takes the jobs that were being synced, and drops those that were still waiting.
    pub(super) fn take_syncing(&mut self) -> [Vec<Job>; 3] {
        let queues = std::mem::take(self);
        [
            queues.log.syncing,
            queues.hints.syncing,
            queues.blobs.syncing,
        ]
    }
}

impl Effect {
    /// Returns true if a full disk rejects this change. The files that startup writes have reserved space,
    /// because no node can start without them.
    pub(super) fn needs_disk_space(&self, is_starting: bool) -> bool {
        match self {
            Self::Write(_) | Self::Ingest(..) | Self::StoreHint { .. } => true,
            Self::Blob(name, bytes) if name == "lag" => !bytes.is_empty(),
            Self::Blob(name, _) if name == "movement" || name == "proofs" => !is_starting,
            Self::Blob(name, _) => name != "generation" && name != "lineage",
            Self::Truncate(_)
            | Self::Clear(..)
            | Self::Discard(..)
            | Self::Import { .. }
            | Self::Sweep { .. }
            | Self::DeleteHints { .. }
            | Self::Sync
            | Self::Flush(_) => false,
        }
    }

    pub(super) fn apply_effect(self, disk: &mut Disk) -> Result<(), EngineError> {
        match self {
            Self::Write(mutation) => {
                disk.held_log
                    .append(LogRecord::Mutation(mutation.bytes().clone()));
                disk.apply(&mutation)?;
            }
            Self::Sync => {}
            Self::Truncate(schema) => disk.follow(&schema),
            Self::Clear(table, ranges) => disk.clear(table, &ranges),
            Self::Import {
                snapshot,
                source,
                target,
                found,
            } => *lock(&found) = disk.import(snapshot, source, target)?,
            Self::Ingest(target, partitions) => disk.ingest(target, partitions)?,
            Self::Discard(table, ranges) => {
                disk.discard_outboxes(table, &ranges);
                disk.clear(table, &ranges);
                disk.corrupt.retain(|id, corrupt| {
                    *id != table
                        || !ranges
                            .iter()
                            .any(|range| range.intersection(*corrupt) == Some(*corrupt))
                });
            }
            Self::Sweep {
                table: id,
                range,
                policy,
                report,
            } => {
                if !(policy.is_still_valid)() {
                    return Ok(());
                }
                disk.check_readable(id, range)?;
                let table = disk.tables.get_mut(&id);
                let table = table.ok_or(EngineError::UnknownTable(id))?;
                let bytes_before = table.bytes();
                table.purge_paxos_states(range, policy.paxos_before_secs);
                let swept = table.sweep(range, policy.now, policy.purge_before_secs);
                let swept = swept.map_err(|corruption| EngineError::Io(corruption.to_string()))?;
                let mut report = lock(&report);
                report.bytes_purged = bytes_before.saturating_sub(table.bytes());
                report.entries_read = swept.read;
                report.entries_dropped = swept.purged;
                disk.flush(Some(id));
            }
            Self::StoreHint { target, hint } => disk.store_hint(target, hint),
            Self::DeleteHints { target, up_to } => disk.delete_hints(target, up_to),
            Self::Blob(name, bytes) => drop(disk.blobs.insert(name, bytes)),
            Self::Flush(table) => disk.flush(table),
        }
        Ok(())
    }
}

impl SimEngine {
    /// Queues a change, and starts a sync if none is in progress.
    pub(super) fn enqueue(
        &self,
        kind: QueueKind,
        effect: Effect,
    ) -> oneshot::Receiver<Result<(), EngineError>> {
        let (done, answer) = oneshot::channel();
        let job = Job {
            effect,
            done,
            continues_group: false,
        };
        self.enqueue_jobs(kind, vec![job]);
        answer
    }

    /// Like [`Self::enqueue`], for changes of which a crash leaves all or none.
    pub(super) fn enqueue_group(
        &self,
        effects: Vec<Effect>,
    ) -> Vec<oneshot::Receiver<Result<(), EngineError>>> {
        let (mut jobs, mut answers) = (Vec::new(), Vec::new());
        for effect in effects {
            let (done, answer) = oneshot::channel();
            jobs.push(Job {
                effect,
                done,
                continues_group: !answers.is_empty(),
            });
            answers.push(answer);
        }
        self.enqueue_jobs(QueueKind::Log, jobs);
        answers
    }

    fn enqueue_jobs(&self, kind: QueueKind, jobs: Vec<Job>) {
        let writes_to = |job: &Job, table: TableId| matches!(&job.effect, Effect::Write(mutation) if mutation.table == table);
        let is_idle = {
            let mut state = lock(&self.0.state);
            if let Some(delayed) = &mut state.queues.delayed
                && jobs.iter().any(|job| writes_to(job, delayed.table))
            {
                delayed.jobs.extend(jobs);
                return;
            }
            let queue = state.queues.of(kind);
            queue.waiting.extend(jobs);
            queue.syncing.is_empty()
        };
        if is_idle {
            self.start_sync(kind);
        }
    }

    /// Stops further writes to a table just before the queue, as if their threads were preempted. Unlike on a stalled
    /// disk, later syncs overtake them.
    pub(crate) fn delay_writes(&self, table: TableId) {
        let jobs = Vec::new();
        lock(&self.0.state).queues.delayed = Some(DelayedWrites { table, jobs });
    }

    pub(crate) fn has_delayed_writes(&self) -> bool {
        let state = lock(&self.0.state);
        let delayed = state.queues.delayed.as_ref();
        delayed.is_some_and(|delayed| !delayed.jobs.is_empty())
    }

    /// Ends [`Self::delay_writes`], and queues the writes.
    pub(crate) fn queue_delayed_writes(&self) {
        let is_idle = {
            let queues = &mut lock(&self.0.state).queues;
            if let Some(delayed) = queues.delayed.take() {
                queues.log.waiting.extend(delayed.jobs);
            }
            queues.log.syncing.is_empty()
        };
        if is_idle {
            self.start_sync(QueueKind::Log);
        }
    }

    /// Returns the time for which the syncs that have begun will still run.
    pub(crate) fn sync_time_left(&self) -> Duration {
        let end = lock(&self.0.state).queues.busy_until_micros;
        Duration::from_micros(end.saturating_sub(self.0.executor.now_micros()))
    }

    fn start_sync(&self, kind: QueueKind) {
        let latency = self.sync_latency(kind);
        {
            let mut state = lock(&self.0.state);
            let queue = state.queues.of(kind);
            if queue.waiting.is_empty() {
                return;
            }
            queue.syncing = std::mem::take(&mut queue.waiting);
            let end = self.0.executor.now_micros() + latency.as_micros() as u64;
            state.queues.busy_until_micros = state.queues.busy_until_micros.max(end);
        }
        let engine = self.clone();
        self.0
            .executor
            .after(latency, self.0.group, move || engine.finish_sync(kind));
    }

    fn sync_latency(&self, kind: QueueKind) -> Duration {
        let profile = *lock(&self.0.profile);
        let latency = profile.sync_latency(&mut lock(&self.0.state).rng);
        if self.0.injected == Some(InjectedBug::AckBeforeSync) && kind == QueueKind::Log {
            // No write waits for the sync, so it happens only periodically.
            latency + Duration::from_secs(1)
        } else {
            latency
        }
    }

    /// Records the synced writes in the history, for the checkers.
    fn record(&self, jobs: &[Job]) {
        let now = self.0.executor.now_micros();
        let mut history = lock(&self.0.history);
        for job in jobs {
            if let Effect::Write(mutation) = &job.effect {
                history.note_stored(mutation, self.0.host, now);
                history.feeds.note_stored(mutation, self.0.host, now);
                lock(&self.0.receipts)
                    .copies
                    .note_stored(self.0.host, mutation, now);
            } else if let Effect::Ingest((table, epoch), partitions) = &job.effect {
                let copies = &mut lock(&self.0.receipts).copies;
                for partition in partitions {
                    let streamed = Mutation::of_copy(*table, *epoch, partition.clone());
                    copies.note_stored(self.0.host, &streamed, now);
                }
            }
        }
    }

    fn note_written(&self, jobs: &[Job]) {
        let mut state = lock(&self.0.state);
        for job in jobs {
            if let Effect::Write(mutation) = &job.effect {
                state.writes += 1;
                let number = state.writes;
                let written = state.written.entry(mutation.table).or_default();
                written.insert(mutation.token(), number);
            }
        }
    }

    // E1
    fn finish_sync(&self, kind: QueueKind) {
        if lock(&self.0.profile).is_stalled {
            let (engine, pause) = (self.clone(), Duration::from_millis(100));
            return self
                .0
                .executor
                .after(pause, self.0.group, move || engine.finish_sync(kind));
        }
        lock(&self.0.state).queues.of(kind).completed_syncs += 1;
        let jobs = std::mem::take(&mut lock(&self.0.state).queues.of(kind).syncing);
        self.log_clock();
        self.record(&jobs);
        if self.0.injected != Some(InjectedBug::OverlookWrites) {
            self.note_written(&jobs);
        }
        let answers: Vec<_> = {
            let mut disk = lock(&self.0.disk);
            let carried_out = jobs.into_iter().map(|job| {
                if let (Some(log), QueueKind::Log) = (&mut lock(&self.0.state).periodic_sync, kind)
                {
                    log.before(&job.effect, &disk, self.0.executor.now_micros());
                }
                (job.done, job.effect.apply_effect(&mut disk))
            });
            carried_out.collect()
        };
        self.start_sync(kind);
        for (done, answer) in answers {
            // The caller may have dropped its receiver.
            let _ = done.send(answer);
        }
    }
}
