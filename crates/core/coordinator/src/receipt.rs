//! Receipts: reports of how a request was executed and which guarantees it delivered. Any request can return one.

mod guarantees;
mod sentence;
mod transaction;

pub use guarantees::{Flags, Guarantee, Guarantees, Scope};
pub use transaction::{PartitionReceipt, PartitionRole, TransactionReceipt};

use quorate_cluster::Replica;
use quorate_data::change::ChangeId;
use quorate_data::{ReplyTrailer, ScanCounts};
use quorate_types::{
    Ballot, ConsistencyLevel, Epoch, FailureCause, FailureReason, HostId, WriteTimestamp,
};
use quorate_verify::{RowRecord, Superseded};
use std::fmt;
use std::time::Duration;

/// The report of one request's execution. It is passed in a box, so that requests without one stay small.
#[derive(Debug, Clone, PartialEq)]
pub struct Receipt {
    /// Whether the request took effect.
    pub outcome: RequestOutcome,
    /// The proven guarantees. The receipt of an error has none.
    pub guarantees: Guarantees,
    /// Qualifications of the guarantees.
    pub flags: Flags,
    /// The metadata epoch the whole request saw.
    pub epoch: Epoch,
    /// The level of the request. A session or a counter deletion may have raised it.
    pub level: ConsistencyLevel,
    /// The table's minimum level, which the request had to satisfy as well.
    pub min_level: Option<ConsistencyLevel>,
    /// The number of current replicas of the partition.
    pub replication_factor: u32,
    /// Replicas waited for.
    pub block_for: u32,
    /// The number of replicas that had responded when the client was answered.
    pub answered: u32,
    /// The replicas, and each one's part in the request.
    pub replicas: Vec<ReplicaReceipt>,
    /// The result of comparing the replicas' responses; `None` for writes.
    pub digests: Option<DigestVerdict>,
    /// The timestamp that a write carries.
    pub timestamp: Option<WriteTimestamp>,
    /// The IDs of a plain write in change feeds, in no particular order.
    pub change_ids: Vec<ChangeId>,
    /// The completion time of each step of the request path.
    pub steps: Vec<Step>,
    /// How many reads (partitions, ranges, pages) or mutations this sums up.
    pub parts: u32,
    /// The Paxos details of an LWT or serial read.
    pub decision: Option<Decision>,
    /// The attempts and partitions of a transaction.
    pub transaction: Option<Box<TransactionReceipt>>,
    /// The argument of `SETTLE`, if the outcome of an LWT or a transaction is unknown.
    pub settle_ticket: Option<String>,
    /// The node whose unconfirmed writes keep a replica's lag above the staleness bound. It need not be a replica.
    pub lag_held_back_by: Option<Replica>,
    /// The timestamps behind [`Flags::superseded`].
    pub superseded: Option<Superseded>,
    /// The data with which a single-row request can be checked against other requests.
    pub record: Option<RowRecord>,
    /// The rows and tombstones that a whole `SELECT` examined. Each counts once, however many replicas read it.
    pub scanned: Option<ScanCounts>,
}

/// The effect of a request, as far as its coordinator knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The request succeeded.
    Ok,
    /// The request had no effect, and will have none.
    Failed,
    /// The request returned an error, but may have taken effect or may do so later.
    Indeterminate,
    /// The request has taken effect, but has not reached its consistency level, or its result is lost.
    Applied,
}

impl RequestOutcome {
    /// Returns the name in the client protocols.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Failed => "failed",
            Self::Indeterminate => "indeterminate",
            Self::Applied => "applied",
        }
    }
}

/// The Paxos details of an LWT or serial read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// SERIAL or LOCAL_SERIAL.
    pub serial_level: ConsistencyLevel,
    /// The ballot.
    pub ballot: Ballot,
    /// Round trips between the replicas.
    pub round_trips: u32,
    /// The number of retries caused by competing requests.
    pub contentions: u32,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ballot { micros, proposer } = self.ballot;
        write!(
            f,
            "{}: ballot {micros} of node {proposer}, round trips between replicas: {}, contentions: {}",
            self.serial_level, self.round_trips, self.contentions
        )
    }
}

/// One replica's part in a request.
#[derive(Debug, Clone, PartialEq)]
pub struct ReplicaReceipt {
    /// The replica.
    pub replica: Replica,
    /// Whether it was thought alive when the request was planned.
    pub alive: bool,
    /// The replica's response by the time the client was answered; `None` if it was outstanding or not requested.
    pub answer: Option<Answer>,
    /// The cause of a failure whose reason is unknown. The state machines leave it to their callers.
    pub cause: Option<FailureCause>,
    /// Whether it was asked.
    pub asked: bool,
    /// The time from the start of the request to this replica's response.
    pub took: Duration,
    /// The cost of its response, as far as it is known.
    pub trailer: ReplyTrailer,
}

/// A replica's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// It has logged and applied the write.
    Acknowledged,
    /// It sent rows.
    Data,
    /// It sent a digest.
    Digest,
    /// It failed.
    Failed(FailureReason),
    /// It is down, and a hint for it has been stored.
    Hinted,
    /// The replica lacked data that others had, and was repaired.
    Repaired,
}

/// The share of a partition's replicas that had responded when the client was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// All.
    All,
    /// More than half of them.
    Majority,
    /// Fewer.
    Fewer,
}

impl Coverage {
    pub(crate) const fn of(answered: usize, replicas: usize) -> Self {
        if answered >= replicas {
            Self::All
        } else if answered > replicas / 2 {
            Self::Majority
        } else {
            Self::Fewer
        }
    }
}

/// The result of comparing the replicas' responses to a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DigestVerdict {
    /// Only one was asked: nothing was compared.
    SingleReplica,
    /// All that answered agree.
    Agreed,
    /// They differed; this many entries were sent to the replicas that lacked them.
    Repaired {
        /// Entries sent, over all replicas.
        entries: u32,
    },
    /// They differed; the table's `read_repair` option is NONE, so nothing was sent.
    Differed,
}

/// A step of the write or read path that was done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// A few words for people, such as `choose replicas`.
    pub name: &'static str,
    /// The time from the start of the request to the end of this step.
    pub done_after: Duration,
}

impl Step {
    /// The name of the last step of a Paxos round that proposes nothing.
    pub const EVALUATE: &str = "evaluate";
}

impl ReplicaReceipt {
    /// Returns the entry of a replica that was not contacted.
    pub fn not_asked(replica: &Replica, alive: bool) -> Self {
        Self {
            replica: replica.clone(),
            alive,
            answer: None,
            cause: None,
            asked: false,
            took: Duration::ZERO,
            trailer: ReplyTrailer::NONE,
        }
    }

    /// Returns the replica's response as text, or an empty string if it was not contacted.
    pub fn answer_text(&self) -> String {
        match self.answer {
            None if self.asked => "no answer yet".to_owned(),
            None => String::new(),
            Some(Answer::Acknowledged) => "acknowledged".to_owned(),
            Some(Answer::Data) => "data".to_owned(),
            Some(Answer::Digest) => "digest".to_owned(),
            Some(Answer::Failed(FailureReason::Unknown)) => {
                let cause = self.cause.unwrap_or(FailureCause::ReplicaError);
                format!("failed: {}", cause.name())
            }
            Some(Answer::Failed(reason)) => format!("failed: {}", reason.name()),
            Some(Answer::Hinted) => "hinted".to_owned(),
            Some(Answer::Repaired) => "repaired".to_owned(),
        }
    }
}

impl fmt::Display for DigestVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SingleReplica => f.write_str("single replica, nothing compared"),
            Self::Agreed => f.write_str("agreed"),
            Self::Repaired { entries } => write!(f, "differed, {entries} entries repaired"),
            Self::Differed => f.write_str("differed, not repaired"),
        }
    }
}

impl Receipt {
    /// Returns the receipt of one successful part, without replicas or guarantees.
    pub fn new(epoch: Epoch, level: ConsistencyLevel) -> Self {
        Self {
            outcome: RequestOutcome::Ok,
            guarantees: Guarantees::default(),
            flags: Flags::default(),
            epoch,
            level,
            min_level: None,
            replication_factor: 0,
            block_for: 0,
            answered: 0,
            replicas: Vec::new(),
            digests: None,
            timestamp: None,
            change_ids: Vec::new(),
            steps: Vec::new(),
            parts: 1,
            decision: None,
            transaction: None,
            settle_ticket: None,
            lag_held_back_by: None,
            superseded: None,
            record: None,
            scanned: None,
        }
    }

    /// Returns the replicas that acknowledged the write.
    pub fn acknowledged_by(&self) -> Vec<HostId> {
        let replicas = self.replicas.iter();
        let holders = replicas.filter(|one| one.answer == Some(Answer::Acknowledged));
        holders.map(|one| one.replica.host_id).collect()
    }

    /// Like [`Receipt::and`], for optional receipts.
    #[must_use]
    #[inline]
    pub fn sum(one: Option<Box<Self>>, other: Option<Box<Self>>) -> Option<Box<Self>> {
        match (one, other) {
            (Some(one), Some(other)) => Some(Box::new(one.and(*other))),
            (one, other) => one.or(other),
        }
    }

    /// Combines two successful parts of one request. The result has the guarantees that both have, the flags that
    /// either has, and the replicas and counts of the weaker part.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        // Cross-multiplying compares the shares of the replicas that answered.
        let rank = |part: &Self, rival: &Self| {
            (
                part.guarantees.strength(),
                u64::from(part.answered) * u64::from(rival.replication_factor),
            )
        };
        let (mut weaker, stronger) = if rank(&other, &self) < rank(&self, &other) {
            (other, self)
        } else {
            (self, other)
        };
        weaker.change_ids.extend(stronger.change_ids);
        let superseded = weaker.superseded.into_iter().chain(stronger.superseded);
        Self {
            guarantees: weaker.guarantees.intersection(&stronger.guarantees),
            flags: weaker.flags.union(stronger.flags),
            parts: weaker.parts + stronger.parts,
            digests: weaker
                .digests
                .into_iter()
                .chain(stronger.digests)
                .reduce(DigestVerdict::and),
            lag_held_back_by: weaker.lag_held_back_by.or(stronger.lag_held_back_by),
            superseded: superseded.max_by_key(|one| one.winner.saturating_sub(one.written)),
            transaction: weaker.transaction.or(stronger.transaction),
            record: None,
            ..weaker
        }
    }
}

impl DigestVerdict {
    /// Combines the verdicts of two reads. The precedence is `Repaired`, `Differed`, `SingleReplica`, `Agreed`.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Repaired { entries: one }, Self::Repaired { entries: other }) => {
                Self::Repaired {
                    entries: one + other,
                }
            }
            (repaired @ Self::Repaired { .. }, _) | (_, repaired @ Self::Repaired { .. }) => {
                repaired
            }
            (Self::Differed, _) | (_, Self::Differed) => Self::Differed,
            (Self::SingleReplica, _) | (_, Self::SingleReplica) => Self::SingleReplica,
            (Self::Agreed, Self::Agreed) => Self::Agreed,
        }
    }
}

#[cfg(test)]
mod tests;
