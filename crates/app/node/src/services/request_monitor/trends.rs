//! The sums that a coordinator derives from its slow and sampled requests, and the history of its statements.

use super::RequestMonitor;
use crate::World;
use quorate_diagnostics::requests::{
    ClientClock, ClientClocks, ContendedPartition, Contention, SlowQuery, SlowStep, SlowSteps,
    StatementHistory, StatementStats,
};
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

#[derive(Debug, Default)]
pub(super) struct Trends {
    slow_steps: Mutex<SlowSteps>,
    contention: Mutex<Contention>,
    client_clocks: Mutex<ClientClocks>,
    /// No request takes this lock.
    statement_history: Mutex<StatementHistory>,
}

impl<W: World> RequestMonitor<W> {
    /// Adds the steps of a slow request to the sums.
    pub(crate) fn record_steps(&self, now: Monotonic, query: &SlowQuery) {
        lock(&self.trends.slow_steps).record(now, query);
    }

    pub(crate) fn record_contention(&self, now: Monotonic, waits: ContendedPartition) {
        lock(&self.trends.contention).record(now, waits);
    }

    pub(crate) fn record_clock(&self, now: Monotonic, client: IpAddr, clock: ClientClock) {
        lock(&self.trends.client_clocks).record(now, client, clock);
    }

    /// Returns the clients whose recent writes had wrong timestamps.
    pub(crate) fn client_clocks(&self) -> Vec<ClientClock> {
        lock(&self.trends.client_clocks).report(self.context.now())
    }

    /// Returns the time of the recent slow requests by step, largest first.
    pub(crate) fn slow_steps(&self) -> Vec<SlowStep> {
        lock(&self.trends.slow_steps).report(self.context.now())
    }

    /// Returns the partitions at which requests have recently queued.
    pub(crate) fn contention(&self) -> Vec<ContendedPartition> {
        lock(&self.trends.contention).report(self.context.now())
    }

    /// Brings the statement history up to date, and returns it locked. It must be called at least once a minute.
    pub(crate) fn update_statement_history(&self) -> MutexGuard<'_, StatementHistory> {
        // The snapshot is taken under this lock, or an older one could add its closed window after a newer one.
        let mut history = lock(&self.trends.statement_history);
        let recent = lock(&self.statements).clone();
        let now_secs = self.context.clock.unix_millis() / 1_000;
        history.update(recent, self.context.now(), now_secs);
        history
    }

    /// Returns the statement statistics of a longer period, most time-consuming first.
    pub(crate) fn statement_history(&self, window_secs: u32) -> Vec<StatementStats> {
        self.update_statement_history()
            .report(window_secs, self.context.clock.unix_millis() / 1_000)
    }

    /// Continues the statement history of earlier runs.
    pub(crate) fn restore_statement_history(&self, history: StatementHistory) {
        *lock(&self.trends.statement_history) = history;
    }
}
