//! A connection of a server that reads by itself: until it has introduced itself, it is given little
//! time and few bytes.

use crate::Certificate;
use crate::Connection;
use crate::Visitor;
use crate::door::INTRODUCED_WITHIN;
use crate::door::NEWCOMER_BYTES_MAX;
use std::io;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;
use tokio::io::ReadBuf;
use tokio::time::Instant;
use tokio::time::Sleep;
use tokio::time::sleep;
use tonic::transport::server::Connected;

/// Whoever asks after the node's health asks again within this time, or connects anew.
const ASKS_AGAIN_WITHIN: Duration = Duration::from_secs(90);
/// Between two looks whether a password is still being checked.
const PROVING_PAUSE: Duration = Duration::from_secs(1);

/// A connection that [`incoming`](crate::incoming) gives. `T` is what its server keeps for each.
#[derive(Debug)]
pub struct Guest<T> {
    connection: Connection,
    peer: Peer<T>,
    /// See [`Guest::first_byte`].
    first: Option<u8>,
    /// Bytes read while it was a newcomer.
    read_bytes: usize,
    /// When a newcomer's time is up; `None`: it is none any more.
    leaves: Option<Pin<Box<Sleep>>>,
}

fn had_to_go() -> io::Error {
    let message =
        "the connection was evicted because too many connections are waiting to authenticate";
    io::Error::new(io::ErrorKind::ConnectionAborted, message)
}

/// What a connection and its server tell each other.
#[derive(Debug, Default)]
pub struct Traffic {
    /// All that was ever written, wrapping: by this the other side shows that it takes what it is sent.
    written: AtomicUsize,
    may_begin_anew: AtomicBool,
}

impl Traffic {
    /// All bytes that were ever written, wrapping.
    pub fn written(&self) -> usize {
        self.written.load(Ordering::Relaxed)
    }

    /// It asked something that it need not say its name for: it may stay a newcomer for another while.
    pub fn begin_anew(&self) {
        self.may_begin_anew.store(true, Ordering::Relaxed);
    }
}

/// What each request over a connection can say of it.
#[derive(Debug, Clone)]
pub struct Peer<T> {
    /// Where the other side is.
    pub address: Option<SocketAddr>,
    /// See [`Connection::encryption`].
    pub encryption: Option<(String, String)>,
    /// What it showed of itself, where that is asked for.
    pub certificate: Option<Certificate>,
    /// To be introduced when it is known who it is.
    pub visitor: Visitor,
    /// What is written to it.
    pub traffic: Arc<Traffic>,
    /// What the server keeps for the connection.
    pub kept: T,
}

impl<T> Guest<T> {
    pub(crate) fn new(
        connection: Connection,
        certificate: Option<Certificate>,
        visitor: Visitor,
        kept: T,
    ) -> Self {
        let peer = Peer {
            address: connection.socket().peer_addr().ok(),
            encryption: connection.encryption(),
            certificate,
            visitor,
            traffic: Arc::default(),
            kept,
        };
        Self {
            connection,
            peer,
            first: None,
            read_bytes: 0,
            leaves: Some(Box::pin(sleep(INTRODUCED_WITHIN))),
        }
    }

    /// The first byte that the other side sends. It stays to be read.
    ///
    /// # Errors
    /// When the other side goes without a word, or has to.
    pub async fn first_byte(&mut self) -> io::Result<u8>
    where
        T: Unpin,
    {
        let first = self.read_u8().await?;
        self.first = Some(first);
        Ok(first)
    }

    /// Whoever has to go writes nothing more either.
    fn check(&self) -> io::Result<()> {
        if self.peer.visitor.is_sent_away() {
            return Err(had_to_go());
        }
        Ok(())
    }

    fn note(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = &written {
            self.peer
                .traffic
                .written
                .fetch_add(*bytes, Ordering::Relaxed);
        }
        written
    }

    /// How many bytes may be read now: `None`, any number.
    fn poll_allowance(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<usize>>> {
        let visitor = &self.peer.visitor;
        if visitor.poll_sent_away(context).is_ready() {
            return Poll::Ready(Err(had_to_go()));
        }
        if visitor.is_guest() {
            self.leaves = None;
        }
        let Some(leaves) = &mut self.leaves else {
            return Poll::Ready(Ok(None));
        };
        if self
            .peer
            .traffic
            .may_begin_anew
            .swap(false, Ordering::Relaxed)
        {
            self.read_bytes = 0;
            leaves.as_mut().reset(Instant::now() + ASKS_AGAIN_WITHIN);
        }
        while leaves.as_mut().poll(context).is_ready() {
            if !visitor.is_proving() {
                let message = "the connection did not complete its handshake and login in time";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)));
            }
            // It waits for an answer, not the other way round.
            leaves.as_mut().reset(Instant::now() + PROVING_PAUSE);
        }
        match NEWCOMER_BYTES_MAX.saturating_sub(self.read_bytes) {
            0 => Poll::Pending,
            left => Poll::Ready(Ok(Some(left))),
        }
    }
}

impl<T: Clone + Send + Sync + 'static> Connected for Guest<T> {
    type ConnectInfo = Peer<T>;

    fn connect_info(&self) -> Peer<T> {
        self.peer.clone()
    }
}

impl<T: Unpin> AsyncRead for Guest<T> {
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
        let connection = Pin::new(&mut this.connection);
        let Some(allowed) = allowed else {
            return connection.poll_read(context, buffer);
        };
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(allowed)));
        let read = connection.poll_read(context, &mut part);
        let bytes = part.filled().len();
        buffer.advance(bytes);
        this.read_bytes += bytes;
        read
    }
}

impl<T: Unpin> AsyncWrite for Guest<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check()?;
        let written = Pin::new(&mut this.connection).poll_write(context, bytes);
        this.note(written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check()?;
        let written = Pin::new(&mut this.connection).poll_write_vectored(context, slices);
        this.note(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check()?;
        Pin::new(&mut this.connection).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().connection).poll_shutdown(context)
    }
}
