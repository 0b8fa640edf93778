//! Refuses the requests that a replica must not answer while it is [behind](quorate_cluster::CatchUp) on a table.
//!
//! Callers check after they have reached the epoch of the request. A replica with old metadata therefore learns of its
//! record before it answers a coordinator that knows the work which it has missed.

use super::Fencing;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_data::{DataReply, ReadCommand};
use quorate_repair::ceiling::lower_to_ceiling;
use quorate_types::{Epoch, FailureReason, HostId, TableId};

impl<W: World> Fencing<W> {
    /// Fails if this node is behind on the table of a request that was planned at `epoch`.
    #[inline]
    pub(crate) fn check_not_behind(
        &self,
        (table, epoch): (TableId, Epoch),
    ) -> Result<(), PeerFailure> {
        let me = self.cluster.me();
        let since = self
            .cluster
            .with_metadata(|metadata| Some(metadata.catch_up.record(table, me)?.epoch));
        match since {
            None => Ok(()),
            // The coordinator fetches the record, and plans again without this node.
            Some(since) if epoch < since => Err(PeerFailure::stale()),
            Some(_) => Err(PeerFailure::new(
                FailureReason::NodeDown,
                "the replica is still catching up on the table",
            )),
        }
    }

    /// Like [`Self::check_not_behind`], but lets a post-streaming repair go on if it cannot wait for this node to catch up.
    #[inline]
    pub(crate) fn check_for_movement(&self, planned: (TableId, Epoch)) -> Result<(), PeerFailure> {
        let is_needed = || {
            let metadata = self.cluster.current_metadata();
            metadata
                .participants()
                .repairs_while_behind(planned.0, self.cluster.me())
        };
        match self.check_not_behind(planned) {
            // A coordinator that knows the record sends this node no other read, and those of clients are checked again.
            Err(failure) if !failure.is_stale && is_needed() => Ok(()),
            checked => checked,
        }
    }

    /// Like [`Self::check_for_movement`], but also answers a peer that recovers from a fence. This node may have the only other
    /// copy of a write, and the recovery also reads a replica that is up to date, because it intersects every majority.
    /// It answers the other replicas of a stranded range too (**CU5**).
    #[inline]
    pub(crate) fn check_for_peer(
        &self,
        from: HostId,
        planned: (TableId, Epoch),
    ) -> Result<(), PeerFailure> {
        let is_stranded = || {
            let metadata = self.cluster.current_metadata();
            metadata.catch_up.are_stranded_together(
                metadata.topology(),
                planned.0,
                [from, self.cluster.me()],
            )
        };
        match self.check_for_movement(planned) {
            Err(_) if self.is_fenced_for(from, planned.0) => Ok(()),
            Err(failure) if !failure.is_stale && is_stranded() => Ok(()),
            checked => checked,
        }
    }

    /// Lowers the future timestamps in a page that a recovery, a movement or a stranded peer has read from this node, if the
    /// node has missed the start of the table's `transactional_mode` and is still behind.
    ///
    /// The node cannot first find out which of its rows the others lack, because that needs a fenced or dead replica. It
    /// has taken part in no transaction, so another source has the original of every row that a majority has seen, and that wins.
    #[inline]
    pub(crate) fn lower_for_recovery(
        &self,
        command: &ReadCommand,
        page: &mut DataReply,
    ) -> Result<(), PeerFailure> {
        let ceiling = self.cluster.with_metadata(|metadata| {
            // Finding the tokens of a partition would slow down plain reads.
            metadata.catch_up.record(command.table, self.cluster.me())?;
            let tokens = command.target.tokens();
            let replicas = metadata.replicas_in(command.table, tokens.end());
            // CU5: this node may have the only original of a transaction's write.
            if replicas.is_some_and(|set| metadata.catch_up.is_lost(command.table, &set)) {
                return None;
            }
            metadata.absences.ceiling_while_behind(
                &metadata.keyspaces,
                &metadata.catch_up,
                self.cluster.me(),
                command.table,
                tokens,
            )
        });
        let Some(ceiling) = ceiling else {
            return Ok(());
        };
        for partition in &mut page.partitions {
            lower_to_ceiling(&mut partition.entries, ceiling).map_err(PeerFailure::corrupt)?;
        }
        Ok(())
    }
}
