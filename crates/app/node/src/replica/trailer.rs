//! Adds the counts of a read to the reply for its coordinator.

use super::LocalReplica;
use crate::World;
use quorate_cluster::Level;
use quorate_data::DataReply;
use quorate_internode::PeerReply;

impl<W: World> LocalReplica<W> {
    /// Returns whether all nodes can read reply trailers.
    pub(crate) fn sends_trailers(&self) -> bool {
        self.context.peek().level >= Level::REPORTS
    }

    /// Adds the counts of `read` to its reply, unless it examined at most one row and no tombstone.
    #[inline]
    pub(crate) fn with_counts(&self, read: &DataReply, reply: PeerReply) -> PeerReply {
        if (read.scanned.rows > 1 || read.scanned.tombstones > 0) && self.sends_trailers() {
            PeerReply::Scanned(Box::new((read.scanned, reply)))
        } else {
            reply
        }
    }
}
