//! The decisions of anti-entropy repair and of tombstone GC. The crate does no I/O and reads no clock: the services
//! of the node read pages and send messages, and pass the results and the time to these state machines.
//!
//! 1. A [`RepairRound`] spreads the ranges over the repair interval.
//! 2. A [`RangeRepair`] plans a *session* for each part of a range that has a single replica set, and retries it.
//! 3. The session asks each replica for its state, which forms the [`Baseline`]. With a [`Checkpoint`], it reads
//!    only the rows that were written since. Without change journals, the [`ComparisonHistory`] skips unwritten ranges.
//! 4. It compares the replicas page by page. A [`PaxosPager`] sizes the pages of Paxos state, and a [`RowPager`]
//!    those of rows. A [`Bisection`] narrows down corrupt blocks. Each [`OpenProposal`] is decided first.
//! 5. If all replicas took part, the [`Baseline`] yields a new watermark, which each stores in its
//!    [`RepairWatermarks`].
//! 6. Tombstones older than the watermark may then be purged, when the [`CollectionPlanner`] or the
//!    [`SweepSchedule`] selects their span. The [`ProposalCutoff`] keeps Paxos from writing older data again.

mod baseline;
mod bisection;
pub mod ceiling;
mod checkpoints;
mod deliveries;
mod handover;
mod history;
mod pages;
mod paxos_pages;
mod proposal_cutoff;
mod proposals;
mod range_repair;
mod round;
pub mod stream_window;
mod sweeps;
#[cfg(test)]
mod testing;
mod watermarks;

pub use baseline::{
    Baseline, ReplicaState, WatermarkError, WatermarkReport, check_recovering_replicas,
    watermark_to_distribute,
};
pub use bisection::Bisection;
pub use checkpoints::{Checkpoint, Checkpoints, Evidence, RepairGoal, is_full_pass_due};
pub use deliveries::{Deliveries, JournalState};
pub use handover::{DirectoryHistory, PARTICIPATION_INTERVAL_SECS};
pub use history::{COMPARISON_AGE_MAX, ComparisonHistory};
pub use pages::{PAGE_TIMEOUT, PageAction, PageDigest, PageLimits, RowPager, throttle_pause};
pub use paxos_pages::{PaxosPage, PaxosPager};
pub use proposal_cutoff::ProposalCutoff;
pub use proposals::OpenProposal;
pub use range_repair::{
    RangeRepair, RepairTotals, SessionPlan, first_part, merged_ranges, remainder, repaired_part,
};
pub use round::{RepairRound, idle_pause, replicated_ranges};
pub use sweeps::{Collection, CollectionPlanner, GarbageMap, PassStep, SweepRange, SweepSchedule};
pub use watermarks::{RepairWatermark, RepairWatermarks, replicated_grace_secs};
