//! The outputs of the gossip state machine: effects for the caller to perform, and the liveness status of a peer.

use crate::message::Message;
use crate::state::{ApplicationState, Generation, HeartbeatVersion};
use quorate_types::{Endpoint, HostId, Monotonic};

/// An action or event for the caller, which must handle effects in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send a message. Losing it is harmless.
    Send {
        /// The destination.
        to: Endpoint,
        /// The message.
        message: Message,
    },
    /// The peer is up from now on.
    Up(HostId),
    /// The peer is down from now on.
    Down(HostId),
    /// The peer has restarted: its previous state is discarded, and connections to it are stale.
    Restarted(HostId),
    /// An application state of the peer is new or has changed. Read it with
    /// [`Gossip::endpoint`](crate::Gossip::endpoint).
    StateChanged(HostId, ApplicationState),
    /// The peers know another run with this node's host id and the same or a later generation, such as a clone of
    /// its data directory. This is reported once for each generation. [`Effect::Outlived`] follows when that run
    /// falls silent.
    Impostor {
        /// The peer that reported it.
        from: Endpoint,
        /// The generation of the other run.
        generation: Generation,
    },
    /// This run continues under a higher generation, which must be stored for the next start
    /// ([`Gossip::outlive`](crate::Gossip::outlive)).
    Outlived(Generation),
    /// A node of another cluster sent a message, which was ignored.
    OtherCluster {
        /// The sender.
        from: Endpoint,
        /// The sender's cluster name.
        cluster: String,
    },
    /// Gossip with an impossible generation or version was discarded, which indicates a broken clock or memory
    /// corruption. Reported on every occurrence.
    Implausible {
        /// The sender.
        from: Endpoint,
        /// The node that the gossip was about.
        host: HostId,
        /// The reported generation.
        generation: Generation,
        /// The highest reported version.
        version_max: HeartbeatVersion,
    },
}

/// The liveness of a peer as seen by this node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Verdict {
    /// Whether requests may be sent to it.
    pub up: bool,
    /// The suspicion at the last tick or message.
    pub phi: f64,
    /// The time of the last change between up and down.
    pub since: Monotonic,
}
