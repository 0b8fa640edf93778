//! The parameters of the transaction workloads, and the plans of runs that have no other workload.

use super::{Plan, TablePlan, millis};
use crate::rng::Rng;
use crate::workload::transactions::TABLES;
use std::time::Duration;

/// The parameters of the transaction workloads.
#[derive(Debug, Clone, Copy)]
pub struct TransactionPlan {
    /// The number of concurrent clients.
    pub clients: u64,
    /// The mean time between a client's requests.
    pub think_time: Duration,
    /// The number of partitions of each table that are in use at one time.
    pub partitions: i64,
    /// Whether one of the tables that transactions write is truncated repeatedly.
    pub truncations: bool,
    /// Whether the run has no other tables and clients.
    pub is_alone: bool,
}

impl TransactionPlan {
    fn draw(seed: u64, is_alone: bool) -> Self {
        let rng = &mut Rng::stream(seed, "transaction plan", 0);
        Self {
            clients: rng.between(2, 5),
            think_time: millis(rng, 40, 250),
            partitions: rng.between(2, 5) as i64,
            truncations: rng.chance(0.3),
            is_alone,
        }
    }
}

impl Plan {
    /// Adds the transaction workloads to one plan of five.
    pub(super) fn with_drawn_transactions(mut self) -> Self {
        // This stream selects none of the seeds that tests name for other purposes.
        if Rng::stream(self.seed, "transactions", 153).chance(0.2) {
            self.transactions = Some(TransactionPlan::draw(self.seed, false));
        }
        self
    }

    /// Derives a plan that has the cluster and the faults of [`Self::draw`], but only the transaction workloads.
    pub fn draw_for_transactions(seed: u64) -> Self {
        let plan = Self::draw(seed);
        // The schema workload adds columns to these tables.
        let tables = TABLES.map(|name| TablePlan {
            name: name.to_owned(),
            clustered: true,
            descending: false,
        });
        Self {
            clients: 0,
            tables: tables.into(),
            truncations: false,
            view_share: 0.0,
            backups: plan.backups || Rng::stream(seed, "transaction backups", 0).chance(0.2),
            barrier_interval: Duration::from_secs(3),
            barrier_interval_min: Duration::from_secs(1),
            periodic_sync: false,
            tuned: None,
            transactions: Some(TransactionPlan::draw(seed, true)),
            ..plan
        }
    }

    /// Returns whether the run has only the transaction workloads.
    pub fn has_only_transactions(&self) -> bool {
        self.transactions.is_some_and(|plan| plan.is_alone)
    }
}
