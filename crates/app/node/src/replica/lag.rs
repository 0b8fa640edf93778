//! Reads that return the replica's lag with the rows.

use super::LocalReplica;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_data::{DataReply, ReadCommand};
use quorate_engine::ReadOrigin;
use quorate_lag::ReplicaLag;
use quorate_types::{FailureReason, ProtocolBug};

impl<W: World> LocalReplica<W> {
    /// Reads local data. The lag is taken first, because a watermark may pass a write that the read has missed.
    pub(crate) async fn read_with_lag(
        &self,
        origin: ReadOrigin,
        command: ReadCommand,
    ) -> Result<(DataReply, ReplicaLag), PeerFailure> {
        let (table, range) = (command.table, command.target.tokens());
        let mut lag = self.context.lag.replica_lag(table, range);
        let reply = self.read_for(origin, command).await?;
        if ProtocolBug::LagAfterRows.is_injected() {
            lag = self.context.lag.replica_lag(table, range);
        }
        if lag.run != self.context.lag.run() {
            return Err(PeerFailure::new(
                FailureReason::NodeDown,
                "the replica was fenced during the read",
            ));
        }
        Ok((reply, lag))
    }
}
