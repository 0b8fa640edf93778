//! Receipts: reports of how a request was executed and which guarantee it delivered. Any request can return one.

use quorate_cluster::Replica;
use quorate_types::{Ballot, ConsistencyLevel, Epoch, FailureReason, WriteTimestamp};
use std::fmt;
use std::time::Duration;

/// The report of one request's execution.
#[derive(Debug, Clone, PartialEq)]
pub struct Receipt {
    /// The metadata epoch the whole request saw.
    pub epoch: Epoch,
    /// The level asked for.
    pub level: ConsistencyLevel,
    /// The replication factor of the partition.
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
    /// The completion time of each step of the request path.
    pub steps: Vec<Step>,
    /// How many reads (partitions, ranges, pages) or mutations this sums up.
    pub parts: u32,
    /// The Paxos details of an LWT or serial read.
    pub decision: Option<Decision>,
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
    /// Whether it was asked.
    pub asked: bool,
    /// The time from the start of the request to this replica's response.
    pub took: Duration,
}

/// A replica's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The write is durable there.
    Acknowledged,
    /// It sent rows.
    Data,
    /// It sent a digest.
    Digest,
    /// It failed.
    Failed(FailureReason),
    /// It is down: a hint is kept for it.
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
    /// The step's code in ARCHITECTURE.md, followed by a short label, such as `W4 coordinate`.
    pub name: &'static str,
    /// The time from the start of the request to the end of this step.
    pub done_after: Duration,
}

impl ReplicaReceipt {
    /// Returns the replica's response as text, or an empty string if it was not contacted.
    pub fn answer_text(&self) -> String {
        match self.answer {
            None if self.asked => "no answer yet".to_owned(),
            None => String::new(),
            Some(Answer::Acknowledged) => "acknowledged".to_owned(),
            Some(Answer::Data) => "data".to_owned(),
            Some(Answer::Digest) => "digest".to_owned(),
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
    /// Returns one sentence that states the guarantee to the client, derived from the actual response counts.
    pub fn guarantee(&self) -> String {
        let (answered, factor) = (self.answered, self.replication_factor);
        if let Some(decision) = &self.decision {
            let among = match decision.serial_level {
                ConsistencyLevel::LocalSerial => "LOCAL_SERIAL read in this datacenter",
                _ => "SERIAL read",
            };
            let held = match self.timestamp {
                Some(_) => format!("; the write is durable on {answered} of {factor} replicas"),
                None => String::new(),
            };
            return format!(
                "linearizable: the request took effect atomically, in a single order with every \
                 LWT and {among} of the partition, and saw all earlier writes acknowledged at \
                 QUORUM{held}"
            );
        }
        match self.digests {
            None => self.write_guarantee(),
            Some(_) if self.overlaps_quorum_writes() => format!(
                "this read sees every write acknowledged at QUORUM before it began: {answered} of \
                 {factor} replicas were compared, which overlaps every write quorum"
            ),
            Some(_) => {
                format!("read from {answered} of {factor} replicas; the result may be stale")
            }
        }
    }

    /// The read overlaps every write to a majority of all replicas (R + W > N).
    fn overlaps_quorum_writes(&self) -> bool {
        self.answered + (self.replication_factor / 2 + 1) > self.replication_factor
    }

    fn write_guarantee(&self) -> String {
        let (answered, factor) = (self.answered, self.replication_factor);
        if answered == 0 {
            return "stored only as a hint: no replica has the write yet, and reads will not see it until the hint is delivered"
                .to_owned();
        }
        let overlap = factor.saturating_sub(answered) + 1;
        format!(
            "durable on {answered} of {factor} replicas; visible to every read from {overlap} or more replicas"
        )
    }

    /// Like [`Receipt::and`], for optional receipts.
    #[must_use]
    pub fn sum(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(one), Some(other)) => Some(one.and(other)),
            (one, other) => one.or(other),
        }
    }

    /// Combines the receipts of two parts of one request: keeps the weaker guarantee and adds the part counts.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let parts = self.parts + other.parts;
        let digests = match (self.digests, other.digests) {
            (Some(one), Some(other)) => Some(one.and(other)),
            (one, other) => one.or(other),
        };
        let weaker = if other.answered < self.answered {
            other
        } else {
            self
        };
        Self {
            parts,
            digests,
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
