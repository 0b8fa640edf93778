//! The state of one request on its leader, from its arrival to its answer.
//!
//! ```text
//!   Queued ──▶ Proposed ──▶ Decided ──▶ Over      an answer ends the request at any stage
//! ```
//!
//! The stage determines which answers are truthful. Once a replica may have accepted the request, its client must
//! not be told that nothing was written (**CD2**).

use crate::evaluate::{Candidate, RoundReply};
use crate::{ReplicaPromise, replica_count};
use quorate_data::paxos_state::{Answer, LeaderRequest, RoundReport, StepResult};
use quorate_types::{Ballot, HostId, Monotonic, RequestError};
use std::time::Duration;

/// The maximum number of restarts of a read that was cut short, and so would not be one snapshot.
const CUTS_MAX: u32 = 8;
/// How long the leader keeps trying to decide a proposed request after its client was told that the outcome
/// is unknown.
const AFTERWARDS: Duration = Duration::from_secs(10);

/// The steps of a round that proposes nothing: prepare and evaluate.
pub const STEPS_BEFORE_PROPOSAL: usize = 2;
/// The steps of a round that commits: C4 to C8.
const STEPS_MAX: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No replica has accepted the request.
    Queued,
    /// A replica may have accepted it.
    Proposed,
    /// A majority has accepted it.
    Decided,
    /// The request is finished.
    Over,
}

/// The state machine of a request. A method that returns an [`Answer`] ends the request, and the caller must send
/// that answer.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts about one request"
)]
pub struct RequestState {
    stage: Stage,
    was_sent: bool,
    /// Whether a round of this leader has proposed the request, whatever its stage is now.
    has_proposal: bool,
    may_redirect: bool,
    begun: Monotonic,
    until: Monotonic,
    /// The progress to report to the client.
    report: RoundReport,
    /// The reason why the request can never be applied, once known.
    rejection: Option<String>,
    /// The number of times that the read was cut short.
    cuts: u32,
    /// Whether an LWT with only static conditions must read the partition's first row for its result.
    needs_first_row: bool,
    /// The result of a step whose proposal was chosen.
    result: Option<Box<StepResult>>,
    /// Whether the request has found the partition locked, and must return to the queue.
    is_blocked: bool,
    /// Whether it has waited for a lock at any time.
    has_waited: bool,
}

impl RequestState {
    /// Returns the state of a request that arrives at `now`.
    pub fn new(request: &LeaderRequest, now: Monotonic) -> Self {
        Self {
            stage: Stage::Queued,
            was_sent: request.was_sent,
            has_proposal: false,
            may_redirect: request.may_redirect,
            begun: now,
            until: now.after(Duration::from_micros(request.timeout_micros)),
            report: RoundReport::default(),
            rejection: None,
            cuts: 0,
            needs_first_row: false,
            result: None,
            is_blocked: false,
            has_waited: false,
        }
    }

    /// Returns whether the request still needs a round. `has_caller` is whether its coordinator still waits.
    pub fn is_open(&mut self, now: Monotonic, has_caller: bool) -> bool {
        match self.stage {
            Stage::Queued => {
                if !has_caller {
                    // The coordinator has gone, and will try another leader.
                    self.stage = Stage::Over;
                }
                has_caller
            }
            Stage::Proposed => now < self.until.after(AFTERWARDS),
            Stage::Decided | Stage::Over => false,
        }
    }

    /// Marks the request as proposed. Returns `false` if its client was already told that it will not be applied.
    pub fn propose(&mut self) -> bool {
        if self.stage == Stage::Over {
            return false;
        }
        self.stage = Stage::Proposed;
        self.has_proposal = true;
        true
    }

    fn was_proposed(&self) -> bool {
        self.stage == Stage::Proposed
    }

    /// Returns the inputs for the request's evaluation. `reads` are the indexes of its reads in the round.
    pub fn candidate<'r>(&self, request: &'r LeaderRequest, reads: &'r [usize]) -> Candidate<'r> {
        Candidate {
            request,
            reads,
            was_proposed: self.was_proposed(),
            rejection: self.rejection.clone(),
            may_restart: self.cuts < CUTS_MAX,
        }
    }

    /// Records that the request can never be applied. The next round rejects it permanently.
    pub fn forbid(&mut self, reason: String) {
        self.rejection = Some(reason);
    }

    /// Counts a restart of a read that was cut short.
    pub const fn on_restart(&mut self) {
        self.cuts += 1;
    }

    /// Records that the result of an LWT needs the partition's first row, which the next round reads.
    pub const fn on_first_row_needed(&mut self) {
        self.needs_first_row = true;
    }

    /// Returns whether [`Self::on_first_row_needed`] was called.
    pub const fn needs_first_row(&self) -> bool {
        self.needs_first_row
    }

    /// Records that the request must wait for a lock.
    pub const fn on_blocked(&mut self) {
        self.is_blocked = true;
        self.has_waited = true;
    }

    /// Records that the request stays in the queue because of a lock.
    pub const fn on_waiting(&mut self) {
        self.has_waited = true;
    }

    /// Returns whether [`Self::on_blocked`] was called since the last call.
    pub fn take_blocked(&mut self) -> bool {
        std::mem::take(&mut self.is_blocked)
    }

    /// Counts a round that another proposer has preempted.
    pub const fn on_contention(&mut self) {
        self.report.contentions += 1;
    }

    /// Records a completed prepare phase, and discards the step times of earlier rounds.
    pub fn on_prepared(&mut self, ballot: Ballot, promises: &[ReplicaPromise], needed: u32) {
        self.report.ballot = Some(ballot);
        self.report.steps.clear();
        self.report.steps.reserve(STEPS_MAX);
        self.report.round_trips += u32::from(promises.len() > 1);
        self.report.hosts.clear();
        self.report
            .hosts
            .extend(promises.iter().map(|one| one.host));
        self.report.received = replica_count(promises.len());
        self.report.block_for = needed;
    }

    /// Records the start of a continuation, which begins with step C7.
    pub fn on_continued(&mut self, ballot: Ballot, now: Monotonic) {
        self.on_prepared(ballot, &[], 0);
        self.report.round_trips += 1;
        for _ in 0..=STEPS_BEFORE_PROPOSAL {
            self.on_step_done(now);
        }
    }

    /// Records the time at which a step finished.
    pub fn on_step_done(&mut self, now: Monotonic) {
        let micros = now.since(self.begun).as_micros();
        self.report
            .steps
            .push(u64::try_from(micros).unwrap_or(u64::MAX));
    }

    /// Records that the leader has accepted the proposal and waits for the votes of `voters` replicas.
    pub fn on_vote_started(&mut self, leader: HostId, voters: usize) {
        self.report.round_trips += u32::from(voters > 0);
        self.report.received = 1;
        self.report.hosts.clear();
        self.report.hosts.push(leader);
    }

    /// Records a replica's vote for the proposal.
    pub fn on_accepted(&mut self, host: HostId) {
        self.report.received += 1;
        self.report.hosts.push(host);
    }

    /// Records that the round's proposal was chosen. `reply` is the result of the request's evaluation.
    pub fn on_chosen(&mut self, reply: &RoundReply) {
        match reply {
            RoundReply::Applied => self.stage = Stage::Decided,
            RoundReply::Step(result) if result.is_proposed() => {
                self.stage = Stage::Decided;
                self.result = Some(result.clone());
            }
            _ => {}
        }
    }

    /// Ends the request with an answer that may include its progress.
    pub fn finish(&mut self, answer: impl FnOnce(RoundReport) -> Answer) -> Answer {
        let answer = answer(std::mem::take(&mut self.report));
        debug_assert!(
            matches!(self.stage, Stage::Queued | Stage::Over)
                || !matches!(
                    answer,
                    Answer::NotApplied(_)
                        | Answer::Unavailable { .. }
                        | Answer::Overloaded
                        | Answer::NotLeader(_)
                ),
            "CD2: {answer:?} denies a request at stage {:?}",
            self.stage
        );
        self.stage = Stage::Over;
        answer
    }

    fn finish_step(&mut self, result: Box<StepResult>) -> Answer {
        let lock_wait = match self.report.steps.first() {
            Some(prepared_after) if self.has_waited => *prepared_after,
            _ => 0,
        };
        self.finish(|report| Answer::Step(result, report, lock_wait))
    }

    /// Ends the request with the reply of a successful round, unless it needs another round.
    pub fn on_round_done(&mut self, reply: RoundReply) -> Option<Answer> {
        match reply {
            RoundReply::Applied => Some(self.finish(Answer::Applied)),
            RoundReply::Rows(rows) => Some(self.finish(|report| Answer::Rows(rows, report))),
            RoundReply::Step(result) => Some(self.finish_step(result)),
            RoundReply::Invalid(message) => Some(self.finish(|_| Answer::Invalid(message))),
            RoundReply::Failed(error) => Some(self.finish(|report| answer_to(&error, report))),
            RoundReply::Deferred => None,
        }
    }

    /// Ends a write that an earlier round has applied, and that `holders` are known to have. If they do not satisfy
    /// its consistency level, `shortfall` is the number of replicas that count and the number required.
    ///
    /// The level binds only if this leader has proposed the write. Otherwise the request may be a client's retry,
    /// whose coordinator brings the write to its level. The table's policy always binds.
    pub fn on_applied_earlier(
        &mut self,
        holders: Vec<HostId>,
        shortfall: Option<(u32, u32)>,
        is_policy_met: bool,
    ) -> Answer {
        // The round may have gone on to propose the changes of other requests.
        self.report.steps.truncate(STEPS_BEFORE_PROPOSAL);
        self.report.received = replica_count(holders.len());
        self.report.hosts = holders;
        match shortfall.filter(|_| self.has_proposal) {
            Some(numbers) => {
                (self.report.received, self.report.block_for) = numbers;
                self.finish(Answer::AppliedLate)
            }
            None if is_policy_met => self.finish(Answer::Applied),
            None => self.finish(Answer::AppliedLate),
        }
    }

    /// Ends an applied request after its commit. `holders` have the write, and `is_level_met` is whether they
    /// satisfy its consistency level, which requires `block_for` replicas.
    ///
    /// A report includes step C8 only if its coordinator may derive guarantees from the holders. `now` is `None` if
    /// it may not, because it planned the request for another layout, or because an earlier round has written the rows.
    pub fn on_committed(
        &mut self,
        now: Option<Monotonic>,
        holders: &[HostId],
        block_for: u32,
        is_level_met: bool,
    ) -> Answer {
        if let Some(now) = now {
            self.on_step_done(now);
        }
        // An acceptor that has not applied the change does not return it to reads.
        holders.clone_into(&mut self.report.hosts);
        self.report.received = replica_count(self.report.hosts.len());
        self.report.block_for = block_for;
        match self.result.take() {
            _ if !is_level_met => self.finish(Answer::AppliedLate),
            Some(result) => self.finish_step(result),
            None => self.finish(Answer::Applied),
        }
    }

    /// Rejects the request, or reports an unknown outcome if it may have been accepted.
    pub fn refuse(&mut self, answer: Answer) -> Answer {
        // Another leader may have accepted the request while it was still valid.
        if self.was_proposed() || self.was_sent && matches!(answer, Answer::Invalid(_)) {
            self.finish(Answer::Unknown)
        } else {
            self.finish(|_| answer)
        }
    }

    /// Handles a request for which the next round has no room. After three quarters of its timeout it is refused, so
    /// that later rounds serve requests that can still finish. Waiting for a lock is no sign of overload.
    pub fn on_left_behind(&mut self, now: Monotonic) -> Option<Answer> {
        let is_late = now.since(self.begun) >= self.until.since(self.begun) / 4 * 3;
        let is_untouched = self.stage == Stage::Queued && !self.has_proposal && !self.has_waited;
        (is_late && is_untouched).then(|| self.finish(|_| Answer::Overloaded))
    }

    /// Rejects the request unless it may have been accepted, in which case later rounds try to decide it.
    pub fn refuse_unless_proposed(&mut self, answer: Answer) -> Option<Answer> {
        (!self.was_proposed()).then(|| self.finish(|_| answer))
    }

    /// Handles a request whose statements cannot be bound.
    pub fn on_bind_failed(&mut self, error: &RequestError) -> Answer {
        if self.was_sent {
            // Another leader may have accepted the request.
            return self.finish(Answer::Unknown);
        }
        self.refuse(answer_to(error, RoundReport::default()))
    }

    /// Handles a write whose commit cannot be planned at its consistency level.
    pub fn on_commit_impossible(&mut self, error: &RequestError) -> Option<Answer> {
        match *error {
            RequestError::Unavailable {
                level,
                required,
                alive,
                ..
            } => self.refuse_unless_proposed(Answer::Unavailable {
                level,
                required,
                alive,
            }),
            _ => Some(self.refuse(Answer::Invalid(error.to_string()))),
        }
    }

    /// Redirects the request to another leader, if it may move and is not yet proposed.
    pub fn hand_over(&mut self, leader: HostId) -> Option<Answer> {
        if !self.may_redirect {
            return None;
        }
        self.refuse_unless_proposed(Answer::NotLeader(leader))
    }

    /// Returns the request to its coordinator, if it may move, because this leader cannot write to its disk.
    pub fn on_leader_unwritable(&mut self) -> Option<Answer> {
        let why = "the partition's LWT leader cannot write to its disk";
        self.may_redirect
            .then(|| self.refuse(Answer::Failed(why.to_owned())))
    }

    /// Returns the answer for a request that has timed out, or `None` if it has been answered. Unlike the other
    /// answers, this one does not end a request that may have been accepted.
    pub fn on_timeout(&mut self) -> Option<Answer> {
        let report = self.report.clone();
        match self.stage {
            Stage::Queued => {
                self.stage = Stage::Over; // CD2
                Some(if self.has_waited {
                    Answer::LockTimeout
                } else {
                    Answer::NotApplied(report)
                })
            }
            Stage::Proposed => Some(Answer::Unknown(report)),
            Stage::Decided => Some(Answer::AppliedLate(report)),
            Stage::Over => None,
        }
    }
}

/// Returns the answer to a failed evaluation. A timeout or an overload must stay one, because a retry may succeed.
fn answer_to(error: &RequestError, report: RoundReport) -> Answer {
    match error {
        RequestError::WriteTimeout { .. } => Answer::NotApplied(report),
        RequestError::Overloaded(_) => Answer::Overloaded,
        _ => Answer::Invalid(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ballot, host, promised, serial_read, write};

    fn queued() -> RequestState {
        RequestState::new(&write(1), Monotonic(0))
    }

    fn proposed() -> RequestState {
        let mut state = queued();
        assert!(state.propose());
        state
    }

    #[test]
    fn only_a_late_request_that_has_done_nothing_is_refused_for_overload() {
        let (early, late) = (Monotonic(700_000), Monotonic(800_000));
        let mut state = queued();
        assert_eq!(state.on_left_behind(early), None);
        assert_eq!(state.on_left_behind(late), Some(Answer::Overloaded));
        assert!(!state.propose(), "CD2");
        assert_eq!(proposed().on_left_behind(late), None);
        let mut waiter = queued();
        waiter.on_waiting();
        assert_eq!(waiter.on_left_behind(late), None);
    }

    #[test]
    fn request_that_timed_out_in_the_queue_is_never_proposed() {
        let mut state = queued();
        assert!(matches!(state.on_timeout(), Some(Answer::NotApplied(_))));
        assert!(!state.propose(), "CD2");
        assert_eq!(state.on_timeout(), None);
    }

    #[test]
    fn timeout_behind_a_lock_names_that_cause() {
        let mut state = queued();
        state.on_waiting();
        assert_eq!(state.on_timeout(), Some(Answer::LockTimeout));
        assert!(!state.propose(), "CD2");
    }

    #[test]
    fn proposed_request_is_pursued_for_a_while_without_its_caller() {
        assert!(!queued().is_open(Monotonic(0), false));
        let mut state = proposed();
        assert!(matches!(state.on_timeout(), Some(Answer::Unknown(_))));
        let end = state.until.after(AFTERWARDS);
        assert!(state.is_open(Monotonic(end.0 - 1), false));
        assert!(!state.is_open(end, false));
        state.on_chosen(&RoundReply::Applied);
        assert!(matches!(state.on_timeout(), Some(Answer::AppliedLate(_))));
    }

    #[test]
    fn overloaded_evaluation_is_not_reported_as_invalid() {
        let error = RequestError::Overloaded("no memory".to_owned());
        assert_eq!(queued().on_bind_failed(&error), Answer::Overloaded);
        assert!(
            matches!(proposed().on_bind_failed(&error), Answer::Unknown(_)),
            "CD2"
        );
        assert_eq!(
            queued().on_round_done(RoundReply::Failed(Box::new(error))),
            Some(Answer::Overloaded)
        );
    }

    #[test]
    fn request_that_may_be_accepted_is_neither_rejected_nor_redirected() {
        let invalid = || Answer::Invalid("dropped".to_owned());
        assert_eq!(queued().refuse(invalid()), invalid());
        assert!(
            matches!(proposed().refuse(invalid()), Answer::Unknown(_)),
            "CD2"
        );
        let mut resent = RequestState {
            was_sent: true,
            ..queued()
        };
        assert!(
            matches!(resent.refuse(invalid()), Answer::Unknown(_)),
            "CD2"
        );
        assert_eq!(
            queued().hand_over(host(2)),
            Some(Answer::NotLeader(host(2)))
        );
        assert_eq!(proposed().hand_over(host(2)), None);
        assert_eq!(
            RequestState {
                may_redirect: false,
                ..queued()
            }
            .hand_over(host(2)),
            None
        );
    }

    #[test]
    fn read_is_restarted_a_limited_number_of_times() {
        let (request, mut state) = (serial_read(1), queued());
        for _ in 0..CUTS_MAX {
            assert!(state.candidate(&request, &[]).may_restart);
            state.on_restart();
        }
        assert!(!state.candidate(&request, &[]).may_restart);
    }

    #[test]
    fn commit_does_not_report_acceptors_as_holders() {
        let mut state = proposed();
        state.on_vote_started(host(1), 2);
        state.on_accepted(host(2));
        let Answer::Applied(report) = state.on_committed(None, &[host(2)], 1, true) else {
            panic!("the consistency level is met")
        };
        assert_eq!((report.hosts, report.steps.len()), (vec![host(2)], 0));
    }

    #[test]
    fn commit_below_the_consistency_level_counts_each_replica_once() {
        let mut state = proposed();
        state.on_prepared(ballot(9, 1), &[promised(1, None), promised(3, None)], 2);
        state.on_vote_started(host(1), 2);
        state.on_accepted(host(2));
        let Answer::AppliedLate(report) =
            state.on_committed(Some(Monotonic(5)), &[1, 2].map(host), 3, false)
        else {
            panic!("the consistency level is not met")
        };
        assert_eq!(
            (report.round_trips, report.received, report.block_for),
            (2, 2, 3)
        );
        assert_eq!(
            (report.hosts, report.steps),
            (vec![host(1), host(2)], vec![5])
        );
    }
}
