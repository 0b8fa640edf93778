//! Reserves free ports for as long as a local cluster runs.
//!
//! A reservation is a socket that is bound but does not listen. Linux does not choose its port for another socket, but
//! lets a node listen on it, because both sockets have `SO_REUSEADDR`. So the port is not lost between its choice and
//! the node's start, or while the node is stopped.

use anyhow::{Context, bail};
use std::io;
use std::net::Ipv4Addr;
use tokio::net::TcpSocket;

const ATTEMPTS_MAX: usize = 100;

/// Ports that are reserved until this value is dropped.
#[derive(Default)]
pub(super) struct Reservations(Vec<TcpSocket>);

impl Reservations {
    /// Reserves a port that is free on all of the addresses.
    pub(super) fn reserve(&mut self, addresses: &[Ipv4Addr]) -> anyhow::Result<u16> {
        'attempts: for _ in 0..ATTEMPTS_MAX {
            let mut port = 0;
            let mut sockets = Vec::new();
            for address in addresses {
                let socket = TcpSocket::new_v4()?;
                match socket.bind((*address, port).into()) {
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => continue 'attempts,
                    result => result.with_context(|| format!("cannot listen on {address}"))?,
                }
                // Before the bind, this option would let two clusters reserve the same port.
                socket.set_reuseaddr(true)?;
                port = socket.local_addr()?.port();
                sockets.push(socket);
            }
            self.0.append(&mut sockets);
            return Ok(port);
        }
        bail!("cannot find a free port on {addresses:?}")
    }
}
