//! Holds a connection's unsent bytes in chunks, and frees each chunk when it has been sent.
//!
//! A single buffer would keep its sent bytes allocated. A slow reader could then occupy twice its memory share.

use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::mem::take;

/// The size from which nothing more is appended to a chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum buffer size that an idle connection retains.
pub(crate) const IDLE_BYTES_MAX: usize = 16 << 10;
/// The most that is allocated in advance: a chunk, and the response that fills it.
const EXPECTED_BYTES_MAX: usize = CHUNK_BYTES + 2 * IDLE_BYTES_MAX;

/// A queue of bytes. A client that keeps up uses only the first chunk.
#[derive(Debug, Default)]
pub(crate) struct SendQueue {
    first: BytesMut,
    /// The greatest length of `first` since it was allocated. Its capacity excludes the sent bytes.
    peak_bytes: usize,
    /// The full chunks between `first` and `last`, without spare capacity.
    full: VecDeque<Box<[u8]>>,
    full_bytes: usize,
    last: BytesMut,
    /// The greatest length of the queue since it last freed all its buffers.
    burst_bytes: usize,
    /// The previous value of `burst_bytes`. A client that pipelines its requests tends to repeat it.
    expected_bytes: usize,
}

/// Grows a nearly full buffer to its expected size in one step, because each doubling copies it. A buffer that an idle
/// connection would retain is left alone.
#[inline]
fn with_room(buffer: &mut BytesMut, expected_bytes: usize) -> &mut BytesMut {
    let len = buffer.len();
    if len > IDLE_BYTES_MAX && buffer.capacity() - len < IDLE_BYTES_MAX {
        buffer.reserve(expected_bytes.min(EXPECTED_BYTES_MAX).saturating_sub(len));
    }
    buffer
}

impl SendQueue {
    pub(crate) fn len(&self) -> usize {
        self.first.len() + self.full_bytes + self.last.len()
    }

    /// Like [`Self::len`], but includes the sent part of a full chunk, which can be one large response.
    pub(crate) fn allocated(&self) -> usize {
        if self.peak_bytes < CHUNK_BYTES || self.first.is_empty() {
            return self.len();
        }
        self.peak_bytes + self.full_bytes + self.last.len()
    }

    /// Returns the buffer to append to.
    #[inline]
    pub(crate) fn back(&mut self) -> &mut BytesMut {
        if self.first.len().max(self.peak_bytes) < CHUNK_BYTES && self.len() == self.first.len() {
            return with_room(&mut self.first, self.expected_bytes);
        }
        if self.last.len() >= CHUNK_BYTES {
            self.full_bytes += self.last.len();
            self.full
                .push_back(Vec::from(take(&mut self.last)).into_boxed_slice());
        }
        let before = self.first.len() + self.full_bytes;
        with_room(&mut self.last, self.expected_bytes.saturating_sub(before))
    }

    /// Returns the buffer to send from. It is empty only if the queue is.
    #[inline]
    pub(crate) fn front(&mut self) -> &mut BytesMut {
        if self.first.is_empty() && self.peak_bytes > IDLE_BYTES_MAX {
            self.first = match self.full.pop_front() {
                Some(chunk) => {
                    self.full_bytes -= chunk.len();
                    Bytes::from(chunk).into()
                }
                None => take(&mut self.last),
            };
            self.peak_bytes = 0;
            if self.first.is_empty() {
                self.expected_bytes = take(&mut self.burst_bytes);
            }
        }
        self.burst_bytes = self.burst_bytes.max(self.len());
        self.peak_bytes = self.peak_bytes.max(self.first.len());
        &mut self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;

    fn send(queue: &mut SendQueue, bytes_max: usize, sent: &mut Vec<u8>) {
        let is_empty = queue.len() == 0;
        let front = queue.front();
        assert_eq!(front.is_empty(), is_empty);
        let count = front.len().min(bytes_max);
        sent.extend_from_slice(&front[..count]);
        front.advance(count);
    }

    #[test]
    fn repeated_burst_is_allocated_at_once_and_freed() {
        let (mut queue, response) = (SendQueue::default(), vec![7_u8; 10_000]);
        let mut early_capacities = Vec::new();
        for count in [20, 20, 4, 4] {
            for _ in 0..4 {
                queue.back().extend_from_slice(&response);
            }
            early_capacities.push(queue.front().capacity());
            for _ in 4..count {
                queue.back().extend_from_slice(&response);
            }
            let mut sent = Vec::new();
            send(&mut queue, usize::MAX, &mut sent);
            assert_eq!(sent, response.repeat(count));
            assert_eq!(queue.front().capacity(), 0);
        }
        let is_large: Vec<bool> = early_capacities.iter().map(|it| *it >= 200_000).collect();
        assert_eq!(is_large, [false, true, true, false]);
    }

    #[test]
    fn large_response_counts_until_its_last_byte_is_sent() {
        let (mut queue, size) = (SendQueue::default(), 8 * CHUNK_BYTES);
        queue.back().resize(size, 0);
        queue.front().advance(size - 1);
        queue.back().extend_from_slice(b"next");
        assert_eq!((queue.len(), queue.allocated()), (5, size + 4));
        queue.front().advance(1);
        assert_eq!(queue.allocated(), 4);
        assert!(queue.front().capacity() < IDLE_BYTES_MAX);
    }

    #[test]
    fn bytes_keep_their_order_in_chunks_of_limited_size() {
        let sizes = [9, CHUNK_BYTES, 100, 3 * CHUNK_BYTES, 40_000];
        for (interval, bytes_max) in [(1, 5), (1, 200_000), (1, usize::MAX), (3, usize::MAX)] {
            let (mut queue, mut appended, mut sent) =
                (SendQueue::default(), Vec::new(), Vec::new());
            for (number, size) in (0..50_u8).zip(sizes.into_iter().cycle()) {
                let response = vec![number; size];
                assert!(queue.back().len() < CHUNK_BYTES);
                queue.back().extend_from_slice(&response);
                appended.extend(response);
                if number % interval == 0 {
                    send(&mut queue, bytes_max, &mut sent);
                }
                assert_eq!(queue.len(), appended.len() - sent.len());
            }
            while queue.len() > 0 {
                send(&mut queue, usize::MAX, &mut sent);
            }
            assert!(sent.iter().eq(&appended), "{interval}, {bytes_max}");
            assert_eq!(queue.front().capacity(), 0);
        }
    }
}
