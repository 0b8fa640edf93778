//! Tells systemd how far this node is, if it was started as a service that does (`Type=notify`): when it can be asked, what it waits
//! for, that it ends.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

/// Whether somebody wants to know.
pub(crate) fn is_wanted() -> bool {
    env::var_os("NOTIFY_SOCKET").is_some()
}

/// Says something in the words of `sd_notify(3)`.
pub(crate) fn tell(what: &str) {
    let told = env::var_os("NOTIFY_SOCKET").map(|socket| send(&socket, what));
    if let Some(Err(error)) = told {
        tracing::warn!(%error, "cannot send a status notification to systemd");
    }
}

fn send(socket: &OsStr, what: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(Path::new(socket))?,
    };
    let sent = UnixDatagram::unbound()?.send_to_addr(what.as_bytes(), &address);
    sent.map(drop)
}
