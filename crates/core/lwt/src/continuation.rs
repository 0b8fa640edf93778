//! Ends a transaction's part in a partition without a prepare phase.
//!
//! No ballot lies between a ballot and its [`successor`], so the promises for one also cover the other, as in
//! Multi-Paxos. A leader whose round has left a lock or a commit record therefore proposes the Finish or Forget under
//! the successor. These steps read no rows. If an acceptor refuses, an ordinary round repeats the step.
//!
//! # Invariants
//!
//! * **TN1** Acceptors apply a continuation before it is chosen, so it holds only a step whose effect is certain: the
//!   write of a committed transaction, or the removal of a finished record. A later round may build on either state.
//!   The step is acknowledged only when it is chosen.
//! * **TN2** Every replica has applied the preceding proposal. Nothing needs to be proposed again, and a continuation
//!   on a minority leaves a marker on the majority.
//! * **TN3** A successor does not advance the time. The version after a Finish carries it instead (**TC4**): a round
//!   that sees this version uses a later ballot, and a point-in-time restore cuts by it.

use crate::accept::needs_only_majority;
use crate::{Voters, steps};
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_data::paxos_state::{LeaderRequest, Proposal, RequestKind, Step, TransactionState};
use quorate_types::{Ballot, Epoch, HostId, Monotonic};
use std::time::Duration;
use uuid::Uuid;

/// The time for which a round can be continued. It is far below the ages at which state and tombstones are purged.
pub const LIFETIME: Duration = Duration::from_secs(1);

/// Returns the lowest ballot above `ballot`, if that has the same time.
pub fn successor(ballot: Ballot) -> Option<Ballot> {
    let next = ballot.proposer.0.as_u128().checked_add(1)?;
    Some(Ballot {
        proposer: HostId(Uuid::from_u128(next)),
        ..ballot
    })
}

/// A chosen proposal that has a lock or a commit record.
#[derive(Debug)]
pub struct OpenRound {
    ballot: Ballot,
    epoch: Epoch,
    state: TransactionState,
    until: Monotonic,
}

impl OpenRound {
    /// Returns `None` if the proposal leaves nothing to finish.
    pub fn of(proposal: &Proposal, now: impl FnOnce() -> Monotonic) -> Option<Box<Self>> {
        let state = proposal
            .transactions
            .as_ref()
            .filter(|state| state.is_open())?;
        Some(Box::new(Self {
            ballot: proposal.ballot,
            epoch: proposal.rows.epoch,
            state: state.clone(),
            until: now().after(LIFETIME),
        }))
    }

    /// Returns whether the round can be continued for a request. `holders` have applied its proposal.
    pub fn can_continue(
        &self,
        request: &LeaderRequest,
        metadata: &Metadata,
        (voters, holders): (&Voters, &[HostId]),
        now: Monotonic,
    ) -> bool {
        let table = request.instance.table;
        // An ordinary round that finds the continuation on a quorum would not deliver it to the other replicas.
        let needs_only_quorum = needs_only_majority(metadata, &request.instance, request.level);
        // TN1: a change feed must have only chosen proposals, and view entries precede a proposal.
        let derives_nothing = metadata.feed_of(table).is_none()
            && metadata.keyspaces.directory().views_of(table).is_empty();
        now < self.until
            && metadata.epoch == self.epoch
            && needs_only_quorum
            && derives_nothing
            && successor(self.ballot)
                .is_some_and(|next| !metadata.nodes.contains_key(&next.proposer))
            && voters
                .replicas
                .iter()
                .all(|one| holders.contains(&one.host_id)) // TN2
    }

    /// Returns the continuation, or `None` if the request needs an ordinary round. A round is continued only once.
    pub fn into_proposal(mut self, request: &LeaderRequest) -> Option<Proposal> {
        let RequestKind::Step(step) = &request.kind else {
            return None;
        };
        let mut rows = Mutation::new(
            request.instance.table,
            self.epoch,
            request.instance.key.clone(),
        );
        let lead = Duration::from_micros(step.after.saturating_sub(self.ballot.micros));
        match &step.step {
            Step::Finish {
                attempt,
                primary,
                write,
            } if lead <= LIFETIME => {
                let write = steps::finish(&mut self.state, *attempt, primary, write.as_ref())?; // TN1
                if write.timestamp <= self.ballot.micros {
                    // The round has followed the commit, perhaps so late that the write's deletions must be dated again.
                    return None;
                }
                rows.entries = Mutation::decode(write.mutation.clone()).ok()?.entries;
                rows.take_tag();
                self.state.version = write.timestamp.max(step.after); // TN3
            }
            Step::Forget { attempt } if lead.is_zero() => steps::forget(&mut self.state, *attempt),
            _ => return None,
        }
        Some(Proposal {
            ballot: successor(self.ballot)?,
            datacenter: None,
            evaluated: Vec::new(),
            reproposed: Vec::new(),
            rows,
            transactions: Some(self.state),
        })
    }
}

#[cfg(test)]
mod tests;
