//! The prepare phase (step C4): collects promises from a quorum, and merges the rows that they contain.
//!
//! 1. The leader promises first, and then asks only as many of the nearest replicas as a quorum needs.
//! 2. Each replica that does not promise is replaced by the next one. After [`speculation_delay`], all are asked.
//! 3. If the quorum has forgotten the outcome of a request, all remaining replicas are asked, and the leader waits up
//!    to [`RECALL_TIMEOUT`] for them.

use crate::{MICROS_MAX, OVER_BUDGET, Promises, ReplicaPromise, RequestStatus, RoundError};
use quorate_data::paxos_state::{PaxosInstance, Reply, RequestId};
use quorate_data::read::{MergedRead, merge_replies};
use quorate_data::{Mutation, ReadCommand};
use quorate_paxos::electorate::Electorate;
use quorate_types::{Ballot, Epoch, FailureReason, HostId, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The minimum of [`speculation_delay`]. It is short because every round pays it while a replica is unresponsive,
/// and a request may be queued behind many rounds.
const SPECULATION_DELAY: Duration = Duration::from_millis(20);
/// How long a leader that has a quorum waits for replicas that may remember a forgotten outcome.
pub const RECALL_TIMEOUT: Duration = SPECULATION_DELAY;

/// Returns the delay before replicas beyond the nearest quorum are asked for a promise: a hundredth of the shortest
/// timeout, of the node or of a request, but at least 20 ms.
pub fn speculation_delay(
    node_timeout: Duration,
    request_timeouts: impl Iterator<Item = Duration>,
) -> Duration {
    SPECULATION_DELAY.max(request_timeouts.fold(node_timeout, Duration::min) / 100)
}

/// An input of [`PreparePhase`].
#[derive(Debug)]
pub enum PrepareEvent {
    /// A replica has replied.
    Reply(HostId, Reply),
    /// A replica's reply is not a valid LWT message.
    InvalidReply,
    /// A replica has newer metadata that invalidates the round's plan.
    Stale(HostId),
    /// The call to a replica has failed, with this message.
    Failure(FailureReason, String),
    /// The [`speculation_delay`] has passed.
    SpeculationDue,
    /// No further reply is awaited.
    Idle,
}

/// The state machine that collects the promises for one ballot.
#[derive(Debug)]
pub struct PreparePhase<'r> {
    instance: &'r PaxosInstance,
    electorate: &'r Electorate,
    /// The live replicas that have not been asked yet, nearest first.
    unasked: &'r [HostId],
    /// The base time of the round: all of its writes get later timestamps.
    before: u64,
    promises: Vec<ReplicaPromise>,
    /// The highest ballot with which a replica has rejected the prepare.
    preempted_by: Option<Ballot>,
    /// The first error of a replica that was reached.
    unreadable: Option<String>,
    /// Whether a call has broken or timed out.
    has_lost_call: bool,
}

impl<'r> PreparePhase<'r> {
    /// Starts the phase with the leader's own promise. Also returns the replicas to ask first, a prefix of `others`.
    ///
    /// # Errors
    /// Fails if the leader's own rows are newer than `before`.
    pub fn start(
        instance: &'r PaxosInstance,
        electorate: &'r Electorate,
        others: &'r [HostId],
        own: ReplicaPromise,
        before: u64,
    ) -> Result<(Self, &'r [HostId]), RoundError> {
        let mut phase = Self {
            instance,
            electorate,
            unasked: others,
            before,
            promises: Vec::with_capacity(electorate.needed()),
            preempted_by: None,
            unreadable: None,
            has_lost_call: false,
        };
        phase.promises.push(own);
        phase.check_newest()?;
        let first = phase.take(electorate.needed().saturating_sub(1));
        Ok((phase, first))
    }

    /// Returns whether a quorum has promised.
    pub fn has_quorum(&self) -> bool {
        self.electorate
            .is_enough_to_read(|host| self.promises.iter().any(|one| one.host == host))
    }

    /// Returns whether a live replica has not been asked yet.
    pub const fn can_ask_more(&self) -> bool {
        !self.unasked.is_empty()
    }

    /// Handles an event before a quorum has promised, and returns further replicas to ask.
    pub fn on_event(&mut self, event: PrepareEvent) -> Result<&'r [HostId], RoundError> {
        match event {
            PrepareEvent::Reply(host, Reply::Promise(promise)) => {
                self.promises
                    .push(ReplicaPromise::decode(host, promise, self.instance)?);
                return Ok(&[]);
            }
            PrepareEvent::SpeculationDue => return Ok(self.take(usize::MAX)),
            PrepareEvent::Stale(host) => return Err(RoundError::Outdated(host)),
            PrepareEvent::Idle if !self.can_ask_more() => return Err(self.failure()),
            PrepareEvent::Reply(_, Reply::Preempted(ballot)) => {
                self.preempted_by = self.preempted_by.max(Some(ballot));
            }
            // The rows may be too large for one reply.
            PrepareEvent::Failure(reason, message)
                if !matches!(reason, FailureReason::NodeDown | FailureReason::Timeout) =>
            {
                self.unreadable.get_or_insert(message);
            }
            PrepareEvent::Failure(..) => self.has_lost_call = true,
            // `Idle` means here that the promises so far do not form a quorum of every replica set.
            PrepareEvent::Idle | PrepareEvent::Reply(..) | PrepareEvent::InvalidReply => {}
        }
        Ok(self.take(1))
    }

    /// Returns whether a replica has promised a higher ballot or a call was lost, so that a new round could do better.
    pub const fn has_setback(&self) -> bool {
        self.preempted_by.is_some() || self.has_lost_call
    }

    /// Returns whether the promises determine the status of each of the round's requests. A restarted replica has
    /// forgotten outcomes that other replicas may still know.
    pub fn remembers(&self, ids: &[RequestId]) -> bool {
        let since = self.promises.iter().map(|one| one.remembers_since).max();
        ids.iter().enumerate().all(|(index, id)| {
            since.is_none_or(|since| since < id.micros)
                || Promises(&self.promises).status(index, *id, self.electorate)
                    != RequestStatus::Forgotten
        })
    }

    /// Returns the further replicas to ask if the quorum has forgotten an outcome, or `None` if the phase is complete.
    pub fn start_recall(&mut self, ids: &[RequestId]) -> Option<&'r [HostId]> {
        (!self.remembers(ids)).then(|| self.take(usize::MAX))
    }

    /// Handles an event after [`Self::start_recall`]. The round has its quorum, so only promises matter.
    pub fn on_recall_event(&mut self, event: PrepareEvent) -> Result<(), RoundError> {
        if let PrepareEvent::Reply(host, Reply::Promise(promise)) = event {
            self.promises
                .push(ReplicaPromise::decode(host, promise, self.instance)?);
        }
        Ok(())
    }

    /// Returns the promises, starting with the leader's.
    ///
    /// # Errors
    /// Fails if a replica has rows that are newer than the round's writes.
    pub fn finish(self) -> Result<Vec<ReplicaPromise>, RoundError> {
        self.check_newest()?;
        Ok(self.promises)
    }

    /// Removes up to `count` replicas from those that have not been asked, and returns them.
    fn take(&mut self, count: usize) -> &'r [HostId] {
        let (taken, rest) = self.unasked.split_at(count.min(self.unasked.len()));
        self.unasked = rest;
        taken
    }

    /// Returns the reason why the replicas, which have all been asked, gave no quorum.
    fn failure(&mut self) -> RoundError {
        match (self.preempted_by, self.unreadable.take()) {
            (Some(ballot), _) => RoundError::Preempted(ballot),
            (None, Some(why)) if why == OVER_BUDGET => RoundError::OverLimit(why),
            (None, Some(why)) => RoundError::Unreadable(why),
            (None, None) => RoundError::Failed(
                "a majority of the replicas did not promise the Paxos ballot".to_owned(),
            ),
        }
    }

    /// Checks that every timestamp that was read is older than the round's writes and its ballot.
    fn check_newest(&self) -> Result<(), RoundError> {
        let newest = u64::try_from(Promises(&self.promises).newest()?).unwrap_or(0);
        if newest <= self.before {
            Ok(())
        } else if newest > MICROS_MAX {
            Err(RoundError::EndOfTime)
        } else {
            Err(RoundError::Newer(newest))
        }
    }
}

/// Merges the replicas' replies to each command. Also returns the data that each replica lacks, which it must store
/// before any result is returned.
pub fn merge_reads(
    table: TableId,
    epoch: Epoch,
    commands: &[ReadCommand],
    promises: &[ReplicaPromise],
) -> Result<(Vec<MergedRead>, BTreeMap<HostId, Mutation>), RoundError> {
    let mut merged = Vec::with_capacity(commands.len());
    let mut repairs: BTreeMap<HostId, Mutation> = BTreeMap::new();
    for (index, command) in commands.iter().enumerate() {
        let mut replies: Vec<_> = promises
            .iter()
            .filter_map(|one| one.rows.get(index))
            .collect();
        let count = replies.len();
        // Replicas usually agree, and one reply then stands for all.
        if replies
            .iter()
            .skip(1)
            .all(|reply| Some(reply) == replies.first())
        {
            replies.truncate(1);
        }
        let mut read = merge_replies(command, &replies.into_iter().cloned().collect::<Vec<_>>())?;
        if let [repair] = &read.repairs[..] {
            read.repairs = vec![repair.clone(); count];
        }
        for (promised, lacking) in promises.iter().zip(&read.repairs) {
            for (key, entries) in lacking {
                let repair = Mutation {
                    table,
                    epoch,
                    key: key.clone(),
                    entries: entries.clone(),
                };
                let all = match repairs.remove(&promised.host) {
                    Some(known) => known.merge(repair),
                    None => repair,
                };
                repairs.insert(promised.host, all);
            }
        }
        merged.push(read);
    }
    Ok((merged, repairs))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{accepted, ballot, host, id, instance, promised, voters};
    use quorate_data::paxos_state::Promise;

    /// Runs a test on a phase that replica 1 has started, and on the replicas that it asks first.
    fn with_phase(electorate: &Electorate, test: impl FnOnce(PreparePhase<'_>, &[HostId])) {
        let (instance, others) = (
            instance(),
            Vec::from_iter(electorate.members()).split_off(1),
        );
        let (phase, first) =
            PreparePhase::start(&instance, electorate, &others, promised(1, None), 100).unwrap();
        test(phase, first);
    }

    fn promise(number: u128, remembers_since: u64) -> PrepareEvent {
        let promise = Promise {
            paxos_state: None,
            last: Vec::new(),
            rows: Vec::new(),
            outcomes: vec![None],
            remembers_since,
        };
        PrepareEvent::Reply(host(number), Reply::Promise(promise))
    }

    fn failure(reason: FailureReason) -> PrepareEvent {
        PrepareEvent::Failure(reason, "failed".to_owned())
    }

    #[test]
    fn nearest_quorum_is_asked_first_and_the_rest_speculatively() {
        with_phase(&voters(5).electorate, |mut phase, first| {
            assert_eq!(first, [2, 3].map(host));
            assert_eq!(phase.on_event(promise(2, 0)).unwrap(), []);
            assert!(!phase.has_quorum());
            assert_eq!(
                phase.on_event(PrepareEvent::SpeculationDue).unwrap(),
                [4, 5].map(host)
            );
            phase.on_event(promise(5, 0)).unwrap();
            assert!(phase.has_quorum());
            assert_eq!(phase.start_recall(&[id(50)]), None);
        });
    }

    #[test]
    fn preemption_is_reported_before_read_failures_and_timeouts() {
        let error_after = |first, second, expected: fn(&RoundError) -> bool| {
            with_phase(&voters(3).electorate, |mut phase, _| {
                assert_eq!(phase.on_event(first).unwrap(), [host(3)]);
                assert_eq!(phase.on_event(second).unwrap(), []);
                assert!(expected(&phase.on_event(PrepareEvent::Idle).unwrap_err()));
            });
        };
        let rejection = PrepareEvent::Reply(host(3), Reply::Preempted(ballot(500, 2)));
        let (unknown, timeout) = (FailureReason::Unknown, FailureReason::Timeout);
        error_after(failure(unknown), rejection, |error| {
            *error == RoundError::Preempted(ballot(500, 2))
        });
        error_after(failure(unknown), failure(timeout), |error| {
            matches!(error, RoundError::Unreadable(_))
        });
        error_after(failure(timeout), failure(timeout), |error| {
            matches!(error, RoundError::Failed(_))
        });
    }

    #[test]
    fn more_replicas_are_asked_until_pending_replicas_have_a_quorum() {
        let electorate = voters(3).electorate.and([1, 3, 4].map(host));
        with_phase(&electorate, |mut phase, first| {
            assert_eq!(first, [host(2)]);
            phase.on_event(promise(2, 0)).unwrap();
            assert!(!phase.has_quorum());
            assert_eq!(phase.on_event(PrepareEvent::Idle).unwrap(), [host(3)]);
            assert_eq!(
                phase.on_event(PrepareEvent::Stale(host(3))),
                Err(RoundError::Outdated(host(3)))
            );
        });
    }

    #[test]
    fn forgotten_outcome_is_sought_on_the_remaining_replicas() {
        with_phase(&voters(3).electorate, |mut phase, _| {
            phase.on_event(promise(2, 60)).unwrap();
            assert_eq!(phase.start_recall(&[id(50)]).unwrap(), [host(3)]);
            phase.on_recall_event(PrepareEvent::Stale(host(3))).unwrap();
            assert!(!phase.remembers(&[id(50)]));
            phase.on_recall_event(promise(3, 0)).unwrap();
            assert!(phase.remembers(&[id(50)]));
            assert_eq!(phase.finish().unwrap().len(), 3);
        });
    }

    #[test]
    fn newer_local_state_fails_the_round_before_any_message() {
        let (instance, electorate) = (instance(), voters(3).electorate);
        let error = |micros| {
            let own = promised(1, Some(accepted(micros, true, 1)));
            PreparePhase::start(&instance, &electorate, &[], own, 100).err()
        };
        assert_eq!(error(100), None);
        assert_eq!(error(101), Some(RoundError::Newer(101)));
        assert_eq!(error(MICROS_MAX + 1), Some(RoundError::EndOfTime));
    }

    #[test]
    fn speculation_delay_follows_the_shortest_timeout() {
        let delay = |secs| {
            speculation_delay(
                Duration::from_secs(10),
                [Duration::from_secs(secs)].into_iter(),
            )
        };
        assert_eq!(
            [1, 5, 50].map(|secs| delay(secs).as_millis()),
            [20, 50, 100]
        );
    }
}
