//! The state that the rounds of one partition share on its leader.
//!
//! [`LeaderState`] chooses each round's ballot, batch size and order of replicas, and adjusts them when a round
//! fails. [`Backoff`] computes the pause before the next round.

use crate::{MICROS_MAX, ReplicaPromise, RoundError, Voters};
use quorate_cluster::Replica;
use quorate_data::paxos_state::{Accepted, Answer, RequestId};
use quorate_types::{Ballot, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The maximum backoff between rounds.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The value from which the backoff is doubled.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The maximum of `LeaderState::lead`, in microseconds.
const LEAD_MAX: u64 = 300_000;

/// The knowledge that a leader keeps from one round of a partition to the next.
#[derive(Debug)]
pub struct LeaderState {
    /// The time that the next ballot must exceed.
    seen: u64,
    /// The margin, in microseconds, by which the next ballot exceeds the timestamps of concurrently written
    /// rows. Their writer may still be writing, and would otherwise overtake that ballot too.
    lead: u64,
    /// Replicas that are asked last.
    behind: BTreeSet<HostId>,
    /// For each replica that this leader has caught up, the ballot of the decided change that it was sent.
    caught_up: BTreeMap<HostId, Ballot>,
    /// The maximum number of requests in a round. It is lowered if they read or write too much together, and
    /// is zero if a re-proposed change leaves no space in the proposal for even one request.
    batch_max: usize,
}

/// The ballot of a round, and the timestamps that it reserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundBallot {
    /// The ballot.
    pub ballot: Ballot,
    /// Each write gets its own microsecond after this time, up to that of the ballot.
    pub before: u64,
}

/// The properties of a live replica that determine how early it is asked.
#[derive(Debug, Clone, Copy)]
pub struct Proximity {
    /// Whether the replica has reported a problem with its disk or its clock.
    pub is_impaired: bool,
    /// Whether it is in another datacenter than the leader.
    pub is_remote: bool,
    /// Its mean latency.
    pub latency_micros: u64,
}

/// The action to take after a failed round, before the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reaction {
    /// Start the next round at once.
    Retry,
    /// Fetch newer metadata from this replica, and then start the next round.
    FetchMetadata(HostId),
    /// Refuse the first request, and start the next round at once.
    RefuseFirst(Answer),
    /// Refuse every request, and back off.
    RefuseAll(Answer),
    /// Another leader has preempted the round. Count the contention, hand the requests over to that leader if
    /// [`Voters::should_hand_over`], and back off.
    Contend(HostId),
    /// Log the reason, if there is one, and back off.
    BackOff(Option<String>),
}

impl Reaction {
    /// Returns whether the next round waits for [`Backoff::pause`].
    pub const fn backs_off(&self) -> bool {
        matches!(
            self,
            Self::RefuseAll(_) | Self::Contend(_) | Self::BackOff(_)
        )
    }
}

/// A proposal that exceeds the maximum size of a mutation. The round ends with [`RoundError::Changed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oversized {
    /// The reason for rejecting the round's only request, if that request is too large by itself.
    pub rejection: Option<String>,
}

impl Default for LeaderState {
    fn default() -> Self {
        Self {
            seen: 0,
            lead: 0,
            behind: BTreeSet::new(),
            caught_up: BTreeMap::new(),
            batch_max: usize::MAX,
        }
    }
}

impl LeaderState {
    /// Returns the maximum number of requests in the next round.
    pub const fn batch_max(&self) -> usize {
        self.batch_max
    }

    /// Returns whether a round with this many requests has work. A round without requests runs only to decide
    /// a re-proposed change that is too large to share a proposal with a request.
    pub const fn needs_round(&self, requests: usize) -> bool {
        requests > 0 || self.batch_max == 0
    }

    /// Returns the replicas for which `is_live_peer` holds, in the order in which they are asked: healthy ones
    /// first, then those in the leader's datacenter, then by latency.
    pub fn contact_order(
        &self,
        voters: &Voters,
        is_live_peer: impl Fn(HostId) -> bool,
        proximity: impl Fn(&Replica) -> Proximity,
    ) -> Vec<HostId> {
        let live = voters
            .replicas
            .iter()
            .filter(|one| is_live_peer(one.host_id));
        let mut live: Vec<_> = live.collect();
        live.sort_by_key(|one| {
            let Proximity {
                is_impaired,
                is_remote,
                latency_micros,
            } = proximity(one);
            (
                self.behind.contains(&one.host_id) || is_impaired,
                is_remote,
                latency_micros,
            )
        });
        live.into_iter().map(|one| one.host_id).collect()
    }

    /// Chooses the ballot for the requests `ids`. It is later than the clock, the times in `ids`, and every
    /// ballot or timestamp that made an earlier round fail.
    pub fn ballot(
        &self,
        me: HostId,
        clock_micros: u64,
        ids: &[RequestId],
    ) -> Result<RoundBallot, RoundError> {
        let newest_id = ids.iter().map(|id| id.micros).max();
        let seen = self.seen.saturating_add(1);
        let before = clock_micros.max(seen).max(newest_id.unwrap_or(0)); // CD3
        if before > MICROS_MAX {
            return Err(RoundError::EndOfTime);
        }
        let ballot = Ballot {
            micros: before + ids.len().max(1) as u64,
            proposer: me,
        };
        debug_assert!(
            ids.iter().all(|id| id.micros < ballot.micros),
            "CD3: {ballot:?} is not later than all of {ids:?}"
        );
        Ok(RoundBallot { ballot, before })
    }

    /// Returns the replicas that have promised but lack the decided change `last`.
    pub fn laggards(&self, promises: &[ReplicaPromise], last: &Accepted) -> Vec<HostId> {
        // A replica that was sent the change before it promised has it, even if its Paxos state names a later one.
        let has_it = |one: &ReplicaPromise| {
            one.has_decided(last) || self.caught_up.get(&one.host) == Some(&last.ballot)
        };
        let laggards = promises.iter().filter(|one| !has_it(one));
        laggards.map(|one| one.host).collect()
    }

    /// Records that replicas have stored the change that was decided under `ballot`.
    pub fn on_caught_up(&mut self, hosts: &[HostId], ballot: Ballot) {
        self.caught_up
            .extend(hosts.iter().map(|host| (*host, ballot)));
    }

    /// Checks the size of a proposal that contains `requests` requests. If it is too large, the next round
    /// takes half as many. If one request and a re-proposed change are too large together, the next round
    /// decides that change alone. A request that is too large by itself is rejected.
    pub fn check_size(
        &mut self,
        bytes: usize,
        bytes_max: usize,
        requests: usize,
        reproposes: bool,
    ) -> Result<(), Oversized> {
        // A proposal that is only re-proposed was accepted before, so its size is not checked.
        if bytes <= bytes_max || requests == 0 {
            return Ok(());
        }
        let is_single = requests == 1;
        self.batch_max = if is_single && reproposes {
            0
        } else {
            requests.div_ceil(2)
        };
        let rejection = (is_single && !reproposes).then(|| {
            format!("Rejected an oversized mutation ({bytes}/{bytes_max}) of an LWT; the sizes are in bytes, and the rows count twice if the table has a change feed. Write less in one statement")
        });
        Err(Oversized { rejection })
    }

    /// Records a round that answered its requests without a proposal.
    pub fn on_read_only_round(&mut self) {
        self.batch_max = self.batch_max.max(1).saturating_mul(2);
    }

    /// Records a round whose proposal was chosen and applied on the leader.
    pub const fn on_committed(&mut self) {
        self.batch_max = usize::MAX;
        self.lead = 0;
    }

    /// Records a failed round that began with `requests` open requests, and returns the action to take.
    pub fn on_error(&mut self, error: RoundError, requests: usize) -> Reaction {
        match error {
            RoundError::Changed => Reaction::Retry,
            RoundError::Outdated(host) => Reaction::FetchMetadata(host),
            RoundError::EndOfTime => {
                let message = "the LWT cannot be applied: a row in the partition has the maximum timestamp, so no later write would be visible";
                Reaction::RefuseAll(Answer::Invalid(message.to_owned()))
            }
            RoundError::Newer(micros) => {
                self.lead = (2 * self.lead).clamp(1, LEAD_MAX);
                self.seen = self.seen.max(micros.saturating_add(self.lead));
                Reaction::Retry
            }
            RoundError::Unreadable(why) => self.isolate(requests, Answer::Failed(why)),
            RoundError::OverLimit(why) => self.isolate(requests, Answer::Invalid(why)),
            RoundError::Preempted(ballot) => {
                self.seen = self.seen.max(ballot.micros);
                Reaction::Contend(ballot.proposer)
            }
            RoundError::Behind(hosts) => {
                self.behind.extend(hosts);
                Reaction::BackOff(None)
            }
            RoundError::Failed(why) => Reaction::BackOff(Some(why)),
        }
    }

    /// Halves the batch until the request whose rows cannot be read is alone, and then refuses it.
    fn isolate(&mut self, requests: usize, refusal: Answer) -> Reaction {
        let batch = self.batch_max.min(requests);
        self.batch_max = batch.div_ceil(2);
        if batch <= 1 {
            Reaction::RefuseFirst(refusal)
        } else {
            Reaction::Retry
        }
    }
}

/// The exponential backoff between the rounds of one batch. It is randomized, so that two leaders do not keep
/// preempting each other.
#[derive(Debug)]
pub struct Backoff {
    bound: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { bound: PAUSE_MIN }
    }
}

impl Backoff {
    /// Returns the pause after a failed round of duration `took`.
    pub fn pause(&mut self, took: Duration, random: u64) -> Duration {
        self.bound = (self.bound * 2).max(took).min(PAUSE_MAX);
        let micros = u64::try_from(self.bound.as_micros()).unwrap_or(1).max(1);
        Duration::from_micros(random % micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{accepted, ballot, host, id, promised, voters};

    fn before(state: &LeaderState) -> u64 {
        state.ballot(host(1), 0, &[]).unwrap().before
    }

    #[test]
    fn ballot_exceeds_the_clock_the_ids_and_preempting_ballots() {
        let mut state = LeaderState::default();
        let micros = |state: &LeaderState, clock| {
            state
                .ballot(host(1), clock, &[id(5), id(50)])
                .map(|one| one.ballot.micros)
        };
        assert_eq!(micros(&state, 100), Ok(102));
        assert_eq!(micros(&state, 10), Ok(52), "CD3");
        let reaction = state.on_error(RoundError::Preempted(ballot(500, 2)), 2);
        assert_eq!(reaction, Reaction::Contend(host(2)));
        assert!(reaction.backs_off());
        assert_eq!(micros(&state, 100), Ok(503));
        assert_eq!(micros(&state, MICROS_MAX + 1), Err(RoundError::EndOfTime));
    }

    #[test]
    fn lead_over_concurrent_writes_doubles_until_a_commit() {
        let mut state = LeaderState::default();
        for (newest, lead) in [(100, 1), (200, 2), (300, 4)] {
            assert!(!state.on_error(RoundError::Newer(newest), 1).backs_off());
            assert_eq!(before(&state), newest + lead + 1);
        }
        state.on_committed();
        state.on_error(RoundError::Newer(400), 1);
        assert_eq!(before(&state), 402);
    }

    #[test]
    fn unreadable_batch_is_halved_until_one_request_is_refused() {
        let mut state = LeaderState::default();
        let unreadable = || RoundError::Unreadable("too large".to_owned());
        for size in [3, 2, 1] {
            assert_eq!(state.on_error(unreadable(), 5), Reaction::Retry);
            assert_eq!(state.batch_max(), size);
        }
        let refusal = Reaction::RefuseFirst(Answer::Failed("too large".to_owned()));
        assert_eq!(state.on_error(unreadable(), 5), refusal);
        state.on_read_only_round();
        assert_eq!(state.batch_max(), 2);
    }

    #[test]
    fn oversized_request_is_rejected_only_if_it_is_alone() {
        let mut state = LeaderState::default();
        let retry = Err(Oversized { rejection: None });
        assert_eq!(state.check_size(10, 10, 3, false), Ok(()));
        assert_eq!(state.check_size(11, 10, 3, false), retry);
        assert_eq!((state.batch_max(), state.needs_round(0)), (2, false));
        assert_eq!(state.check_size(11, 10, 1, true), retry);
        assert_eq!((state.batch_max(), state.needs_round(0)), (0, true));
        assert_eq!(state.check_size(11, 10, 0, true), Ok(()));
        assert!(
            state
                .check_size(11, 10, 1, false)
                .unwrap_err()
                .rejection
                .is_some()
        );
        assert_eq!(state.batch_max(), 1);
    }

    #[test]
    fn replicas_are_ordered_by_health_then_datacenter_then_latency() {
        let mut state = LeaderState::default();
        let proximity = |one: &Replica| Proximity {
            is_impaired: false,
            is_remote: one.host_id == host(2),
            latency_micros: u64::from(one.host_id == host(3)),
        };
        let order =
            |state: &LeaderState| state.contact_order(&voters(4), |one| one != host(1), proximity);
        assert_eq!(order(&state), [4, 3, 2].map(host));
        state.on_error(RoundError::Behind(vec![host(4)]), 1);
        assert_eq!(order(&state), [3, 2, 4].map(host));
    }

    #[test]
    fn replica_that_was_caught_up_is_no_laggard() {
        let mut state = LeaderState::default();
        let last = accepted(50, true, 40);
        let promises = [promised(1, Some(last.clone())), promised(2, None)];
        assert_eq!(state.laggards(&promises, &last), [host(2)]);
        state.on_caught_up(&[host(2)], last.ballot);
        assert_eq!(state.laggards(&promises, &last), []);
    }

    #[test]
    fn backoff_doubles_and_covers_the_round_up_to_a_maximum() {
        let mut backoff = Backoff::default();
        let mut pause = |millis| {
            backoff
                .pause(Duration::from_millis(millis), 599_999)
                .as_micros()
        };
        assert_eq!(
            [pause(0), pause(0), pause(30), pause(0), pause(0)],
            [1_999, 3_999, 29_999, 59_999, 99_999]
        );
    }
}
