//! Replica lag: a replica bounds its own staleness without synchronized clocks.
//!
//! 1. The replica notes its monotonic time and sends a [`Barrier`] to every node, including itself.
//! 2. Each node replies once the replica has acknowledged all writes that the node had begun. The reply lists the
//!    writes that the node has given up instead ([`LossLog`]).
//! 3. The noted time becomes the replica's *delivery watermark* for that node. The *lag* is the age of the oldest one.
//!
//! A *gap* is a part of a table in which the replica may lack writes that will never be delivered. The lag grows there
//! until repair closes the gap. Start with [`LagTracker`].

mod clocks;
mod demand;
mod gaps;
mod hint_ledger;
mod losses;
mod message;
mod ranges;
#[cfg(test)]
mod testing;
mod tracker;
mod wire;

pub use clocks::{SuspendDetector, offset_bound};
pub use demand::Demand;
pub use gaps::GapCause;
pub use hint_ledger::HintLedger;
pub use losses::LossLog;
pub use message::{
    Backlog, Barrier, BarrierReply, GapMark, LagRequest, LossCursor, LossReport, ReplicaLag,
    RunClock, SavedState,
};
pub use tracker::LagTracker;
pub use wire::Wire;
