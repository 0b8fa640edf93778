//! Gossip and failure detection: spreads each node's heartbeat and application state, and decides which peers are
//! up.
//!
//! Every node stores the state of every node. Once per interval it sends the versions that it has to another node,
//! and the two exchange the state that each lacks. An update reaches all nodes in a number of rounds logarithmic in
//! the cluster size. When a peer's heartbeat stops advancing, its suspicion level rises; above a threshold this
//! node marks it *down*. That decision is local.
//!
//! The crate decides nothing about ownership: tokens, schema and membership belong to the metadata log. It has no
//! socket, clock or thread. The caller invokes [`Gossip::tick`] once per interval and [`Gossip::receive`] for each
//! message, and carries out the [`Effect`]s.
//!
//! Start with [`Gossip`]. [`EndpointState`] is the state that nodes exchange, and [`FailureDetector`] computes the
//! suspicion level.

mod apply;
mod config;
mod detector;
mod effect;
mod exchange;
mod lineage;
mod machine;
pub mod message;
mod round;
mod state;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use detector::{FailureDetector, Phi};
pub use effect::{Effect, Verdict};
pub use lineage::{Lineage, Progress, ProgressExchange};
pub use machine::Gossip;
pub use message::{Delta, GossipDigest, Message};
pub use state::{
    ApplicationState, EndpointState, Generation, HeartbeatVersion, VersionedValue, WallSeconds,
};
