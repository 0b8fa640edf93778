//! The outcome, guarantees and flags of a receipt.

use crate::proto;
use std::fmt;
use std::time::Duration;

/// The effect of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Outcome {
    /// The request succeeded. This includes an LWT or a transaction whose condition did not hold.
    Ok,
    /// The request had no effect, and never will.
    Failed,
    /// The request may have taken effect, or may do so later.
    Indeterminate,
    /// The request has taken effect, but has not reached its consistency level, or its result is lost. Do not repeat it.
    Applied,
}

impl Outcome {
    /// Returns the name that receipts use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Failed => "failed",
            Self::Indeterminate => "indeterminate",
            Self::Applied => "applied",
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A qualification of a receipt's guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Flag {
    /// A power failure can lose the write.
    Unsynced,
    /// The result of a vector search may omit close matches.
    Approximate,
    /// The write lost on arrival to a write with a higher timestamp.
    Superseded,
}

impl Flag {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        let every = [Self::Unsynced, Self::Approximate, Self::Superseded];
        every.into_iter().find(|known| known.name() == name)
    }

    /// Returns the name that receipts use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unsynced => "unsynced",
            Self::Approximate => "approximate",
            Self::Superseded => "superseded",
        }
    }
}

impl fmt::Display for Flag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The kind of a [`Guarantee`]. A read *includes* a write if it returns that write or one that wins
/// over it. A *scope* is the cluster or one datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GuaranteeKind {
    /// The request is in one real-time order with the partition's LWTs and serial reads in the scope.
    Linearizable,
    /// A write quorum of the scope holds the write.
    QuorumCommitted,
    /// The read includes every write that was `QuorumCommitted` in the scope before it began.
    ReadAfterWrite,
    /// Every later `ReadAfterWrite` read in the scope includes this result.
    MonotonicQuorumReads,
    /// The read includes every write that was acknowledged at `ONE` or above more than
    /// [`Guarantee::staleness`] before the read began.
    BoundedStaleness,
    /// The read includes the session's earlier writes.
    ReadYourWrites,
    /// The read includes the results of the session's earlier reads.
    MonotonicReads,
    /// The read may be stale, or fewer replicas than a quorum hold the write.
    Eventual,
    /// The write is stored only as a hint, and is not yet readable.
    Hinted,
    /// Every part of the batch will be applied, but not in isolation.
    AtomicBatch,
    /// The request took effect at one instant, in one real-time order with the transactions, LWTs and serial reads of
    /// all transactional tables.
    StrictlySerializable,
}

impl GuaranteeKind {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        let every = [
            Self::Linearizable,
            Self::QuorumCommitted,
            Self::ReadAfterWrite,
            Self::MonotonicQuorumReads,
            Self::BoundedStaleness,
            Self::ReadYourWrites,
            Self::MonotonicReads,
            Self::Eventual,
            Self::Hinted,
            Self::AtomicBatch,
            Self::StrictlySerializable,
        ];
        every.into_iter().find(|known| known.name() == name)
    }

    /// Returns the name that receipts use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::QuorumCommitted => "quorum_committed",
            Self::ReadAfterWrite => "read_after_write",
            Self::MonotonicQuorumReads => "monotonic_quorum_reads",
            Self::BoundedStaleness => "bounded_staleness",
            Self::ReadYourWrites => "read_your_writes",
            Self::MonotonicReads => "monotonic_reads",
            Self::Eventual => "eventual",
            Self::Hinted => "hinted",
            Self::AtomicBatch => "atomic_batch",
            Self::StrictlySerializable => "strictly_serializable",
        }
    }
}

impl fmt::Display for GuaranteeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A guarantee that a request delivered, with its scope or bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guarantee {
    kind: GuaranteeKind,
    /// `cluster`, `datacenter`, or empty if this kind has no scope.
    pub(super) scope: String,
    datacenter: Option<String>,
    staleness: Option<Duration>,
}

impl Guarantee {
    /// Returns `None` for a kind or scope that this driver does not know.
    pub(super) fn from_proto(guarantee: proto::receipt::Guarantee) -> Option<Self> {
        if !matches!(guarantee.scope.as_str(), "" | "cluster" | "datacenter") {
            return None;
        }
        Some(Self {
            kind: GuaranteeKind::from_name(&guarantee.name)?,
            scope: guarantee.scope,
            datacenter: guarantee.datacenter,
            staleness: guarantee.staleness_micros.map(Duration::from_micros),
        })
    }

    /// Returns the kind of guarantee.
    pub const fn kind(&self) -> GuaranteeKind {
        self.kind
    }

    /// Returns the datacenter that is the guarantee's scope, or `None` if the scope is the cluster or
    /// this kind has no scope.
    pub fn datacenter(&self) -> Option<&str> {
        self.datacenter.as_deref()
    }

    /// Returns the bound of [`GuaranteeKind::BoundedStaleness`].
    pub const fn staleness(&self) -> Option<Duration> {
        self.staleness
    }
}

/// Formats the guarantee as in `quorum_committed(datacenter dc1)` or `bounded_staleness(200ms)`.
impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, scope, .. } = self;
        match (&self.datacenter, self.staleness) {
            (Some(name), _) => write!(f, "{kind}({scope} {name})"),
            (None, Some(bound)) if bound.is_zero() => write!(f, "{kind}(0ms)"),
            (None, Some(bound)) => write!(f, "{kind}({bound:?})"),
            (None, None) if scope.is_empty() => write!(f, "{kind}"),
            (None, None) => write!(f, "{kind}({scope})"),
        }
    }
}
