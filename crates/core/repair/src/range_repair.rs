//! Plans the sessions that repair one range: their replicas, whether they may advance the watermark, and retries.

use quorate_cluster::{Metadata, ReplicaSet};
use quorate_types::{HostId, TableId, Token, TokenRange};
use std::ops::AddAssign;
use std::time::Duration;

/// The maximum number of failed sessions for one range.
const FAILURES_MAX: u32 = 5;
/// The pause after a failed session.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The totals of a repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepairTotals {
    /// The number of ranges processed.
    pub ranges: u64,
    /// The number of those that were repaired without a replica that was down or full.
    pub incomplete: u64,
    /// The number of those that could not be finished.
    pub failed: u64,
    /// The number of partitions sent to replicas that lacked data.
    pub partitions: u64,
}

impl AddAssign for RepairTotals {
    fn add_assign(&mut self, other: Self) {
        self.ranges += other.ranges;
        self.incomplete += other.incomplete;
        self.failed += other.failed;
        self.partitions += other.partitions;
    }
}

/// The plan of a session that repairs a range with a single replica set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionPlan {
    /// The live replicas.
    pub hosts: Vec<HostId>,
    /// The live replicas whose disk is full. They are only read.
    pub read_only: Vec<HostId>,
    /// Whether a successful session advances the watermark.
    pub advances_watermark: bool,
}

/// The progress of the repair of one range.
#[derive(Debug)]
pub struct RangeRepair {
    left: Option<TokenRange>,
    failures: u32,
    totals: RepairTotals,
}

impl RangeRepair {
    /// Starts the repair of a range.
    pub fn new(range: TokenRange) -> Self {
        Self {
            left: Some(range),
            failures: 0,
            totals: RepairTotals {
                ranges: 1,
                ..RepairTotals::default()
            },
        }
    }

    /// Returns the part that remains, or `None` if the repair has finished or failed.
    pub const fn left(&self) -> Option<TokenRange> {
        self.left
    }

    /// Returns the totals so far.
    pub const fn totals(&self) -> RepairTotals {
        self.totals
    }

    /// Plans the session for the [`first_part`] of the remaining range, whose replicas are `set`.
    pub fn plan_session(
        &mut self,
        set: &ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
        is_full: impl Fn(HostId) -> bool,
    ) -> SessionPlan {
        let replicas = set.natural.iter().map(|one| one.host_id);
        let hosts: Vec<HostId> = replicas.filter(|host| is_up(*host)).collect();
        let mut read_only = hosts.clone();
        read_only.retain(|host| is_full(*host));
        let is_complete = hosts.len() == set.natural.len() && read_only.is_empty();
        if !is_complete {
            self.totals.incomplete = 1;
        }
        SessionPlan {
            hosts,
            read_only,
            // A watermark must cover all future replicas, so a moving range gets none (**PF2**). It must
            // also cover the rows that a node has yet to hand over (**AB1**).
            advances_watermark: is_complete && set.next.is_none() && set.policy.debtor.is_none(),
        }
    }

    /// Records how far the session for `part` got, whether or not it succeeded.
    pub fn advance(&mut self, part: TokenRange, left_of_part: Option<TokenRange>) {
        self.left = self
            .left
            .and_then(|left| remainder(left, part, left_of_part));
    }

    /// Records a session that sent this number of partitions to replicas.
    pub const fn on_success(&mut self, partitions: u64) {
        self.totals.partitions += partitions;
    }

    /// Records that an open Paxos proposal has kept the watermark from advancing.
    pub const fn on_blocked(&mut self) {
        self.totals.failed = 1;
    }

    /// Records a failed session. Returns the pause before the next one, or `None` if the repair is abandoned.
    pub const fn on_failure(&mut self) -> Option<Duration> {
        self.failures += 1;
        if self.failures < FAILURES_MAX {
            return Some(RETRY_PAUSE);
        }
        self.totals.failed = 1;
        self.left = None;
        None
    }
}

/// Returns the first part of a range that has a single replica set, and that set. The ring may have changed since
/// the range was chosen, so that its parts have different replicas. Returns `None` if the table was dropped.
pub fn first_part(
    metadata: &Metadata,
    table: TableId,
    range: TokenRange,
) -> Option<(TokenRange, ReplicaSet)> {
    let part = metadata.placements.parts_of(range).next()?;
    Some((part, metadata.replicas_in(table, part.end())?))
}

/// Merges the consecutive ranges of a ring that have the same replicas and are not moving.
pub fn merged_ranges(mut ring: Vec<(TokenRange, ReplicaSet)>) -> Vec<TokenRange> {
    ring.dedup_by(|(next, next_set), (range, set)| {
        let is_same = set.next.is_none()
            && next_set.next.is_none()
            && set.natural.len() == next_set.natural.len()
            && set
                .natural
                .iter()
                .all(|one| next_set.is_natural(one.host_id));
        let merged = TokenRange::new(range.start(), next.end()).filter(|_| is_same);
        *range = merged.unwrap_or(*range);
        merged.is_some()
    });
    ring.into_iter().map(|(range, _)| range).collect()
}

/// Returns the rest of `range` after a session for its first `part` has left `left_of_part` unrepaired.
pub fn remainder(
    range: TokenRange,
    part: TokenRange,
    left_of_part: Option<TokenRange>,
) -> Option<TokenRange> {
    let done = left_of_part.map_or(part.end().value(), TokenRange::start);
    TokenRange::new(done, range.end())
}

/// Returns the part of `range` that a session has repaired if `left` remains.
pub fn repaired_part(range: TokenRange, left: Option<TokenRange>) -> Option<TokenRange> {
    match left {
        None => Some(range),
        Some(left) if left.start() == range.start() => None,
        Some(left) => TokenRange::new(range.start(), Token::new(left.start())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, range};
    use quorate_cluster::{PendingReplicas, QuorumPolicy, Replica, ReplicationStrategy};
    use quorate_types::Endpoint;
    use std::sync::Arc;

    fn replicas() -> ReplicaSet {
        let replica = |number| Replica {
            host_id: host(number),
            datacenter: "dc1".into(),
            rack: "r1".into(),
            address: Endpoint {
                host: format!("n{number}"),
                port: 7000,
            },
        };
        ReplicaSet::new([1, 2, 3].map(replica).into())
    }

    /// Returns the plan with one node down and one full, and whether the range counts as incomplete.
    fn plan(set: &ReplicaSet, down: u128, full: u128) -> (SessionPlan, bool) {
        let mut repair = RangeRepair::new(range(0, 10));
        let plan = repair.plan_session(set, |one| one != host(down), |one| one == host(full));
        (plan, repair.totals().incomplete == 1)
    }

    #[test]
    fn only_neighbours_with_the_same_replicas_are_merged() {
        let all = replicas();
        let ring = [(0, [0, 1]), (1, [1, 0]), (2, [1, 2]), (3, [0, 1])].map(
            |(start, indexes): (i64, [usize; 2])| {
                let set = ReplicaSet::new(
                    indexes
                        .map(|index| Replica::clone(&all.natural[index]))
                        .into(),
                );
                (range(start, start + 1), set)
            },
        );
        assert_eq!(
            merged_ranges(ring.into()),
            [range(0, 2), range(2, 3), range(3, 4)]
        );
    }

    #[test]
    fn watermark_advances_only_if_every_replica_is_repaired() {
        let (all, is_incomplete) = plan(&replicas(), 0, 0);
        assert!(all.advances_watermark && !is_incomplete);
        let (down, is_incomplete) = plan(&replicas(), 2, 0);
        assert!(!down.advances_watermark && is_incomplete);
        assert_eq!(down.hosts, [host(1), host(3)]);
        let (full, is_incomplete) = plan(&replicas(), 0, 2);
        assert!(!full.advances_watermark && is_incomplete);
        assert_eq!((full.hosts, full.read_only), (all.hosts, vec![host(2)]));
    }

    #[test]
    fn range_that_a_node_owes_gets_no_watermark() {
        let mut set = replicas();
        set.policy.debtor = Some(host(4));
        assert!(!plan(&set, 0, 0).0.advances_watermark, "AB1");
    }

    #[test]
    fn moving_range_is_repaired_without_a_watermark() {
        let mut set = replicas();
        set.next = Some(Arc::new(PendingReplicas {
            strategy: ReplicationStrategy::Simple { factor: 1 },
            replicas: set.natural[..1].into(),
            is_settling: false,
            policy: QuorumPolicy::default(),
        }));
        let (plan, is_incomplete) = plan(&set, 0, 0);
        assert!(!plan.advances_watermark && !is_incomplete, "PF2");
    }

    #[test]
    fn repair_resumes_where_the_last_session_stopped() {
        let mut repair = RangeRepair::new(range(0, 10));
        repair.advance(range(0, 6), Some(range(4, 6)));
        assert_eq!(repair.left(), Some(range(4, 10)));
        repair.advance(range(4, 6), None);
        assert_eq!(repair.left(), Some(range(6, 10)));
        repair.advance(range(6, 10), None);
        assert_eq!(repair.left(), None);
    }

    #[test]
    fn repair_is_abandoned_at_the_fifth_failure() {
        let mut repair = RangeRepair::new(range(0, 10));
        assert_eq!(std::iter::from_fn(|| repair.on_failure()).count(), 4);
        assert_eq!((repair.left(), repair.totals().failed), (None, 1));
    }

    #[test]
    fn failed_session_has_repaired_only_the_part_before_the_failure() {
        let whole = TokenRange::FULL;
        assert_eq!(repaired_part(whole, None), Some(whole));
        assert_eq!(repaired_part(whole, Some(whole)), None);
        assert_eq!(
            repaired_part(whole, Some(range(4, i64::MAX))),
            Some(range(i64::MIN, 4))
        );
    }
}
