//! The error of the operations that maintain a replica's watermarks and delete its ranges.

use quorate_engine::EngineError;

/// A failure to read or change the local state of a range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StorageError {
    /// A small file could not be read. The text is that of `World::load_blob`.
    #[error("{0}")]
    LoadBlob(String),
    /// A small file could not be replaced. The text is that of `World::persist_blob`.
    #[error("{0}")]
    PersistBlob(String),
    /// The storage engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
}
