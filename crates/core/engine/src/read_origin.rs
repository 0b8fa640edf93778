//! The party for which a read runs.

use quorate_types::HostId;

/// The party for which a read runs. Reads that wait for a thread take turns by origin. The numbers need not be unique:
/// two parties with the same number only share their turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadOrigin {
    /// One of this node's services.
    Node,
    /// A client connection to this node.
    Connection(u32),
    /// Another node, with all the clients that it coordinates.
    Peer(u32),
}

impl ReadOrigin {
    /// Returns the origin of the reads that `host` sends.
    pub const fn peer(host: HostId) -> Self {
        Self::Peer(host.0.as_u128() as u32)
    }
}
