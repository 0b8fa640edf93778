//! Drives the machines: the write path, the read path, the metadata log, gossip, hints.
//!
//! What is subtle (how many, who, when to give up, what to repair) is decided by the pure machines
//! of `crates/core`; this crate awaits, sends and carries out. It is generic over its [`World`] and
//! knows no RocksDB, socket or clock, so that the simulator runs it as it is.
//!
//! Start with [`Node`], then `write_path.rs` and `read_path.rs`.

mod admin;
mod context;
mod coordinator;
mod membership;
pub mod metrics;
mod node;
mod replica;
mod services;
mod statements;
#[cfg(test)]
mod testing;

pub use admin::operations::HintTarget;
pub use admin::operations::NodeStatus;
pub use context::Identity;
pub use context::conditions::Condition;
pub use context::config::InitialSuperuser;
pub use context::config::NodeConfig;
pub use context::liveness::Liveness;
pub use context::world::World;
pub use membership::departure::may_start_anew;
pub use membership::metadata_log::CommitError;
pub use membership::metadata_log::NewerFormat;
pub use membership::metadata_log::Renewal;
pub use membership::metadata_log::check_format;
pub use membership::metadata_log::knows_cluster;
pub use membership::metadata_log::recorded_metadata;
pub use membership::metadata_log::recorded_tables;
pub use node::Node;
pub use node::startup::StartError;
pub use services::movement::LayoutChange;
pub use services::movement::MovementPlan;
pub use services::movement::NodePlan;
pub use services::movement_progress::CopyProgress;
pub use services::tombstone_gc::CompactReport;
