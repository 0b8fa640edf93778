//! An established TLS connection, which ends when a reloaded list revokes the peer's certificate.
//!
//! Drivers and nodes keep their connections for months, so a check during the handshake is not enough. A connection
//! compares a counter before each read and write, and verifies its peer again when the counter has changed. No list of
//! open connections is needed.

use arc_swap::ArcSwapOption;
use rustls::CertificateError;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use std::io;
use std::io::IoSlice;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// The verifiers of the peers' certificates, with the CAs and the revocation lists of one load.
#[derive(Debug)]
pub(crate) struct Verifiers {
    pub(crate) of_clients: Arc<dyn ClientCertVerifier>,
    pub(crate) of_servers: Arc<WebPkiServerVerifier>,
}

/// The verifiers of an identity's latest reload, which its open connections share.
#[derive(Debug, Default)]
pub(crate) struct Reloads {
    count: AtomicU64,
    latest: ArcSwapOption<Verifiers>,
}

impl Reloads {
    /// Makes the open connections verify their peers again.
    pub(crate) fn publish(&self, verifiers: Option<Arc<Verifiers>>) {
        self.latest.store(verifiers);
        self.count.fetch_add(1, Ordering::Release);
    }
}

/// The state with which a connection notices a revocation.
#[derive(Debug)]
pub(crate) struct RevocationWatch {
    reloads: Arc<Reloads>,
    checked_reloads: u64,
    /// The name of the peer, if it is the server.
    server_name: Option<ServerName<'static>>,
    /// The peer is verified as of this time. Otherwise, the expiry of its certificate would hide a revocation.
    connected_at: UnixTime,
    is_revoked: bool,
}

impl RevocationWatch {
    /// Starts to watch. Call it before choosing the configuration of the handshake, so that no reload is missed.
    pub(crate) fn new(reloads: &Arc<Reloads>, server_name: Option<ServerName<'static>>) -> Self {
        Self {
            reloads: Arc::clone(reloads),
            checked_reloads: reloads.count.load(Ordering::Acquire),
            server_name,
            connected_at: UnixTime::now(),
            is_revoked: false,
        }
    }

    /// Returns whether the latest lists revoke a certificate of the chain. Other defects do not count, because a
    /// change of the CA must not close connections.
    fn revokes(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some(verifiers) = self.reloads.latest.load_full() else {
            return false;
        };
        let Some((presented, intermediates)) = chain.split_first() else {
            return false;
        };
        let error = match &self.server_name {
            None => verifiers
                .of_clients
                .verify_client_cert(presented, intermediates, self.connected_at)
                .err(),
            Some(name) => verifiers
                .of_servers
                .verify_server_cert(presented, intermediates, name, &[], self.connected_at)
                .err(),
        };
        error == Some(CertificateError::Revoked.into())
    }
}

/// A TLS connection after its handshake.
#[derive(Debug)]
pub struct EncryptedStream {
    stream: TlsStream<TcpStream>,
    /// Absent unless the identity has revocation lists.
    watch: Option<RevocationWatch>,
}

impl EncryptedStream {
    pub(crate) fn new(stream: TlsStream<TcpStream>, watch: Option<RevocationWatch>) -> Self {
        Self { stream, watch }
    }

    /// Fails if the peer's certificate has been revoked since the handshake.
    #[inline]
    fn check_not_revoked(&mut self) -> io::Result<()> {
        let Some(watch) = &mut self.watch else {
            return Ok(());
        };
        let reloads = watch.reloads.count.load(Ordering::Acquire);
        if reloads != watch.checked_reloads && !watch.is_revoked {
            watch.checked_reloads = reloads;
            let (socket, tls) = self.stream.get_ref();
            watch.is_revoked = watch.revokes(tls.peer_certificates().unwrap_or_default());
            if watch.is_revoked {
                let peer = socket.peer_addr().ok().map(|peer| peer.to_string());
                tracing::warn!(
                    peer = peer.as_deref(),
                    "closing a connection, because the peer's certificate has been revoked"
                );
            }
        }
        if watch.is_revoked {
            let error = rustls::Error::from(CertificateError::Revoked);
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(())
    }
}

impl From<tokio_rustls::client::TlsStream<TcpStream>> for EncryptedStream {
    fn from(stream: tokio_rustls::client::TlsStream<TcpStream>) -> Self {
        Self::new(stream.into(), None)
    }
}

impl Deref for EncryptedStream {
    type Target = TlsStream<TcpStream>;

    fn deref(&self) -> &Self::Target {
        &self.stream
    }
}

impl AsyncRead for EncryptedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check_not_revoked()?;
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for EncryptedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_not_revoked()?;
        Pin::new(&mut this.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_not_revoked()?;
        Pin::new(&mut this.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
