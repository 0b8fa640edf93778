//! Gossip messages. These are plain values; the transport defines their encoding.
//!
//! ```text
//!   a ── Syn: "this is how much I know of each" ─▶ b
//!   a ◀─ Ack: "of these I lack …; you lack this" ─ b
//!   a ── Ack2: "here is what you lack" ──────────▶ b
//! ```
//!
//! An `Ack` or `Ack2` follows a `Syn` whose cluster name was checked, so they carry none. `Echo` verifies a peer's
//! identity before it is marked up. `Shutdown` is unsolicited, so it names its cluster.

use crate::state::{EndpointState, Generation, HeartbeatVersion};
use quorate_types::HostId;

/// The highest known version of one node's state. In [`Message::Ack::wanted`], a request for everything newer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GossipDigest {
    /// The node that the digest describes.
    pub host: HostId,
    /// The node's generation, or [`Generation::NONE`] for an unknown node.
    pub generation: Generation,
    /// Everything up to here is known.
    pub version_max: HeartbeatVersion,
}

/// The changes to one node's state after a given version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delta {
    /// The node whose state this is.
    pub host: HostId,
    /// `state` holds all values newer than this version. A receiver that lacks earlier versions would be left with
    /// a gap, and must request the state again.
    pub newer_than: HeartbeatVersion,
    /// The generation, the heartbeat and the newer application states.
    pub state: EndpointState,
}

/// One message of the gossip between two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Opens an exchange.
    Syn {
        /// The sender's cluster; another cluster's is not answered.
        cluster: String,
        /// A digest of every node that the sender knows, beginning with itself.
        digests: Vec<GossipDigest>,
    },
    /// Answers a `Syn`.
    Ack {
        /// The state that the sender of this message requests.
        wanted: Vec<GossipDigest>,
        /// The state that the recipient lacks, and the recipient's own state for it to check.
        deltas: Vec<Delta>,
    },
    /// Ends the exchange.
    Ack2 {
        /// The state that the `Ack` requested.
        deltas: Vec<Delta>,
    },
    /// Asks the recipient to identify itself.
    Echo,
    /// Answers an `Echo`.
    EchoReply {
        /// The replying node.
        host: HostId,
        /// Its generation.
        generation: Generation,
    },
    /// The sender is shutting down.
    Shutdown {
        /// The sender's cluster.
        cluster: String,
        /// The sender's full state, including [`crate::ApplicationState::Shutdown`].
        delta: Delta,
    },
}
