//! Socket options, buffered sending and graceful close.

use bytes::BytesMut;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Idle time before the first TCP keepalive probe.
const PROBE_AFTER: Duration = Duration::from_mins(1);
/// Interval between keepalive probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of unanswered probes after which the connection is closed.
const PROBES: u32 = 3;
/// The TCP user timeout. Stops a peer that is down or no longer reads from holding on to send
/// buffers.
const USER_TIMEOUT: Duration = Duration::from_mins(1);

/// Outbound internode connections use a shorter keepalive interval and user timeout.
const OUTBOUND_PROBE_INTERVAL: Duration = Duration::from_secs(3);
const OUTBOUND_USER_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit for a rejected peer to read the final message.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Configures an accepted socket: disables Nagle's algorithm, and enables keepalive and the user
/// timeout to detect peers that are down or no longer read.
pub(crate) fn configure_inbound(socket: &TcpStream) {
    if let Err(error) = try_configure_inbound(socket) {
        tracing::debug!(%error, "failed to set socket options");
    }
}

/// Configures an outbound internode socket. Short timeouts detect a broken route early, so that the
/// node reconnects as soon as another route exists.
pub(crate) fn configure_outbound(socket: &TcpStream) -> io::Result<()> {
    set(
        socket,
        OUTBOUND_PROBE_INTERVAL,
        OUTBOUND_PROBE_INTERVAL,
        OUTBOUND_USER_TIMEOUT,
    )
}

fn try_configure_inbound(socket: &TcpStream) -> io::Result<()> {
    set(socket, PROBE_AFTER, PROBE_INTERVAL, USER_TIMEOUT)
}

fn set(
    socket: &TcpStream,
    probe_after: Duration,
    probe_interval: Duration,
    user_timeout: Duration,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(probe_after)
        .with_interval(probe_interval)
        .with_retries(PROBES);
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    socket.set_tcp_user_timeout(Some(user_timeout))?;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let _ = user_timeout;
    Ok(())
}

/// Progress of [`send`], kept outside the future to make it cancellation-safe.
#[derive(Debug, Default)]
pub struct SendProgress {
    /// Whether written bytes may still be in the TLS buffer and need a flush.
    needs_flush: bool,
    /// Whether the task has yielded since there was something to send.
    has_yielded: bool,
}

impl SendProgress {
    /// Returns whether `ready` has bytes to send or a flush is outstanding.
    pub fn owes(&self, ready: &BytesMut) -> bool {
        self.needs_flush || !ready.is_empty()
    }
}

/// Writes as much of `ready` as possible. Returns zero if the peer accepts no more. Yields once
/// first, so that the output of other runnable tasks joins the same write.
///
/// # Errors
/// Returns the socket's errors.
pub async fn send(
    writer: &mut (impl AsyncWrite + Unpin),
    ready: &mut BytesMut,
    sending: &mut SendProgress,
) -> io::Result<usize> {
    if !std::mem::replace(&mut sending.has_yielded, true) {
        tokio::task::yield_now().await;
    }
    let mut sent = 1;
    if !ready.is_empty() {
        sending.needs_flush = true;
        sent = writer.write_buf(ready).await?;
    }
    if ready.is_empty() {
        writer.flush().await?;
        *sending = SendProgress::default();
    }
    Ok(sent)
}

/// Sends a final message and closes the connection gracefully. Drains the peer's input first,
/// because closing with unread data resets the connection and can discard the message. Gives up
/// after a second.
pub async fn part(mut socket: TcpStream, message: &[u8]) {
    let closing = async {
        socket.write_all(message).await?;
        socket.shutdown().await?;
        let mut unread = [0; 1_024];
        while socket.read(&mut unread).await? > 0 {}
        Ok::<(), io::Error>(())
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
}
