//! What can be wrong with certificates, and with those who connect.

use rustls::AlertDescription;
use rustls::CertificateError;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use tokio::net::TcpStream;

/// Of a certificate's time.
pub(crate) const SECONDS_OF_DAY: u64 = 86_400;

/// The files cannot be used. Nothing of a key is ever shown.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{path} cannot be read: {error}")]
    Read {
        /// Which.
        path: PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// A file holds no PEM of the kind that is needed.
    #[error("{path} contains no usable {expected} in PEM format")]
    NotPem {
        /// Which.
        path: PathBuf,
        /// What should be in it.
        expected: &'static str,
    },
    /// Certificate, key and authority do not make an identity together.
    #[error("certificate {certificate}: {}", in_words(.error))]
    Unusable {
        /// The certificate's file.
        certificate: PathBuf,
        /// What does not fit.
        error: rustls::Error,
    },
    /// The authority's certificates cannot be believed.
    #[error("CA file {authority}: {reason}")]
    Authority {
        /// Its file.
        authority: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

/// A socket did not become an encrypted connection.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The other side speaks something else; here is its socket, with what it said still unread.
    #[error("the peer does not use TLS")]
    Plaintext(TcpStream),
    /// The handshake failed; the other side was told why.
    #[error("the TLS handshake failed: {0}")]
    Failed(#[source] io::Error),
    /// The other side went away, as port scanners and probes do.
    #[error("the peer disconnected during the TLS handshake")]
    Gone,
    /// The other side took too long.
    #[error("the TLS handshake timed out")]
    TimedOut,
}

/// What TLS has to do with an error, in words; `None` if nothing.
pub fn refusal_of(error: &(dyn Error + 'static)) -> Option<String> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(tls) = tls_error(error) {
            return Some(format!("TLS: {}", in_words(tls)));
        }
        next = error.source();
    }
    None
}

/// What is wrong, and what to do about it where that is known.
fn in_words(error: &rustls::Error) -> String {
    let flaw = match error {
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            return "the peer requires a client certificate (CertificateRequired)".to_owned();
        }
        rustls::Error::AlertReceived(alert) => {
            return format!("the peer rejected the connection (TLS alert {alert:?})");
        }
        rustls::Error::InvalidMessage(_) => {
            return "the peer does not use TLS".to_owned();
        }
        rustls::Error::InvalidCertificate(flaw) => flaw,
        other => return other.to_string(),
    };
    match flaw {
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
        // Of webpki, which rustls hands on as it is.
        CertificateError::Other(other) if format!("{other:?}").contains("UnsupportedCertVersion") => {
            "X.509 version 1 certificates are not supported: issue a version 3 certificate with a subjectAltName"
                .to_owned()
        }
        other => other.to_string(),
    }
}

/// An error of rustls, itself or inside one of a socket: the chain of causes leaves that one out.
fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let inside = || {
        let socket = error.downcast_ref::<io::Error>()?;
        socket.get_ref()?.downcast_ref()
    };
    error.downcast_ref().or_else(inside)
}
