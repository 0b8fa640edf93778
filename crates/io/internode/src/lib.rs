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

mod backup_status;
mod codec;
mod compression;
mod config;
mod data;
mod error;
mod forward;
mod introduction;
mod journal;
mod limits;
mod message;
mod outages;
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
mod shutdown;
#[cfg(test)]
mod tests;
mod thread_cache;
mod traffic;

pub use backup_status::{BackupStatus, JobProgress};
pub use compression::Compression;
pub use config::{PeersConfig, TransportOptions};
pub use error::{AdmissionError, CallError};
pub use forward::{Forward, ForwardStep, WriteMode};
pub use journal::{JournalQuery, JournalReply};
pub use limits::PAYLOAD_BYTES_MAX;
pub use message::{
    Answered, Destination, Handler, Introduction, MessageHeader, PeerReply, PeerRequest,
    RangeCommand, RequestOwner,
};
pub use outages::{ConnectionFailure, Suspicion};
pub use peers::{Peers, thread_number};
pub use quorate_net::Certificate;
pub use secret::Secret;
pub use server::{Listener, ServeError, serve};
pub use thread_cache::ThreadCache;
pub use traffic::ConnectionTraffic;
