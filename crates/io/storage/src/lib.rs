//! The disk storage engine: the commit log and RocksDB.
//!
//! This crate stores the rows of one node. It makes writes durable and visible (`apply`), executes reads (`read`), runs
//! tombstone GC, which is called a sweep (`sweep`), and recovers after a crash (`open`). It also stores the hints for
//! other nodes (`hints`) and the node's small durable files ([`BlobStore`]).
//! `snapshot` exports tables, and `bulk` adds whole files to them. With a [`node_key`], every file that can hold a
//! row, a key or a token is encrypted.
//!
//! It is the only crate that uses RocksDB, and it does not depend on clusters, consistency levels or CQL.
//! `quorate_data::reconcile` merges row versions, and `quorate_commitlog` makes records durable.
//!
//! Start with [`DiskEngine`], then `apply` (the write path), `read` (the read path), `open`.
//!
//! # Invariants
//!
//! * **E1** A write is acknowledged after its record is synced, as the sync mode specifies, and after reads can see it.
//! * **E2** A column family's files hold exactly the log's records before the position that is stored in the same
//!   files. Replay starts there. They may also hold rows that were never logged (`bulk`).
//! * **E3** Only the thread that runs the current commit batch writes rows to RocksDB. Truncations and sweeps run on
//!   the commit log's writer thread.
//! * **E4** Rows are stored as merge operands, except that a row which merging would leave unchanged
//!   (`quorate_data::reconcile::Versions`) is put. Otherwise only sweeps, `operands` and `corruption` put or delete, after reading
//!   the whole history of the key, with no write to it in between. Index entries are not rows: they are put and deleted (`index`).
//! * **E10** A logged write is applied, however long it must wait for disk space, or the engine stops. If it were
//!   rejected, the node could report a write as absent and then replay it at the next start.

mod apply;
mod blob;
mod bulk;
mod clear;
mod config;
mod corruption;
mod counts;
mod damage;
mod deferred_exports;
mod dirty;
mod dropping;
mod encrypted_env;
mod engine;
mod error;
mod export;
mod file_removal;
mod garbage_cache;
mod garbage_property;
mod health;
mod hints;
mod index;
mod index_set;
mod journal;
mod journal_state;
mod keys;
mod large_partitions;
mod large_values;
mod log_hold;
mod log_hold_state;
mod maintenance;
mod measurement;
mod memtable_filters;
mod merge_property;
mod merge_watch;
pub mod node_key;
mod non_row_tokens;
mod open;
mod operands;
mod outbox;
mod outbox_state;
pub mod ownership;
mod pacer;
mod pairs;
mod partition_sampler;
mod queue_share;
mod read;
mod replay_floor_file;
mod replay_floors;
mod rocks;
mod rocks_log;
mod signal;
mod sizing;
mod skip_memory;
mod snapshot;
mod snapshot_catalog;
mod space;
mod space_watch;
mod state;
mod stats;
mod stepwise;
mod sweep;
mod sweep_watch;
mod table;
mod token_list;
mod token_recovery;
mod trim;
mod truncation;
mod truncation_file;
mod work_budget;
mod work_queue;
mod write_stall;
mod write_tracker;

pub use apply::run_completions;
pub use blob::BlobStore;
pub use config::{
    CorruptionPolicy, EngineConfig, HintSettings, LogSettings, MemorySettings, SyncMode,
};
pub use counts::Counts;
pub use engine::DiskEngine;
pub use error::is_disk_fault;
pub use open::OpenReport;
pub use sizing::Machine;
pub use space::Space;
pub use stats::EngineStats;
