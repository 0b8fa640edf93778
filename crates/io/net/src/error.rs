//! Errors in loading certificates and in TLS handshakes.

use rustls::{AlertDescription, CertificateError, PeerIncompatible};
use std::error::Error;
use std::io;
use std::path::PathBuf;
use tokio::net::TcpStream;

/// Converts certificate validity times to days.
pub(crate) const SECONDS_OF_DAY: u64 = 86_400;

/// An error in loading the TLS files. Never includes key material.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{path} cannot be read: {error}")]
    Read {
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// A file contains no PEM section of the required kind.
    #[error("{path} contains no usable {expected} in PEM format")]
    NotPem {
        /// The file's path.
        path: PathBuf,
        /// The kind of section that was expected.
        expected: &'static str,
    },
    /// The certificate, key and CA do not form a usable configuration.
    #[error("certificate {certificate}: {}", describe(.error))]
    Unusable {
        /// The certificate's file.
        certificate: PathBuf,
        /// The error from rustls.
        error: rustls::Error,
    },
    /// The CA certificates cannot be used as trust anchors.
    #[error("CA file {authority}: {reason}")]
    Authority {
        /// The path of the CA file.
        authority: PathBuf,
        /// The cause of the failure.
        reason: String,
    },
    /// The certificate revocation lists cannot be used.
    #[error("revocation list {path}: {reason}")]
    RevocationList {
        /// The path of the file with the lists.
        path: PathBuf,
        /// The cause of the failure.
        reason: String,
    },
}

/// A failed TLS handshake on an accepted socket.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The peer does not use TLS. Contains the socket, with the peer's bytes still unread.
    #[error("the peer does not use TLS")]
    Plaintext(TcpStream),
    /// The handshake failed, and the peer was sent an alert.
    #[error("the TLS handshake failed: {}", describe_handshake(.0))]
    Failed(#[source] io::Error),
    /// The peer disconnected, as port scanners and probes do.
    #[error("the peer disconnected during the TLS handshake")]
    Gone,
    /// The handshake timed out.
    #[error("the TLS handshake timed out")]
    TimedOut,
}

/// Describes the TLS error in the source chain of `error`. Returns `None` if there is none.
pub fn refusal_of(error: &(dyn Error + 'static)) -> Option<String> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(tls) = tls_error(error) {
            return Some(format!("TLS: {}", describe(tls)));
        }
        next = error.source();
    }
    None
}

fn describe_handshake(error: &io::Error) -> String {
    tls_error(error)
        .and_then(describe_policy)
        .map_or_else(|| error.to_string(), str::to_owned)
}

/// Describes an error that is due to this node's [policy](crate::TlsPolicy).
pub(crate) fn describe_policy(error: &rustls::Error) -> Option<&'static str> {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Revoked) => {
            Some("the certificate has been revoked")
        }
        rustls::Error::InvalidCertificate(CertificateError::UnknownRevocationStatus) => {
            Some("the file of revocation lists has no list from a CA in the certificate's chain")
        }
        rustls::Error::InvalidCertRevocationList(_) => Some(
            "the revocation list of a CA in the certificate's chain has no valid signature of that CA",
        ),
        rustls::Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired,
        ) => Some("the peer's TLS version is older than this port allows"),
        _ => None,
    }
}

/// Describes a TLS error, with the remedy if one is known.
fn describe(error: &rustls::Error) -> String {
    if let Some(description) = describe_policy(error) {
        return description.to_owned();
    }
    let cause = match error {
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            return "the peer requires a client certificate (CertificateRequired)".to_owned();
        }
        rustls::Error::AlertReceived(alert) => {
            return format!("the peer rejected the connection (TLS alert {alert:?})");
        }
        rustls::Error::InvalidMessage(_) => {
            return "the peer does not use TLS".to_owned();
        }
        rustls::Error::InvalidCertificate(cause) => cause,
        other => return other.to_string(),
    };
    match cause {
        CertificateError::UnknownIssuer => {
            "the certificate is not signed by a trusted CA (UnknownIssuer)".to_owned()
        }
        CertificateError::ExpiredContext { time, not_after } => {
            let days = time.as_secs().saturating_sub(not_after.as_secs()) / SECONDS_OF_DAY;
            format!("the certificate has expired ({days} days ago)")
        }
        CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet; check the clocks of both hosts".to_owned()
        }
        // A webpki error, which rustls passes through unchanged.
        CertificateError::Other(other) if format!("{other:?}").contains("UnsupportedCertVersion") => {
            "X.509 version 1 certificates are not supported: issue a version 3 certificate with a subjectAltName"
                .to_owned()
        }
        other => other.to_string(),
    }
}

/// Returns the rustls error that `error` is or wraps. The source chain of an `io::Error` skips the
/// wrapped error, so it is unwrapped here.
fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let inside = || {
        let socket = error.downcast_ref::<io::Error>()?;
        socket.get_ref()?.downcast_ref()
    };
    error.downcast_ref().or_else(inside)
}
