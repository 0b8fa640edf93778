//! The parameters of the keyspace `tuned`, whose clients use staleness bounds, sessions and table options.
//!
//! It is separate from `ks`, because bounded reads start repairs, which would hide the failures of hints and of
//! read repair there.

use super::{Disaster, Plan, millis, replication};
use crate::rng::Rng;
use std::time::Duration;

/// The parameters of the tuned workload.
#[derive(Debug, Clone, Default)]
pub struct TunedPlan {
    /// The replication property of the keyspace.
    pub replication: String,
    /// The smallest replication factor of a datacenter, which limits `read_quorum`.
    pub least_factor: u64,
    /// The number of partitions. A large number overflows the session token.
    pub partitions: i64,
    /// The table option `max_staleness`.
    pub max_staleness: Option<Duration>,
    /// The table option `staleness_slo`, in percent.
    pub staleness_slo: Option<u64>,
    /// Whether the table has `read_repair = 'NONE'`.
    pub skips_read_repair: bool,
    /// Whether the table has a view.
    pub has_view: bool,
    /// Whether minimum levels, quorum sizes and the replication factor change during the faults.
    pub changes: bool,
}

impl Plan {
    /// Adds the tuned workload to half of the plans.
    pub(super) fn with_drawn_tuning(mut self) -> Self {
        // This stream selects none of the seeds that tests name for clones and full disks.
        let rng = &mut Rng::stream(self.seed, "tuning", 12);
        if !rng.chance(0.5) {
            return self;
        }
        let is_everywhere = self.datacenters > 1 && self.late.is_none();
        if is_everywhere && rng.chance(0.5) {
            self.nodes = 6;
        }
        let (replication, least_factor) = if is_everywhere {
            (
                self.replication_on_every_node(),
                (self.nodes / self.datacenters) as u64,
            )
        } else if self.datacenters > 1 {
            (self.replication(), 1)
        } else {
            let factor = self.replication_factor.into();
            (replication(factor), factor)
        };
        self.barrier_interval = Duration::from_secs(1);
        // Barriers at the production rate would be most of the events of a run.
        self.barrier_interval_min = if rng.chance(0.01) {
            Duration::from_millis(20)
        } else {
            millis(rng, 150, 800)
        };
        self.periodic_sync = rng.chance(0.2);
        let max_staleness = rng.chance(0.3).then(|| self.barrier_interval_min * 4);
        self.tuned = Some(TunedPlan {
            replication,
            least_factor,
            partitions: if rng.chance(0.1) {
                200
            } else {
                rng.between(2, 8) as i64
            },
            max_staleness,
            staleness_slo: (max_staleness.is_some() && rng.chance(0.5)).then_some(80),
            skips_read_repair: rng.chance(0.3),
            has_view: rng.chance(0.2),
            // A change would wait for the lost node.
            changes: rng.chance(0.5) && !matches!(self.disaster, Some(Disaster::LostDisk { .. })),
        });
        self
    }

    /// Returns a replication property that makes each initial node a replica.
    pub(crate) fn replication_on_every_node(&self) -> String {
        let factors = (1..=self.datacenters.min(self.initial_nodes())).map(|number| {
            let nodes =
                (0..self.initial_nodes()).filter(|node| self.datacenter_of(*node) == number);
            format!("'dc{number}': {}", nodes.count())
        });
        let factors = factors.collect::<Vec<_>>().join(", ");
        format!("replication = {{'class': 'NetworkTopologyStrategy', {factors}}}")
    }
}
