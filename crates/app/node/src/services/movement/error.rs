//! The failures of this node's part in a range movement. All of them are logged and retried.

use crate::context::peer_calls::PeerFailure;
use crate::replica::storage_error::StorageError;
use std::sync::Arc;
use std::time::Duration;

/// The reason why streaming, post-streaming repair, a handover or cleanup cannot proceed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum MovementError {
    #[error("the range movement has advanced or ended without this node")]
    StepEnded,
    #[error("no replica that holds the range is up")]
    NoSource,
    #[error("waiting for a majority of the replicas in datacenter {datacenter} to be up")]
    NoMajority { datacenter: Arc<str> },
    #[error("waiting for node {name} to be up")]
    NodeDown { name: String },
    #[error("waiting for node {name} to deliver its pending writes, hints and logged batches")]
    Undelivered { name: String, waited: Duration },
    #[error("cannot check the batch log of node {name}: {cause}")]
    BatchLog { name: String, cause: String },
    #[error(
        "waiting for node {name}, whose disk is stalled; repair the disk, or stop the node to continue without it"
    )]
    DiskStalled { name: String },
    #[error("the handover of earlier ranges waits for the current range movement")]
    HandoverInterrupted,
    #[error("a materialized view was created during the handover, which must start over")]
    ViewCreated,
    #[error("this node must catch up on the table first")]
    NotCaughtUp,
    #[error("{}", .0.message)]
    Replica(PeerFailure),
    #[error(transparent)]
    Storage(#[from] StorageError),
}
