//! Decompresses frame bodies in protocol versions 3 and 4. A small body can expand to megabytes, so
//! its memory is reserved first, and a connection decompresses only a limited amount on its shared
//! worker thread.

use bytes::Bytes;
use quorate_frame::{Compression, Header, ProtocolViolation};
use quorate_request::Reservation;
use quorate_types::RequestError;
use std::future::pending;
use std::io;
use tokio::task::{JoinHandle, spawn_blocking};

/// After this many bytes, a body is decompressed on a blocking thread, which lets other connections
/// run.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// A frame's header, its decompressed body or the error, and its memory reservation.
pub(crate) type PlainFrame = (Header, Result<Bytes, RequestError>, Reservation);

/// Decompresses the bodies of one connection, in order.
#[derive(Debug, Default)]
pub(crate) struct Decompressor {
    inline_bytes: usize,
    offloaded: Option<JoinHandle<PlainFrame>>,
}

impl Decompressor {
    /// Decompresses a frame. Returns `None` if the work was offloaded: [`Self::done`] then returns
    /// the frame, and no other may be started before that.
    pub(crate) fn begin(
        &mut self,
        compression: Option<Compression>,
        (header, body, mut held): (Header, Bytes, Reservation),
        bytes_max: usize,
    ) -> Option<PlainFrame> {
        let Some(compression) = compression.filter(|_| header.is_compressed()) else {
            return Some((header, Ok(body), held));
        };
        let violation = |error| ProtocolViolation::Compression(error).into();
        let bytes = match compression.claimed_bytes(&body, bytes_max) {
            Ok(bytes) => bytes,
            Err(error) => return Some((header, Err(violation(error)), held)),
        };
        if let Err(exhausted) = held.resize(body.len() + bytes) {
            return Some((header, Err(exhausted.into()), held));
        }
        let decompress = move || {
            let plain = compression.decompress_if(&header, body, bytes_max);
            (header, plain.map_err(violation), held)
        };
        self.inline_bytes += bytes;
        if self.inline_bytes < INLINE_BYTES_MAX {
            return Some(decompress());
        }
        self.inline_bytes = 0;
        self.offloaded = Some(spawn_blocking(decompress));
        None
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.offloaded.is_some()
    }

    /// Waits for the offloaded frame. Cancellation-safe.
    pub(crate) async fn done(&mut self) -> io::Result<PlainFrame> {
        let Some(offloaded) = &mut self.offloaded else {
            return pending().await;
        };
        let done = offloaded.await;
        self.offloaded = None;
        Ok(done?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Memory;

    #[tokio::test]
    async fn decompression_reserves_memory_and_offloads_above_limit() {
        let header = Header::decode(&[4, 1, 0, 1, 7, 0, 0, 0, 0]);
        let (plain, lz4) = (vec![b' '; INLINE_BYTES_MAX / 2], Compression::Lz4);
        let share = Memory::new(INLINE_BYTES_MAX + INLINE_BYTES_MAX / 4).share();
        let begin = |decompressor: &mut Decompressor| {
            let frame = (header, lz4.compress(&plain).into(), share.nothing());
            decompressor.begin(Some(lz4), frame, INLINE_BYTES_MAX)
        };
        let mut decompressor = Decompressor::default();
        let first = begin(&mut decompressor).unwrap();
        assert!(begin(&mut decompressor).is_none() && share.used() > INLINE_BYTES_MAX);
        let second = decompressor.done().await.unwrap();
        let (_, third, _) = begin(&mut decompressor).unwrap();
        assert!(matches!(third, Err(RequestError::Overloaded(_))));
        assert!(first.1.unwrap() == plain && second.1.unwrap() == plain);
    }
}
