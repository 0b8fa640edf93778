//! Interprets a majority of Paxos promises for one partition: which earlier changes are or may be chosen, the rows,
//! and the outcomes of earlier requests (step C5). `quorate_paxos::register` defines the rules.

use quorate_data::reconcile::newest_timestamp;
use quorate_data::register::{Accepted, LwtOutcome, Register, RequestId};
use quorate_data::{CorruptFragment, DataReply, Entry};
use quorate_paxos::electorate::Electorate;
use quorate_paxos::register::{CarriedChanges, Entry as PaxosEntry};
use quorate_types::HostId;

/// A replica's reply to a successful prepare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promised {
    /// The replica.
    pub host: HostId,
    /// The replica's Paxos state for the partition.
    pub register: Register,
    /// The stored entries that the last decided change wrote to, if they were requested.
    pub last: Vec<Entry>,
    /// The replica's replies to the reads of the round.
    pub rows: Vec<DataReply>,
    /// The outcome that the replica has recorded for each queried request.
    pub fates: Vec<Option<LwtOutcome>>,
    /// The replica may have discarded the outcomes of requests with IDs at or before this time, in microseconds.
    pub remembers_since: u64,
}

/// The status of a request according to a majority of promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    /// The request has this final outcome.
    LwtOutcome(LwtOutcome),
    /// The request is part of the undecided change that must be carried forward; deciding that change fixes the
    /// outcome.
    Carried(LwtOutcome),
    /// The request has not been chosen, and cannot be under a lower ballot.
    New,
    /// Too few replicas retain outcomes as old as this request.
    Forgotten,
}

/// The promises of a majority.
#[derive(Debug, Clone, Copy)]
pub struct Promises<'p>(pub &'p [Promised]);

impl<'p> Promises<'p> {
    fn accepted(self) -> impl Iterator<Item = Option<&'p Accepted>> {
        self.0
            .iter()
            .map(|promised| promised.register.accepted.as_ref())
    }

    /// Returns the change that may have been chosen, and the last decided change if some replicas lack it. Both
    /// must be carried forward.
    pub fn open_changes(self) -> (Option<&'p Accepted>, Option<&'p Accepted>) {
        let entry = |accepted: Option<&'p Accepted>| {
            accepted.map(|accepted| PaxosEntry {
                ballot: accepted.ballot,
                is_decided: accepted.is_decided,
                change: accepted,
            })
        };
        let entries: Vec<_> = self.accepted().map(entry).collect();
        let entries: Vec<_> = entries.iter().map(Option::as_ref).collect();
        let CarriedChanges { undecided, lacking } = CarriedChanges::of(&entries);
        (undecided.copied(), lacking.copied())
    }

    /// Returns the status of `request`, which was queried at position `index`.
    pub fn fate(self, index: usize, request: RequestId, electorate: &Electorate) -> Known {
        let mut recorded = self.0.iter().filter_map(|one| *one.fates.get(index)?);
        let decided = || {
            let mut decided = self.accepted().flatten().filter(|one| one.is_decided);
            decided.find_map(|accepted| accepted.fate_of(request))
        };
        if let Some(fate) = recorded.next().or_else(decided) {
            return Known::LwtOutcome(fate);
        }
        let (undecided, _) = self.open_changes();
        if let Some(fate) = undecided.and_then(|accepted| accepted.fate_of(request)) {
            return Known::Carried(fate);
        }
        let remembers = |host| {
            let mut promises = self.0.iter();
            promises.any(|one| one.host == host && one.remembers_since < request.micros)
        };
        if electorate.is_enough(remembers) {
            Known::New
        } else {
            Known::Forgotten
        }
    }

    /// Returns the newest timestamp among the rows read and the ballots accepted.
    pub fn newest(self) -> Result<i64, CorruptFragment> {
        let accepted = self.accepted().flatten().map(|one| one.ballot.micros).max();
        let accepted = accepted.and_then(|micros| i64::try_from(micros).ok());
        let rows = self.0.iter().flat_map(|promised| &promised.rows);
        let entries = rows
            .flat_map(|reply| &reply.partitions)
            .flat_map(|one| &one.entries);
        let mut newest = entries.map(|entry| newest_timestamp(&entry.fragment));
        newest.try_fold(accepted.unwrap_or(i64::MIN), |newest, next| {
            Ok(newest.max(next?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Ballot;
    use std::collections::BTreeSet;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn id(micros: u64) -> RequestId {
        RequestId {
            micros,
            unique: Uuid::nil(),
        }
    }

    fn promised(number: u128, accepted: Option<(u64, bool, u64)>) -> Promised {
        let accepted = accepted.map(|(micros, is_decided, request)| Accepted {
            ballot: Ballot {
                micros,
                proposer: host(1),
            },
            is_decided,
            judged: vec![(id(request), LwtOutcome::Applied)],
            carried: Vec::new(),
            entries: Vec::new(),
        });
        Promised {
            host: host(number),
            register: Register {
                accepted,
                promised: Ballot::NONE,
            },
            last: Vec::new(),
            rows: Vec::new(),
            fates: vec![None],
            remembers_since: 0,
        }
    }

    #[test]
    fn request_is_new_only_if_majority_retains_its_time() {
        let electorate = Electorate::new(BTreeSet::from([1, 2, 3].map(host)));
        let fate =
            |promises: &[Promised], request| Promises(promises).fate(0, id(request), &electorate);
        let (mut one, two) = (
            promised(1, Some((50, false, 40))),
            promised(2, Some((30, true, 20))),
        );
        let both = [one.clone(), two.clone()];
        assert_eq!(fate(&both, 20), Known::LwtOutcome(LwtOutcome::Applied));
        assert_eq!(fate(&both, 40), Known::Carried(LwtOutcome::Applied));
        assert_eq!(fate(&both, 45), Known::New);
        one.remembers_since = 45;
        assert_eq!(fate(&[one.clone(), two.clone()], 45), Known::Forgotten);
        assert_eq!(fate(&[one.clone(), two.clone()], 46), Known::New);
        one.fates = vec![Some(LwtOutcome::Refused)];
        assert_eq!(
            fate(&[one, two], 45),
            Known::LwtOutcome(LwtOutcome::Refused)
        );
    }

    #[test]
    fn undecided_change_older_than_decided_one_is_ignored() {
        let promises = [
            promised(1, Some((30, false, 20))),
            promised(2, Some((50, true, 40))),
        ];
        let (undecided, lacking) = Promises(&promises).open_changes();
        assert_eq!(
            (undecided, lacking.map(|one| one.ballot.micros)),
            (None, Some(50))
        );
    }
}
