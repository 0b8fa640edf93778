//! Networking shared by inbound and outbound connections: connection limits, assignment to worker
//! threads, and TLS (rustls with ring).
//!
//! An [`Identity`] holds a node's certificate and trusted CAs. It is loaded from PEM files and
//! reloaded when they change. Only a revocation affects existing connections. A listener turns each
//! accepted socket into a [`Connection`], with TLS if it has an identity; plaintext is then
//! rejected. A [`ConnectionLimiter`] limits the connections of a port, and evicts unauthenticated ones when
//! there are too many.
//!
//! Application protocols and authorization belong to other crates. Start with [`Identity`], then
//! [`incoming`].

mod accepted;
mod connect;
mod connection;
mod cores;
mod der;
mod encrypted;
mod error;
mod expiry;
mod file;
mod http2;
mod identity;
mod in_turn;
mod incoming;
mod limiter;
mod policy;
mod provider;
mod revocation;
mod socket;
mod when_woken;

#[cfg(test)]
mod tests;

pub use accepted::{AcceptedConnection, Peer, Traffic};
pub use connect::{connect, connect_channel};
pub use connection::{Certificate, Connection};
pub use cores::Cores;
pub use encrypted::EncryptedStream;
pub use error::{HandshakeError, TlsError, refusal_of};
pub use expiry::Expiry;
pub use file::read_config_file;
pub use http2::RESET_STREAMS_MAX;
pub use identity::{Identity, TlsFiles};
pub use in_turn::poll_in_turn;
pub use incoming::{incoming, refuse_calls};
pub use limiter::{
    ConnectionLimiter, ConnectionPermit, LOGIN_TIMEOUT, PENDING_BYTES_MAX, PasswordCheck,
    WeakConnectionPermit,
};
pub use policy::{TlsPolicy, TlsVersion};
pub use provider::crypto_provider;
pub use socket::{SendProgress, part, send};
pub use when_woken::when_woken;
