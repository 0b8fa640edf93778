//! Holds back the large replies of nodes, so that a test decides when streaming or a rebuild advances.
//!
//! The replies on a data connection carry the id of their request and may arrive in any order. A proxy can therefore
//! keep the frames with large rows and forward all others, and the cluster goes on serving clients. This needs
//! connections without TLS and compression. `docs/formats/data-frames.md` describes the frames.

use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

/// The first byte of a data connection.
pub(crate) const DATA_CONNECTION: u8 = b'Q';

/// Decides which replies the proxies of a cluster forward. It is open at first.
#[derive(Debug, Clone, Default)]
pub struct ReplyGate(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// The size from which a reply is held, or `None` if the gate is open.
    held_bytes_min: Option<usize>,
    /// The number of such replies that may pass all the same.
    permits: u64,
    /// The number of replies that have used a permit.
    passed: u64,
}

impl ReplyGate {
    /// Holds every reply of at least `bytes` bytes. Its caller times out as usual.
    pub fn close(&self, bytes: usize) {
        self.0
            .send_modify(|state| state.held_bytes_min = Some(bytes));
    }

    /// Lets `count` more large replies through the closed gate.
    pub fn permit(&self, count: u64) {
        self.0.send_modify(|state| state.permits += count);
    }

    /// Returns the number of replies that [`Self::permit`] has let through so far.
    pub fn passed(&self) -> u64 {
        self.0.borrow().passed
    }

    /// Forwards the held replies, and all later ones.
    pub fn open(&self) {
        self.0.send_modify(|state| {
            state.held_bytes_min = None;
            state.permits = 0;
        });
    }

    /// Returns whether a reply may pass now, and takes a permit if it needs one.
    fn try_pass(&self, bytes: usize) -> bool {
        let mut passes = true;
        // No waiter is woken, because none can pass that could not before.
        self.0.send_if_modified(|state| {
            if state.held_bytes_min.is_some_and(|least| bytes >= least) {
                passes = state.permits > 0;
                state.permits -= u64::from(passes);
                state.passed += u64::from(passes);
            }
            false
        });
        passes
    }

    /// Forwards a node's side of a data connection, until the node closes it. The held replies are then lost.
    pub(crate) async fn forward(
        &self,
        replies: impl AsyncRead + Unpin,
        to_caller: impl AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<()> {
        let mut replies = BufReader::new(replies);
        let to_caller = Arc::new(Mutex::new(to_caller));
        let mut held = JoinSet::new();
        loop {
            let frame = read_frame(&mut replies).await?;
            let mut changes = self.0.subscribe();
            if self.try_pass(frame.len()) {
                to_caller.lock().await.write_all(&frame).await?;
                continue;
            }
            let gate = self.clone();
            let to_caller = Arc::clone(&to_caller);
            held.spawn(async move {
                while changes.changed().await.is_ok() && !gate.try_pass(frame.len()) {}
                to_caller.lock().await.write_all(&frame).await
            });
        }
    }
}

/// Reads a frame or a message of the handshake, including the length that precedes both.
async fn read_frame(replies: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = replies.read_u32().await?;
    let mut body = vec![0; length as usize];
    replies.read_exact(&mut body).await?;
    Ok([&length.to_be_bytes()[..], &body].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: u8) -> Vec<u8> {
        [vec![0, 0, 0, bytes], vec![7; bytes.into()]].concat()
    }

    #[tokio::test]
    async fn small_replies_overtake_large_ones_until_those_are_let_through() -> io::Result<()> {
        let (mut node, replies) = tokio::io::duplex(1 << 10);
        let (to_caller, mut caller) = tokio::io::duplex(1 << 10);
        let gate = ReplyGate::default();
        gate.close(100);
        let proxy = gate.clone();
        tokio::spawn(async move { proxy.forward(replies, to_caller).await });

        node.write_all(&[frame(200), frame(200), frame(1)].concat())
            .await?;
        assert_eq!(read_frame(&mut caller).await?, frame(1));
        gate.permit(1);
        assert_eq!(read_frame(&mut caller).await?, frame(200));
        node.write_all(&frame(2)).await?;
        assert_eq!(read_frame(&mut caller).await?, frame(2));
        gate.open();
        assert_eq!(read_frame(&mut caller).await?, frame(200));
        assert_eq!(gate.passed(), 1);
        Ok(())
    }
}
