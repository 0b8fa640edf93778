//! A connection wrapper for servers that do their own reading, such as tonic. Enforces eviction,
//! and the time and size limits of a pending connection.

use crate::http2::{PENDING_BATCH_BYTES, ReadBatches};
use crate::limiter::{LOGIN_TIMEOUT, PENDING_BYTES_MAX};
use crate::{Certificate, Connection, ConnectionPermit};
use std::io;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::Connected;

/// Time limit for a health check client's next request. After that, it has to reconnect.
const HEALTH_CHECK_IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Interval at which an expired deadline is checked again while a password check is in progress.
const PASSWORD_CHECK_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A connection accepted by [`incoming`](crate::incoming). `T` is the server's per-connection
/// state.
#[derive(Debug)]
pub struct AcceptedConnection<T> {
    connection: Connection,
    peer: Peer<T>,
    /// See [`AcceptedConnection::first_byte`].
    first: Option<u8>,
    /// Bytes read while the connection was pending.
    read_bytes: usize,
    /// The handshake deadline, or `None` once the connection is established.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Whether the server has written nothing since it last flushed, so that no message is incomplete.
    is_between_messages: bool,
    /// The bytes of the [limit notice](Traffic::set_limit_notice) that have been written.
    notice_written: usize,
    /// Set by [`AcceptedConnection::for_http2`].
    batches: Option<ReadBatches>,
}

fn eviction_error() -> io::Error {
    let message =
        "the connection was evicted because too many connections are waiting to authenticate";
    io::Error::new(io::ErrorKind::ConnectionAborted, message)
}

/// State shared between a connection and its server.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Total bytes written, wrapping. Growth shows that the peer is reading.
    written: AtomicUsize,
    should_reset_limits: AtomicBool,
    limit_notice: OnceLock<&'static [u8]>,
}

impl Traffic {
    /// Returns the total number of bytes written, wrapping.
    pub fn written(&self) -> usize {
        self.written.load(Ordering::Relaxed)
    }

    /// Sets a message that is sent once if the pending connection reaches its size limit and is no longer read.
    pub fn set_limit_notice(&self, notice: &'static [u8]) {
        self.limit_notice.get_or_init(|| notice);
    }

    /// Resets the time and size limits of a pending connection, after a request that needs no
    /// authentication.
    pub fn reset_limits(&self) {
        self.should_reset_limits.store(true, Ordering::Relaxed);
    }
}

/// Connection information that is available to each request.
#[derive(Debug, Clone)]
pub struct Peer<T> {
    /// The peer's address.
    pub address: Option<SocketAddr>,
    /// See [`Connection::encryption`].
    pub encryption: Option<(String, String)>,
    /// The peer's verified certificate, if it presented one.
    pub certificate: Option<Certificate>,
    /// The connection's permit. The server marks it as established after authentication.
    pub permit: ConnectionPermit,
    /// The connection's write counter.
    pub traffic: Arc<Traffic>,
    /// The server's per-connection state.
    pub kept: T,
}

impl<T> AcceptedConnection<T> {
    pub(crate) fn new(
        connection: Connection,
        certificate: Option<Certificate>,
        permit: ConnectionPermit,
        kept: T,
    ) -> Self {
        let peer = Peer {
            address: connection.socket().peer_addr().ok(),
            encryption: connection.encryption(),
            certificate,
            permit,
            traffic: Arc::default(),
            kept,
        };
        Self {
            connection,
            peer,
            first: None,
            read_bytes: 0,
            is_between_messages: false,
            notice_written: 0,
            batches: None,
            deadline: Some(Box::pin(sleep(LOGIN_TIMEOUT))),
        }
    }

    /// Makes the connection read in batches with fewer than [`RESET_STREAMS_MAX`](crate::RESET_STREAMS_MAX) calls.
    #[must_use]
    pub fn for_http2(mut self) -> Self {
        self.batches = Some(ReadBatches::default());
        self
    }

    /// Returns the first byte from the peer without consuming it.
    ///
    /// # Errors
    /// Fails if the connection is closed, evicted or timed out before a byte arrives.
    pub async fn first_byte(&mut self) -> io::Result<u8>
    where
        T: Unpin,
    {
        let first = self.read_u8().await?;
        self.first = Some(first);
        Ok(first)
    }

    /// Fails if the connection has been evicted, so that writes stop too.
    fn check_not_evicted(&self) -> io::Result<()> {
        if self.peer.permit.was_evicted() {
            return Err(eviction_error());
        }
        Ok(())
    }

    /// Writes the [limit notice](Traffic::set_limit_notice) if it is due.
    #[inline]
    fn poll_notice(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while (self.read_bytes >= PENDING_BYTES_MAX && self.deadline.is_some()
            || self.notice_written > 0)
            && self.is_between_messages
            && let Some(notice) = self.peer.traffic.limit_notice.get()
            && let Some(rest @ [_, ..]) = notice.get(self.notice_written..)
        {
            match ready!(Pin::new(&mut self.connection).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.notice_written += bytes,
            }
        }
        Poll::Ready(Ok(()))
    }

    fn count_written(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = &written {
            self.peer
                .traffic
                .written
                .fetch_add(*bytes, Ordering::Relaxed);
        }
        written
    }

    /// Returns the number of bytes that may be read now, or `None` if there is no limit.
    fn poll_allowance(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<usize>>> {
        let permit = &self.peer.permit;
        if permit.poll_evicted(context).is_ready() {
            return Poll::Ready(Err(eviction_error()));
        }
        if permit.is_established() {
            self.deadline = None;
        }
        let Some(deadline) = &mut self.deadline else {
            return Poll::Ready(Ok(None));
        };
        if self
            .peer
            .traffic
            .should_reset_limits
            .swap(false, Ordering::Relaxed)
        {
            self.read_bytes = 0;
            deadline
                .as_mut()
                .reset(Instant::now() + HEALTH_CHECK_IDLE_TIMEOUT);
        }
        while deadline.as_mut().poll(context).is_ready() {
            if !permit.is_checking_password() {
                let message = "the connection did not complete its handshake and login in time";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)));
            }
            // The client is waiting for the server, so extend the deadline.
            deadline
                .as_mut()
                .reset(Instant::now() + PASSWORD_CHECK_POLL_INTERVAL);
        }
        match PENDING_BYTES_MAX.saturating_sub(self.read_bytes) {
            0 => Poll::Pending,
            left => Poll::Ready(Ok(Some(left))),
        }
    }
}

impl<T: Clone + Send + Sync + 'static> Connected for AcceptedConnection<T> {
    type ConnectInfo = Peer<T>;

    fn connect_info(&self) -> Peer<T> {
        self.peer.clone()
    }
}

impl<T: Unpin> AsyncRead for AcceptedConnection<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if buffer.remaining() > 0
            && let Some(first) = this.first.take()
        {
            buffer.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        let allowed = match this.poll_allowance(context) {
            Poll::Ready(Ok(allowed)) => allowed,
            Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
            Poll::Pending => return Poll::Pending,
        };
        if let Some(batches) = &mut this.batches {
            ready!(batches.poll_ready(context));
        }
        let connection = Pin::new(&mut this.connection);
        let filled = buffer.filled().len();
        let read = if let Some(allowed) = allowed {
            let allowed = allowed.min(buffer.remaining()).min(PENDING_BATCH_BYTES);
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(allowed));
            let read = connection.poll_read(context, &mut part);
            let bytes = part.filled().len();
            buffer.advance(bytes);
            this.read_bytes += bytes;
            read
        } else {
            connection.poll_read(context, buffer)
        };
        if let Some(batches) = &mut this.batches {
            batches.count(buffer.filled().len() - filled, allowed.is_none());
        }
        read
    }
}

impl<T: Unpin> AsyncWrite for AcceptedConnection<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_not_evicted()?;
        ready!(this.poll_notice(context))?;
        this.is_between_messages = false;
        let written = Pin::new(&mut this.connection).poll_write(context, bytes);
        this.count_written(written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_not_evicted()?;
        ready!(this.poll_notice(context))?;
        this.is_between_messages = false;
        let written = Pin::new(&mut this.connection).poll_write_vectored(context, slices);
        this.count_written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check_not_evicted()?;
        this.is_between_messages = true;
        ready!(this.poll_notice(context))?;
        Pin::new(&mut this.connection).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().connection).poll_shutdown(context)
    }
}
