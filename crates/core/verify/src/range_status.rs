//! The verdict on a token range: whether each replica holds every write that was acknowledged before a verification
//! began.

use quorate_types::{HostId, ProtocolBug};
use serde::{Deserialize, Serialize};

/// The verdict on one range of one table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeStatus {
    /// No replica has a gap, and all their delivery watermarks are later than the start of the verification.
    Delivered,
    /// The same, after the verification has repaired the range.
    Repaired,
    /// Delivery is not proven. This is the obstacle to remove first.
    Unverified(Obstacle),
}

/// A condition that prevents the verification of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obstacle {
    /// The condition.
    pub cause: Cause,
    /// The node that has it, which need not be a replica of the range.
    pub node: HostId,
}

/// The kinds of obstacles, in the order in which they must be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The node has another metadata history.
    Forked,
    /// The node is fenced, starting or stopping.
    NotReady,
    /// The node does not answer.
    NodeDown,
    /// The node has undelivered hints for a replica.
    HintsPending,
    /// The node has not confirmed that a replica received its writes.
    WritesPending,
    /// The node uses another placement of replicas than the verification.
    LayoutChanged,
    /// The replica has a gap because its commit log or files were corrupt or lost.
    LogCorrupt,
    /// The replica has a gap for another reason.
    GapOpen,
    /// The replica lacks a sampled write that another replica has.
    WriteMissing,
    /// The replica failed to read a sampled row, or has a corrupt file.
    ReadFailed,
    /// Neither this replica nor any other has a sampled write.
    WriteLost,
    /// The node has lost data, and the intact replicas did not cover every quorum.
    DataLost,
}

impl Cause {
    /// Returns the stable name for reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NotReady => "node_not_ready",
            Self::NodeDown => "node_down",
            Self::HintsPending => "hints_pending",
            Self::WritesPending => "writes_pending",
            Self::LayoutChanged => "layout_changed",
            Self::LogCorrupt => "log_corrupt",
            Self::GapOpen => "gap_open",
            Self::WriteMissing => "write_missing",
            Self::ReadFailed => "read_failed",
            Self::WriteLost => "write_lost",
            Self::Forked => "metadata_forked",
            Self::DataLost => "data_lost",
        }
    }

    /// Returns an explanation with a remedy, which follows the name of the node.
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::NotReady => "is fenced, starting or stopping; wait until it is ready",
            Self::NodeDown => {
                "is down or unreachable, and may hold undelivered writes; start, replace or remove it"
            }
            Self::HintsPending => "is still delivering hints; try again with a longer --wait",
            Self::WritesPending => {
                "has not confirmed the delivery of its writes; try again with a longer --wait"
            }
            Self::LayoutChanged => "saw a range movement during the verification; try again",
            Self::LogCorrupt => "had a corrupt or lost commit log or data file; use --repair",
            Self::GapOpen => {
                "may lack writes after a crash, a lost hint, a restore or a topology change; use --repair"
            }
            Self::ReadFailed => "cannot read some rows; check its log and try again",
            Self::WriteLost => {
                "and all other replicas lack an acknowledged write; repair cannot restore it"
            }
            Self::Forked => {
                "has another metadata history; restart the nodes of one side with --adopt-metadata"
            }
            Self::DataLost => {
                "lost data while too few other replicas were intact; restore a backup or write the data again, then use --accept-loss"
            }
            Self::WriteMissing => {
                "lacks an acknowledged write that another replica has; use --repair"
            }
        }
    }
}

impl RangeStatus {
    /// Returns the status of a range whose replicas have these obstacles.
    pub fn of(obstacles: impl IntoIterator<Item = Obstacle>) -> Self {
        let status = obstacles
            .into_iter()
            .min()
            .map_or(Self::Delivered, Self::Unverified);
        if ProtocolBug::GapReportedDelivered.is_injected() && status.needs_repair() {
            return Self::Delivered;
        }
        status
    }

    /// Returns whether delivery is proven.
    pub const fn is_verified(self) -> bool {
        !matches!(self, Self::Unverified(_))
    }

    /// Returns whether only a repair is missing for the proof.
    pub fn needs_repair(self) -> bool {
        matches!(self, Self::Unverified(obstacle) if (Cause::LogCorrupt..=Cause::WriteMissing).contains(&obstacle.cause))
    }

    /// Returns the stable name for reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Repaired => "repaired",
            Self::Unverified(_) => "unverified",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_is_unverified_and_is_repaired_only_after_delivery() {
        let node = HostId(uuid::Uuid::nil());
        let [gap, hints] =
            [Cause::GapOpen, Cause::HintsPending].map(|cause| Obstacle { cause, node });
        assert_eq!(RangeStatus::of([]), RangeStatus::Delivered);
        assert_eq!(RangeStatus::of([gap]), RangeStatus::Unverified(gap));
        assert!(RangeStatus::of([gap]).needs_repair());
        assert!(!RangeStatus::of([gap, hints]).needs_repair());
    }
}
