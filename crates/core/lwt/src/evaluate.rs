//! Determines the outcome of each request of a round from the promises and the rows that were read (step C5).
//!
//! The caller passes the requests in order to [`Evaluation::begin`]. If an outcome depends on a request's CQL
//! conditions, the caller evaluates them and passes the result to [`Evaluation::on_checked`]. Finally,
//! [`Evaluation::finish`] returns the change to propose, if there is one. The steps of transactions are in `transactions`.

mod rows;
mod transactions;

pub use transactions::{READ_LIMIT, READ_TIME_LIMIT, TransactionGate, TransactionWrites};

use crate::{Promises, RequestStatus, RoundError, steps};
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::change::{ChangeId, FeedId};
use quorate_data::key::header_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, LwtOutcome, LwtOutcomes, Record, RequestId, RequestKind, StepResult,
    TransactionState,
};
use quorate_data::read::{ExpiryWindow, ExtractSummary, MergedRead};
use quorate_data::{DataReply, Entry, EntryKind, Mutation, ReadCommand, Row};
use quorate_paxos::electorate::Electorate;
use quorate_types::{ProtocolBug, RequestError, WriteTimestamp};

/// A request to evaluate, with its history on this leader.
#[derive(Debug)]
pub struct Candidate<'r> {
    /// The request.
    pub request: &'r LeaderRequest,
    /// The indexes of its reads among those of the round.
    pub reads: &'r [usize],
    /// Whether an earlier round has proposed it.
    pub was_proposed: bool,
    /// The reason why it can never be applied, if an earlier round has found one.
    pub rejection: Option<String>,
    /// Whether a read that was cut short may be restarted once more.
    pub may_restart: bool,
}

/// The reply to a request if the round succeeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoundReply {
    /// The write is applied.
    Applied,
    /// Nothing is written. Holds the encoded rows that were read.
    Rows(Bytes),
    /// The request is invalid for the current rows.
    Invalid(String),
    /// Nothing is written, because the evaluation failed.
    Failed(Box<RequestError>),
    /// A step of a transaction has this result.
    Step(Box<StepResult>),
    /// No reply yet: the request is retried in the next round.
    Deferred,
}

/// The result of evaluating one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evaluated {
    /// Send this reply if the round succeeds.
    Reply(RoundReply),
    /// Send this answer now. It does not depend on the rest of the round.
    Answer(Answer),
    /// The read was cut short. Count a restart, and retry it in the next round.
    Restart,
    /// The partition is locked. Return the request to the queue.
    Blocked,
}

/// The effect of a round's own requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Their outcomes.
    pub evaluated: LwtOutcomes,
    /// Their writes.
    pub rows: Mutation,
    /// The transaction state after them.
    pub transactions: Option<TransactionState>,
}

impl Change {
    /// Returns the bytes that the images of its writes may add. Half of a mutation remains for the rest of the proposal,
    /// because a Finish that is too large could never release its lock.
    pub fn room_for_images(&self, mutation_bytes_max: usize) -> usize {
        let records = self.transactions.iter().flat_map(|state| &state.records);
        let bytes = self.rows.encoded_len() + records.map(Record::bytes).sum::<usize>();
        (mutation_bytes_max / 2).saturating_sub(bytes)
    }
}

/// The next step in the evaluation of a request.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would add an allocation to every LWT"
)]
pub enum EvaluationStep {
    /// The request is evaluated.
    Done(Evaluated),
    /// The request is a write whose conditions the caller must evaluate.
    Check(ConditionCheck),
}

/// The inputs for evaluating the conditions of a write.
#[derive(Debug)]
pub struct ConditionCheck {
    /// The rows that the conditions test.
    pub tested: DataReply,
    /// The replies to all reads of the request.
    pub rows: Vec<DataReply>,
    /// The timestamp of the write.
    pub timestamp: WriteTimestamp,
    /// The timestamp that a transaction passes on to its other partitions, in microseconds.
    pub shared_timestamp: u64,
    /// The time since the request's own, if it has advanced, and the result if a value that has expired meanwhile changes
    /// the outcome (**TC6**). The caller must check that first.
    pub expiry: Option<(ExpiryWindow, Evaluated)>,
    id: RequestId,
    was_sent: bool,
    status: RequestStatus,
    /// The result if a condition does not hold, but the round has not read the row that the reply must show.
    retry: Option<Box<Evaluated>>,
}

/// The results of the prepare phase that an evaluation uses.
#[derive(Debug, Clone, Copy)]
pub struct Snapshot<'r> {
    /// The quorums of the partition's replicas.
    pub electorate: &'r Electorate,
    /// The promises.
    pub promises: Promises<'r>,
    /// The reads of the round.
    pub commands: &'r [ReadCommand],
    /// The merged reply to each read.
    pub merged: &'r [MergedRead],
    /// The conditions for transactions on the partition's table.
    pub gate: TransactionGate,
}

/// The evaluation of a round's requests in order. Each request sees the writes of those before it.
#[derive(Debug)]
pub struct Evaluation<'r> {
    snapshot: Snapshot<'r>,
    /// The base time of the round. Requests get consecutive microseconds after it as their timestamps.
    before: u64,
    /// Whether an earlier proposal is undecided and may have been chosen.
    has_undecided: bool,
    /// The rows as the next request sees them, apart from those of extracts.
    table: MemoryTable,
    evaluated: LwtOutcomes,
    /// The writes of the applied requests.
    rows: Mutation,
    /// The transaction state as the next request sees it. It is `None` if the table has never had one.
    transactions: Option<TransactionState>,
    /// Whether a step needs the proposal, even if it has no outcome.
    has_steps: bool,
    /// The change feed of the table.
    feed: Option<FeedId>,
    /// The latest time that the ID of the next change may have.
    clock_micros: u64,
}

impl<'r> Evaluation<'r> {
    /// Starts an evaluation. `empty` is a mutation of the partition without entries, and `write_reads` are the
    /// indexes of the reads of the round's writes.
    pub fn new(
        snapshot: Snapshot<'r>,
        before: u64,
        empty: Mutation,
        write_reads: impl Iterator<Item = usize>,
    ) -> Self {
        let (undecided, _) = snapshot.promises.open_changes();
        let initial = transactions::initial_state(snapshot, before);
        let mut evaluation = Self {
            snapshot,
            before,
            has_undecided: undecided.is_some(),
            table: MemoryTable::default(),
            evaluated: Vec::new(),
            rows: empty,
            has_steps: transactions::lowers_bound(snapshot, initial.as_ref()),
            transactions: initial,
            feed: None,
            clock_micros: u64::MAX,
        };
        for merged in write_reads.filter_map(|read| snapshot.merged.get(read)) {
            if ExtractSummary::of(&merged.reply).is_some() {
                continue;
            }
            let partitions = merged.reply.partitions.iter();
            let entries = partitions.flat_map(|partition| &partition.entries);
            let is_row =
                |entry: &&Entry| EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::PaxosState);
            evaluation.load(entries.filter(is_row).cloned().collect());
        }
        if let Some(undecided) = undecided {
            evaluation.load(undecided.entries.clone());
        }
        evaluation
    }

    /// Adapts the round's writes to the table as `metadata` defines it.
    #[must_use]
    pub fn under(self, metadata: &Metadata) -> Self {
        let feed = metadata.feed_of(self.rows.table).map(|feed| feed.id);
        self.with_feed(feed)
    }

    /// Makes each write of the round a change in a feed.
    fn with_feed(self, feed: Option<FeedId>) -> Self {
        Self { feed, ..self }
    }

    /// Takes a new reading of the leader's hybrid clock, if the write of the next request needs one.
    pub fn read_clock(&mut self, clock: impl FnOnce() -> WriteTimestamp) {
        if self.feed.is_some() {
            self.clock_micros = clock().micros().unsigned_abs();
        }
    }

    /// Makes entries visible to the conditions.
    fn load(&mut self, entries: Vec<Entry>) {
        let mut loaded = Mutation {
            entries,
            key: self.rows.key.clone(),
            ..self.rows
        };
        let is_range =
            |entry: &Entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::RangeTombstone);
        if loaded.entries.iter().any(is_range) {
            // Replies omit the marker that readers need to find range tombstones.
            let mark = Row {
                has_range_tombstones: true,
                ..Row::default()
            };
            loaded.insert(header_suffix(), &mark);
        }
        self.table.apply(&loaded);
    }

    /// Begins to evaluate the request at position `index` of the round.
    pub fn begin(
        &mut self,
        index: usize,
        mut candidate: Candidate<'_>,
    ) -> Result<EvaluationStep, RoundError> {
        let request = candidate.request;
        if (self.transactions.is_some() || request.kind.step().is_some())
            && let Some(evaluated) = self.begin_transactional(index, &candidate)?
        {
            return Ok(EvaluationStep::Done(evaluated));
        }
        if matches!(request.kind, RequestKind::Read(_)) {
            return Ok(EvaluationStep::Done(self.serial_read(&candidate)));
        }
        let status = self
            .snapshot
            .promises
            .status(index, request.id, self.snapshot.electorate);
        let evaluated = match (status, &request.kind, candidate.rejection.take()) {
            (
                RequestStatus::Final(LwtOutcome::Applied)
                | RequestStatus::Reproposed(LwtOutcome::Applied),
                ..,
            ) => Evaluated::Reply(RoundReply::Applied),
            (RequestStatus::Forgotten, ..) if request.was_sent || candidate.was_proposed => {
                Evaluated::Answer(Answer::Forgotten)
            }
            (RequestStatus::Forgotten, ..) => Evaluated::Answer(Answer::RetryWithNewId),
            // `SETTLE` records the rejection, so that delayed copies of the request find it.
            (_, RequestKind::Settle, _) => {
                self.record_refusal(request.id, status);
                Evaluated::Reply(RoundReply::Rows(DataReply::default().encode()))
            }
            (.., Some(reason)) => {
                self.record_refusal(request.id, status);
                Evaluated::Reply(RoundReply::Invalid(reason))
            }
            (.., None) if self.outdates_extract(candidate.reads) => {
                Evaluated::Reply(RoundReply::Deferred)
            }
            (.., None) => {
                let check = self.condition_check(index, &candidate, status)?;
                return Ok(EvaluationStep::Check(check));
            }
        };
        Ok(EvaluationStep::Done(evaluated))
    }

    fn serial_read(&self, candidate: &Candidate<'_>) -> Evaluated {
        let read = candidate.reads.first();
        let merged = read.and_then(|read| self.snapshot.merged.get(*read));
        let command = read.and_then(|read| self.snapshot.commands.get(*read));
        // Do not return rows to which an undecided proposal may still be applied.
        let Some(merged) = merged.filter(|_| !self.has_undecided) else {
            return Evaluated::Reply(RoundReply::Deferred);
        };
        if candidate.may_restart && command.is_some_and(|command| is_cut_short(command, merged)) {
            return Evaluated::Restart;
        }
        Evaluated::Reply(RoundReply::Rows(merged.reply.encode()))
    }

    fn condition_check(
        &self,
        index: usize,
        candidate: &Candidate<'_>,
        status: RequestStatus,
    ) -> Result<ConditionCheck, RoundError> {
        let Candidate { request, reads, .. } = *candidate;
        let (tested, rows) = if let Some(own) = transactions::reads_of(&request.kind) {
            (DataReply::default(), self.current_rows(reads, own)?)
        } else {
            let rows = self.read_table(reads)?;
            (rows.first().cloned().unwrap_or_default(), rows)
        };
        let micros = self.timestamp_at(index);
        let gate = self.snapshot.gate;
        Ok(ConditionCheck {
            shared_timestamp: match request.kind.stamping() {
                Some(_) => steps::shared_timestamp(micros, gate.now_micros, gate.timestamp_max),
                None => micros,
            },
            expiry: self.expiry_check(candidate),
            retry: self.retry_for_first_row(candidate, &tested).map(Box::new),
            tested,
            rows,
            timestamp: WriteTimestamp::saturating(i64::try_from(micros).unwrap_or(i64::MAX)),
            id: request.id,
            was_sent: request.was_sent,
            status,
        })
    }

    /// An LWT with only static conditions may read the first row, to show it if they do not hold. Returns the way to
    /// repeat that read if it has stopped before the row that is the first now.
    fn retry_for_first_row(
        &self,
        candidate: &Candidate<'_>,
        tested: &DataReply,
    ) -> Option<Evaluated> {
        let read = *candidate.reads.first()?;
        let merged = self.snapshot.merged.get(read)?;
        let read_until = merged.reply.stopped_at.as_ref()?;
        if tested
            .stopped_at
            .as_ref()
            .is_some_and(|first| first.suffix <= read_until.suffix)
        {
            return None;
        }
        if self.has_writes() {
            return Some(Evaluated::Reply(RoundReply::Deferred));
        }
        let command = self.snapshot.commands.get(read)?;
        (candidate.may_restart && is_cut_short(command, merged)).then_some(Evaluated::Restart)
    }

    /// Returns the timestamp of the request at position `index`, in microseconds.
    const fn timestamp_at(&self, index: usize) -> u64 {
        self.before + 1 + index as u64
    }

    /// Adds a write to the proposal, and makes it visible to the following requests.
    fn write(&mut self, mut mutation: Mutation, timestamp: u64, request: RequestId) {
        let transaction = mutation.take_tag();
        if let Some(feed) = self.feed {
            // A client can move the timestamp far ahead, and a change is not published before the time in its ID.
            let micros = timestamp.min(self.clock_micros);
            let id = ChangeId::of_request(micros, request.unique, &mutation.key);
            mutation.epoch = self.rows.epoch;
            feed.stamp_copy(&mut mutation, id, transaction);
        }
        self.table.apply(&mutation);
        let empty = Mutation::new(self.rows.table, self.rows.epoch, self.rows.key.clone());
        self.rows = std::mem::replace(&mut self.rows, empty).merge(mutation);
    }

    /// Completes the evaluation of a write. `written` is its mutation, or `None` if a condition does not hold.
    pub fn on_checked(
        &mut self,
        check: &ConditionCheck,
        written: Result<Option<Mutation>, RequestError>,
    ) -> Evaluated {
        let reply = match written {
            Ok(Some(mutation)) => return self.on_conditions_hold(check, mutation),
            Ok(None) => match &check.retry {
                Some(retry) => return Evaluated::clone(retry),
                None => RoundReply::Rows(check.tested.encode()),
            },
            Err(error) => RoundReply::Failed(Box::new(error)),
        };
        self.without_write(check, reply)
    }

    fn without_write(&mut self, check: &ConditionCheck, reply: RoundReply) -> Evaluated {
        if check.was_sent {
            // Another leader may still hold a copy of the request, which must find the rejection.
            self.record_refusal(check.id, check.status);
        }
        Evaluated::Reply(reply)
    }

    fn on_conditions_hold(&mut self, check: &ConditionCheck, mutation: Mutation) -> Evaluated {
        match check.status {
            RequestStatus::New => {
                debug_assert!(
                    self.evaluated.iter().all(|(id, _)| *id != check.id),
                    "CD1: {:?} gets two outcomes in one round",
                    check.id
                );
                debug_assert!(
                    self.lock().is_none() || ProtocolBug::LwtPassesLock.is_injected(),
                    "TX2: {:?} writes under {:?}",
                    check.id,
                    self.lock()
                );
                if let Some(transactions) = &mut self.transactions {
                    transactions.version = u64::try_from(check.timestamp.micros()).unwrap_or(0);
                }
                self.write(mutation, check.timestamp.micros().unsigned_abs(), check.id);
                self.evaluated.push((check.id, LwtOutcome::Applied));
                Evaluated::Reply(RoundReply::Applied)
            }
            // The request was rejected earlier, but its conditions hold now.
            RequestStatus::Final(outcome) => {
                debug_assert_eq!(
                    outcome,
                    LwtOutcome::Refused,
                    "CD1: {:?} would be applied again under a new id",
                    check.id
                );
                Evaluated::Answer(Answer::RetryWithNewId)
            }
            // While that rejection is only re-proposed, another proposal may still be chosen.
            RequestStatus::Reproposed(_) | RequestStatus::Forgotten => {
                Evaluated::Reply(RoundReply::Deferred)
            }
        }
    }

    /// Adds the rejection of a request to the proposal, unless an earlier proposal contains it.
    fn record_refusal(&mut self, id: RequestId, status: RequestStatus) {
        if status == RequestStatus::New {
            self.evaluated.push((id, LwtOutcome::Refused));
        }
    }

    /// Returns the change to propose, or `None` if the `replies`, one for each request, may be sent
    /// without a proposal.
    pub fn finish(self, replies: &[RoundReply]) -> Option<Change> {
        let (_, lacking) = self.snapshot.promises.open_changes();
        // A change that is reported as applied must be on a majority. Other requests have read, and so repaired,
        // the rows that they need.
        let reproposes_decided = replies.contains(&RoundReply::Applied) || replies.is_empty();
        let must_repropose = self.has_undecided || lacking.is_some() && reproposes_decided;
        (must_repropose || self.has_steps || !self.evaluated.is_empty()).then_some(Change {
            evaluated: self.evaluated,
            rows: self.rows,
            transactions: self.transactions,
        })
    }
}

/// Returns whether a read stopped below its limits because the replicas differed. They are usually repaired by now, so
/// the next round returns one snapshot.
fn is_cut_short(command: &ReadCommand, merged: &MergedRead) -> bool {
    let limits = command.limits;
    merged.reply.stopped_at.is_some()
        && merged.live_rows < limits.rows
        && merged.reply.bytes() <= limits.reply_bytes.bytes() / 2
        && merged.repairs.iter().any(|lacking| !lacking.is_empty())
}

#[cfg(test)]
mod tests;
