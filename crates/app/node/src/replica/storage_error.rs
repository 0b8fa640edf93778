//! The error of the operations that maintain a replica's watermarks and delete its ranges.

use super::acceptor::PromiseBoundError;
use crate::context::fence::FenceError;
use crate::context::peer_calls::{FailureKind, PeerFailure};
use crate::context::world::BlobError;
use quorate_engine::EngineError;
use quorate_types::FailureReason;

/// A failure to read or change the local state of a range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StorageError {
    /// A small file could not be read or replaced.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// The end of a recovery could not be recorded.
    #[error(transparent)]
    Fence(#[from] FenceError),
    /// The upper bound on promised ballots could not be raised.
    #[error(transparent)]
    PromiseBound(#[from] PromiseBoundError),
    /// The storage engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl StorageError {
    pub(crate) fn is_disk_fault(&self) -> bool {
        match self {
            Self::Blob(error)
            | Self::Fence(FenceError::Blob(error))
            | Self::PromiseBound(PromiseBoundError::Blob(error)) => error.is_disk_fault(),
            Self::Engine(error) | Self::Fence(FenceError::Engine(error)) => error.is_disk_fault(),
        }
    }
}

impl From<StorageError> for PeerFailure {
    fn from(error: StorageError) -> Self {
        let mut failure = Self::new(FailureReason::Unknown, &error.to_string());
        if let StorageError::Engine(error) = &error {
            failure.kind = FailureKind::of_engine(error);
        }
        failure
    }
}
