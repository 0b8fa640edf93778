//! The periodic samples from which reports take their rates, their history and the ages of events.

use super::LocalReporter;
use super::activity::{CounterSnapshot, latency_between};
use super::tasks::MovementMark;
use crate::World;
use crate::metrics::RequestLatencies;
use quorate_diagnostics::history::{HistoryStore, Measurements, TableHistories};
use quorate_gossip::ApplicationState;
use quorate_types::sync::lock;
use quorate_types::{Epoch, Monotonic, TableId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::MutexGuard;

/// The number of snapshots of the node's counters, which span a minute.
const SNAPSHOTS: usize = 13;

/// The latencies of the tables at one time.
pub(super) type TableSnapshot = (Monotonic, BTreeMap<TableId, RequestLatencies>);

/// The results of the samples so far.
#[derive(Debug, Default)]
pub(super) struct Sampled {
    /// Newest first.
    pub(super) snapshots: VecDeque<CounterSnapshot>,
    /// The snapshot before the newest, with which the recent period of the tables starts.
    pub(super) tables: TableSnapshot,
    newest_tables: TableSnapshot,
    /// The first sample at which each table existed, as of `epoch`.
    pub(super) first_seen: BTreeMap<TableId, Monotonic>,
    epoch: Epoch,
    pub(super) hints_lost_at: Option<Monotonic>,
    pub(super) panicked_at: Option<Monotonic>,
    /// The progress of the range movement, and the first sample that showed it.
    pub(super) movement: Option<(MovementMark, Monotonic)>,
    pub(super) history: HistoryStore,
    pub(super) table_histories: TableHistories,
}

impl Sampled {
    pub(super) fn new(opened: Monotonic) -> Self {
        Self {
            snapshots: VecDeque::from([CounterSnapshot::zero(opened)]),
            tables: (opened, BTreeMap::new()),
            newest_tables: (opened, BTreeMap::new()),
            ..Self::default()
        }
    }

    fn add(&mut self, now: CounterSnapshot, mut measurements: Measurements) {
        if let Some(previous) = self.snapshots.front() {
            measurements.activity = now.activity_since(previous);
            self.history.record(previous.at, now.at, &measurements);
            if measurements.activity.hints_lost > 0 {
                self.hints_lost_at = Some(now.at);
            }
            if now.sample.process.panics > previous.sample.process.panics {
                self.panicked_at = Some(now.at);
            }
        }
        self.snapshots.push_front(now);
        self.snapshots.truncate(SNAPSHOTS);
    }

    fn add_tables(&mut self, now: Monotonic, tables: BTreeMap<TableId, RequestLatencies>) {
        let (start, previous) = &self.newest_tables;
        let secs = now.since(*start).as_secs_f64();
        let unused = RequestLatencies::default();
        for (table, latencies) in &tables {
            let before = previous.get(table).unwrap_or(&unused);
            let mut measurements = Measurements::default();
            measurements.activity.reads = latency_between(&before.reads, &latencies.reads, secs);
            measurements.activity.writes = latency_between(&before.writes, &latencies.writes, secs);
            self.table_histories
                .record(*table, *start, now, &measurements);
        }
        self.tables = std::mem::replace(&mut self.newest_tables, (now, tables));
    }
}

impl<W: World> LocalReporter<W> {
    pub(super) fn sampled(&self) -> MutexGuard<'_, Sampled> {
        lock(&self.sampled)
    }

    pub(super) fn counter_snapshot(&self) -> CounterSnapshot {
        CounterSnapshot {
            sample: self
                .process
                .get()
                .map_or_default(|process| process.sample()),
            totals: self.context.metrics.totals(),
            at: self.context.now(),
        }
    }

    /// Takes one sample, which may block. `connections` is the number of client connections.
    pub(crate) fn take_sample(&self, connections: u64) {
        let (snapshot, metadata) = (self.counter_snapshot(), self.context.current_metadata());
        let measurements = Measurements {
            replica_lag: self.context.lag.delivery_lag().lag,
            resident_bytes: snapshot.sample.process.resident_bytes,
            hint_bytes: self
                .hint_backlogs()
                .iter()
                .map(|backlog| backlog.bytes)
                .sum(),
            data_bytes: self
                .context
                .cluster
                .gossiped_number(self.context.me(), ApplicationState::Load)
                .unwrap_or(0),
            disk_free_bytes: snapshot.sample.process.disk_free_bytes,
            compaction_pending_bytes: snapshot.sample.storage.compaction_pending_bytes,
            connections,
            ..Measurements::default()
        };
        let (now, tables) = (snapshot.at, self.context.metrics.table_latencies());
        let mark = self.movement_mark(&metadata);
        drop(self.request_monitor.update_statement_history());
        let mut sampled = self.sampled();
        sampled.add(snapshot, measurements);
        sampled.add_tables(now, tables);
        if sampled.movement.map(|(mark, _)| mark) != mark {
            sampled.movement = mark.map(|mark| (mark, now));
        }
        if sampled.epoch != metadata.epoch {
            sampled.epoch = metadata.epoch;
            sampled
                .first_seen
                .retain(|table, _| metadata.table_by_id(*table).is_some());
            for table in self.context.cluster.tables("", "") {
                sampled.first_seen.entry(table.id).or_insert(now);
            }
        }
    }
}
