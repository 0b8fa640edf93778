//! Coordinator logic, with one state machine per request: which replicas to contact, how many must respond, when to
//! fail, and which hints and read repairs to send.
//!
//! Everything here is a pure state machine or function. Replies, failures and elapsed time are inputs; decisions
//! are returned as effects, which the caller (the write and read paths of `quorate-node`, or the simulator) carries
//! out. The crate knows the cluster's replica sets, but has no sockets, clocks, disks or CQL.
//!
//! Start with [`BlockFor`] (the arithmetic of consistency levels), then [`mod@write`] and [`mod@read`].

mod batch;
mod block_for;
mod claim;
mod clock;
mod cluster_time;
mod error_budget;
pub mod forward;
mod hint;
mod hint_delivery;
mod latency;
mod links;
mod nearest;
mod operation;
pub mod read;
mod receipt;
mod recovery;
mod ring_pieces;
mod ring_read;
pub mod row_limit;
mod silence;
mod speculation;
mod table_mode;
mod throttle;
pub mod write;
mod write_pace;

pub use batch::batch_log_replicas;
pub use block_for::{BlockFor, Tally, one_partition_only};
pub use claim::{AttemptMark, Claim, ClaimAnswer, KEY_NEEDS_REPLICAS, KEY_PRECEDES_CRASH};
pub use clock::HybridClock;
pub use cluster_time::{ClockFault, ClockTrust, ClockVote, ClusterTime};
pub use error_budget::ErrorBudget;
pub use hint::{HintPolicy, HintRefusal, is_past_gc_grace};
pub use hint_delivery::{HeldHints, HintShare};
pub use latency::LatencyTracker;
pub use links::LinkTable;
pub use nearest::{NearestRead, NearestStep};
pub use receipt::{
    Answer, Coverage, Decision, DigestVerdict, Flags, Guarantee, Guarantees, PartitionReceipt,
    PartitionRole, Receipt, ReplicaReceipt, RequestOutcome, Scope, Step, TransactionReceipt,
};
pub use recovery::{Source, sources_cover_quorums, sources_suffice};
pub use ring_pieces::{RingPieces, ring_pieces};
pub use ring_read::RingRead;
pub use silence::{ProbeRound, SilenceDetector};
pub use speculation::RetryBudget;
pub use table_mode::{check_mode, may_plan_again, mode_has_changed};
pub use write_pace::WritePace;

use quorate_cluster::Replica;
use smallvec::SmallVec;
use std::sync::Arc;

/// A subset of a replica set. The replicas are shared with that set.
pub type Replicas = SmallVec<Arc<Replica>, 3>;
