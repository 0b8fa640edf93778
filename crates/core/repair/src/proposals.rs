//! Finds the undecided Paxos proposals that a repair must decide before it advances the watermark.
//!
//! The rows of an undecided proposal are stored inside the Paxos state, where no tombstone covers them. A session
//! therefore has each such proposal decided, and then compares the rows as usual.
//!
//! # Invariants
//!
//! * **PF3** A watermark passes a request only if its proposal is superseded, or every replica has its rows.

use crate::PaxosPage;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::paxos_state::{
    Accepted, LwtOutcome, PaxosInstance, PaxosState, Proposal, proposals_in,
};
use quorate_data::{Mutation, Row};
use quorate_types::{Epoch, TableId, Token};
use std::collections::BTreeSet;

/// An undecided proposal that no replica has superseded. Its leader may still be running the round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenProposal {
    /// The Paxos instance.
    pub instance: PaxosInstance,
    accepted: Accepted,
}

impl OpenProposal {
    /// Returns the open proposals in the merged Paxos state of a partition. Each datacenter can have one.
    fn all_in(state: &Mutation) -> Vec<Self> {
        let fragment = match state.entries.last() {
            Some(entry) if proposals_in(state).any(|proposal| !proposal.is_decided) => {
                &entry.fragment
            }
            _ => return Vec::new(),
        };
        // No round can complete a proposal that cannot be decoded.
        let cells = Row::decode_shared(fragment).unwrap_or_default().cells;
        let datacenters: BTreeSet<Option<Bytes>> =
            cells.into_iter().map(|cell| cell.path).collect();
        datacenters
            .into_iter()
            .filter_map(|datacenter| {
                let stored = PaxosState::read(fragment, datacenter.as_ref()).ok()?;
                let accepted = stored.accepted.filter(|accepted| !accepted.is_decided)?;
                let instance = PaxosInstance {
                    table: state.table,
                    key: state.key.clone(),
                    datacenter,
                };
                Some(Self { instance, accepted })
            })
            .collect()
    }

    /// Returns the token of the partition.
    pub fn token(&self) -> Token {
        Token::of_key(&self.instance.key)
    }

    /// Returns whether a round is possible. A datacenter may have lost its replicas since a `LOCAL_SERIAL` proposal.
    pub fn has_voters(&self, metadata: &Metadata) -> bool {
        let datacenter = self.instance.datacenter.as_deref();
        metadata
            .replicas_in(self.instance.table, self.token())
            .is_some_and(|set| {
                set.natural.iter().any(|replica| {
                    datacenter.is_none_or(|name| name == replica.datacenter.as_bytes())
                })
            })
    }

    /// Returns whether the ballot precedes a second.
    pub fn is_before(&self, secs: u32) -> bool {
        self.accepted.ballot.micros < u64::from(secs) * 1_000_000
    }

    /// Returns whether a watermark of up to `watermark_secs` may be set, given a `later` page for the same token.
    /// `is_settled` says that a round has succeeded between the two reads.
    ///
    /// A busy partition may always have an undecided proposal. A newer one is harmless, because the change journal
    /// shows it to the next repair, unless it re-proposes a request that the watermark would pass.
    pub fn is_resolved_in(&self, later: &PaxosPage, is_settled: bool, watermark_secs: u32) -> bool {
        let open = later.open_proposals(self.instance.table, Epoch::NONE);
        match open.iter().find(|other| other.instance == self.instance) {
            Some(current) => {
                // A proposal that is not chosen supersedes nothing: another majority can still complete an older one.
                is_settled
                    && current.accepted.ballot > self.accepted.ballot
                    && !current.has_write_before(watermark_secs)
            }
            None => later.has_read(&self.instance.key),
        }
    }

    /// Goes by the IDs of the requests, because every attempt to decide a proposal gives it a new ballot.
    fn has_write_before(&self, secs: u32) -> bool {
        let Accepted {
            evaluated,
            reproposed,
            ..
        } = &self.accepted;
        evaluated.iter().chain(reproposed).any(|(id, outcome)| {
            *outcome == LwtOutcome::Applied && id.micros < u64::from(secs) * 1_000_000
        })
    }

    /// Returns the mutation that replaces the proposal with an empty one in a restored table. That table has no
    /// watermark to show whether the snapshot lacks tombstones for the proposal's rows. Returns `None` if the proposal
    /// may be part of a transaction, which a restore must not split. Proposals keep their transaction state after the
    /// table's mode is turned off, when ordinary deletions no longer supersede them.
    pub fn discard(&self, epoch: Epoch, is_transactional: bool) -> Option<Mutation> {
        if is_transactional && self.accepted.transactions.is_some() {
            return None;
        }
        let empty = Proposal {
            ballot: self.accepted.ballot,
            datacenter: self.instance.datacenter.clone(),
            evaluated: Vec::new(),
            reproposed: Vec::new(),
            rows: Mutation::new(self.instance.table, epoch, self.instance.key.clone()),
            transactions: None,
        };
        Some(empty.decided())
    }
}

impl PaxosPage {
    /// Returns the proposals that are undecided in the merged state.
    pub fn open_proposals(&self, table: TableId, epoch: Epoch) -> Vec<OpenProposal> {
        self.merged(table, epoch)
            .flat_map(|state| OpenProposal::all_in(&state))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TABLE, proposal};
    use quorate_data::{DataReply, PartitionData};

    /// Returns the page for replicas that have each stored the Paxos state of one mutation.
    fn page(replicas: &[Mutation]) -> PaxosPage {
        let reply = |mutation: &Mutation| DataReply {
            partitions: vec![PartitionData {
                key: mutation.key.clone(),
                entries: Vec::from_iter(mutation.entries.last().cloned()),
            }],
            ..DataReply::default()
        };
        PaxosPage::new(replicas.iter().map(reply).collect())
    }

    fn open(replicas: &[Mutation]) -> Vec<OpenProposal> {
        page(replicas).open_proposals(TABLE, Epoch::NONE)
    }

    #[test]
    fn proposal_is_open_until_a_replica_has_decided_or_superseded_it() {
        let undecided = proposal(5, &[5]).undecided();
        for (other, count) in [
            (undecided.clone(), 1),
            (proposal(4, &[4]).decided(), 1),
            (proposal(5, &[5]).decided(), 0),
            (proposal(6, &[6]).decided(), 0),
        ] {
            assert_eq!(open(&[undecided.clone(), other]).len(), count);
        }
    }

    #[test]
    fn each_datacenter_has_its_own_open_proposal() {
        let local = |name: &'static str| Proposal {
            datacenter: Some(Bytes::from(name)),
            ..proposal(5, &[5])
        };
        let replicas = [
            local("a").undecided(),
            local("b").decided(),
            local("c").undecided(),
            proposal(9, &[9]).decided(),
        ];
        let datacenters: Vec<_> = open(&replicas)
            .into_iter()
            .map(|found| found.instance.datacenter)
            .collect();
        assert_eq!(datacenters, ["a", "c"].map(|name| Some(Bytes::from(name))));
    }

    #[test]
    fn newer_proposal_resolves_an_open_one_unless_it_repeats_an_old_request() {
        let first = open(&[proposal(5, &[5]).undecided()]).remove(0);
        let is_resolved = |later: Mutation, secs| first.is_resolved_in(&page(&[later]), true, secs);
        assert!(!is_resolved(proposal(5, &[5]).undecided(), 0));
        assert!(is_resolved(proposal(5, &[5]).decided(), 8));
        assert!(is_resolved(proposal(9, &[9]).undecided(), 8));
        assert!(is_resolved(proposal(9, &[5, 9]).undecided(), 4));
        assert!(!is_resolved(proposal(9, &[5, 9]).undecided(), 8), "PF3");
        let unchosen = page(&[proposal(9, &[9]).undecided()]);
        assert!(!first.is_resolved_in(&unchosen, false, 8), "PF3");
    }

    #[test]
    fn discarded_proposal_is_closed_without_its_rows() {
        let undecided = proposal(5, &[5]).undecided();
        let found = open(std::slice::from_ref(&undecided)).remove(0);
        let discarded = found.discard(Epoch::NONE, true).unwrap();
        assert_eq!(discarded.entries.len(), 1);
        assert_eq!(open(&[undecided, discarded]), []);
    }
}
