//! The engine: commit log and RocksDB.
//!
//! Decides how the rows of one node rest: which bytes are durable before a write is answered
//! (`apply`), which version of a row a read sees (`read`), when dead data may go (`sweep`),
//! and what a node that was killed finds again (`open`). It also keeps the hints for other nodes
//! (`hints`) and the node's small durable files ([`BlobStore`]). The only crate that knows
//! RocksDB. It knows nothing of clusters, consistency levels or CQL; how versions merge is decided
//! in `quorate_data::reconcile`, how bytes become durable in `quorate_commitlog`.
//!
//! Start with [`DiskEngine`], then `apply` (the write path), `read` (the read path), `open`.
//!
//! # Invariants
//!
//! * **E1** A write is answered after its record was synced (as the mode says) and after reads see
//!   it.
//! * **E2** What a column family's files hold is exactly what the log held before the position
//!   stored in the same files; replay starts there.
//! * **E3** Only whoever has the turn of the log writes rows to RocksDB. Truncations and sweeps have theirs on
//!   the log's own thread.
//! * **E4** Rows are stored as merge operands, but for those that merging would leave as they are
//!   (`quorate_data::reconcile::Versions`): these are put. Otherwise only a sweep puts or deletes, after reading the
//!   whole history of the key on the writer thread. Entries of indexes are no rows: they are put and deleted (`index`).
//! * **E10** What is in the log is applied, however long that has to wait for room, or the engine ends. Were it refused, a node
//!   could promise that it has not got what its next start replays.

mod apply;
mod blob;
mod clear;
mod config;
mod corruption;
mod engine;
mod error;
mod hints;
mod index;
mod open;
mod pairs;
mod read;
mod rocks;
mod signal;
mod space;
mod state;
mod stats;
mod sweep;
mod table;
mod trim;
mod truncation;
mod written;

pub use blob::BlobStore;
pub use config::DamagePolicy;
pub use config::EngineConfig;
pub use config::HintSettings;
pub use config::LogSettings;
pub use config::MemorySettings;
pub use config::SyncMode;
pub use engine::DiskEngine;
pub use open::OpenReport;
pub use space::Space;
pub use stats::Counts;
pub use stats::Figures;
