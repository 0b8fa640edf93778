//! The errors of backup commands and jobs.

use crate::context::peer_calls::PeerFailure;
use crate::context::world::BlobError;
use crate::membership::metadata_log::CommitError;
use quorate_cluster::Refused;
use quorate_engine::EngineError;
use quorate_repository::RepositoryError;

/// The reason why a command failed, or why a job cannot proceed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The request is invalid in the current state.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The node's configuration has no repository with this name.
    #[error(
        "repository '{0}' is not configured; the name must be that of a [repositories.NAME] section in every node's configuration file"
    )]
    UnknownRepository(String),
    /// The node does not find the marker that the starting node wrote.
    #[error(
        "repository '{0}' is not the same on all nodes; a directory must be on a file system that all nodes share"
    )]
    NotShared(String),
    /// The repository or its store failed.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The metadata log could not be changed.
    #[error(transparent)]
    Commit(CommitError),
    /// The storage engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The checkpoint of a restore could not be read or written.
    #[error(transparent)]
    Checkpoint(#[from] BlobError),
    /// Replicas are down or have failed a request.
    #[error("{0}")]
    Unavailable(String),
    /// A replica cannot read or store rows, and a retry would not help.
    #[error("{0}")]
    Replica(String),
    /// This node's part of a snapshot cannot be read now, but may be intact.
    #[error(
        "cannot read this node's part of the snapshot: {0}; fix the cause, or use --allow-partial to restore the other rows"
    )]
    UnreadableSnapshot(EngineError),
    /// The job has ended, was paused, or must plan its work again.
    #[error("the job was interrupted")]
    Interrupted,
}

impl BackupError {
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::Refused(Refused::Invalid(message.into()))
    }

    /// Returns whether an entry was not committed because the transactions of its tables could not be finished.
    pub(super) const fn is_not_drained(&self) -> bool {
        matches!(
            self,
            Self::Commit(CommitError::Drain(_)) | Self::Refused(Refused::NeedsDrain(_))
        )
    }

    /// Returns whether a retry may succeed without an operator's help.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Repository(error) => error.is_transient(),
            Self::Engine(error) => !matches!(
                error,
                EngineError::DiskFull(_)
                    | EngineError::Corrupt { .. }
                    | EngineError::CorruptStore(_)
                    | EngineError::DiskFault(_)
                    | EngineError::Io(_)
            ),
            Self::Commit(_)
            | Self::Refused(Refused::NeedsDrain(_))
            | Self::Unavailable(_)
            | Self::UnreadableSnapshot(_)
            | Self::Interrupted => true,
            Self::Checkpoint(error) => matches!(error, BlobError::Engine(_)),
            Self::Refused(_)
            | Self::UnknownRepository(_)
            | Self::NotShared(_)
            | Self::Replica(_) => false,
        }
    }
}

impl From<CommitError> for BackupError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(refused) => Self::Refused(refused),
            other => Self::Commit(other),
        }
    }
}

impl From<PeerFailure> for BackupError {
    fn from(failure: PeerFailure) -> Self {
        Self::Unavailable(failure.message)
    }
}
