//! Keeps a burst of cancelled calls from closing an HTTP/2 connection.
//!
//! h2 parses all the input that it can read before the server accepts any stream. It closes the connection if too
//! many of these streams are reset already, or if they hold too many small DATA frames. Resets free their slots, so
//! the limit on concurrent streams bounds neither number: after a pause of the node, the input can contain any number
//! of expired calls. The server therefore reads in batches that cannot reach these limits.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// The size of a batch, which its last read may exceed by the size of h2's buffer. A small DATA frame uses up to 256
/// bytes of a budget of half the connection's window, so that window must be at least 2 MiB.
const BATCH_BYTES: usize = 64 << 10;
/// The size of a batch before authentication. Each stream costs a task, even if it is reset.
pub(crate) const PENDING_BATCH_BYTES: usize = 4 << 10;

/// The value for `http2_max_pending_accept_reset_streams`. A cancelled call takes at least 25 bytes, so a batch has
/// fewer of them. h2's other limit, on the resets that the server itself sends, is off in tonic.
pub const RESET_STREAMS_MAX: usize = BATCH_BYTES / 8;

/// Divides the input of a connection into batches, between which the worker runs its other tasks.
#[derive(Debug, Default)]
pub(crate) struct ReadBatches {
    read_bytes: usize,
    /// An empty task, which ends only after the connection's task has yielded. Returning `Pending` once would not
    /// suffice, because h2 reads again after each stream that it accepts.
    pause: Option<JoinHandle<()>>,
}

impl ReadBatches {
    /// Waits until the connection may be read.
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.pause {
            // An error means that the runtime is stopping.
            let _ = ready!(Pin::new(pause).poll(context));
            self.pause = None;
        }
        Poll::Ready(())
    }

    /// Counts a read, and begins a pause if the batch is full.
    pub(crate) fn count(&mut self, bytes: usize, is_established: bool) {
        let bytes_max = if is_established {
            BATCH_BYTES
        } else {
            PENDING_BATCH_BYTES
        };
        self.read_bytes += bytes;
        if self.read_bytes >= bytes_max {
            self.read_bytes = 0;
            self.pause = Some(tokio::spawn(async {}));
        }
    }
}
