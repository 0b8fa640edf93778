//! Per-partition Paxos state for LWTs. Changes to the partition are decided in sequence, each under
//! its own ballot.
//!
//! Acceptors accept changes to rows, not whole values. Every chosen change must therefore stay visible: either as
//! rows, or inside an accepted change that the next proposer re-proposes ([`UnfinishedChanges`]). The acceptor in this
//! module only compares ballots; the replica's store holds the rows and the [`Entry`].
//!
//! ```text
//!   prepare ──▶ promise + entry + rows ──▶ find unfinished changes ──▶ the proposer accepts
//!           ──▶ the other replicas accept ──majority──▶ the rows are applied
//! ```
//!
//! # Invariants
//!
//! * **RG1** A ballot is promised once, and only if it exceeds every ballot promised or accepted before.
//! * **RG2** Nothing is accepted, not even a duplicate, if a higher ballot is promised or a newer entry exists: the
//!   entry may have been copied from another replica, without a promise here.
//! * **RG3** The replies of a majority contain every chosen change. Below its ballot, a proposer sees exactly the
//!   chosen changes.

use quorate_types::Ballot;

/// The last proposal that a replica accepted, stored with the rows. When two entries are merged, the higher ballot
/// wins; with equal ballots, the decided entry wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Entry<C> {
    /// The ballot of the proposal.
    pub ballot: Ballot,
    /// Whether its rows are applied, which usually requires that a majority has accepted it.
    pub is_decided: bool,
    /// The change, including earlier changes that it re-proposes.
    pub change: C,
}

/// The ballot that an acceptor has promised. The acceptor may discard it, provided that it never again promises an
/// equal or lower ballot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Promised(pub Ballot);

/// A rejection, holding the ballot that preempted the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Preempted(pub Ballot);

impl Promised {
    /// Handles a prepare; `accepted` is the ballot of the stored entry.
    ///
    /// # Errors
    /// Returns the ballot that a retry must exceed.
    pub fn prepare(&mut self, accepted: Ballot, ballot: Ballot) -> Result<(), Preempted> {
        let known = self.0.max(accepted);
        if ballot <= known {
            return Err(Preempted(known));
        }
        self.0 = ballot; // RG1
        Ok(())
    }

    /// Handles a propose. On success the caller must merge the change in, even if the entry already contains it.
    ///
    /// # Errors
    /// Returns the ballot that a retry must exceed.
    pub fn propose(&mut self, accepted: Ballot, ballot: Ballot) -> Result<(), Preempted> {
        let known = self.0.max(accepted);
        if ballot < known || ballot == Ballot::NONE {
            return Err(Preempted(known)); // RG2
        }
        self.0 = ballot;
        Ok(())
    }

    /// Returns whether `ballot` is the promised one, and so can be accepted without reading the entry again: the
    /// entry was read for this promise. Data that hints and repairs have delivered since is merged with the
    /// accepted change.
    pub fn is_of(self, ballot: Ballot) -> bool {
        self.0 == ballot
    }
}

/// The earlier changes that a proposer must re-propose, derived from a majority of promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnfinishedChanges<'e, C> {
    /// A change that may have been chosen. It counts as applied and must be re-proposed. No result based on the
    /// rows may be returned until it is decided.
    pub undecided: Option<&'e C>,
    /// The last decided change, if some of the replicas lack it. It must be re-proposed too.
    pub lacking: Option<&'e C>,
}

impl<'e, C> UnfinishedChanges<'e, C> {
    /// Examines the entries returned with the promises; `None` stands for a replica without an entry.
    pub fn of(entries: &[Option<&'e Entry<C>>]) -> Self {
        Self::among(|| {
            entries.iter().copied().map(|entry| {
                entry.map(|entry| Entry {
                    ballot: entry.ballot,
                    is_decided: entry.is_decided,
                    change: &entry.change,
                })
            })
        })
    }

    /// Like [`Self::of`], for entries that are not in a slice. `entries` must return the same ones each time.
    pub fn among<I: Iterator<Item = Option<Entry<&'e C>>>>(entries: impl Fn() -> I) -> Self {
        let known = || entries().flatten();
        let newest = |is_decided: bool| {
            let of_kind = known().filter(move |entry| entry.is_decided == is_decided);
            of_kind.max_by_key(|entry| entry.ballot)
        };
        let decided = newest(true);
        let last = decided.map_or(Ballot::NONE, |entry| entry.ballot);
        let has_last = |entry: Option<Entry<&'e C>>| {
            entry.is_some_and(|entry| entry.is_decided && entry.ballot == last)
        };
        Self {
            undecided: newest(false)
                .filter(|entry| entry.ballot > last)
                .map(|entry| entry.change),
            lacking: decided
                .filter(|_| !entries().all(has_last))
                .map(|entry| entry.change),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ballot;

    fn entry(number: u64, is_decided: bool, change: char) -> Entry<char> {
        Entry {
            ballot: ballot(number),
            is_decided,
            change,
        }
    }

    #[test]
    fn a_ballot_is_promised_once_and_only_above_all_others() {
        let mut promised = Promised(ballot(3));
        let mut prepare = |accepted, number| promised.prepare(ballot(accepted), ballot(number));
        assert_eq!(prepare(0, 3), Err(Preempted(ballot(3))), "RG1");
        assert_eq!(
            prepare(7, 5),
            Err(Preempted(ballot(7))),
            "the entry came from elsewhere"
        );
        assert_eq!(
            (prepare(7, 8), prepare(7, 8)),
            (Ok(()), Err(Preempted(ballot(8))))
        );
    }

    #[test]
    fn propose_below_promise_is_rejected_even_if_repeated() {
        let mut promised = Promised(ballot(4));
        let mut propose = |accepted, number| promised.propose(ballot(accepted), ballot(number));
        assert_eq!((propose(0, 4), propose(4, 4)), (Ok(()), Ok(())));
        assert_eq!(propose(6, 5), Err(Preempted(ballot(6))), "RG2");
        assert_eq!(promised.prepare(ballot(4), ballot(9)), Ok(()));
        assert_eq!(
            promised.propose(ballot(4), ballot(4)),
            Err(Preempted(ballot(9))),
            "RG2"
        );
        assert_eq!(
            Promised(Ballot::NONE).propose(Ballot::NONE, Ballot::NONE),
            Err(Preempted(Ballot::NONE))
        );
    }

    #[test]
    fn undecided_and_missing_changes_are_reproposed() {
        let outlook = |entries: &[Option<&Entry<char>>]| {
            let UnfinishedChanges { undecided, lacking } = UnfinishedChanges::of(entries);
            (undecided.copied(), lacking.copied())
        };
        let (old, new) = (entry(1, true, 'a'), entry(2, true, 'b'));
        let (stale, open) = (entry(1, false, 'x'), entry(3, false, 'y'));
        assert_eq!(outlook(&[None, None]), (None, None));
        assert_eq!(outlook(&[Some(&new), Some(&new)]), (None, None));
        assert_eq!(outlook(&[Some(&new), Some(&old)]), (None, Some('b')));
        assert_eq!(outlook(&[Some(&new), None]), (None, Some('b')));
        assert_eq!(outlook(&[Some(&new), Some(&stale)]), (None, Some('b')));
        assert_eq!(outlook(&[Some(&new), Some(&open)]), (Some('y'), Some('b')));
        assert_eq!(outlook(&[Some(&open), None]), (Some('y'), None));
    }
}
