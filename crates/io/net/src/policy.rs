//! The operator's restrictions on the TLS connections of a port.

use rustls::SupportedProtocolVersion;
use std::path::PathBuf;

static ONLY_TLS_13: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];

/// The restrictions on the connections that an identity accepts and opens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// The oldest version of the protocol that a peer may use.
    pub version_min: TlsVersion,
    /// A PEM file with one certificate revocation list for each CA that signs the certificates of peers.
    pub revocation_list: Option<PathBuf>,
}

/// A supported version of the protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

impl TlsVersion {
    /// Returns the version that [`Connection::encryption`](crate::Connection::encryption) calls `name`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "TLSv1.2" => Some(Self::Tls12),
            "TLSv1.3" => Some(Self::Tls13),
            _ => None,
        }
    }

    /// Returns this version and all newer ones.
    pub(crate) fn and_newer(self) -> &'static [&'static SupportedProtocolVersion] {
        match self {
            Self::Tls12 => rustls::DEFAULT_VERSIONS,
            Self::Tls13 => ONLY_TLS_13,
        }
    }
}
