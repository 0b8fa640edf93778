//! Internode messages and their transport: framed data connections for reads and writes, and tonic
//! streams for everything else.
//!
//! [`PeerRequest`] and [`PeerReply`] are all the messages between nodes; the node's services and
//! the simulator use them without seeing a socket. [`Peers`] is the client side: it keeps
//! long-lived connections to each peer and sends queued requests in batches. [`serve`] is the
//! server side, generic over a [`Handler`]. This is the only crate that knows the internode proto.
//! Failure detection, retries and consistency belong to its callers.
//!
//! Start with [`PeerRequest`], then [`Peers`].

mod codec;
mod data;
mod error;
mod introduction;
mod message;
mod peers;
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated from the proto files"
)]
mod proto;
mod secret;
mod server;
#[cfg(test)]
mod tests;

pub use error::CallError;
pub use message::{
    Answered, Destination, Handler, Introduction, MessageHeader, PeerReply, PeerRequest,
    RangeCommand, RangeState,
};
pub use peers::{PAYLOAD_BYTES_MAX, Peers, PeersConfig, Suspicion, Wanted, thread_number};
pub use quorate_net::Certificate;
pub use secret::Secret;
pub use server::{Listener, ServeError, serve};
