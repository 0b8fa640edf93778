//! The reasons why a leader does not complete a counter update.

use quorate_data::CorruptFragment;
use quorate_engine::EngineError;

/// The reason why a request had no effect. Coordinators of other releases compare these texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("too many counter updates are queued for this partition")]
    QueueFull,
    #[error("this node is not a replica of the partition")]
    NotReplica,
    #[error("this node has a corrupt file in the table")]
    Unreadable,
    #[error("the idempotency key is too old or too far in the future")]
    KeyOutOfRange,
    #[error("this node may have lost its record of an earlier attempt with this idempotency key")]
    RecordLost,
    #[error("a later attempt with the same idempotency key is in progress")]
    Superseded,
}

/// The reason why a request failed. It may or may not have taken effect.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum IncrementError {
    /// The request was not executed.
    #[error("the counter update timed out in the queue")]
    TimedOut,
    #[error("the counter update was abandoned, because the node is shutting down")]
    Abandoned,
    #[error("the table has been dropped")]
    TableDropped,
    #[error("the idempotency key was already used for a different counter update")]
    KeyReused,
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Corrupt(#[from] CorruptFragment),
    #[error("internal error: the counter update ended without a result")]
    NoResult,
    #[error("internal error: a batch of counter updates panicked")]
    Panicked,
}
