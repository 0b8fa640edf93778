//! Adds up the steps of slow requests, by table and by the replica or the service level that each waited for.

use super::SlowQuery;
use super::timeline::SERVICE_LEVEL_QUEUE;
use super::windows::Windows;
use quorate_types::Monotonic;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of sums in one window.
const SUMS_MAX: usize = 200;
const WINDOW_SECS: u64 = 30;

/// The time that the slow requests of the last 30 to 60 seconds spent in one step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowStep {
    /// The step, as in the slow-query log.
    pub step: String,
    /// The keyspace of `table`.
    pub keyspace: String,
    /// The first table of the statements.
    pub table: String,
    /// The address of the slowest replica or, if the step involves no replica, of the coordinator.
    pub node: String,
    /// The service level, if the step is the wait in its queue.
    pub service_level: Option<String>,
    /// The length of the period.
    pub window_secs: u64,
    /// The number of seconds of the period in which one of `requests` ended, on the coordinator with the most.
    pub active_secs: u64,
    /// The time that all slow requests spent in the step.
    pub micros: u64,
    /// The requests whose longest step this was. The remaining fields describe only those.
    pub requests: u64,
    /// The time that the replica reported as its own.
    pub service_micros: u64,
    /// The live rows that were examined.
    pub rows_scanned: u64,
    /// The tombstones that were read.
    pub tombstones: u64,
    /// The longest time that one request spent in the step.
    pub max_micros: u64,
    /// The redacted text of that request.
    pub statement: String,
}

/// The step, keyspace, table, node and service level.
type Key = (String, String, String, String, Option<String>);

impl SlowStep {
    /// Returns the fields by which sums are grouped.
    pub(crate) fn key(&self) -> (&str, &str, &str, &str, Option<&str>) {
        (
            &self.step,
            &self.keyspace,
            &self.table,
            &self.node,
            self.service_level.as_deref(),
        )
    }

    /// Adds another sum of the same period.
    pub fn merge(&mut self, other: &Self) {
        self.window_secs = self.window_secs.max(other.window_secs);
        self.active_secs = self.active_secs.max(other.active_secs);
        self.micros += other.micros;
        self.requests += other.requests;
        self.service_micros += other.service_micros;
        self.rows_scanned += other.rows_scanned;
        self.tombstones += other.tombstones;
        if other.max_micros > self.max_micros {
            self.max_micros = other.max_micros;
            self.statement.clone_from(&other.statement);
        }
    }
}

#[derive(Debug, Default)]
struct Sum {
    step: SlowStep,
    /// The last second of the monotonic clock that `active_secs` has counted.
    last_second: Option<u64>,
}

/// The sums of one coordinator.
#[derive(Debug, Default)]
pub struct SlowSteps(Windows<BTreeMap<Key, Sum>, WINDOW_SECS>);

impl SlowSteps {
    /// Adds a request that ended at `now`. A full window evicts its smallest sum.
    pub fn record(&mut self, now: Monotonic, query: &SlowQuery) {
        let window = self.0.current(now);
        let longest = query.slowest_step().map(|step| &step.name);
        for step in &query.steps {
            let replica = query.replica_of(step);
            let is_queued = step.name == SERVICE_LEVEL_QUEUE;
            let key = (
                step.name.clone(),
                query.keyspace.clone(),
                query.table.clone(),
                replica.map_or(&query.node, |replica| &replica.node).clone(),
                is_queued.then(|| query.service_level.clone()).flatten(),
            );
            if window.len() >= SUMS_MAX && !window.contains_key(&key) {
                let smallest = window.iter().min_by_key(|(_, sum)| sum.step.micros);
                if let Some(smallest) = smallest.map(|(key, _)| key.clone()) {
                    window.remove(&smallest);
                }
            }
            let sum = window.entry(key).or_default();
            sum.step.micros += step.micros;
            if Some(&step.name) != longest {
                continue;
            }
            let second = now.0 / 1_000_000;
            if sum.last_second < Some(second) {
                sum.last_second = Some(second);
                sum.step.active_secs += 1;
            }
            let service_micros = replica.and_then(|replica| replica.service_micros);
            sum.step.requests += 1;
            sum.step.service_micros += service_micros.unwrap_or(0).min(step.micros);
            sum.step.rows_scanned += query.rows_scanned;
            sum.step.tombstones += query.tombstones;
            if step.micros > sum.step.max_micros {
                sum.step.max_micros = step.micros;
                sum.step.statement.clone_from(&query.statement);
            }
        }
    }

    /// Returns the sums, largest first.
    pub fn report(&mut self, now: Monotonic) -> Vec<SlowStep> {
        let (windows, secs) = self.0.recent(now);
        let mut totals = BTreeMap::<&Key, SlowStep>::new();
        for (key, sum) in windows.flatten() {
            let total = totals.entry(key).or_default();
            // Unlike the periods of two coordinators, the windows follow each other.
            let active_secs = total.active_secs + sum.step.active_secs;
            total.merge(&sum.step);
            total.active_secs = active_secs;
        }
        let mut steps = Vec::new();
        for (key, total) in totals {
            let (step, keyspace, table, node, service_level) = key.clone();
            steps.push(SlowStep {
                step,
                keyspace,
                table,
                node,
                service_level,
                window_secs: secs.round() as u64,
                ..total
            });
        }
        steps.sort_by_key(|step| Reverse(step.micros));
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::{LOCK_WAIT, ReplicaTime, StepTime};

    fn query(table: &str, steps: &[(&str, u64)]) -> SlowQuery {
        let steps = steps.iter().map(|&(name, micros)| StepTime {
            name: name.to_owned(),
            micros,
        });
        SlowQuery {
            node: "coordinator".to_owned(),
            table: table.to_owned(),
            service_level: Some("batch".to_owned()),
            steps: steps.collect(),
            replicas: vec![ReplicaTime {
                node: "replica".to_owned(),
                service_micros: Some(700),
                ..ReplicaTime::default()
            }],
            ..SlowQuery::default()
        }
    }

    #[test]
    fn each_step_is_added_to_what_it_waited_for() {
        let mut sums = SlowSteps::default();
        let steps = [(SERVICE_LEVEL_QUEUE, 5), (LOCK_WAIT, 50), ("write", 900)];
        for secs in [1, 1, 2, 40] {
            sums.record(Monotonic(secs * 1_000_000), &query("t", &steps));
        }
        let report = sums.report(Monotonic(41_000_000));
        let keys: Vec<_> = report.iter().map(SlowStep::key).collect();
        assert_eq!(
            keys,
            [
                ("write", "", "t", "replica", None),
                (LOCK_WAIT, "", "t", "coordinator", None),
                (SERVICE_LEVEL_QUEUE, "", "t", "coordinator", Some("batch")),
            ]
        );
        let write = &report[0];
        assert_eq!((write.micros, write.service_micros), (3_600, 2_800));
        assert_eq!((write.requests, write.active_secs), (4, 3));
        assert_eq!((report[1].micros, report[1].requests), (200, 0));
        assert_eq!(sums.report(Monotonic(200_000_000)), []);
    }

    #[test]
    fn many_tables_do_not_evict_the_slowest() {
        let mut sums = SlowSteps::default();
        sums.record(Monotonic(0), &query("slowest", &[("read", 900)]));
        for number in 0..1_000 {
            sums.record(Monotonic(0), &query(&number.to_string(), &[("read", 5)]));
        }
        let report = sums.report(Monotonic(0));
        assert_eq!(report.len(), SUMS_MAX);
        assert_eq!(report[0].table, "slowest");
    }
}
