//! Counts one service level's use of this node, for metrics and reports.

use crate::metrics::{Samples, catalogue};
use quorate_diagnostics::{ServiceLevelReport, ratio};
use quorate_request::{Stage, Ticket};
use quorate_types::Monotonic;
use std::time::Duration;

/// Reports cover between one and two of these intervals.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(5);

/// The cause of a refusal.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    Connections,
    Rate,
    Queue,
}

#[derive(Debug, Clone, Copy, Default)]
struct StageTotals {
    requests: u64,
    running: Duration,
    waiting: Duration,
}

#[derive(Debug, Clone, Copy, Default)]
struct Totals {
    coordinator: StageTotals,
    replica: StageTotals,
    refused_connections: u64,
    refused_for_rate: u64,
    refused_by_queue: u64,
}

impl Totals {
    const fn refusals(&self) -> u64 {
        self.refused_connections + self.refused_for_rate + self.refused_by_queue
    }

    fn running(&self) -> Duration {
        self.coordinator.running + self.replica.running
    }

    fn waiting(&self) -> Duration {
        self.coordinator.waiting + self.replica.waiting
    }
}

/// The totals since the node's start, and two earlier copies with their times.
#[derive(Debug, Default)]
pub(super) struct Usage {
    totals: Totals,
    newer: (Monotonic, Totals),
    older: (Monotonic, Totals),
}

impl Usage {
    fn take_snapshot_if_due(&mut self, now: Monotonic) {
        let age = now.since(self.newer.0);
        if age < SNAPSHOT_INTERVAL {
            return;
        }
        // Nothing has been counted since the snapshot was due. After a long pause, the recent period is therefore empty.
        self.older = if age < SNAPSHOT_INTERVAL * 2 {
            self.newer
        } else {
            let interval_ago = Monotonic(now.0 - SNAPSHOT_INTERVAL.as_micros() as u64);
            (interval_ago, self.totals)
        };
        self.newer = (now, self.totals);
    }

    pub(super) fn add_request(&mut self, ticket: Ticket, arrived: Monotonic, now: Monotonic) {
        self.take_snapshot_if_due(now);
        let totals = match ticket.stage {
            Stage::Coordinator => &mut self.totals.coordinator,
            Stage::Replica => &mut self.totals.replica,
        };
        totals.requests += 1;
        totals.running += now.since(ticket.started);
        totals.waiting += ticket.started.since(arrived);
    }

    pub(super) fn add_refusal(&mut self, cause: Cause, now: Monotonic) {
        self.take_snapshot_if_due(now);
        match cause {
            Cause::Connections => self.totals.refused_connections += 1,
            Cause::Rate => self.totals.refused_for_rate += 1,
            Cause::Queue => self.totals.refused_by_queue += 1,
        }
    }

    pub(super) fn write_metrics(&self, name: &str, waiting: usize, samples: &mut Samples) {
        let totals = &self.totals;
        for (stage, of_stage) in [
            (Stage::Coordinator.name(), totals.coordinator),
            (Stage::Replica.name(), totals.replica),
        ] {
            let requests = of_stage.requests as f64;
            samples.put(&catalogue::SERVICE_REQUESTS, &[name, stage], requests);
            for (state, time) in [("running", of_stage.running), ("waiting", of_stage.waiting)] {
                let labels = [name, stage, state];
                samples.put(&catalogue::SERVICE_TIME, &labels, time.as_secs_f64());
            }
        }
        for (cause, count) in [
            ("connections", totals.refused_connections),
            ("rate", totals.refused_for_rate),
            ("queue", totals.refused_by_queue),
        ] {
            samples.put(&catalogue::SERVICE_REFUSALS, &[name, cause], count as f64);
        }
        samples.put(&catalogue::SERVICE_WAITING, &[name], waiting as f64);
    }

    /// Returns the fields of a report that describe the recent period.
    pub(super) fn report(&mut self, now: Monotonic) -> ServiceLevelReport {
        self.take_snapshot_if_due(now);
        let (began, before) = self.older;
        let totals = self.totals;
        let secs = now.since(began).as_secs_f64();
        let coordinated = (totals.coordinator.requests - before.coordinator.requests) as f64;
        let replicated = (totals.replica.requests - before.replica.requests) as f64;
        let running = totals.running().saturating_sub(before.running());
        let waiting = totals.waiting().saturating_sub(before.waiting());
        ServiceLevelReport {
            requests_per_second: ratio(coordinated, secs),
            replica_requests_per_second: ratio(replicated, secs),
            refusals_per_second: ratio((totals.refusals() - before.refusals()) as f64, secs),
            running: ratio(running.as_secs_f64(), secs),
            wait_micros: ratio(waiting.as_micros() as f64, coordinated + replicated),
            ..ServiceLevelReport::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_covers_only_the_recent_period() {
        let mut usage = Usage::default();
        for tenth in 0..300 {
            usage.add_refusal(Cause::Rate, Monotonic(tenth * 100_000));
        }
        let busy = usage.report(Monotonic(30_000_000));
        assert!((busy.refusals_per_second - 10.0).abs() < 0.1, "{busy:?}");
        let idle = usage.report(Monotonic(60_000_000));
        assert_eq!(idle, ServiceLevelReport::default());
    }
}
