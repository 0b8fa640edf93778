//! Backup repositories: writing, reading, verification and pruning (`docs/formats/backup.md`).
//!
//! All I/O goes through [`Store`], and all randomness and threads through [`Runtime`], so the simulator runs this crate
//! unchanged. Start with [`Repository`].
//!
//! # Invariants
//!
//! * **BR1** An object is stored before any part that refers to it, and a manifest only when its parts cover the ring.
//! * **BR2** A data object is deleted only if every manifest is readable and none has referred to it for a day.

mod chunk_upload;
mod damage;
mod deletion;
mod error;
mod keys;
mod log;
mod pack_cache;
mod parts;
mod pipeline;
mod prune;
mod prune_marks;
mod read_ahead;
mod reader;
mod repository;
mod sealing;
mod search;
mod store;
mod timelines;
mod writer;

pub use damage::Findings;
pub use error::{RepositoryError, StoreError};
pub use keys::Key;
pub use log::LogListing;
pub use parts::{PartGroup, Parts};
pub use pipeline::Pipeline;
pub use prune::{GRACE_SECS, PruneReport};
pub use read_ahead::ReadAhead;
pub use repository::{DESCRIPTOR, Repository, RepositoryAccess};
pub use search::VerifyTarget;
pub use store::{InlineRuntime, MemoryStore, Runtime, Store, StoreResult};
pub use timelines::OtherBranch;
pub use writer::{BackupWriter, OpenRange, RangeWriter};

#[cfg(test)]
mod tests;
