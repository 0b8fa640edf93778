//! The services of a node, which run the state machines of `crates/core`.
//!
//! The state machines decide which replicas to contact, when to give up and what to repair. This crate sends the
//! messages, waits and executes their effects. It is generic over [`World`] and uses no RocksDB, socket or clock
//! directly, so the simulator runs it unchanged.
//!
//! The modules are layers, and each may use only those before it: `metrics`, `context`, `membership`, `replica`,
//! `coordinator`, `services`, `statements`, `admin` and `node`.
//!
//! Start with [`Node`], then read `coordinator/write_path.rs` and `coordinator/read_path.rs`.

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

pub use admin::consistency::{Collected, ConsistencyAdmin};
pub use admin::operations::{Admin, HintTarget, NodeStatus, OutOfService};
pub use admin::reports::ReportService;
pub use context::Identity;
pub use context::condition::Condition;
pub use context::config::{InitialSuperuser, NodeConfig};
pub use context::liveness::Liveness;
pub use context::world::{BlobError, DiskId, World};
pub use membership::departure::may_erase_data_directory;
pub use membership::metadata_log::{
    CommitError, CorruptLog, DrainError, EntryError, InvalidEntry, LoadError, LogWriteError,
    MetadataService, NewerFormat, Renewal, RenewalError, check_format, engine_snapshots,
    engine_tables, fetch_snapshot, knows_cluster, recorded_metadata,
};
pub use membership::readiness::NotReady;
pub use node::startup::{StartError, check_membership};
pub use node::{Node, critical_job};
pub use services::backup::{
    ArchiveReader, BackupError, BackupOptions, BackupService, JobStatus, NodeArchive, Provenance,
    RestoreFrom, RestorePreview, RestoreRequest, SnapshotState, SnapshotStatus, UsedBackup,
};
pub use services::movement::{LayoutChange, MovementPlan, MovementService, NodePlan};
pub use services::movement_progress::CopyProgress;
pub use services::repair::{RepairService, RepairStatus};
pub use services::reports::{ProcessSample, ProcessSource};
pub use services::tombstone_gc::{CompactReport, TombstoneGc};
pub use services::verify::{TableVerification, Verification, Verifier, VerifyOptions};
