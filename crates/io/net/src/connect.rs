//! Opens outbound connections to other nodes.

use crate::socket::configure_outbound;
use crate::{Connection, Identity};
use std::io;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};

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
