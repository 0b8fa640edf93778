//! Reads the merged rows of a session's replicas without repairing them, for a backup.

use super::RepairSession;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{try_join, try_join_all};
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, ReadCommand};

impl<W: World> RepairSession<'_, W> {
    /// Reads a page from this node, and merges it with the pages of the replicas whose digests differ.
    pub(crate) async fn read_merged(
        &self,
        command: &ReadCommand,
    ) -> Result<DataReply, PeerFailure> {
        let me = self.comparer.context.me();
        let peers = self.without(me);
        let (own, (digests, _)) =
            try_join(self.read_one(me, command), peers.digests(command)).await?;
        let own_digest = (own.digest(command), own.stopped_at.clone());
        let mut reads = Vec::new();
        for (host, digest) in peers.hosts.iter().zip(digests) {
            if digest != own_digest {
                reads.push(self.read_one(*host, command));
            }
        }
        if reads.is_empty() {
            return Ok(own);
        }
        let mut replies = try_join_all(reads).await?;
        replies.push(own);
        Ok(merge_replies(command, &replies)
            .map_err(PeerFailure::corrupt)?
            .reply)
    }
}
