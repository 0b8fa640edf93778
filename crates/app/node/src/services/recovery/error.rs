//! The reasons why a fenced node cannot repair itself yet. All of them are logged and retried.

use crate::context::conditions::sources::MissingSources;
use crate::context::peer_calls::PeerFailure;
use crate::context::world::BlobError;
use crate::replica::storage_error::StorageError;
use quorate_engine::EngineError;
use quorate_types::TokenRange;

/// The failure of a step of recovery.
#[derive(Debug, thiserror::Error)]
pub(super) enum RecoveryError {
    /// Too few replicas are reachable (**RC1**).
    #[error(transparent)]
    SourcesUnreachable(MissingSources),
    /// A fenced source still has rows whose tombstones may have been purged (**RC2**).
    #[error("waiting for {name} to discard outdated rows")]
    SourceOutdated { name: String, part: TokenRange },
    /// Discarding a corrupt table could lose writes (**RC3**).
    #[error(
        "several replicas cannot read the same rows, and no other is known to have all of them; to give up the writes that only they have, run `quorate admin accept-data-loss --corrupt-rows`"
    )]
    SharedCorruption,
    /// A replica that seemed healthy cannot read the damaged ranges (**RC3**).
    #[error("another replica has just found a corrupt file in the same ranges")]
    SourceCorrupt,
    /// The other replicas cannot take over the rows of a corrupt table (**RC3**).
    #[error("another replica is down, full or rebuilding the table")]
    NoRecipients,
    #[error("{}", .0.message)]
    Replica(PeerFailure),
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<PeerFailure> for RecoveryError {
    fn from(failure: PeerFailure) -> Self {
        Self::Replica(failure)
    }
}
