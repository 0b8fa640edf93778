//! Decides which sets of replicas prove that a read is within its staleness bound and includes its session's data.

use crate::Scope;
use quorate_cluster::{Access, ReplicaSet};
use quorate_types::session::{Holders, Tag};
use quorate_types::{HostId, ProtocolBug};
use smallvec::SmallVec;
use std::time::Duration;

/// The state of a replica, taken after a read began and before the replica read its rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The replica holds every write that began longer ago than this. `None` if it knows no such time.
    pub lag: Option<Duration>,
    /// The node that holds the lag back.
    pub held_back_by: Option<HostId>,
    /// The replica's run. It loses no data while this stays the same.
    pub run: Option<Tag>,
    /// Whether it may have restarted without the end of its commit log, or from an old copy of its data.
    pub may_have_lost_writes: bool,
}

/// Data that a session wrote or read earlier, and that a read must include.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    /// The runs of replicas that each hold the data.
    pub holders: Holders,
    /// The scope in which a write quorum holds the data.
    pub quorum: Option<Scope>,
    /// Whether a majority of all replicas holds the data.
    pub is_on_majority: bool,
    /// All writes of the data began at least this long before the read.
    pub age: Duration,
}

/// The dependencies of one read.
pub type Dependencies = SmallVec<Dependency, 2>;

/// The evidence that a read is within its bound, from the cheapest to the most expensive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// A replica reported a lag within the bound.
    Lag,
    /// The replies intersect every set of replicas that the table's minimum write level allows.
    Quorum,
    /// All replicas replied.
    All,
}

/// The conditions that the replies to a read must meet in addition to its consistency level.
#[derive(Debug, Clone)]
pub struct Requirement {
    /// The replicas of the data, with the table's quorum policy.
    pub replicas: ReplicaSet,
    /// The maximum staleness.
    pub bound: Option<Duration>,
    /// Whether the error budget may waive the bound.
    pub is_adaptive: bool,
    /// The session's dependencies, or `None` outside a session.
    pub session: Option<Dependencies>,
    /// The status of each replica: an estimate until it replies. A missing status counts as unknown.
    pub statuses: SmallVec<(HostId, ReplicaStatus), 3>,
}

impl Requirement {
    /// Returns the status of a replica.
    pub fn status(&self, host: HostId) -> ReplicaStatus {
        let found = self.statuses.iter().find(|(known, _)| *known == host);
        found.map_or_else(ReplicaStatus::default, |(_, status)| *status)
    }

    /// Returns whether replies from `hosts` meet all conditions.
    pub fn is_met_by(&self, hosts: &[HostId]) -> bool {
        (self.bound.is_none() || self.prove_bound(hosts).is_some()) && self.includes_session(hosts)
    }

    /// Returns the evidence that replies from `hosts` are within the bound, and the staleness that they prove.
    pub(super) fn prove_bound(&self, hosts: &[HostId]) -> Option<(Evidence, Duration)> {
        let bound = self.bound?;
        let lag = hosts.iter().filter_map(|host| self.status(*host).lag).min();
        if let Some(lag) = lag.filter(|lag| *lag <= bound) {
            return Some((Evidence::Lag, lag));
        }
        if self.are_all(hosts) {
            return Some((Evidence::All, Duration::ZERO));
        }
        let intersects = self
            .replicas
            .intersects_allowed_writes(|host| self.is_intact_among(host, hosts));
        intersects.then_some((Evidence::Quorum, Duration::ZERO))
    }

    /// Returns whether replies from `hosts` include everything that the session wrote or read.
    pub(super) fn includes_session(&self, hosts: &[HostId]) -> bool {
        let Some(dependencies) = &self.session else {
            return true;
        };
        // The data of expired entries reached every replica, but one may have lost it again.
        let includes_expired = hosts.iter().any(|host| self.is_intact_among(*host, hosts));
        includes_expired && dependencies.iter().all(|one| self.includes(one, hosts))
            || self.are_all(hosts)
    }

    /// A minimum write level is no evidence here: the session may have read a write that never reached that level.
    fn includes(&self, dependency: &Dependency, hosts: &[HostId]) -> bool {
        let has_data = |status: ReplicaStatus| {
            status
                .run
                .is_some_and(|run| dependency.holders.contains(&run))
                || status.lag.is_some_and(|lag| lag < dependency.age)
                || status.may_have_lost_writes && ProtocolBug::TrustUnsyncedHolder.is_injected()
        };
        let counts = |host| self.is_intact_among(host, hosts);
        hosts.iter().any(|host| has_data(self.status(*host)))
            || dependency.is_on_majority && self.replicas.intersects_majorities(counts)
            || dependency.quorum.as_ref().is_some_and(|scope| {
                self.replicas
                    .intersects_write_quorums(scope.datacenter(), counts)
            })
    }

    fn is_intact_among(&self, host: HostId, hosts: &[HostId]) -> bool {
        hosts.contains(&host)
            && (!self.status(host).may_have_lost_writes
                || ProtocolBug::TrustUnsyncedHolder.is_injected())
    }

    fn are_all(&self, hosts: &[HostId]) -> bool {
        let mut all = self.replicas.all().map(|replica| replica.host_id);
        self.replicas.outside_debtor().is_none()
            && all.all(|host| hosts.contains(&host) || !self.replicas.asks(host, Access::Read))
    }
}
