//! A TCP connection with or without TLS, and the peer's certificate.

use crate::EncryptedStream;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use std::io;
use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A plaintext or TLS connection.
#[derive(Debug)]
pub enum Connection {
    /// A plaintext connection.
    Plain(TcpStream),
    /// A TLS connection.
    Encrypted(Box<EncryptedStream>),
}

/// A peer's certificate, verified against the CA.
#[derive(Debug, Clone)]
pub struct Certificate {
    presented: Arc<CertificateDer<'static>>,
    /// Whether the certificate allows server authentication. A client-only certificate is not a
    /// node's.
    pub is_for_servers: bool,
}

impl Certificate {
    pub(crate) fn new(presented: &CertificateDer<'_>, is_for_servers: bool) -> Self {
        Self {
            presented: Arc::new(presented.clone().into_owned()),
            is_for_servers,
        }
    }

    /// Returns whether the certificate is valid for `host`, a DNS name or an IP address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let Ok(certificate) = ParsedCertificate::try_from(&*self.presented) else {
            return false;
        };
        ServerName::try_from(host).is_ok_and(|name| verify_server_name(&certificate, &name).is_ok())
    }

    /// Returns the URIs and then the DNS names among the subject alternative names. DNS names are in lower case.
    pub fn names(&self) -> Vec<String> {
        alternative_names(&self.presented)
    }
}

fn alternative_names(presented: &CertificateDer<'_>) -> Vec<String> {
    let Ok(certificate) = webpki::EndEntityCert::try_from(presented) else {
        return Vec::new();
    };
    let uris = certificate.valid_uri_names().map(str::to_owned);
    let hosts = certificate.valid_dns_names().map(str::to_ascii_lowercase);
    uris.chain(hosts).collect()
}

impl Connection {
    /// Returns the underlying socket.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Encrypted(stream) => stream.get_ref().0,
        }
    }

    /// Returns the [names](Certificate::names) in the peer's certificate. Without a certificate, there are none.
    pub fn certificate_names(&self) -> Vec<String> {
        let Self::Encrypted(stream) = self else {
            return Vec::new();
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        chain.first().map_or_default(alternative_names)
    }

    /// Returns the TLS version and the cipher suite, as RFC 8446 and Java name them (`TLSv1.3`,
    /// `TLS_AES_256_GCM_SHA384`), or `None` without TLS.
    pub fn encryption(&self) -> Option<(String, String)> {
        let Self::Encrypted(stream) = self else {
            return None;
        };
        let tls = stream.get_ref().1;
        let version = tls.protocol_version()?.as_str()?;
        let suite = tls.negotiated_cipher_suite()?.suite();
        let suite = suite.as_str()?.replacen("TLS13_", "TLS_", 1);
        Some((version.replacen('_', ".", 1), suite))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write_vectored(context, slices),
            Self::Encrypted(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(socket) => socket.is_write_vectored(),
            Self::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    #[test]
    fn names_are_the_uris_and_dns_names_but_not_the_subject() {
        let hosts = ["App.Example".to_owned(), "192.0.2.1".to_owned()];
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, "admin");
        let uri = "spiffe://example/App".try_into().unwrap();
        params.subject_alt_names.push(SanType::URI(uri));
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert_eq!(
            Certificate::new(signed.der(), false).names(),
            ["spiffe://example/App", "app.example"]
        );
    }
}
