//! The settings of a session.

use crate::Tls;
use bytes::Bytes;
use quorate_types::{ConsistencyLevel, Endpoint};
use std::fmt;
use std::time::Duration;

/// The settings of a [`Session`](crate::Session).
#[derive(Debug, Clone)]
pub struct Config {
    /// The nodes to connect to first. The first one that answers determines the local datacenter.
    pub contact_points: Vec<Endpoint>,
    /// Whether to connect to the addresses that the other nodes advertise.
    pub discovers_nodes: bool,
    /// The role and password, for a cluster that requires a login.
    pub credentials: Option<Credentials>,
    /// The TLS settings, or `None` for plaintext.
    pub tls: Option<Tls>,
    /// The consistency level of prepared statements.
    pub consistency: ConsistencyLevel,
    /// The time for which a request may receive nothing.
    pub timeout: Duration,
    /// The time for which a request is retried after a transient error.
    pub retry_for: Duration,
}

/// A role and its password, which are omitted from `Debug` output.
#[derive(Clone)]
pub struct Credentials {
    pub(crate) role: String,
    /// The SASL PLAIN message (RFC 4616).
    pub(crate) token: Bytes,
}

impl Credentials {
    /// Creates the credentials for Cassandra's `PasswordAuthenticator`.
    pub fn new(role: &str, password: &str) -> Self {
        Self {
            role: role.to_owned(),
            token: format!("\0{role}\0{password}").into(),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Credentials").finish_non_exhaustive()
    }
}
