//! The steps that the state machines send, and the replies that they take.

use bytes::Bytes;
use quorate_data::Mutation;
use quorate_data::paxos_state::{
    CommittedWrite, PaxosInstance, Record, RequestId, Step, StepRequest, StepResult,
};
use quorate_data::reconcile::newest_timestamp;
use quorate_types::Epoch;

/// A step to send to the leader of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Call {
    /// The partition.
    pub partition: PaxosInstance,
    /// The epoch under which the attempt began. The partition's table existed then.
    pub epoch: Epoch,
    /// The step.
    pub request: StepRequest,
}

/// The successful reply to a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Reply {
    /// The result.
    pub result: StepResult,
    /// The time of the round's ballot, in microseconds.
    pub ballot: u64,
}

/// The failure of a [`Call`], with the error for the client. Any failed step but a Commit may still take effect.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Failure<E> {
    /// The Commit has written nothing, and never will.
    Refused(E),
    /// The Commit may have been applied, or may be applied later.
    Unknown(E),
    /// The Commit is applied, but has not reached its consistency level.
    Late(E),
}

impl<E> Failure<E> {
    /// Returns the error.
    pub fn into_error(self) -> E {
        match self {
            Self::Refused(error) | Self::Unknown(error) | Self::Late(error) => error,
        }
    }
}

/// The replies to some calls, in their order.
pub type Replies<E> = Vec<Result<Reply, Failure<E>>>;

/// The identity and progress of an attempt, from which its steps are built.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Attempt {
    pub(crate) id: RequestId,
    pub(crate) primary: PaxosInstance,
    pub(crate) epoch: Epoch,
    /// The latest ballot on which the next steps depend (**TC4**).
    pub(crate) after: u64,
    /// A ballot after this time is far in the future, and must not spread to other partitions (**TC7**).
    pub(crate) horizon: u64,
}

impl Attempt {
    pub(crate) fn call(&self, partition: &PaxosInstance, step: Step) -> Call {
        Call {
            partition: partition.clone(),
            epoch: self.epoch,
            request: StepRequest::new(self.after, step),
        }
    }

    /// Makes the next steps follow a ballot.
    pub(crate) fn follow(&mut self, ballot: u64) {
        if ballot <= self.horizon {
            self.after = self.after.max(ballot);
        }
    }

    /// Records the ballots on which later steps depend.
    pub(crate) fn note_ballots<E>(&mut self, replies: &Replies<E>) {
        for reply in replies.iter().flatten() {
            let is_dependency = match &reply.result {
                StepResult::Locked(_)
                | StepResult::Committed {
                    record: Some(_), ..
                } => true,
                StepResult::Done { records, .. } => !records.is_empty(),
                _ => false,
            };
            if is_dependency {
                self.follow(reply.ballot);
            }
        }
    }

    pub(crate) fn resolve(&self) -> Call {
        self.call(&self.primary, Step::Resolve { attempt: self.id })
    }

    pub(crate) fn forget(&self) -> Call {
        self.call(&self.primary, Step::Forget { attempt: self.id })
    }

    /// Returns a Finish for each write of `record`, followed by one without a write for the other `locked` partitions.
    pub(crate) fn finish<'p>(
        &self,
        record: Option<&Record>,
        locked: impl IntoIterator<Item = &'p PaxosInstance>,
    ) -> Vec<Call> {
        let step = |write| Step::Finish {
            attempt: self.id,
            primary: self.primary.clone(),
            write,
        };
        let mut calls = Vec::new();
        for (record, mutation) in record
            .iter()
            .flat_map(|one| one.mutations.iter().map(move |bytes| (one, bytes)))
        {
            // The record has passed a checksum, and its leader encoded these bytes.
            let (table, key, _) =
                Mutation::peek(mutation).expect("a commit record holds mutations");
            let partition = PaxosInstance {
                table,
                key: mutation.slice_ref(key),
                datacenter: None,
            };
            let timestamp = record.timestamp.max(newest_in(mutation)); // TC7
            let write = CommittedWrite {
                timestamp,
                mutation: mutation.clone(),
            };
            let mut call = self.call(&partition, step(Some(write)));
            call.request.after = self.after.max(timestamp);
            calls.push(call);
        }
        for partition in locked {
            if calls.iter().all(|call| call.partition != *partition) {
                calls.push(self.call(partition, step(None)));
            }
        }
        calls
    }
}

/// Returns the newest timestamp in an encoded mutation of a commit record.
fn newest_in(mutation: &Bytes) -> u64 {
    let entries = Mutation::decode(mutation.clone()).map(|mutation| mutation.entries);
    let rows = entries.iter().flatten().filter(|entry| !entry.is_change());
    rows.filter_map(|entry| u64::try_from(newest_timestamp(&entry.fragment).ok()?).ok())
        .max()
        .unwrap_or(0)
}

/// Returns whether every write of `record` is acknowledged by the replies to [`Attempt::finish`].
pub(crate) fn has_finished<E>(record: &Record, replies: &Replies<E>) -> bool {
    replies
        .iter()
        .take(record.mutations.len())
        .all(Result::is_ok)
}

/// Returns the record in the reply to a Resolve.
pub(crate) fn resolved_record(reply: Reply) -> Option<Record> {
    match reply.result {
        StepResult::Done { mut records, .. } => records.pop(),
        _ => None,
    }
}
