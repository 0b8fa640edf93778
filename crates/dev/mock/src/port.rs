//! Reserves loopback ports for tests that stop a server or need an address without one.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use tokio::net::TcpSocket;

/// A loopback port that the kernel assigns to no other socket while this value exists.
///
/// The port is bound but not listening, so connections are refused unless a listener from
/// [`ReservedPort::listen`] is open.
#[derive(Debug)]
pub struct ReservedPort(TcpSocket);

impl ReservedPort {
    /// Reserves any free port.
    pub fn any() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        // Allows a listener to bind the same port explicitly.
        socket.set_reuseaddr(true).unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        Self(socket)
    }

    /// Returns the reserved address.
    pub fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// Opens a non-blocking listener on the port.
    pub fn listen(&self) -> TcpListener {
        let listener = TcpListener::bind(self.address()).unwrap();
        listener.set_nonblocking(true).unwrap();
        listener
    }
}
