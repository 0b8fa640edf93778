//! Exhaustive model check of a few LWTs on one partition with three replicas, each LWT under its own ballot.
//!
//! A request adds its number to the partition, whose rows are the set of numbers. Messages may be delayed,
//! duplicated or lost. Hints, repair and streaming may copy rows and entries between replicas at any time. A
//! proposer must see exactly the changes chosen before, and no chosen change may be lost. The check must also
//! detect each injected bug.
//!
//! A *continuation* follows the preceding ballot without a prepare phase, and is applied on acceptance. It may be seen
//! before it is chosen, and must be seen afterwards.
//!
//! A *lock* adds no number. If it has nothing to re-propose, it is stored as decided before it is chosen.

use crate::partition::{Entry, Promised, UnfinishedChanges};
use crate::tests::ballot;
use quorate_types::Ballot;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

const REPLICAS: usize = 3;

/// A bit set of request numbers.
type Numbers = u8;

/// An injected bug: a protocol rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedBug {
    /// An acceptor forgets its promise, as after a restart without a promise bound.
    LosesPromise,
    /// A repeated accept is taken although a larger ballot is promised.
    AcceptsAgain,
    /// The others are asked before the proposer's own accept is durable.
    ProposesEarly,
    /// An undecided change is passed over.
    IgnoresUndecided,
    /// The last decided change is not re-proposed.
    LeavesGap,
    /// The last decided change is sent to the replicas that lack it, but not re-proposed. A proposer that
    /// queried one of them earlier may then find only the next change at the third replica.
    OnlyBringsIt,
    /// Rows that are newer than the ballot are used.
    UsesNewerRows,
    /// An entry is copied before the rows that it describes.
    CopiesEntryAlone,
    /// A round is continued before every replica has applied it.
    ContinuesEarly,
    /// A continuation is accepted although a larger ballot is promised.
    ContinuesDespitePromise,
    /// A lock is stored as decided although it re-proposes a change.
    LocksAtOnce,
    /// A lock is stored as decided without the changes that it should re-propose.
    LocksWithoutChanges,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Replica {
    promised: Promised,
    entry: Option<Entry<Numbers>>,
    rows: Numbers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Proposal {
    change: Numbers,
    /// The rows on which the request's conditions were evaluated.
    seen: Numbers,
    /// Whether all of `seen` is known to be decided, so that a failed condition could be reported.
    is_all_decided: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Attempt {
    /// The entry and rows returned with each promise.
    replies: [Option<(Option<Entry<Numbers>>, Numbers)>; REPLICAS],
    proposal: Option<Proposal>,
    accepts: Numbers,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    replicas: [Replica; REPLICAS],
    attempts: Vec<Attempt>,
    /// The remaining number of copies between replicas.
    copies: u8,
}

/// The proposing replica of each request, and the injected bug.
struct Rules<'r> {
    leaders: &'r [usize],
    /// The request that continues the one before it.
    continuation: Option<usize>,
    /// The request that is a lock.
    lock: Option<usize>,
    bug: Option<InjectedBug>,
}

const fn bit(index: usize) -> Numbers {
    1 << index
}

const fn has(numbers: Numbers, index: usize) -> bool {
    numbers & bit(index) != 0
}

fn ballot_of(request: usize) -> Ballot {
    ballot(request as u64 + 1)
}

impl Replica {
    fn accepted(&self) -> Ballot {
        self.entry.map_or(Ballot::NONE, |entry| entry.ballot)
    }

    /// Merges an entry as the store does.
    fn merge(&mut self, entry: Option<Entry<Numbers>>) {
        let rank = |entry: &Option<Entry<_>>| entry.map(|entry| (entry.ballot, entry.is_decided));
        if rank(&entry) > rank(&self.entry) {
            self.entry = entry;
        }
    }

    fn accept(&mut self, request: usize, change: Numbers, is_decided: bool) {
        self.merge(Some(Entry {
            ballot: ballot_of(request),
            is_decided,
            change,
        }));
        if is_decided {
            self.rows |= change;
        }
    }
}

impl World {
    fn new(requests: usize, copies: u8) -> Self {
        let replica = Replica {
            promised: Promised(Ballot::NONE),
            entry: None,
            rows: 0,
        };
        let new = Attempt {
            replies: [None; REPLICAS],
            proposal: None,
            accepts: 0,
        };
        Self {
            replicas: [replica; REPLICAS],
            attempts: vec![new; requests],
            copies,
        }
    }

    /// Returns a copy of this state with one replica and one request changed.
    fn after(
        &self,
        at: usize,
        request: usize,
        happens: impl FnOnce(&mut Replica, &mut Attempt),
    ) -> Self {
        let mut next = self.clone();
        happens(&mut next.replicas[at], &mut next.attempts[request]);
        next
    }

    fn successors(&self, rules: &Rules<'_>) -> Vec<Self> {
        let mut all = Vec::new();
        for request in 0..self.attempts.len() {
            match self.attempts[request].proposal {
                None if rules.continuation == Some(request) => {
                    self.continue_round(rules, request, &mut all);
                }
                None => self.prepare(rules, request, &mut all),
                Some(proposal) => self.propose(rules, request, proposal, &mut all),
            }
        }
        if self.copies > 0 {
            self.copy(rules, &mut all);
        }
        all
    }

    fn prepare(&self, rules: &Rules<'_>, request: usize, all: &mut Vec<Self>) {
        let (leader, replies) = (rules.leaders[request], &self.attempts[request].replies);
        let has_bug = |bug| rules.bug == Some(bug);
        for at in 0..REPLICAS {
            // A proposer promises to itself first.
            if replies[at].is_some() || (at != leader && replies[leader].is_none()) {
                continue;
            }
            let mut replica = self.replicas[at];
            let accepted = replica.accepted();
            if replica
                .promised
                .prepare(accepted, ballot_of(request))
                .is_ok()
            {
                if has_bug(InjectedBug::LosesPromise) {
                    replica.promised = self.replicas[at].promised;
                }
                all.push(self.after(at, request, |changed, own| {
                    *changed = replica;
                    own.replies[at] = Some((replica.entry, replica.rows));
                }));
            }
        }
        let others = (0..REPLICAS).filter(|at| *at != leader);
        for other in others {
            if let (Some(own), Some(others)) = (replies[leader], replies[other])
                && let Some(proposal) = decide(rules, request, &[own, others])
            {
                let mut next = self.after(leader, request, |_, own| {
                    own.replies = [None; REPLICAS];
                    own.proposal = Some(proposal);
                });
                let entries = [own.0, others.0].into_iter().flatten();
                let decided = entries.filter(|entry| entry.is_decided);
                if let Some(last) = decided.max_by_key(|entry| entry.ballot)
                    && has_bug(InjectedBug::OnlyBringsIt)
                {
                    for at in [leader, other] {
                        next.replicas[at].merge(Some(last));
                        next.replicas[at].rows |= last.change;
                    }
                }
                all.push(next);
            }
        }
    }

    fn propose(&self, rules: &Rules<'_>, request: usize, proposal: Proposal, all: &mut Vec<Self>) {
        let (leader, accepts) = (rules.leaders[request], self.attempts[request].accepts);
        let (change, own_ballot) = (proposal.change, ballot_of(request));
        let has_bug = |bug| rules.bug == Some(bug);
        for at in 0..REPLICAS {
            let replica = &self.replicas[at];
            // A delayed prepare arrives.
            let mut late = *replica;
            let has_promised = late.promised.prepare(late.accepted(), own_ballot).is_ok();
            if has_promised && !has(accepts, at) && !has_bug(InjectedBug::LosesPromise) {
                all.push(self.after(at, request, |changed, _| *changed = late));
            }
            let may_ask =
                at == leader || has(accepts, leader) || has_bug(InjectedBug::ProposesEarly);
            let mut asked = *replica;
            let is_again = has_bug(InjectedBug::AcceptsAgain) && replica.accepted() == own_ballot;
            // As acceptors do: the entry is not read again.
            let accepted = if asked.promised.is_of(own_ballot) {
                Ballot::NONE
            } else {
                asked.accepted()
            };
            if may_ask && (asked.promised.propose(accepted, own_ballot).is_ok() || is_again) {
                // With the proposer's own accept, the next one makes a majority.
                let is_lock = rules.lock == Some(request);
                let is_at_once = is_lock && (change == 0 || has_bug(InjectedBug::LocksAtOnce));
                asked.accept(request, change, at != leader || is_at_once);
                all.push(self.after(at, request, |changed, own| {
                    *changed = asked;
                    own.accepts |= bit(at);
                }));
            }
        }
        if has(accepts, leader) && accepts & !bit(leader) != 0 {
            all.push(self.after(leader, request, |own, _| own.accept(request, change, true)));
        }
    }

    fn continue_round(&self, rules: &Rules<'_>, request: usize, all: &mut Vec<Self>) {
        let (before, has_bug) = (self.attempts[request - 1], |bug| rules.bug == Some(bug));
        let Some(Proposal { change, .. }) =
            before.proposal.filter(|_| before.accepts.count_ones() >= 2)
        else {
            return;
        };
        let is_applied = self.replicas.iter().all(|replica| {
            change & !replica.rows == 0 && replica.accepted() >= ballot_of(request - 1)
        });
        for at in 0..REPLICAS {
            // The commit of the preceding round arrives.
            all.push(self.after(at, request, |replica, _| {
                replica.accept(request - 1, change, true);
            }));
            let mut asked = self.replicas[at];
            let accepts = asked
                .promised
                .propose(asked.accepted(), ballot_of(request))
                .is_ok()
                || has_bug(InjectedBug::ContinuesDespitePromise);
            if accepts && (is_applied || has_bug(InjectedBug::ContinuesEarly)) {
                asked.accept(request, bit(request), true);
                all.push(self.after(at, request, |changed, own| {
                    *changed = asked;
                    own.accepts |= bit(at);
                }));
            }
        }
    }

    /// Models hints, repair and streaming: rows and entries are copied from one replica to another.
    fn copy(&self, rules: &Rules<'_>, all: &mut Vec<Self>) {
        let pairs = (0..REPLICAS).flat_map(|from| (0..REPLICAS).map(move |to| (from, to)));
        for (from, to) in pairs.filter(|(from, to)| from != to) {
            let source = self.replicas[from];
            let mut bring = |rows: Numbers, entry: Option<Entry<Numbers>>| {
                let mut next = self.clone();
                next.replicas[to].merge(entry);
                next.replicas[to].rows |= rows;
                next.copies -= 1;
                all.push(next);
            };
            bring(source.rows, source.entry);
            if rules.bug == Some(InjectedBug::CopiesEntryAlone) {
                bring(0, source.entry);
            }
            // A read repairs the rows that it reads.
            for request in (0..self.attempts.len()).filter(|request| has(source.rows, *request)) {
                bring(bit(request), None);
            }
            // A hint holds one change with its entry.
            if let Some(entry) = source.entry.filter(|entry| entry.is_decided) {
                bring(entry.change, Some(entry));
            }
        }
    }

    /// Returns the chosen numbers, each under the first ballot that chose it, and in order within a ballot.
    fn chosen(&self) -> Vec<(usize, usize)> {
        let mut chosen: Vec<(usize, usize)> = Vec::new();
        for (request, one) in self.attempts.iter().enumerate() {
            let Some(proposal) = one.proposal.filter(|_| one.accepts.count_ones() >= 2) else {
                continue;
            };
            for number in (0..self.attempts.len()).filter(|number| has(proposal.change, *number)) {
                if chosen.iter().all(|(_, known)| *known != number) {
                    chosen.push((request, number));
                }
            }
        }
        chosen
    }

    /// Returns the invariant that this state violates, if any.
    fn fault(&self, continuation: Option<usize>) -> Option<&'static str> {
        if let Some(request) = continuation
            && self.attempts[request].accepts.count_ones() >= 2
            && self.attempts[request..]
                .iter()
                .filter_map(|one| one.proposal)
                .any(|proposal| !has(proposal.seen, request))
        {
            return Some("a later request has missed a chosen continuation");
        }
        let ordinary = !continuation.map_or(0, bit);
        let mut chosen = self.chosen();
        chosen.retain(|place| has(ordinary, place.1));
        let sum = |places: &mut dyn Iterator<Item = &(usize, usize)>| {
            places.fold(0, |sum, (_, number)| sum | bit(*number))
        };
        let all = sum(&mut chosen.iter());
        for (request, one) in self.attempts.iter().enumerate() {
            let Some(proposal) = one.proposal else {
                continue;
            };
            let seen = proposal.seen & ordinary;
            let below = sum(&mut chosen.iter().filter(|place| place.0 < request));
            let last = chosen.iter().filter(|place| has(seen, place.1)).max();
            let prefix = sum(&mut chosen.iter().filter(|place| Some(*place) <= last));
            if proposal.is_all_decided && (seen != prefix || below & !seen != 0) {
                return Some(
                    "a request was evaluated on something else than what was chosen before",
                );
            }
            let own = chosen.iter().find(|place| place.1 == request);
            let before = sum(&mut chosen.iter().filter(|place| Some(*place) < own));
            if own.is_some() && seen != before {
                return Some(
                    "a chosen request was evaluated on something else than what came before",
                );
            }
        }
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            let [one, other] = [&self.replicas[one], &self.replicas[other]];
            let rows = (one.rows | other.rows) & ordinary;
            if rows & !all != 0 {
                return Some("rows are shown that were not chosen");
            }
            let entries = [one.entry.as_ref(), other.entry.as_ref()];
            let undecided = UnfinishedChanges::of(&entries).undecided.copied();
            if all & !(rows | undecided.unwrap_or(0)) != 0 {
                return Some("a majority does not show what was chosen");
            }
        }
        None
    }
}

/// Returns a request's proposal given the replies of a majority, or `None` if it must restart with a ballot above
/// newer rows.
fn decide(
    rules: &Rules<'_>,
    request: usize,
    replies: &[(Option<Entry<Numbers>>, Numbers)],
) -> Option<Proposal> {
    let has_bug = |bug| rules.bug == Some(bug);
    let rows = replies.iter().fold(0, |rows, (_, some)| rows | some);
    if rows >> (request + 1) != 0 && !has_bug(InjectedBug::UsesNewerRows) {
        return None;
    }
    let entries: Vec<_> = replies.iter().map(|(entry, _)| entry.as_ref()).collect();
    let UnfinishedChanges { undecided, lacking } = UnfinishedChanges::of(&entries);
    let undecided = undecided.filter(|_| !has_bug(InjectedBug::IgnoresUndecided));
    let leaves_gap = has_bug(InjectedBug::LeavesGap) || has_bug(InjectedBug::OnlyBringsIt);
    let lacking = lacking.filter(|_| !leaves_gap);
    let undecided_change = undecided.copied().unwrap_or(0);
    let reproposed = undecided_change | lacking.copied().unwrap_or(0);
    let change = match rules.lock {
        Some(lock) if lock == request && has_bug(InjectedBug::LocksWithoutChanges) => 0,
        Some(lock) if lock == request => reproposed,
        _ => bit(request) | reproposed,
    };
    Some(Proposal {
        change,
        seen: rows | undecided_change,
        is_all_decided: undecided.is_none(),
    })
}

fn hash(world: &World) -> u64 {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    hasher.finish()
}

/// Visits every reachable state. Returns the number of states, or the first violation.
fn search(rules: &Rules<'_>, copies: u8) -> Result<usize, &'static str> {
    let mut left = vec![World::new(rules.leaders.len(), copies)];
    let mut known: BTreeSet<u64> = left.iter().map(hash).collect();
    while let Some(world) = left.pop() {
        if let Some(fault) = world.fault(rules.continuation) {
            return Err(fault);
        }
        let next = world.successors(rules).into_iter();
        left.extend(next.filter(|next| known.insert(hash(next))));
    }
    Ok(known.len())
}

/// Proposers that are the same replica, change once, or all differ.
const LEADERS: [&[usize]; 5] = [&[0, 0, 0], &[0, 0, 1], &[0, 1, 0], &[0, 1, 1], &[0, 1, 2]];

/// **RG3**.
#[test]
fn partition_never_loses_or_invents_changes() {
    let three = LEADERS.map(|leaders| (leaders, 2));
    let four: [(&[usize], u8); 2] = [(&[0, 1, 0, 2], 0), (&[0, 0, 1, 1], 0)];
    let mut worlds = 0;
    for (leaders, copies) in three.into_iter().chain(four) {
        let rules = Rules {
            leaders,
            continuation: None,
            lock: None,
            bug: None,
        };
        worlds += search(&rules, copies).unwrap();
    }
    assert!(worlds > 100_000, "{worlds}");
}

#[test]
fn model_check_detects_each_injected_bug() {
    for bug in [
        InjectedBug::LosesPromise,
        InjectedBug::AcceptsAgain,
        InjectedBug::ProposesEarly,
        InjectedBug::IgnoresUndecided,
        InjectedBug::LeavesGap,
        InjectedBug::OnlyBringsIt,
        InjectedBug::UsesNewerRows,
        InjectedBug::CopiesEntryAlone,
    ] {
        let is_found = |leaders: &&[usize]| {
            let rules = Rules {
                leaders,
                continuation: None,
                lock: None,
                bug: Some(bug),
            };
            search(&rules, 1).is_err()
        };
        assert!(LEADERS.iter().any(is_found), "{bug:?}");
    }
}

#[test]
fn continuation_loses_no_change_unless_one_of_its_rules_is_left_out() {
    let cases: [(&[usize], usize, u8); 4] = [
        (&[0, 0, 0], 1, 2),
        (&[0, 0, 1], 1, 2),
        (&[0, 0, 1, 2], 1, 0),
        (&[1, 0, 0, 2], 2, 0),
    ];
    for bug in [
        None,
        Some(InjectedBug::ContinuesEarly),
        Some(InjectedBug::ContinuesDespitePromise),
    ] {
        let fault = cases.into_iter().find_map(|(leaders, request, copies)| {
            let rules = Rules {
                leaders,
                continuation: Some(request),
                lock: None,
                bug,
            };
            search(&rules, copies).err()
        });
        assert_eq!(fault.is_some(), bug.is_some(), "{bug:?}: {fault:?}");
    }
}

#[test]
fn lock_that_is_decided_at_once_loses_no_change_unless_it_has_one_to_repropose() {
    let cases: [(&[usize], usize, u8); 5] = [
        (&[0, 0, 1], 1, 1),
        (&[0, 1, 0], 1, 1),
        (&[0, 1, 2], 1, 1),
        (&[0, 1, 2], 0, 1),
        (&[0, 1, 0, 2], 2, 0),
    ];
    for bug in [
        None,
        Some(InjectedBug::LocksAtOnce),
        Some(InjectedBug::LocksWithoutChanges),
    ] {
        let fault = cases.into_iter().find_map(|(leaders, request, copies)| {
            let rules = Rules {
                leaders,
                continuation: None,
                lock: Some(request),
                bug,
            };
            search(&rules, copies).err()
        });
        assert_eq!(fault.is_some(), bug.is_some(), "{bug:?}: {fault:?}");
    }
}
