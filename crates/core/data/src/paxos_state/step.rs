//! The steps of a transaction, which its coordinator or a resolver sends to the leaders of its partitions.

use super::{Lock, PaxosInstance, Record, RequestId, Statement};
use crate::ReadBudget;
use crate::field::{Field, Trailing, fields, variants};
use crate::fragment::reader::{ByteReader, DecodeError};
use crate::read::RoundRead;
use bytes::Bytes;
use quorate_types::NowInSeconds;
use uuid::Uuid;

/// A step, with its position among the steps of its transaction. The epoch of its `LeaderRequest` is the one under
/// which the attempt began.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StepRequest {
    /// The round's timestamps must be later than this time, in microseconds.
    pub after: u64,
    /// The step.
    pub step: Step,
    /// Set for a Lock or Commit from format level 6. Without it, all writes get the timestamp of the Commit.
    pub stamping: Trailing<Option<Stamping>>,
}

impl StepRequest {
    /// Returns a step without [`Stamping`].
    pub const fn new(after: u64, step: Step) -> Self {
        Self {
            after,
            step,
            stamping: Trailing(None),
        }
    }
}

/// The facts with which a transaction's write supersedes the rows of each partition, whatever their timestamps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Stamping {
    /// Encoded read commands for the ranges of this partition that the transaction deletes.
    pub deletions: Vec<Bytes>,
    /// For a Commit, the time of the ballot that has locked each secondary partition, in microseconds.
    pub lock_ballots: Vec<u64>,
}

/// An operation on the rows and the transaction state of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Step {
    /// Reads rows and their version, once no lock will write them.
    Read {
        /// The attempt, if it holds locks elsewhere and this is its primary. The read then proves that it still does.
        attempt: Option<RequestId>,
        /// The reads.
        reads: Reads,
    },
    /// Locks a secondary partition, and reads rows.
    Lock {
        /// The lock. The leader sets the time of the grant.
        lock: Lock,
        /// Whether to wait for another attempt's lock.
        waits: bool,
        /// The reads.
        reads: Reads,
    },
    /// Evaluates and commits a transaction at its primary partition.
    Commit(Commit),
    /// Releases an attempt's lock, and applies its write.
    Finish {
        /// The attempt.
        attempt: RequestId,
        /// The partition that has decided it.
        primary: PaxosInstance,
        /// The write, if the attempt has committed one for this partition.
        write: Option<CommittedWrite>,
    },
    /// Drops a commit record, after all of its writes have been applied.
    Forget {
        /// The attempt that committed.
        attempt: RequestId,
    },
    /// Keeps an attempt from committing, and returns its record if it has one.
    Resolve {
        /// The attempt.
        attempt: RequestId,
    },
    /// Returns the lock and the commit records, and writes the current state to every live replica.
    Inspect,
}

/// The encoded read commands of a step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Reads {
    /// The reads whose replies are returned, each an encoded [`RoundRead`].
    pub commands: Vec<Bytes>,
    /// Commands for rows that are written but not read. They only make the round's timestamps newer than those rows.
    pub probes: Vec<Bytes>,
    /// Whether a reply may end early because of its size.
    pub is_paged: bool,
}

impl Reads {
    /// Changes the time at which the commands evaluate TTLs.
    pub fn set_time(&mut self, now: NowInSeconds) {
        for encoded in &mut self.commands {
            // A leader rejects a command that cannot be decoded.
            if let Ok(mut read) = RoundRead::decode(encoded.clone()) {
                read.command.now = now;
                *encoded = read.encode();
            }
        }
    }

    /// Reduces the budget of the commands to one of `parts` equal shares. Paged reads already have their shares.
    pub fn divide_budget(&mut self, parts: u32) {
        if self.is_paged {
            return;
        }
        for encoded in &mut self.commands {
            if let Ok(mut read) = RoundRead::decode(encoded.clone()) {
                let budget = &mut read.command.limits.reply_bytes;
                *budget = ReadBudget::new(budget.get() / parts);
                *encoded = read.encode();
            }
        }
    }
}

/// A transaction that writes, as its primary partition evaluates it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Commit {
    /// The attempt, or `None` if the transaction has only this partition.
    pub attempt: Option<RequestId>,
    /// The time for conditions, expiry and TTLs.
    pub now: NowInSeconds,
    /// Whether the client has chosen that time. Otherwise it is the start of the attempt, which is aborted if a value
    /// that it reads has expired since.
    pub is_time_fixed: bool,
    /// The coordinator's clock, in milliseconds since 1970.
    pub now_millis: i64,
    /// The time UUID from which the statements generate their IDs.
    pub seed: Uuid,
    /// Whether guardrails are enforced for the client's role.
    pub is_guarded: bool,
    /// The statements.
    pub statements: Vec<Statement>,
    /// The reads of the primary partition.
    pub reads: Reads,
    /// The encoded replies to the reads of each secondary partition.
    pub locked_rows: Vec<Vec<Bytes>>,
}

/// One mutation of a commit record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CommittedWrite {
    /// The timestamp of the commit, in microseconds.
    pub timestamp: u64,
    /// The encoded mutation.
    pub mutation: Bytes,
}

/// The result of a step. Rows are the encoded replies to its commands.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum StepResult {
    /// The result of a read, or of a commit that had nothing to write.
    Read {
        /// The rows.
        rows: Vec<Bytes>,
        /// The version of the partition.
        version: u64,
    },
    /// The attempt holds the lock, and these are the rows.
    Locked(Vec<Bytes>),
    /// The transaction has committed.
    Committed {
        /// The rows on which it was evaluated, unless an earlier round or attempt has committed it.
        rows: Option<Vec<Bytes>>,
        /// This attempt's record, if it writes other partitions.
        record: Option<Record>,
    },
    /// Nothing was done, and this attempt cannot continue. Another attempt may succeed.
    Aborted,
    /// Like `Aborted`, because a value that the request reads has expired by this time of the leader's clock.
    Expired(NowInSeconds),
    /// The result of Finish, Forget, Resolve and Inspect.
    Done {
        /// The partition's lock, for Inspect.
        lock: Option<Lock>,
        /// The attempt's record for Resolve, and all records for Inspect.
        records: Vec<Record>,
    },
}

impl StepResult {
    /// Returns whether the step is part of its round's proposal.
    pub const fn is_proposed(&self) -> bool {
        !matches!(self, Self::Read { .. } | Self::Aborted | Self::Expired(_))
    }
}

fields! {
    StepRequest { after, step, stamping }
    Stamping { deletions, lock_ballots }
    Reads { commands, probes, is_paged }
    Commit { attempt, now, is_time_fixed, now_millis, seed, is_guarded, statements, reads, locked_rows }
    CommittedWrite { timestamp, mutation }
}

variants! {
    Step "Step" {
        1 Read { attempt, reads },
        2 Lock { lock, waits, reads },
        3 Commit(commit),
        4 Finish { attempt, primary, write },
        5 Forget { attempt },
        6 Resolve { attempt },
        7 Inspect,
    }
    StepResult "StepResult" {
        1 Read { rows, version },
        2 Locked(rows),
        3 Committed { rows, record },
        4 Aborted,
        5 Done { lock, records },
        6 Expired(now),
    }
}
