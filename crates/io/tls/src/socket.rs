//! What every accepted socket is set to, and how it is parted with.

use bytes::BytesMut;
use socket2::SockRef;
use socket2::TcpKeepalive;
use std::io;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// A connection that is silent for so long is tried.
const PROBE_AFTER: Duration = Duration::from_mins(1);
/// Between two tries.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// Tries before it is given up.
const PROBES: u32 = 3;
/// How long the other side may take to receive something: one that is gone, or reads no more, does
/// not hold what waits for it any longer.
const RECEIVED_WITHIN: Duration = Duration::from_mins(1);

/// Between nodes both are shorter: a peer that is silent is asked, and one that takes nothing is given up.
const CALL_PROBE_INTERVAL: Duration = Duration::from_secs(3);
const CALL_TAKEN_WITHIN: Duration = Duration::from_secs(10);

/// How long the other side may take to hear why it was refused.
const PARTING_TIMEOUT: Duration = Duration::from_secs(1);

/// Sets up an accepted socket: nothing waits for more to fill a packet, and the connection ends when
/// the other side is gone without a word, or takes nothing any more.
pub(crate) fn set_up(socket: &TcpStream) {
    if let Err(error) = try_set_up(socket) {
        tracing::debug!(%error, "failed to set socket options");
    }
}

/// Sets up a socket that calls another node: a way that is cut is given up soon, so that another one is found as soon as
/// there is one.
pub(crate) fn set_up_call(socket: &TcpStream) -> io::Result<()> {
    set(
        socket,
        CALL_PROBE_INTERVAL,
        CALL_PROBE_INTERVAL,
        CALL_TAKEN_WITHIN,
    )
}

fn try_set_up(socket: &TcpStream) -> io::Result<()> {
    set(socket, PROBE_AFTER, PROBE_INTERVAL, RECEIVED_WITHIN)
}

fn set(
    socket: &TcpStream,
    probe_after: Duration,
    probe_interval: Duration,
    received_within: Duration,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(probe_after)
        .with_interval(probe_interval)
        .with_retries(PROBES);
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    socket.set_tcp_user_timeout(Some(received_within))?;
    Ok(())
}

/// How far sending on a connection is, also when [`send`] was dropped half way.
#[derive(Debug, Default)]
pub struct Sending {
    /// Some of what was taken is still on this side of the socket: TLS has a buffer of its own.
    is_unsent: bool,
    /// Others have had their turn since something was there to send.
    has_waited: bool,
}

impl Sending {
    /// Whether anything is left to send, be it of `ready`.
    pub fn owes(&self, ready: &BytesMut) -> bool {
        self.is_unsent || !ready.is_empty()
    }
}

/// Sends what it can of `ready`; zero: the other side takes no more. Whatever has arrived by then has its turn first: what
/// comes of it is sent along.
///
/// # Errors
/// Those of the socket.
pub async fn send(
    writer: &mut (impl AsyncWrite + Unpin),
    ready: &mut BytesMut,
    sending: &mut Sending,
) -> io::Result<usize> {
    if !std::mem::replace(&mut sending.has_waited, true) {
        tokio::task::yield_now().await;
    }
    let mut sent = 1;
    if !ready.is_empty() {
        sending.is_unsent = true;
        sent = writer.write_buf(ready).await?;
    }
    if ready.is_empty() {
        writer.flush().await?;
        *sending = Sending::default();
    }
    Ok(sent)
}

/// Says a last word and ends a connection so that the other side can read it: closing with something
/// of its unread would take the word back. Whoever has gone, or does not listen, is not waited for.
pub async fn part(mut socket: TcpStream, last_word: &[u8]) {
    let parting = async {
        socket.write_all(last_word).await?;
        socket.shutdown().await?;
        let mut unread = [0; 1_024];
        while socket.read(&mut unread).await? > 0 {}
        Ok::<(), io::Error>(())
    };
    let _ = tokio::time::timeout(PARTING_TIMEOUT, parting).await;
}
