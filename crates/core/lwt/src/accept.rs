//! The accept phase (steps C6 and C7). The leader accepts its proposal first and then sends it to the other replicas.
//!
//! An acceptor that completes a quorum by accepting knows that the proposal is chosen, and so applies it at once.
//! With three replicas, this saves the round trip for the commit.
//!
//! # Invariants
//!
//! * **TX4** A proposal that only adds a lock to chosen state is stored as decided before it is chosen. A later round may
//!   build on the state with or without the lock, because a lock only delays requests until a resolver releases it. The
//!   Lock is acknowledged only when it is chosen, and a repeated one proposes again.

use crate::{RoundError, Voters};
use quorate_cluster::{Level, Metadata, ReplicationStrategy};
use quorate_data::Mutation;
use quorate_data::paxos_state::{
    Accepted, LeaderRequest, PaxosInstance, Proposal, Reply, RequestId, RequestKind, Step,
};
use quorate_paxos::ProposeReply;
use quorate_paxos::electorate::{Electorate, Verdict, Votes};
use quorate_types::{Ballot, ConsistencyLevel, HostId, TableId, Token};
use std::collections::BTreeSet;

/// The vote of a replica whose metadata has invalidated the round's plan. It may have applied the proposal just
/// before, so a failed vote never proves that nothing was written.
pub const STALE_VOTE: ProposeReply = ProposeReply::Reject {
    promised: Ballot::NONE,
    accepted: Ballot::NONE,
};

/// Determines which acceptors receive the proposal in its decided form, which applies its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcceptPlan {
    /// Whether the leader gets that form, usually because it alone is a quorum.
    pub leader_applies: bool,
    /// Whether the other replicas get that form, usually because each forms a quorum with the leader.
    pub others_apply: bool,
}

impl AcceptPlan {
    /// The plan of a round that [`only_locks`]. It saves the leader's second write, and the commit message.
    pub const DECIDED_AT_ONCE: Self = Self {
        leader_applies: true,
        others_apply: true,
    };

    /// Returns the plan of the leader `me`.
    pub fn new(voters: &Voters, me: HostId) -> Self {
        let is_quorum_with = |other| {
            voters
                .electorate
                .is_enough(|host| host == me || host == other)
        };
        let hosts = voters.replicas.iter().map(|one| one.host_id);
        Self {
            leader_applies: is_quorum_with(me),
            others_apply: hosts.filter(|host| *host != me).all(is_quorum_with),
        }
    }
}

/// Returns whether a round only adds a lock to chosen state (**TX4**). The arguments are its requests, and its
/// [open changes](crate::Promises::open_changes). An open change counts even if it has no rows, because it may hold an
/// abort bound that is not chosen.
pub fn only_locks<'r>(
    mut requests: impl Iterator<Item = &'r RequestKind>,
    undecided: Option<&Accepted>,
    lacking: Option<&Accepted>,
) -> bool {
    undecided.is_none()
        && lacking.is_none()
        && requests.all(|kind| matches!(kind.step(), Some(Step::Lock { .. })))
}

/// Returns the requests whose outcomes a proposal determines. They must be marked as proposed before it is
/// accepted, so that their clients are not told that nothing was written (**CD2**).
pub fn proposed_requests(proposal: &Proposal) -> BTreeSet<RequestId> {
    let outcomes = proposal.evaluated.iter().chain(&proposal.reproposed);
    outcomes.map(|(id, _)| *id).collect()
}

/// Returns whether the write of a transaction satisfies `level` and its table's policy as soon as it is chosen.
pub fn needs_only_majority(
    metadata: &Metadata,
    instance: &PaxosInstance,
    level: ConsistencyLevel,
) -> bool {
    level == ConsistencyLevel::Quorum
        && metadata
            .replicas_in(instance.table, Token::of_key(&instance.key))
            .is_none_or(|set| set.majority_satisfies_policy(None))
}

/// Returns whether a client's Commit or Finish needs more than a majority, but `proposal` does not have its write. If an
/// earlier round has applied that write, the acknowledgements of this one do not show that the other replicas have it.
pub fn omits_write_of(proposal: &Proposal, request: &LeaderRequest, metadata: &Metadata) -> bool {
    let needs_more = || {
        let is_cleanup = request.level == ConsistencyLevel::Serial;
        !is_cleanup && !needs_only_majority(metadata, &request.instance, request.level)
    };
    match request.kind.step() {
        Some(Step::Commit(_)) => {
            let mut outcomes = proposal.evaluated.iter().chain(&proposal.reproposed);
            outcomes.all(|(id, _)| *id != request.id) && needs_more()
        }
        Some(Step::Finish {
            write: Some(write), ..
        }) if needs_more() => {
            Mutation::decode(write.mutation.clone()).is_ok_and(|mut written| {
                written.take_tag();
                // A merge also drops shadowed cells, so both sides of the comparison must come from one.
                let proposed = proposal.rows.clone().merge(proposal.rows.clone());
                proposed.clone().merge(written).entries != proposed.entries
            })
        }
        _ => false,
    }
}

/// Returns the consistency level of a round's commit. `write` is its first write; all have the same level.
pub fn commit_level(write: Option<&LeaderRequest>) -> ConsistencyLevel {
    write.map_or(ConsistencyLevel::One, |write| write.level)
}

/// Returns the level at which a coordinator in `datacenter` commits a write to transactional tables that asks for
/// `level`. A later step may depend on the write, so it must also survive the loss of a minority: the level is `QUORUM`
/// if that implies the requested one, and otherwise the leader [adds it](needs_quorum_too).
pub fn transactional_level(
    level: ConsistencyLevel,
    metadata: &Metadata,
    tables: impl IntoIterator<Item = TableId>,
    datacenter: &str,
) -> ConsistencyLevel {
    if matches!(level, ConsistencyLevel::All | ConsistencyLevel::EachQuorum) {
        return level;
    }
    // The leaders of earlier releases would satisfy the requested level alone.
    if !needs_quorum_too(level) || metadata.level < Level::JOINT_COMMITS {
        return ConsistencyLevel::Quorum;
    }
    let is_implied = |table| {
        let Some(keyspace) = metadata
            .table_by_id(table)
            .and_then(|table| metadata.keyspaces.get(&table.keyspace))
        else {
            return true;
        };
        let movement = metadata.movement.as_ref();
        let pending = movement.and_then(|movement| movement.replication.get(&keyspace.name));
        let mut strategies = std::iter::once(&keyspace.replication).chain(pending);
        has_no_local_replica(level, &keyspace.replication, datacenter)
            || strategies
                .all(|strategy| is_implied_by_majority(level, strategy, metadata, datacenter))
    };
    if tables.into_iter().all(is_implied) {
        ConsistencyLevel::Quorum
    } else {
        level
    }
}

/// Returns whether `level` is local to a datacenter without replicas. No read at such a level can miss a write, so a
/// transactional table commits at `QUORUM` instead.
pub fn has_no_local_replica(
    level: ConsistencyLevel,
    strategy: &ReplicationStrategy,
    datacenter: &str,
) -> bool {
    matches!(
        level,
        ConsistencyLevel::LocalOne | ConsistencyLevel::LocalQuorum
    ) && strategy.factor_in(datacenter) == 0
}

/// Returns whether a commit to a transactional table at this level must satisfy `QUORUM` in addition.
pub const fn needs_quorum_too(level: ConsistencyLevel) -> bool {
    use ConsistencyLevel::{LocalOne, LocalQuorum, Three, Two};
    matches!(level, Two | Three | LocalOne | LocalQuorum)
}

/// Returns whether every majority of all replicas satisfies a level that [`needs_quorum_too`].
fn is_implied_by_majority(
    level: ConsistencyLevel,
    strategy: &ReplicationStrategy,
    metadata: &Metadata,
    datacenter: &str,
) -> bool {
    let majority = strategy.total_factor() / 2 + 1;
    let local = strategy.factor_in(datacenter);
    let remote = strategy.total_factor() - local;
    match (level, strategy) {
        (ConsistencyLevel::Two, _) => majority >= 2,
        (ConsistencyLevel::Three, _) => majority >= 3,
        (_, ReplicationStrategy::Simple { .. }) => metadata
            .present_nodes()
            .all(|node| node.datacenter == datacenter),
        // The datacenter is being abandoned.
        _ if local == 0 => true,
        (ConsistencyLevel::LocalOne, _) => majority > remote,
        _ => remote == 0,
    }
}

/// Returns the commit level for the steps that clean up a transaction. `SERIAL` stands for a quorum without the
/// table's minimum write level, which would keep partitions locked while one replica is down. It also exempts a step from
/// [`omits_write_of`].
pub fn cleanup_level(metadata: &Metadata, id: TableId) -> ConsistencyLevel {
    let current = metadata
        .table_by_id(id)
        .map(|table| &table.options.consistency);
    let pending = metadata
        .movement
        .as_ref()
        .and_then(|movement| movement.consistency.get(&id));
    let has_plain_quorums = current.into_iter().chain(pending).all(|option| {
        option.read_quorum.is_none()
            && matches!(
                option.min_write_level,
                None | Some(ConsistencyLevel::Quorum)
            )
    });
    if has_plain_quorums {
        // The steps can then share a round with those of clients, which needs the same level.
        ConsistencyLevel::Quorum
    } else {
        ConsistencyLevel::Serial
    }
}

/// Returns the consistency level for a round's view entries. The client's datacenter may not be the leader's.
pub fn view_entry_level(
    write: Option<&LeaderRequest>,
    leader_datacenter: &str,
) -> ConsistencyLevel {
    let is_remote = write.is_some_and(|write| write.datacenter != leader_datacenter.as_bytes());
    match commit_level(write) {
        ConsistencyLevel::LocalQuorum if is_remote => ConsistencyLevel::EachQuorum,
        level => level,
    }
}

/// Returns the vote in a replica's reply to a proposal, if it contains one.
pub const fn vote_in(reply: &Reply) -> Option<ProposeReply> {
    match reply {
        Reply::Accepted => Some(ProposeReply::Accept),
        Reply::Preempted(promised) => Some(ProposeReply::Reject {
            promised: *promised,
            accepted: Ballot::NONE,
        }),
        Reply::Answer(_)
        | Reply::Promise(_)
        | Reply::Votes(_)
        | Reply::Verdict(_)
        | Reply::Newest(_)
        | Reply::Page(_)
        | Reply::Decided(..)
        | Reply::KeptResult(_) => None,
    }
}

/// The state machine that counts the votes on a proposal.
#[derive(Debug)]
pub struct AcceptPhase<'r> {
    electorate: &'r Electorate,
    ballot: Ballot,
    votes: Votes,
    /// The highest ballot with which a replica has rejected the proposal.
    preempted_by: Option<Ballot>,
    has_failed_call: bool,
}

impl<'r> AcceptPhase<'r> {
    /// Starts the count for a proposal that its proposer has accepted.
    pub fn new(electorate: &'r Electorate, ballot: Ballot) -> Self {
        let mut votes = Votes::default();
        votes.count(ballot.proposer, ballot, ProposeReply::Accept);
        Self {
            electorate,
            ballot,
            votes,
            preempted_by: None,
            has_failed_call: false,
        }
    }

    /// Returns whether a quorum has accepted.
    ///
    /// # Errors
    /// Fails if a quorum is no longer possible.
    pub fn is_chosen(&self) -> Result<bool, RoundError> {
        match self.votes.verdict(self.electorate) {
            Verdict::Chosen => Ok(true),
            Verdict::Open => Ok(false),
            Verdict::Nothing | Verdict::Uncertain => Err(self.failure()),
        }
    }

    /// Counts a replica's vote, and returns whether the replica has accepted. `None` means that it did not reply.
    /// It may then have accepted, so it counts for neither side.
    pub fn on_vote(&mut self, host: HostId, vote: Option<ProposeReply>) -> bool {
        let Some(vote) = vote else {
            self.has_failed_call = true;
            return false;
        };
        self.votes.count(host, self.ballot, vote);
        if let ProposeReply::Reject { promised, .. } = vote {
            self.preempted_by = self.preempted_by.max(Some(promised));
            return false;
        }
        true
    }

    /// Returns whether a replica has rejected the proposal or a call has failed, so that a new round could do better.
    /// A failed call does not count if the previous vote has failed that way too (`has_failed_before`).
    pub const fn has_setback(&self, has_failed_before: bool) -> bool {
        self.preempted_by.is_some() || self.has_failed_call && !has_failed_before
    }

    /// Returns the error for a proposal that is not known to be chosen when the vote ends.
    pub fn failure(&self) -> RoundError {
        let failed = || {
            RoundError::Failed(
                "a majority of the replicas did not accept the Paxos proposal".to_owned(),
            )
        };
        self.preempted_by
            .filter(|ballot| *ballot != Ballot::NONE)
            .map_or_else(failed, RoundError::Preempted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{accepted, ballot, host, lock_step, voters, write};

    #[test]
    fn only_an_acceptor_that_completes_a_quorum_applies_at_once() {
        let plan = |voters: &Voters| {
            let plan = AcceptPlan::new(voters, host(1));
            (plan.leader_applies, plan.others_apply)
        };
        assert_eq!(
            [1, 3, 5].map(|count| plan(&voters(count))),
            [(true, true), (false, true), (false, false)]
        );
        let electorate = voters(3).electorate.and([1, 3, 4].map(host));
        assert_eq!(
            plan(&Voters {
                electorate,
                ..voters(4)
            }),
            (false, false)
        );
    }

    #[test]
    fn proposal_is_chosen_despite_a_rejecting_minority() {
        let electorate = voters(3).electorate;
        let mut phase = AcceptPhase::new(&electorate, ballot(10, 1));
        assert!(!phase.on_vote(host(2), vote_in(&Reply::Preempted(ballot(20, 2)))));
        assert_eq!(phase.is_chosen(), Ok(false));
        assert!(phase.on_vote(host(3), vote_in(&Reply::Accepted)));
        assert_eq!(phase.is_chosen(), Ok(true));
    }

    #[test]
    fn rejecting_majority_reports_the_highest_ballot() {
        let electorate = voters(3).electorate;
        let mut phase = AcceptPhase::new(&electorate, ballot(10, 1));
        assert!(!phase.on_vote(host(2), None));
        assert!(matches!(phase.failure(), RoundError::Failed(_)));
        phase.on_vote(host(2), vote_in(&Reply::Preempted(ballot(30, 2))));
        phase.on_vote(host(3), vote_in(&Reply::Preempted(ballot(20, 3))));
        assert_eq!(phase.is_chosen(), Err(RoundError::Preempted(ballot(30, 2))));
    }

    #[test]
    fn stale_vote_is_a_refusal_without_a_competitor() {
        let electorate = voters(3).electorate;
        let mut phase = AcceptPhase::new(&electorate, ballot(10, 1));
        assert!(!phase.has_setback(false));
        phase.on_vote(host(2), Some(STALE_VOTE));
        assert!(phase.has_setback(false));
        assert!(matches!(phase.failure(), RoundError::Failed(_)));
    }

    #[test]
    fn failed_call_is_a_setback_but_no_refusal() {
        let electorate = voters(3).electorate;
        let mut phase = AcceptPhase::new(&electorate, ballot(10, 1));
        phase.on_vote(host(3), None);
        assert!(phase.has_setback(false));
        assert_eq!(phase.is_chosen(), Ok(false));
    }

    #[test]
    fn only_a_lock_on_chosen_state_is_decided_at_once() {
        let (locking, writing) = (lock_step(1, true).kind, write(2).kind);
        let open = accepted(5, false, 5);
        assert!(only_locks([&locking].into_iter(), None, None));
        assert!(!only_locks([&locking, &writing].into_iter(), None, None));
        assert!(!only_locks([&locking].into_iter(), Some(&open), None));
        assert!(!only_locks([&locking].into_iter(), None, Some(&open)));
    }

    #[test]
    fn view_entries_reach_a_quorum_in_the_datacenter_of_a_remote_client() {
        let write = LeaderRequest {
            level: ConsistencyLevel::LocalQuorum,
            ..write(1)
        };
        assert_eq!(
            view_entry_level(Some(&write), "dc1"),
            ConsistencyLevel::LocalQuorum
        );
        assert_eq!(
            view_entry_level(Some(&write), "dc2"),
            ConsistencyLevel::EachQuorum
        );
    }
}
