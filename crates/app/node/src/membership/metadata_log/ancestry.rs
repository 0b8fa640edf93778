//! Keeps the requests of one metadata history away from the nodes of another, and avoids starting a second history.
//!
//! # Invariants
//!
//! * **FK1** A node executes a peer's request for rows only if its own history includes that of the peer.
//! * **FK2** An entry is applied only to the state for which it was proposed, and a snapshot only replaces its ancestors.
//! * **FK3** An unconfirmed node neither proposes an entry nor accepts a peer's proposal.

use super::{CommitError, MetadataService, ROUND_TIMEOUT};
use crate::World;
use crate::context::forks::mark_of;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{Either, select};
use quorate_cluster::Ancestry;
use quorate_internode::{MessageHeader, PeerRequest};
use quorate_types::HostId;
use std::pin::pin;
use std::sync::Arc;

impl<W: World> MetadataService<W> {
    /// Fails unless **FK1** allows a request. Catches up first if the peer is ahead.
    pub(crate) async fn check_ancestry(
        self: &Arc<Self>,
        from: HostId,
        header: MessageHeader,
        request: &PeerRequest,
    ) -> Result<(), PeerFailure> {
        let must_catch_up = match request {
            // These report and resolve a fork.
            PeerRequest::Gossip { .. } | PeerRequest::MetadataSnapshot => return Ok(()),
            // These neither read nor write rows, and FK2 protects the log.
            PeerRequest::Metadata(_)
            | PeerRequest::Lag(_)
            | PeerRequest::Report(_)
            | PeerRequest::Samples(_)
            | PeerRequest::Verify(_) => false,
            // Waiting for the epoch of the plan is not enough: that of a hint can exist in both histories.
            _ => header.history != 0,
        };
        let timeout = ROUND_TIMEOUT.max(self.context.config.request_timeout() / 2);
        let ends = self.context.now().after(timeout);
        loop {
            let moved = pin!(self.log().moved.notified());
            // An upcoming state is already durable, so there is no need to wait for the engine.
            let latest = self
                .log()
                .upcoming
                .load_full()
                .unwrap_or_else(|| self.context.current_metadata());
            match latest.ancestry(mark_of(header)) {
                Ancestry::Forked => return Err(PeerFailure::forked()),
                Ancestry::Ahead if must_catch_up => self.observe_epoch(from, header.epoch),
                Ancestry::Ahead | Ancestry::Included => return Ok(()),
            }
            let timer = pin!(self.context.world.sleep(ends.since(self.context.now())));
            if let Either::Right(_) = select(moved, timer).await {
                return Err(self.lacks_epoch(header.epoch));
            }
        }
    }

    /// Fails while **FK3** forbids a new entry.
    pub(super) fn check_confirmed(&self) -> Result<(), CommitError> {
        let awaited = self.context.forks.awaited_members();
        if awaited.is_empty() {
            return Ok(());
        }
        Err(self.context.forks.describe().map_or_else(
            || CommitError::Unconfirmed(self.context.cluster.list_nodes(&awaited)),
            CommitError::Forked,
        ))
    }
}
