//! Compressed bodies of versions 3 and 4. A few bytes can say megabytes: these are counted before they are made, and a connection
//! makes few of them on the thread that it shares with others.

use bytes::Bytes;
use quorate_frame::Compression;
use quorate_frame::Header;
use quorate_frame::ProtocolViolation;
use quorate_request::Held;
use quorate_types::RequestError;
use std::future::pending;
use std::io;
use tokio::task::JoinHandle;
use tokio::task::spawn_blocking;

/// After so many bytes a body is unpacked on another thread, and other connections have their turn.
const TURN_BYTES: usize = 1 << 20;

/// A frame with its plain body, or why it has none, and what it holds.
pub(crate) type Plain = (Header, Result<Bytes, RequestError>, Held);

/// Unpacks the bodies of one connection, one after the other.
#[derive(Debug, Default)]
pub(crate) struct Unpacking {
    turn_bytes: usize,
    elsewhere: Option<JoinHandle<Plain>>,
}

impl Unpacking {
    /// `None`: it comes from [`Self::done`], and no other may be begun until then.
    pub(crate) fn begin(
        &mut self,
        compression: Option<Compression>,
        (header, body, mut held): (Header, Bytes, Held),
        bytes_max: usize,
    ) -> Option<Plain> {
        let Some(compression) = compression.filter(|_| header.is_compressed()) else {
            return Some((header, Ok(body), held));
        };
        let violation = |error| ProtocolViolation::Compression(error).into();
        let bytes = match compression.claimed_bytes(&body, bytes_max) {
            Ok(bytes) => bytes,
            Err(error) => return Some((header, Err(violation(error)), held)),
        };
        if let Err(no_room) = held.resize(body.len() + bytes) {
            return Some((header, Err(no_room.into()), held));
        }
        let unpack = move || {
            let plain = compression.decompress_if(&header, body, bytes_max);
            (header, plain.map_err(violation), held)
        };
        self.turn_bytes += bytes;
        if self.turn_bytes < TURN_BYTES {
            return Some(unpack());
        }
        self.turn_bytes = 0;
        self.elsewhere = Some(spawn_blocking(unpack));
        None
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.elsewhere.is_some()
    }

    /// What another thread has unpacked. Nothing is lost when it is not waited for to the end.
    pub(crate) async fn done(&mut self) -> io::Result<Plain> {
        let Some(elsewhere) = &mut self.elsewhere else {
            return pending().await;
        };
        let done = elsewhere.await;
        self.elsewhere = None;
        Ok(done?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Memory;

    #[tokio::test]
    async fn bodies_are_counted_first_and_unpacked_here_for_a_turn_only() {
        let header = Header::decode(&[4, 1, 0, 1, 7, 0, 0, 0, 0]);
        let (plain, lz4) = (vec![b' '; TURN_BYTES / 2], Compression::Lz4);
        let share = Memory::new(TURN_BYTES + TURN_BYTES / 4).share();
        let begin = |unpacking: &mut Unpacking| {
            let frame = (header, lz4.compress(&plain).into(), share.nothing());
            unpacking.begin(Some(lz4), frame, TURN_BYTES)
        };
        let mut unpacking = Unpacking::default();
        let first = begin(&mut unpacking).unwrap();
        assert!(begin(&mut unpacking).is_none() && share.used() > TURN_BYTES);
        let second = unpacking.done().await.unwrap();
        let (_, third, _) = begin(&mut unpacking).unwrap();
        assert!(matches!(third, Err(RequestError::Overloaded(_))));
        assert!(first.1.unwrap() == plain && second.1.unwrap() == plain);
    }
}
