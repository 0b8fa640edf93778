//! Sends startup, status and shutdown notifications to systemd, if the node runs as a `Type=notify`
//! service.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::{env, io};

/// Returns whether systemd expects notifications.
pub(crate) fn is_enabled() -> bool {
    env::var_os("NOTIFY_SOCKET").is_some()
}

/// Sends a message in the format of `sd_notify(3)`.
pub(crate) fn notify(message: &str) {
    let result = env::var_os("NOTIFY_SOCKET").map(|socket| send(&socket, message));
    if let Some(Err(error)) = result {
        tracing::warn!(%error, "cannot send a status notification to systemd");
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(Path::new(socket))?,
    };
    let sent = UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address);
    sent.map(drop)
}
