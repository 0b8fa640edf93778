//! Runs one transaction for a client, in as many attempts as it needs.
//!
//! A read-only transaction first reads all its partitions twice without locks: equal versions prove a snapshot.
//!
//! An attempt waits for a lock only while it holds none of a later partition (**TC5**). It waits at the partitions that
//! earlier attempts have found contended, and tries the locks between them at once, without waiting. Locking a hundred
//! partitions one by one would hold the first for hundreds of round trips, so that is the last resort.

use crate::call::{Attempt, Call, Failure, Replies, Reply, has_finished, resolved_record};
use bytes::Bytes;
use quorate_data::field::Trailing;
use quorate_data::paxos_state::{
    ATTEMPT_AGE_MAX_MICROS, Commit, Lock, PaxosInstance, Reads, Record, RequestId, Stamping, Step,
    StepResult, TransactionState,
};
use quorate_data::read::ExpiryWindow;
use quorate_types::{Epoch, HostId, NowInSeconds, ProtocolBug};

/// The number of attempts after which a transaction waits for every lock, and so can no longer find one busy.
const OPTIMISTIC_ATTEMPTS: u32 = 4;
/// How far a leader's clock may be ahead of the coordinator's and still determine which values have expired.
const LEADER_LEAD_MAX_SECS: u32 = 10;

/// A partition of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Member {
    /// The partition.
    pub instance: PaxosInstance,
    /// Its reads.
    pub reads: Reads,
    /// Encoded read commands for the ranges that the transaction may delete.
    pub deletions: Vec<Bytes>,
    /// Whether the transaction may write it.
    pub is_written: bool,
}

/// The result of a transaction. `E` is the type of the errors for the client.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Outcome<E> {
    /// The transaction was evaluated on these rows of each partition, and all its writes are applied.
    Evaluated {
        /// The encoded replies to the commands of each member.
        rows: Vec<Vec<Bytes>>,
        /// Whether it has written anything.
        has_written: bool,
    },
    /// The transaction is applied, but the rows that it read were lost with a reply.
    Applied {
        /// Whether the leader of each written partition has acknowledged its write, as it would an LWT. Otherwise a
        /// resolver may have completed the transaction, and its writes are only known to be on majorities.
        is_confirmed: bool,
    },
    /// The transaction has committed, but some of its writes have not reached their consistency level yet.
    AppliedLate(E),
    /// Nothing was written, and nothing will be.
    Failed(E),
    /// The transaction may have committed.
    Unknown(E),
}

/// The next task for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action<E> {
    /// Call [`Coordinator::begin`] or [`Coordinator::give_up`].
    Begin,
    /// Send these steps together, and call [`Coordinator::on_replies`].
    Call(Vec<Call>),
    /// Answer the client, and send the `cleanup` steps together. Their replies do not matter, because a resolver
    /// removes whatever they leave.
    Answer {
        /// The result.
        outcome: Outcome<E>,
        /// The remaining steps.
        cleanup: Vec<Call>,
    },
}

/// The state machine of a transaction on its coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Coordinator<E> {
    host: HostId,
    /// In the order of locking (**TC5**). The last is the primary.
    members: Vec<Member>,
    /// The statements, unless the transaction only reads.
    commit: Option<Commit>,
    /// The time at which TTLs are evaluated, unless it is fixed.
    time: Option<NowInSeconds>,
    /// The time of the leader that has refused the last attempt because a value had expired.
    leader_time: Option<NowInSeconds>,
    attempts: u32,
    /// The last attempt in which a read-only transaction takes no locks.
    last_lock_free: u32,
    /// Whether an earlier Commit of this request may have been applied (**TC3**).
    has_doubt: bool,
    /// For each member, whether an attempt has found it locked or changed.
    contended: Vec<bool>,
    attempt: Attempt,
    /// The rows of the secondaries that this attempt has locked.
    locked_rows: Vec<Vec<Bytes>>,
    /// The ballots of those locks, or `None` if all partitions must get the timestamp of the Commit.
    lock_ballots: Option<Vec<u64>>,
    /// The secondaries whose lock this attempt may hold.
    locked: Vec<PaxosInstance>,
    phase: Phase<E>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Phase<E> {
    Idle,
    /// The first read of every partition.
    Scan,
    /// The second read, with the replies to the first.
    Validate(Vec<Reply>),
    Lock,
    /// The step at the primary.
    Decide,
    /// The Commit has failed in this way, and may have left a record.
    Resolve(Failure<E>),
    Finish(Record, Outcome<E>),
    /// Releasing the locks before the next attempt, which would otherwise wait for them.
    Release,
    Answer(Outcome<E>, Vec<Call>),
}

impl<E: Clone> Coordinator<E> {
    /// Returns the coordinator of a transaction on the node `host`, or `None` if there are no `members`. `commit` has
    /// the statements of a transaction that may write. `was_sent` says that the client may have sent it before.
    pub fn new(
        host: HostId,
        members: Vec<Member>,
        commit: Option<Commit>,
        was_sent: bool,
    ) -> Option<Self> {
        Some(Self {
            host,
            attempt: Attempt {
                id: TransactionState::NEW.abort_bound,
                primary: members.last()?.instance.clone(),
                epoch: Epoch::NONE,
                after: 0,
                horizon: u64::MAX,
            },
            contended: vec![false; members.len()],
            members,
            has_doubt: was_sent && commit.is_some(),
            commit,
            time: None,
            leader_time: None,
            attempts: 0,
            last_lock_free: 1,
            locked_rows: Vec::new(),
            lock_ballots: None,
            locked: Vec::new(),
            phase: Phase::Idle,
        })
    }

    /// Returns the partitions, of which the last is the primary.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the number of attempts that have begun.
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Returns whether an earlier Commit of the request may have been applied.
    pub const fn has_doubt(&self) -> bool {
        self.has_doubt
    }

    /// Returns whether the current attempt reads without locks.
    pub const fn is_lock_free(&self) -> bool {
        self.commit.is_none() && (self.attempts <= self.last_lock_free || self.members.len() == 1)
    }

    /// Sets the time for which the reads were built, and lets it advance with the clock. `None` keeps it fixed.
    #[must_use]
    pub fn with_time(self, time: Option<NowInSeconds>) -> Self {
        Self { time, ..self }
    }

    /// Returns the time at which the last attempt has evaluated TTLs, unless it is fixed.
    pub const fn time(&self) -> Option<NowInSeconds> {
        self.time
    }

    /// Advances that time between two attempts (**TC6**).
    pub fn advance_time(&mut self, now: NowInSeconds) {
        let now = time_of_retry(now, self.leader_time.take());
        if self.time.is_some_and(|time| time.0 < now.0) {
            self.time = Some(now);
            if let Some(commit) = &mut self.commit {
                commit.now = now;
            }
            for member in &mut self.members {
                member.reads.set_time(now);
            }
        }
    }

    /// Repeats a read-only attempt if values that have expired meanwhile change its result (**TC6**), as `is_changed`
    /// determines from the rows. Call it after [`Self::on_replies`]. The primary's leader makes this check for a
    /// transaction that may write.
    pub fn check_expiry(
        &mut self,
        now: NowInSeconds,
        is_changed: impl FnOnce(&[Vec<Bytes>], ExpiryWindow) -> bool,
    ) {
        if let (None, Some(time)) = (&self.commit, self.time)
            && time.0 < now.0
            && let Phase::Answer(Outcome::Evaluated { rows, .. }, _) = &self.phase
            && is_changed(rows, (time, now))
        {
            // Locks do not prevent expiry.
            self.last_lock_free += u32::from(self.is_lock_free());
            self.phase = self.retry();
        }
    }

    /// Begins an attempt. Its ID must be new, and should be later than those of all earlier attempts. `horizon` is the
    /// time after which a ballot is far in the future, if the format level lets such partitions take part (**TC7**).
    pub fn begin(&mut self, id: RequestId, epoch: Epoch, horizon: Option<u64>) {
        debug_assert!(
            self.attempts == 0 || id != self.attempt.id,
            "TC1: {id:?} would send a second Commit"
        );
        debug_assert!(
            matches!(self.phase, Phase::Idle),
            "TC2: {id:?} begins before {:?} has ended",
            self.attempt.id
        );
        self.attempts += 1;
        self.attempt = Attempt {
            id,
            epoch,
            after: 0,
            horizon: horizon.unwrap_or(u64::MAX),
            primary: self.attempt.primary.clone(),
        };
        self.lock_ballots = horizon.map(|_| Vec::new());
        self.locked_rows.clear();
        self.locked.clear();
        self.phase = match self.members.len() {
            1 => Phase::Decide,
            _ if self.is_lock_free() => Phase::Scan,
            _ => Phase::Lock,
        };
    }

    /// Ends the transaction between two attempts.
    pub fn give_up(&mut self, error: E) {
        debug_assert!(
            matches!(self.phase, Phase::Idle),
            "TC2: {:?} is given up before it has ended",
            self.attempt.id
        );
        self.locked.clear();
        self.phase = self.fail(error);
    }

    /// Replaces the unknown outcome of a single partition by another attempt if `is_worthwhile`. That attempt settles it
    /// as a client's retry would (**TC3**). Call it after [`Self::on_replies`].
    pub fn retry_unknown(&mut self, is_worthwhile: impl FnOnce() -> bool) {
        if self.members.len() == 1
            && matches!(self.phase, Phase::Answer(Outcome::Unknown(_), _))
            && is_worthwhile()
        {
            self.has_doubt = true;
            self.phase = Phase::Idle;
        }
    }

    /// Returns the next task.
    pub fn action(&self) -> Action<E> {
        let attempt = &self.attempt;
        Action::Call(match &self.phase {
            Phase::Idle => return Action::Begin,
            Phase::Answer(outcome, cleanup) => {
                return Action::Answer {
                    outcome: outcome.clone(),
                    cleanup: cleanup.clone(),
                };
            }
            Phase::Scan => self.read_all(|member| member.reads.clone()),
            Phase::Validate(_) => self.read_all(|_| Reads::default()),
            Phase::Lock => self
                .next_to_lock()
                .iter()
                .map(|member| self.lock(member))
                .collect(),
            Phase::Decide => vec![self.decide()],
            Phase::Resolve(_) => vec![attempt.resolve()],
            Phase::Finish(record, _) => attempt.finish(Some(record), &self.locked),
            Phase::Release => attempt.finish(None, &self.locked),
        })
    }

    /// Takes the replies to the steps of [`Action::Call`].
    pub fn on_replies(&mut self, mut replies: Replies<E>) {
        self.attempt.note_ballots(&replies);
        self.phase = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Scan => self.on_scanned(replies, None),
            Phase::Validate(first) => self.on_scanned(replies, Some(first)),
            Phase::Lock => self.on_locked(replies),
            Phase::Decide => self.on_decided(replies.pop().expect("the primary was called")),
            Phase::Resolve(failure) => {
                self.on_resolved(failure, replies.pop().expect("the primary was called"))
            }
            Phase::Finish(record, outcome) => self.on_finished(&record, outcome, replies),
            Phase::Release => Phase::Idle,
            unchanged @ (Phase::Idle | Phase::Answer(..)) => unchanged,
        };
    }

    fn secondaries(&self) -> &[Member] {
        self.members.split_last().map_or(&[], |(_, others)| others)
    }

    /// Returns the secondaries to lock together. If there is only one, its Lock waits.
    fn next_to_lock(&self) -> &[Member] {
        let first = self.locked_rows.len();
        let rest = self.secondaries().get(first..).unwrap_or_default();
        let uncontended = self
            .contended
            .iter()
            .skip(first)
            .take_while(|is_contended| !**is_contended)
            .count();
        let count = if self.attempts > OPTIMISTIC_ATTEMPTS {
            1
        } else {
            uncontended.max(1)
        };
        rest.get(..count).unwrap_or(rest)
    }

    fn note_contention(&mut self, member: usize) {
        if let Some(is_contended) = self.contended.get_mut(member) {
            *is_contended = true;
        }
    }

    fn read_all(&self, reads_of: impl Fn(&Member) -> Reads) -> Vec<Call> {
        let read = |member: &Member| {
            let step = Step::Read {
                attempt: None,
                reads: reads_of(member),
            };
            self.attempt.call(&member.instance, step)
        };
        self.members.iter().map(read).collect()
    }

    fn lock(&self, member: &Member) -> Call {
        debug_assert_eq!(
            self.locked.len(),
            self.locked_rows.len(),
            "TC5: an attempt may hold the lock of a later partition"
        );
        let step = Step::Lock {
            lock: Lock {
                attempt: self.attempt.id,
                is_write: member.is_written,
                granted: 0,
                epoch: self.attempt.epoch,
                coordinator: self.host,
                primary: self.attempt.primary.clone(),
            },
            waits: self.next_to_lock().len() == 1, // TC5
            reads: member.reads.clone(),
        };
        let mut call = self.attempt.call(&member.instance, step);
        call.request.stamping = Trailing(self.lock_ballots.as_ref().map(|_| Stamping {
            deletions: member.deletions.clone(),
            lock_ballots: Vec::new(),
        }));
        call
    }

    fn decide(&self) -> Call {
        let Attempt { after, horizon, .. } = self.attempt;
        debug_assert!(after <= horizon, "TC7: {after} is beyond {horizon}");
        debug_assert!(
            self.lock_ballots
                .iter()
                .flatten()
                .all(|ballot| *ballot <= after || *ballot > horizon),
            "TC4: the Commit follows {after}, but the locks have {:?}",
            self.lock_ballots
        );
        let attempt = (self.members.len() > 1).then_some(self.attempt.id);
        let reads = self
            .members
            .last()
            .map_or_default(|primary| primary.reads.clone());
        let step = match &self.commit {
            Some(commit) => Step::Commit(Commit {
                attempt,
                reads,
                locked_rows: self.locked_rows.clone(),
                ..commit.clone()
            }),
            None => Step::Read { attempt, reads },
        };
        let mut call = self.attempt.call(&self.attempt.primary, step);
        let mut lock_ballots = self.lock_ballots.clone();
        if ProtocolBug::StampIgnoresLocks.is_injected() {
            call.request.after = 0;
            lock_ballots
                .iter_mut()
                .flatten()
                .for_each(|ballot| *ballot = 0);
        }
        let stamping = lock_ballots.zip(self.members.last());
        call.request.stamping = Trailing(stamping.map(|(lock_ballots, primary)| Stamping {
            deletions: primary.deletions.clone(),
            lock_ballots,
        }));
        call
    }

    /// Answers the client, and then releases the locks (**TC2**).
    fn answer_and_release(&self, outcome: Outcome<E>) -> Phase<E> {
        Phase::Answer(outcome, self.attempt.finish(None, &self.locked))
    }

    /// Ends the transaction with an error, before this attempt has sent its Commit.
    fn fail(&self, error: E) -> Phase<E> {
        self.answer_and_release(if self.has_doubt {
            Outcome::Unknown(error)
        } else {
            Outcome::Failed(error)
        })
    }

    fn retry(&self) -> Phase<E> {
        if self.locked.is_empty() {
            Phase::Idle
        } else {
            Phase::Release
        }
    }

    fn on_scanned(&mut self, replies: Replies<E>, first: Option<Vec<Reply>>) -> Phase<E> {
        let replies: Vec<Reply> = match replies.into_iter().collect() {
            Ok(replies) => replies,
            Err(failure) => return self.fail(Failure::into_error(failure)),
        };
        if replies.iter().any(|reply| version_in(reply).is_none()) {
            return Phase::Idle;
        }
        let first = match first {
            Some(first) if first.iter().zip(&replies).all(is_unchanged) => first,
            Some(first) => {
                self.contended = first
                    .iter()
                    .zip(&replies)
                    .map(|reads| !is_unchanged(reads))
                    .collect();
                return Phase::Idle;
            }
            None if ProtocolBug::NoValidation.is_injected() => replies,
            None => return Phase::Validate(replies),
        };
        let rows = first.into_iter().map(|reply| match reply.result {
            StepResult::Read { rows, .. } => rows,
            _ => Vec::new(),
        });
        self.answer_and_release(Outcome::Evaluated {
            rows: rows.collect(),
            has_written: false,
        })
    }

    fn on_locked(&mut self, replies: Replies<E>) -> Phase<E> {
        let called: Vec<_> = self
            .next_to_lock()
            .iter()
            .map(|one| one.instance.clone())
            .collect();
        let (mut error, mut is_aborted) = (None, false);
        for (member, (instance, reply)) in
            (self.locked_rows.len()..).zip(called.into_iter().zip(replies))
        {
            match reply.map(|reply| (reply.result, reply.ballot)) {
                Ok((StepResult::Locked(rows), ballot)) => {
                    self.locked_rows.push(rows);
                    if let Some(ballots) = &mut self.lock_ballots {
                        ballots.push(ballot);
                    }
                }
                Ok(_) => {
                    self.note_contention(member);
                    is_aborted = true;
                    continue;
                }
                Err(failure) => error = error.or(Some(failure.into_error())),
            }
            self.locked.push(instance);
        }
        match error {
            Some(error) => self.fail(error),
            None if is_aborted => self.retry(),
            None if self.next_to_lock().is_empty() => Phase::Decide,
            None => Phase::Lock,
        }
    }

    fn on_decided(&mut self, reply: Result<Reply, Failure<E>>) -> Phase<E> {
        let mut evaluated = |own_rows, has_written| {
            let mut rows = std::mem::take(&mut self.locked_rows);
            rows.push(own_rows);
            Outcome::Evaluated { rows, has_written }
        };
        let (outcome, record) = match reply.map(|reply| reply.result) {
            Ok(StepResult::Read { rows, .. }) => (evaluated(rows, false), None),
            Ok(StepResult::Committed {
                rows: Some(rows),
                record,
            }) => (evaluated(rows, true), record),
            Ok(StepResult::Committed { rows: None, record }) => (
                Outcome::Applied {
                    is_confirmed: record.is_some() || self.members.len() == 1,
                },
                record,
            ),
            Ok(StepResult::Expired(now)) => {
                self.leader_time = Some(now);
                return self.retry();
            }
            Ok(_) => return self.retry(),
            Err(failure) => return self.on_commit_failed(failure),
        };
        match record {
            Some(record) if ProtocolBug::AnswerBeforeFinish.is_injected() => {
                Phase::Answer(outcome, self.attempt.finish(Some(&record), &self.locked))
            }
            Some(record) => Phase::Finish(record, outcome),
            None => self.answer_and_release(outcome),
        }
    }

    fn on_commit_failed(&mut self, failure: Failure<E>) -> Phase<E> {
        let is_resolved = self.locked.is_empty() || ProtocolBug::ReleaseOnUnknown.is_injected();
        let outcome = match failure {
            _ if self.commit.is_none() => Outcome::Failed(failure.into_error()),
            Failure::Refused(error) => Outcome::Failed(error),
            Failure::Unknown(error) if is_resolved => Outcome::Unknown(error),
            Failure::Late(error) if is_resolved => Outcome::AppliedLate(error),
            Failure::Unknown(_) | Failure::Late(_) => return Phase::Resolve(failure), // TC1
        };
        self.answer_and_release(outcome)
    }

    fn on_resolved(&mut self, failure: Failure<E>, reply: Result<Reply, Failure<E>>) -> Phase<E> {
        match (reply.map(resolved_record), failure) {
            // TC2: the locks stay until a resolver reaches the primary.
            (Err(_), Failure::Late(error)) => {
                Phase::Answer(Outcome::AppliedLate(error), Vec::new())
            }
            (Err(_), failure) => Phase::Answer(Outcome::Unknown(failure.into_error()), Vec::new()),
            (Ok(Some(record)), Failure::Late(error)) => {
                Phase::Finish(record, Outcome::AppliedLate(error))
            }
            (Ok(Some(record)), _) => Phase::Finish(
                record,
                Outcome::Applied {
                    is_confirmed: false,
                },
            ),
            (Ok(None), Failure::Late(error)) => {
                self.answer_and_release(Outcome::AppliedLate(error))
            }
            (Ok(None), failure) if ProtocolBug::MissingRecordProvesAbort.is_injected() => {
                self.answer_and_release(Outcome::Failed(failure.into_error()))
            }
            (Ok(None), _) => {
                self.has_doubt = true; // TC3
                self.retry()
            }
        }
    }

    fn on_finished(&self, record: &Record, outcome: Outcome<E>, replies: Replies<E>) -> Phase<E> {
        let is_forgotten =
            has_finished(record, &replies) || ProtocolBug::ForgetBeforeFinish.is_injected();
        let cleanup = Vec::from_iter(is_forgotten.then(|| self.attempt.forget()));
        match replies
            .into_iter()
            .take(record.mutations.len())
            .find_map(Result::err)
        {
            Some(failure) => Phase::Answer(Outcome::AppliedLate(failure.into_error()), cleanup),
            None => Phase::Answer(outcome, cleanup),
        }
    }
}

/// Returns the time at which a retry evaluates TTLs. `leader_time` is that of a leader that has found a value expired.
pub fn time_of_retry(now: NowInSeconds, leader_time: Option<NowInSeconds>) -> NowInSeconds {
    // A leader that is slightly ahead could refuse every attempt that uses this node's time. Following one that is
    // far ahead would treat live values as expired.
    let trusted = now.0..=now.0.saturating_add(LEADER_LEAD_MAX_SECS);
    leader_time
        .filter(|time| trusted.contains(&time.0))
        .unwrap_or(now)
}

const fn version_in(reply: &Reply) -> Option<u64> {
    match reply.result {
        StepResult::Read { version, .. } => Some(version),
        _ => None,
    }
}

/// Returns whether two reads of a partition prove that it was not written between them. State that is purged loses its
/// version, so reads that far apart prove nothing.
fn is_unchanged((first, second): (&Reply, &Reply)) -> bool {
    version_in(first) == version_in(second)
        && second.ballot.saturating_sub(first.ballot) < ATTEMPT_AGE_MAX_MICROS
}
