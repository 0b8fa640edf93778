//! Snapshots of the counters. Reports compute rates and recent percentiles from the difference of two.

use super::{Dropped, HintOutcome, Metrics, Operation, Outcome};
use quorate_engine::Distribution;
use quorate_types::TableId;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The outcomes for which the cluster, and not the client, is responsible.
const ERRORS: [Outcome; 4] = [
    Outcome::Unavailable,
    Outcome::Timeout,
    Outcome::Failed,
    Outcome::Overloaded,
];

/// The latencies of coordinated requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestLatencies {
    pub(crate) reads: Distribution,
    /// Includes LWTs and transactions.
    pub(crate) writes: Distribution,
}

/// The counts of a node since its start.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    pub(crate) refusals: u64,
    pub(crate) latencies: RequestLatencies,
    pub(crate) hints_lost: u64,
    /// By reason.
    pub(crate) dropped: [(&'static str, u64); Dropped::LABELS.len()],
}

impl Metrics {
    pub(crate) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for tally in &self.tallies {
            let keyed = tally.keyed();
            for outcomes in keyed.requests.as_flattened() {
                totals.requests += outcomes.iter().sum::<u64>();
                totals.errors += ERRORS
                    .iter()
                    .filter_map(|error| outcomes.get(*error as usize))
                    .sum::<u64>();
                totals.refusals += outcomes.get(Outcome::Refused as usize).unwrap_or(&0);
            }
        }
        let durations = |operation: Operation| {
            self.distribution(|keyed| keyed.durations.get(operation as usize))
        };
        totals.latencies.reads = durations(Operation::Read);
        for operation in Operation::WRITES {
            totals.latencies.writes.add(&durations(operation));
        }
        for outcome in [HintOutcome::Expired, HintOutcome::Refused] {
            totals.hints_lost += self.sum(|tally| tally.hints.get(outcome as usize)) as u64;
        }
        for (index, (total, reason)) in totals.dropped.iter_mut().zip(Dropped::LABELS).enumerate() {
            *total = (*reason, self.sum(|tally| tally.dropped.get(index)) as u64);
        }
        totals
    }

    /// Returns the latencies of each table that has been used.
    pub(crate) fn table_latencies(&self) -> BTreeMap<TableId, RequestLatencies> {
        let mut sums = BTreeMap::<TableId, RequestLatencies>::new();
        for tally in &self.tallies {
            // Requests need the lock too, so it is released after each table.
            let ids: Vec<u128> = tally.keyed().tables.keys().copied().collect();
            for id in ids {
                let sum = sums.entry(TableId(Uuid::from_u128(id))).or_default();
                if let Some(table) = tally.keyed().tables.get(&id) {
                    sum.reads.add(&table.reads);
                    sum.writes.add(&table.writes);
                }
            }
        }
        sums
    }
}
