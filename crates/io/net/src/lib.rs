//! Networking shared by inbound and outbound connections: connection limits, assignment to worker
//! threads, and TLS (rustls with ring).
//!
//! An [`Identity`] holds a node's certificate and trusted CAs. It is loaded from PEM files and
//! reloaded when they change, without affecting existing connections. A listener turns each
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
mod error;
mod file;
mod identity;
mod incoming;
mod limiter;
mod socket;

#[cfg(test)]
mod tests;

pub use accepted::AcceptedConnection;
pub use accepted::Peer;
pub use accepted::Traffic;
pub use connect::connect;
pub use connection::Certificate;
pub use connection::Connection;
pub use cores::Cores;
pub use error::HandshakeError;
pub use error::TlsError;
pub use error::refusal_of;
pub use file::read_config_file;
pub use identity::Identity;
pub use identity::TlsFiles;
pub use incoming::incoming;
pub use incoming::refuse_calls;
pub use limiter::ConnectionLimiter;
pub use limiter::ConnectionPermit;
pub use limiter::LOGIN_TIMEOUT;
pub use limiter::PENDING_BYTES_MAX;
pub use limiter::PasswordCheck;
pub use limiter::WeakConnectionPermit;
pub use socket::Sending;
pub use socket::part;
pub use socket::send;
