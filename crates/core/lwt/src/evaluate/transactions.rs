//! Evaluates the steps of transactions within a round, and makes other requests wait for locks. The rules are in
//! [`crate::steps`].

use super::rows::rows_of;
use super::{Candidate, ConditionCheck, Evaluated, Evaluation, RoundReply, Snapshot, is_cut_short};
use crate::RoundError;
use crate::redate::postpone_purging;
use crate::steps::{self, Admission};
use bytes::Bytes;
use quorate_data::paxos_state::{
    ATTEMPT_AGE_MAX_MICROS, Answer, CommittedWrite, KeptResult, LeaderRequest, Lock, Reads, Record,
    RequestId, RequestKind, RoundReport, Step, StepResult, TransactionState,
};
use quorate_data::read::ExpiryWindow;
use quorate_data::{DataReply, Mutation};
use quorate_types::{Epoch, NowInSeconds, RequestError};
use uuid::Uuid;

/// The delay after which the deletions of a late Finish are dated again.
const LATE_SECS: u64 = 60;
/// The maximum size of a result that is kept for retries.
const RESULT_BYTES_MAX: usize = 4 << 10;
/// The maximum size of the results in one proposal.
const RESULTS_BYTES_MAX: usize = 64 << 10;

/// The conditions for transactions on a table, from the metadata of a round.
#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionGate {
    /// Whether the table has a transactional mode.
    pub is_transactional: bool,
    /// Whether a drain keeps transactions across partitions from locking and committing.
    pub is_draining: bool,
    /// Attempts that began before this epoch are refused.
    pub fence: Epoch,
    /// The latest timestamp that a transaction may pass on to other partitions, in microseconds.
    pub timestamp_max: u64,
    /// The size of a partition's commit records from which no further one is added.
    pub record_bytes_max: usize,
    /// The leader's clock, in microseconds.
    pub now_micros: u64,
    /// Whether the format level lets transactions use a partition whose ballots are after `timestamp_max`.
    pub has_own_timestamps: bool,
}

/// The writes of a transaction whose conditions hold.
#[derive(Debug, Default)]
pub struct TransactionWrites {
    /// The mutations for all partitions. That of a secondary has its [`steps::own_timestamp`].
    pub mutations: Vec<Mutation>,
    /// The time of the evaluation and the rows to keep for a retry, if the transaction has a SELECT.
    pub result: Option<(NowInSeconds, Vec<Vec<Bytes>>)>,
}

impl TransactionGate {
    fn now(self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.now_micros / 1_000_000).unwrap_or(u32::MAX))
    }
}

/// Returns the transaction state at the start of a round whose timestamps are later than `before`.
pub(super) fn initial_state(snapshot: Snapshot<'_>, before: u64) -> Option<TransactionState> {
    let has_state = snapshot.promises.transactions().is_some() || snapshot.gate.is_transactional;
    has_state.then(|| stored_state(snapshot, before))
}

/// Returns the stored state with an abort bound that is at least as high as any that was purged.
fn stored_state(snapshot: Snapshot<'_>, before: u64) -> TransactionState {
    let (gate, stored) = (snapshot.gate, snapshot.promises.transactions());
    let mut state = stored.cloned().unwrap_or(TransactionState::NEW);
    let mut time = before;
    if gate.has_own_timestamps {
        // A bound that follows ballots in the future would abort every attempt. Earlier format levels have stored such
        // bounds, which differ from those of a Resolve in their nil UUID.
        time = steps::shared_timestamp(before, gate.now_micros, gate.timestamp_max);
        if state.abort_bound.unique.is_nil() {
            state.abort_bound.micros = state.abort_bound.micros.min(gate.timestamp_max);
        }
    }
    state.abort_bound = state.abort_bound.max(RequestId {
        micros: time.saturating_sub(ATTEMPT_AGE_MAX_MICROS),
        unique: Uuid::nil(),
    });
    // The replicas have cached the results of a decided proposal.
    if !state.results.0.is_empty() && snapshot.promises.open_changes().0.is_none() {
        state.results.0.clear();
    }
    state
}

/// Returns whether a round has lowered the stored abort bound. It must then propose, or the next one would lower it to a
/// later time.
pub(super) fn lowers_bound(snapshot: Snapshot<'_>, initial: Option<&TransactionState>) -> bool {
    let both = initial.zip(snapshot.promises.transactions());
    both.is_some_and(|(initial, stored)| initial.abort_bound < stored.abort_bound)
}

/// Returns the reads of a step that has some.
pub(super) fn reads_of(kind: &RequestKind) -> Option<&Reads> {
    match kind.step()? {
        Step::Read { reads, .. } | Step::Lock { reads, .. } => Some(reads),
        Step::Commit(commit) => Some(&commit.reads),
        _ => None,
    }
}

fn reply(result: StepResult) -> Evaluated {
    Evaluated::Reply(RoundReply::Step(Box::new(result)))
}

fn encoded(rows: &[DataReply]) -> Vec<Bytes> {
    rows.iter().map(DataReply::encode).collect()
}

impl Evaluation<'_> {
    /// Returns the partition's lock after the requests that have been evaluated.
    pub fn lock(&self) -> Option<&Lock> {
        self.transactions.as_ref()?.lock.as_ref()
    }

    fn state(&mut self) -> &mut TransactionState {
        let (snapshot, before) = (self.snapshot, self.before);
        self.transactions
            .get_or_insert_with(|| stored_state(snapshot, before))
    }

    /// Evaluates a request as far as locks determine its result. Returns `None` if it continues as an LWT would.
    pub(super) fn begin_transactional(
        &mut self,
        index: usize,
        candidate: &Candidate<'_>,
    ) -> Result<Option<Evaluated>, RoundError> {
        let request = candidate.request;
        if let Some(Step::Commit(commit)) = request.kind.step()
            && let Some(attempt) = commit.attempt
            && let Some(record) = self.state().record_of(attempt).cloned()
        {
            // An earlier round has proposed this commit.
            self.has_steps = true;
            return Ok(Some(reply(StepResult::Committed {
                rows: None,
                record: Some(record),
            })));
        }
        if let Some(refusal) = self.check_gate(request) {
            return Ok(Some(Self::unless_proposed(candidate, refusal)));
        }
        // A read returns the rows from before the round, so it is subject to the lock from then.
        let admission = if request.kind.is_read() {
            steps::admit(&stored_state(self.snapshot, self.before), &request.kind)
        } else {
            steps::admit(self.state(), &request.kind)
        };
        match admission {
            Admission::Wait => return Ok(Some(Evaluated::Blocked)),
            Admission::Abort => {
                return Ok(Some(Self::unless_proposed(
                    candidate,
                    reply(StepResult::Aborted),
                )));
            }
            Admission::Run => {}
        }
        let Some(step) = request.kind.step() else {
            return Ok(None);
        };
        if let Some(unready) = self.check_reads(candidate) {
            return Ok(Some(unready));
        }
        self.run_step(index, step, candidate.reads)
    }

    /// Returns [`ConditionCheck::expiry`] for an LWT or a commit.
    pub(super) fn expiry_check(
        &self,
        candidate: &Candidate<'_>,
    ) -> Option<(ExpiryWindow, Evaluated)> {
        let kind = &candidate.request.kind;
        let begun = match (kind, kind.step()) {
            (
                RequestKind::Write {
                    now, checks_expiry, ..
                },
                _,
            ) if checks_expiry.0 => *now,
            (_, Some(Step::Commit(commit))) if !commit.is_time_fixed => commit.now,
            _ => return None,
        };
        let now = self.snapshot.gate.now();
        (begun.0 < now.0).then(|| {
            let refusal = Self::unless_proposed(candidate, reply(StepResult::Expired(now)));
            ((begun, now), refusal)
        })
    }

    /// Returns `refusal`, or an unknown outcome if it would deny a proposal that may have been chosen. An abort only
    /// concerns one attempt, but an error also denies the earlier ones.
    fn unless_proposed(candidate: &Candidate<'_>, refusal: Evaluated) -> Evaluated {
        let request = candidate.request;
        // The Commit of a single partition has no attempt, and goes to one leader after another.
        let denies_earlier = matches!(refusal, Evaluated::Reply(RoundReply::Invalid(_)))
            || matches!(request.kind.step(), Some(Step::Commit(commit)) if commit.attempt.is_none());
        if candidate.was_proposed || denies_earlier && request.was_sent {
            Evaluated::Answer(Answer::Unknown(RoundReport::default()))
        } else {
            refusal
        }
    }

    /// Returns the refusal of a step that the table's metadata or the round's timestamps do not allow.
    fn check_gate(&self, request: &LeaderRequest) -> Option<Evaluated> {
        let gate = self.snapshot.gate;
        let spans_partitions = match request.kind.step()? {
            Step::Lock { .. } => true,
            Step::Commit(commit) if commit.attempt.is_some() => true,
            Step::Read { .. } => false,
            _ => return None,
        };
        if request.epoch < gate.fence
            || spans_partitions && (gate.is_draining || !gate.is_transactional)
        {
            return Some(reply(StepResult::Aborted));
        }
        let passes_time_on = spans_partitions && request.kind.stamping().is_none();
        (passes_time_on && self.before > gate.timestamp_max).then(|| {
            let message = "A partition of the transaction contains a timestamp that is more than a minute in the \
                 future, which the transaction would pass on to its other partitions; nothing was written. \
                 From format level 6, such partitions can take part: run `quorate admin finalize`";
            Evaluated::Reply(RoundReply::Invalid(message.to_owned()))
        })
    }

    /// Returns the result for a step whose rows this round cannot determine.
    fn check_reads(&self, candidate: &Candidate<'_>) -> Option<Evaluated> {
        let kind = &candidate.request.kind;
        let own = reads_of(kind)?;
        if kind.is_read() && self.has_undecided {
            return Some(Evaluated::Reply(RoundReply::Deferred));
        }
        if !kind.is_read()
            && !own.commands.is_empty()
            && (self.has_large_writes() || self.outdates_extract(candidate.reads))
        {
            return Some(Evaluated::Reply(RoundReply::Deferred));
        }
        for read in candidate.reads.iter().take(own.commands.len()) {
            let command = self.snapshot.commands.get(*read)?;
            let merged = self.snapshot.merged.get(*read)?;
            if merged.reply.stopped_at.is_none() {
                continue;
            }
            // A write may have deleted a row within the limit, and the next row has not been read.
            if !kind.is_read() && self.has_writes() {
                return Some(Evaluated::Reply(RoundReply::Deferred));
            }
            if candidate.may_restart && is_cut_short(command, merged) {
                return Some(Evaluated::Restart);
            }
            if merged.live_rows < command.limits.rows && !own.is_paged {
                let refusal = if is_cut_short(command, merged) {
                    // The replicas are being repaired.
                    reply(StepResult::Aborted)
                } else {
                    Evaluated::Reply(RoundReply::Invalid(READ_LIMIT.to_owned()))
                };
                return Some(Self::unless_proposed(candidate, refusal));
            }
        }
        None
    }

    /// Returns whether the rows have changed since they were read.
    pub(super) fn has_writes(&self) -> bool {
        self.has_undecided || !self.rows.entries.is_empty()
    }

    /// Returns the replies to a step's commands as they were read.
    fn read_rows(&self, reads: &[usize], own: &Reads) -> Vec<DataReply> {
        reads
            .iter()
            .take(own.commands.len())
            .filter_map(|read| Some(rows_of(&self.snapshot.merged.get(*read)?.reply)))
            .collect()
    }

    /// Returns the replies to a step's commands after the writes of the round so far.
    pub(super) fn current_rows(
        &self,
        reads: &[usize],
        own: &Reads,
    ) -> Result<Vec<DataReply>, RoundError> {
        if self.has_writes() {
            self.read_table(reads.get(..own.commands.len()).unwrap_or(reads))
        } else {
            Ok(self.read_rows(reads, own))
        }
    }

    /// Runs an admitted step. Returns `None` for a commit, whose statements the caller must evaluate.
    fn run_step(
        &mut self,
        index: usize,
        step: &Step,
        reads: &[usize],
    ) -> Result<Option<Evaluated>, RoundError> {
        let done = |records| StepResult::Done {
            lock: None,
            records,
        };
        let result = match step {
            Step::Commit(_) => return Ok(None),
            Step::Read { reads: own, .. } => StepResult::Read {
                rows: encoded(&self.read_rows(reads, own)),
                version: self
                    .snapshot
                    .promises
                    .transactions()
                    .map_or(0, |state| state.version),
            },
            Step::Lock {
                lock, reads: own, ..
            } => {
                let now = self.timestamp_at(index);
                steps::grant(self.state(), lock, now);
                StepResult::Locked(encoded(&self.current_rows(reads, own)?))
            }
            Step::Finish {
                attempt,
                primary,
                write,
            } => {
                if let Some(write) = steps::finish(self.state(), *attempt, primary, write.as_ref())
                {
                    let mutation = self.mutation_of(write)?;
                    self.write(mutation, write.timestamp, *attempt);
                }
                done(Vec::new())
            }
            Step::Forget { attempt } => {
                steps::forget(self.state(), *attempt);
                done(Vec::new())
            }
            Step::Resolve { attempt } => {
                done(Vec::from_iter(steps::resolve(self.state(), *attempt)))
            }
            Step::Inspect => StepResult::Done {
                lock: self.state().lock.clone(),
                records: self.state().records.clone(),
            },
        };
        // A repeated step proposes too, because its first proposal may not have reached a quorum of replicas yet.
        self.has_steps |= result.is_proposed();
        Ok(Some(reply(result)))
    }

    /// Returns the mutation of a Finish, as a part of this round.
    fn mutation_of(&self, write: &CommittedWrite) -> Result<Mutation, RoundError> {
        let mut mutation = Mutation::decode(write.mutation.clone())
            .map_err(|corruption| RoundError::Failed(corruption.to_string()))?;
        mutation.epoch = self.rows.epoch;
        let earliest_secs = (self.snapshot.gate.now_micros / 1_000_000).saturating_sub(LATE_SECS);
        if write.timestamp / 1_000_000 < earliest_secs {
            postpone_purging(
                &mut mutation,
                u32::try_from(earliest_secs).unwrap_or(u32::MAX),
            )?;
        }
        Ok(mutation)
    }

    /// Adds a result to the proposal, unless it is too large.
    fn keep_result(&mut self, result: KeptResult) {
        let room = RESULTS_BYTES_MAX.min(self.snapshot.gate.record_bytes_max / 4);
        let results = &mut self.state().results.0;
        let kept: usize = results.iter().map(KeptResult::bytes).sum();
        if result.bytes() <= RESULT_BYTES_MAX.min(room.saturating_sub(kept)) {
            results.push(result);
        }
    }

    /// Completes the evaluation of a commit.
    pub fn on_commit_checked(
        &mut self,
        check: &ConditionCheck,
        attempt: Option<RequestId>,
        written: Result<TransactionWrites, RequestError>,
    ) -> Evaluated {
        let rows = encoded(&check.rows);
        let TransactionWrites {
            mut mutations,
            result,
        } = match written {
            Ok(writes) if !writes.mutations.is_empty() => writes,
            Ok(_) => {
                let version = self.state().version;
                let result = StepResult::Read { rows, version };
                return self.without_write(check, RoundReply::Step(Box::new(result)));
            }
            Err(error) => return self.without_write(check, RoundReply::Failed(Box::new(error))),
        };
        let epoch = self.rows.epoch;
        for mutation in &mut mutations {
            mutation.epoch = epoch;
        }
        let is_own = |mutation: &Mutation| {
            (mutation.table, &mutation.key) == (self.rows.table, &self.rows.key)
        };
        let own = match mutations.iter().position(is_own) {
            Some(at) => mutations.remove(at),
            None => Mutation::new(self.rows.table, epoch, self.rows.key.clone()),
        };
        let record = match attempt {
            Some(attempt) if !mutations.is_empty() => Some(Record {
                attempt,
                request: check.id,
                timestamp: check.shared_timestamp,
                epoch,
                mutations: mutations.iter().map(Mutation::encode).collect(),
            }),
            _ => None,
        };
        if let Some(record) = &record {
            let stored: usize = self.state().records.iter().map(Record::bytes).sum();
            if stored > 0 && stored + record.bytes() > self.snapshot.gate.record_bytes_max {
                // The coordinator tries again, when earlier transactions have finished.
                return reply(StepResult::Aborted);
            }
        }
        match self.on_conditions_hold(check, own) {
            Evaluated::Reply(RoundReply::Applied) => {
                if let Some((attempt, state)) = attempt.zip(self.transactions.as_ref()) {
                    debug_assert!(
                        attempt > state.abort_bound,
                        "TX1: {attempt:?} commits below the abort bound {:?}",
                        state.abort_bound
                    );
                    debug_assert!(
                        state.record_of(attempt).is_none(),
                        "TX3: {attempt:?} commits twice"
                    );
                }
                self.state().records.extend(record.clone());
                if let Some((now, rows)) = result {
                    self.keep_result(KeptResult {
                        request: check.id,
                        now,
                        rows,
                    });
                }
                reply(StepResult::Committed {
                    rows: Some(rows),
                    record,
                })
            }
            other => other,
        }
    }
}

/// The error for a transaction that reads too much.
pub const READ_LIMIT: &str = "A transaction may read at most 4 MiB, and cannot be paged; select fewer rows or columns, or read them outside the transaction";

/// The error for a read whose pages take too long.
pub const READ_TIME_LIMIT: &str = "A replica could not scan the rows of the LWT or transaction, with their tombstones, \
    within write_timeout_ms; select a narrower range of rows";

#[cfg(test)]
mod tests;
