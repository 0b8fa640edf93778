//! Opens outbound connections to other nodes.

use crate::socket::configure_outbound;
use crate::{Connection, Identity};
use http::Uri;
use hyper_util::rt::TokioIo;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tonic::transport::{Channel, Endpoint};
use tower_service::Service;

/// Connects to another node, with mutual TLS if `identity` is given. The timeout `within` applies
/// to each address of the host.
///
/// # Errors
/// Returns socket and TLS errors; [`refusal_of`](crate::refusal_of) distinguishes them.
pub async fn connect(
    (host, port): (&str, u16),
    identity: Option<&Identity>,
    within: Duration,
) -> io::Result<Connection> {
    let mut socket = Err(io::Error::from(io::ErrorKind::NotFound));
    // A host name may resolve to several addresses, some of them unreachable.
    for address in lookup_host((host, port)).await? {
        let connecting = tokio::time::timeout(within, TcpStream::connect(address));
        let connected = connecting.await;
        socket = connected.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut)));
        if socket.is_ok() {
            break;
        }
    }
    let socket = socket?;
    configure_outbound(&socket)?;
    match identity {
        None => Ok(Connection::Plain(socket)),
        Some(identity) => identity.connect(socket, host).await,
    }
}

/// Like [`connect`], for gRPC. The scheme of `endpoint` must be `http`, so that tonic adds no TLS of its own, which
/// would ignore the identity's [policy](crate::TlsPolicy).
///
/// # Errors
/// Returns socket and TLS errors; [`refusal_of`](crate::refusal_of) distinguishes them.
pub async fn connect_channel(
    endpoint: Endpoint,
    (host, port): (&str, u16),
    identity: Option<&Identity>,
    within: Duration,
) -> Result<Channel, tonic::transport::Error> {
    let Some(identity) = identity else {
        return endpoint.connect_timeout(within).connect().await;
    };
    let connector = EncryptingConnector {
        host: host.to_owned(),
        port,
        identity: identity.clone(),
        within,
    };
    endpoint.connect_with_connector(connector).await
}

/// Opens the TLS connections of a gRPC channel.
#[derive(Clone)]
struct EncryptingConnector {
    host: String,
    port: u16,
    identity: Identity,
    within: Duration,
}

impl Service<Uri> for EncryptingConnector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Connection>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let address = (connector.host.as_str(), connector.port);
            let connection = connect(address, Some(&connector.identity), connector.within).await;
            connection.map(TokioIo::new)
        })
    }
}
