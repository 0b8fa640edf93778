//! Releases the memory that a burst leaves in a connection's buffers. A node can have thousands of connections.

use bytes::BytesMut;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// A buffer that never holds more than this is left alone.
const KEPT_BYTES_MAX: usize = 32 << 10;
/// How long a larger buffer is reused.
const RELEASE_DELAY: Duration = Duration::from_secs(1);

/// The timer for releasing the buffers of one connection.
#[derive(Debug, Default)]
pub(super) struct BufferRelease(Option<Pin<Box<Sleep>>>);

impl BufferRelease {
    /// Starts the timer if a buffer has grown large.
    #[inline]
    pub(super) fn watch(&mut self, buffer: &BytesMut) {
        if buffer.len() > KEPT_BYTES_MAX && self.0.is_none() {
            self.0 = Some(Box::pin(sleep(RELEASE_DELAY)));
        }
    }

    pub(super) const fn is_scheduled(&self) -> bool {
        self.0.is_some()
    }

    pub(super) async fn due(&mut self) {
        if let Some(timer) = &mut self.0 {
            timer.await;
        }
    }

    /// Shrinks each buffer to its contents, or tries again later if those are large.
    pub(super) fn release(&mut self, buffers: [&mut BytesMut; 2]) {
        self.0 = None;
        for buffer in buffers {
            self.watch(buffer);
            if buffer.len() <= KEPT_BYTES_MAX {
                *buffer = BytesMut::from(&buffer[..]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_buffer_is_released_once_it_has_drained() {
        let mut release = BufferRelease::default();
        let mut buffer = BytesMut::zeroed(1 << 20);
        release.watch(&buffer);
        for left in [1 << 19, 10] {
            assert!(release.is_scheduled());
            buffer.truncate(left);
            release.due().await;
            release.release([&mut buffer, &mut BytesMut::new()]);
        }
        assert_eq!((buffer.len(), buffer.capacity()), (10, 10));
        assert!(!release.is_scheduled());
    }
}
