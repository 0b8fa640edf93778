//! The configuration of connections to peers.

use crate::compression::Compression;
use crate::message::{Destination, Introduction};
use crate::secret::Secret;
use quorate_net::Identity;
use quorate_types::{Endpoint, HostId};
use std::time::Duration;

/// The number and the encoding of the connections to peers.
#[derive(Debug, Clone)]
pub struct TransportOptions {
    /// The number of threads that call peers.
    pub workers: usize,
    /// Maximum number of data connections beyond the first to each peer, for all peers together.
    pub optional_connections_max: usize,
    /// The connections to compress.
    pub compression: Compression,
}

impl Default for TransportOptions {
    fn default() -> Self {
        Self {
            workers: 1,
            optional_connections_max: 256,
            compression: Compression::Off,
        }
    }
}

/// Configuration for connections to peers.
#[derive(Debug, Clone)]
pub struct PeersConfig {
    /// This node's host id.
    pub me: HostId,
    /// This node's advertised address.
    pub address: Endpoint,
    /// The name of the cluster.
    pub cluster_name: String,
    /// Time limit for establishing a connection.
    pub connect_timeout: Duration,
    /// Requests that may queue for one connection.
    pub queue_count_max: usize,
    /// Maximum queued bytes for one peer's gRPC stream. Its data connections together have a separate limit
    /// of the same size.
    pub queue_bytes_max: usize,
    /// The cluster's shared secret, or `None` to skip authentication by secret.
    pub secret: Option<Secret>,
    /// This node's TLS identity, or `None` for plaintext.
    pub identity: Option<Identity>,
}

impl PeersConfig {
    /// Returns the identity that this node presents to `to`.
    pub(crate) fn introduction(&self, to: &Destination) -> Introduction {
        Introduction {
            from: self.me,
            address: self.address.clone(),
            cluster_name: self.cluster_name.clone(),
            host: to.host,
            cluster: to.cluster,
        }
    }
}
