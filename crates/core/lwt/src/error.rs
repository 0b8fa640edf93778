//! The reasons why a Paxos round ends before it has answered its requests.

use quorate_data::CorruptFragment;
use quorate_data::read::OverBudget;
use quorate_types::{Ballot, HostId};

/// The message for a request whose reads exceed their budget.
pub const OVER_BUDGET: &str =
    "A transaction may read at most 4 MiB, and an LWT at most 32 MiB; name fewer or smaller rows";
/// The message for rows that a replica or a leader has no memory for.
pub const LOW_MEMORY: &str = "the node is low on memory";

/// The reason why a round did not finish. [`crate::leader::LeaderState::on_error`] decides what follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoundError {
    /// Another proposer has a higher ballot.
    Preempted(Ballot),
    /// The partition has timestamps that are too new for the round's ballot.
    Newer(u64),
    /// The partition has a timestamp that no ballot can exceed.
    EndOfTime,
    /// The inputs of the round have changed: a client has given up, or replicas have received missing data.
    Changed,
    /// These replicas failed to store the data that they lack, or the leader failed to store its proposal.
    Behind(Vec<HostId>),
    /// This replica has newer metadata that invalidates the round's plan.
    Outdated(HostId),
    /// The requested rows cannot be read.
    Unreadable(String),
    /// The requested rows exceed a limit. The text names it for the client.
    OverLimit(String),
    /// Any other failure. The text is only logged.
    Failed(String),
}

impl From<CorruptFragment> for RoundError {
    fn from(corruption: CorruptFragment) -> Self {
        Self::Failed(corruption.to_string())
    }
}

impl From<OverBudget> for RoundError {
    fn from(_: OverBudget) -> Self {
        Self::OverLimit(OVER_BUDGET.to_owned())
    }
}
