//! Repairs a page that has a large row in parts, so that the session never holds the whole row.

use super::RepairSession;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_data::read::PageParts;
use quorate_data::{DataReply, Position, ReadCommand};

impl<W: World> RepairSession<'_, W> {
    /// Repairs a page, given the replies to `command`, which selects the first part. Returns the largest number of
    /// partitions sent for one part, and the position up to which all replicas are now equal.
    pub(super) async fn repair_in_parts(
        &self,
        command: &ReadCommand,
        replies: Vec<DataReply>,
    ) -> Result<(u64, Option<Position>), PeerFailure> {
        let (mut repaired, stopped_at) = self.send_lacking(command, replies).await?;
        let mut parts = PageParts::new(command, stopped_at);
        while let Some(mut part) = parts.next_command() {
            // A replica refuses repairs that were read too long ago.
            part.now = self.comparer.context.clock.expiry_time();
            let (mut digests, _) = self.digests(&part).await?;
            if digests.iter().all(|digest| Some(digest) == digests.first()) {
                parts.on_part(digests.pop().and_then(|(_, stopped_at)| stopped_at));
                continue;
            }
            let replies = self.read_unknown(&part, &digests).await?;
            let (sent, stopped_at) = self.send_lacking(&part, replies).await?;
            repaired = repaired.max(sent);
            parts.on_part(stopped_at);
        }
        Ok((repaired, parts.end()))
    }
}
