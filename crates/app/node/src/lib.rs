//! Drives the machines: the write path, the read path, the metadata log, gossip, hints.
//!
//! What is subtle (how many, who, when to give up, what to repair) is decided by the pure machines
//! of `crates/core`; this crate awaits, sends and carries out. It is generic over its [`World`] and
//! knows no RocksDB, socket or clock, so that the simulator runs it as it is.
//!
//! Start with [`Node`], then `write_path.rs` and `read_path.rs`.

mod access;
mod admission;
mod batch_log;
mod clients;
mod clocks;
mod comparing;
mod conditional;
mod conditions;
mod config;
mod counters;
mod fence;
mod functions;
mod gossiping;
mod hints;
mod in_progress;
mod liveness;
mod metadata_log;
pub mod metrics;
mod movement;
mod namesakes;
mod node;
mod operations;
mod passwords;
mod peer;
mod peer_progress;
mod prepared;
mod proving;
mod read_path;
mod readiness;
mod recovery;
mod registers;
mod repairing;
mod requests;
mod room;
mod size_estimates;
mod startup;
mod sweeping;
mod system_tables;
#[cfg(test)]
mod testing;
mod traces;
mod unbroken;
mod views;
mod world;
mod write_path;

pub use conditions::Condition;
pub use config::InitialSuperuser;
pub use config::NodeConfig;
pub use liveness::Liveness;
pub use metadata_log::CommitError;
pub use metadata_log::NewerFormat;
pub use metadata_log::Renewal;
pub use metadata_log::check_format;
pub use metadata_log::knows_cluster;
pub use metadata_log::recorded_metadata;
pub use metadata_log::recorded_tables;
pub use movement::CopyProgress;
pub use movement::LayoutChange;
pub use movement::MovementPlan;
pub use movement::NodePlan;
pub use namesakes::may_start_anew;
pub use node::Identity;
pub use node::Node;
pub use operations::HintTarget;
pub use operations::NodeStatus;
pub use startup::StartError;
pub use sweeping::CompactReport;
pub use world::World;
