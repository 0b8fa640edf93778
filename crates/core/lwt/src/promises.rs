//! Interprets a majority of Paxos promises for one partition: which earlier changes are or may be chosen, the rows,
//! and the outcomes of earlier requests (step C5). `quorate_paxos::partition` defines the rules.

use crate::RoundError;
use bytes::Bytes;
use quorate_data::paxos_state::{
    Accepted, LwtOutcome, PaxosInstance, PaxosState, Promise, RequestId, TransactionState,
};
use quorate_data::read::ExtractSummary;
use quorate_data::reconcile::newest_timestamp;
use quorate_data::{CorruptFragment, DataReply, Entry};
use quorate_paxos::electorate::Electorate;
use quorate_paxos::partition::{Entry as PaxosEntry, UnfinishedChanges};
use quorate_types::{Ballot, HostId, ProtocolBug};

/// A replica's reply to a successful prepare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaPromise {
    /// The replica.
    pub host: HostId,
    /// The replica's Paxos state for the partition.
    pub paxos_state: PaxosState,
    /// The stored entries that the last decided change wrote to, if they were requested.
    pub last: Vec<Entry>,
    /// The replica's replies to the reads of the round.
    pub rows: Vec<DataReply>,
    /// The outcome that the replica has recorded for each queried request.
    pub outcomes: Vec<Option<LwtOutcome>>,
    /// The replica may have discarded the outcomes of requests with IDs at or before this time, in microseconds.
    pub remembers_since: u64,
}

impl ReplicaPromise {
    /// Decodes the promise of a remote replica.
    pub fn decode(
        host: HostId,
        promise: Promise,
        instance: &PaxosInstance,
    ) -> Result<Self, RoundError> {
        let rows = promise.rows.into_iter().map(DataReply::decode);
        let rows = rows.collect::<Result<_, _>>();
        let rows = rows.map_err(|corruption| RoundError::Failed(corruption.to_string()))?;
        Ok(Self {
            host,
            paxos_state: Self::read_state(promise.paxos_state.as_ref(), instance)?,
            last: promise.last,
            rows,
            outcomes: promise.outcomes,
            remembers_since: promise.remembers_since,
        })
    }

    /// Decodes the Paxos state in a promise. `None` means that the replica has stored none.
    pub fn read_state(
        fragment: Option<&Bytes>,
        instance: &PaxosInstance,
    ) -> Result<PaxosState, CorruptFragment> {
        fragment.map_or(Ok(PaxosState::NEW), |fragment| {
            PaxosState::read(fragment, instance.datacenter.as_ref())
        })
    }

    /// Returns whether the replica's Paxos state holds the change `last` as decided.
    pub(crate) fn has_decided(&self, last: &Accepted) -> bool {
        let accepted = self.paxos_state.accepted.as_ref();
        accepted.is_some_and(|one| one.is_decided && one.ballot == last.ballot)
    }

    /// Returns the ballot of the replica's last change if that is decided, or else `Ballot::NONE`.
    pub fn decided_ballot(&self) -> Ballot {
        let decided = self
            .paxos_state
            .accepted
            .as_ref()
            .filter(|one| one.is_decided);
        decided.map_or(Ballot::NONE, |one| one.ballot)
    }
}

/// The status of a request according to a majority of promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestStatus {
    /// The request has this final outcome.
    Final(LwtOutcome),
    /// The request is part of the undecided change that must be re-proposed; deciding that change fixes the
    /// outcome.
    Reproposed(LwtOutcome),
    /// The request has not been chosen, and cannot be under a lower ballot.
    New,
    /// Too few replicas retain outcomes as old as this request.
    Forgotten,
}

/// The promises of a majority.
#[derive(Debug, Clone, Copy)]
pub struct Promises<'p>(pub &'p [ReplicaPromise]);

impl<'p> Promises<'p> {
    fn accepted(self) -> impl Iterator<Item = Option<&'p Accepted>> {
        self.0
            .iter()
            .map(|promised| promised.paxos_state.accepted.as_ref())
    }

    /// Returns the change that may have been chosen, and the last decided change if some replicas lack it. Both
    /// must be re-proposed.
    pub fn open_changes(self) -> (Option<&'p Accepted>, Option<&'p Accepted>) {
        let entry = |accepted: Option<&'p Accepted>| {
            accepted.map(|accepted| PaxosEntry {
                ballot: accepted.ballot,
                is_decided: accepted.is_decided,
                change: accepted,
            })
        };
        let changes = UnfinishedChanges::among(|| self.accepted().map(entry));
        (changes.undecided, changes.lacking)
    }

    /// Returns the current transaction state: that of the undecided change, or else of the last decided one.
    pub fn transactions(self) -> Option<&'p TransactionState> {
        let counts = |one: &&Accepted| {
            one.is_decided || !ProtocolBug::ReproposalDropsTransactions.is_injected()
        };
        let accepted = self.accepted().flatten().filter(counts);
        accepted
            .max_by_key(|one| one.ballot)?
            .transactions
            .as_deref()
    }

    /// Returns the rows of the decided change `last` that came with a promise, or `None` if the leader `me` must
    /// read them from its own store.
    pub fn entries_of(self, last: &Accepted, me: HostId) -> Option<&'p [Entry]> {
        let holder = self.0.iter().find(|one| one.has_decided(last))?;
        (holder.host != me).then_some(holder.last.as_slice())
    }

    /// Returns the status of `request`, which was queried at position `index`.
    pub fn status(
        self,
        index: usize,
        request: RequestId,
        electorate: &Electorate,
    ) -> RequestStatus {
        let mut recorded = self.0.iter().filter_map(|one| *one.outcomes.get(index)?);
        let decided = || {
            let mut decided = self.accepted().flatten().filter(|one| one.is_decided);
            decided.find_map(|accepted| accepted.outcome_of(request))
        };
        if let Some(outcome) = recorded.next().or_else(decided) {
            return RequestStatus::Final(outcome);
        }
        let (undecided, _) = self.open_changes();
        if let Some(outcome) = undecided.and_then(|accepted| accepted.outcome_of(request)) {
            return RequestStatus::Reproposed(outcome);
        }
        let remembers = |host| {
            let mut promises = self.0.iter();
            promises.any(|one| one.host == host && one.remembers_since < request.micros)
        };
        if electorate.is_enough(remembers) {
            RequestStatus::New
        } else {
            RequestStatus::Forgotten
        }
    }

    /// Returns the newest timestamp among the rows read and the proposals accepted.
    pub fn newest(self) -> Result<i64, CorruptFragment> {
        let accepted = self.accepted().flatten().map(Accepted::micros).max(); // TN3
        let accepted = accepted.and_then(|micros| i64::try_from(micros).ok());
        let rows = self.0.iter().flat_map(|promised| &promised.rows);
        let summaries = rows.clone().filter_map(ExtractSummary::of);
        let known = accepted.max(summaries.map(|summary| summary.newest).max());
        let entries = rows
            .flat_map(|reply| &reply.partitions)
            .flat_map(|one| &one.entries);
        let mut newest = entries.map(|entry| newest_timestamp(&entry.fragment));
        newest.try_fold(known.unwrap_or(i64::MIN), |newest, next| {
            Ok(newest.max(next?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{accepted, host, id, promised};
    use std::collections::BTreeSet;

    #[test]
    fn request_is_new_only_if_majority_retains_its_time() {
        let electorate = Electorate::new(BTreeSet::from([1, 2, 3].map(host)));
        let status = |promises: &[ReplicaPromise], request| {
            Promises(promises).status(0, id(request), &electorate)
        };
        let (mut one, two) = (
            promised(1, Some(accepted(50, false, 40))),
            promised(2, Some(accepted(30, true, 20))),
        );
        let both = [one.clone(), two.clone()];
        assert_eq!(status(&both, 20), RequestStatus::Final(LwtOutcome::Applied));
        assert_eq!(
            status(&both, 40),
            RequestStatus::Reproposed(LwtOutcome::Applied)
        );
        assert_eq!(status(&both, 45), RequestStatus::New);
        one.remembers_since = 45;
        assert_eq!(
            status(&[one.clone(), two.clone()], 45),
            RequestStatus::Forgotten
        );
        assert_eq!(status(&[one.clone(), two.clone()], 46), RequestStatus::New);
        one.outcomes = vec![Some(LwtOutcome::Refused)];
        assert_eq!(
            status(&[one, two], 45),
            RequestStatus::Final(LwtOutcome::Refused)
        );
    }

    #[test]
    fn undecided_change_older_than_decided_one_is_ignored() {
        let promises = [
            promised(1, Some(accepted(30, false, 20))),
            promised(2, Some(accepted(50, true, 40))),
        ];
        let (undecided, lacking) = Promises(&promises).open_changes();
        assert_eq!(
            (undecided, lacking.map(|one| one.ballot.micros)),
            (None, Some(50))
        );
    }
}
