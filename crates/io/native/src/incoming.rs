//! Splits received bytes into frames, enforcing the frame size and memory limits.

use bytes::{Buf, Bytes, BytesMut};
use quorate_frame::segment::SegmentReader;
use quorate_frame::{
    EnvelopeReader, HEADER_BYTES, Header, ProtocolViolation, Version, split_envelope,
};
use quorate_request::{FREE_BYTES, MemoryExhausted, Reservation, Share};
use quorate_types::RequestError;
use quorate_types::buffers::{self, LARGE_BYTES_MIN};
use std::mem;

/// Bounds of the socket read size. It starts small, because thousands of connections may be idle,
/// and grows when a read fills the buffer.
const RECEIVE_BYTES_MIN: usize = 1 << 10;
const RECEIVE_BYTES_MAX: usize = 64 << 10;
/// Maximum read size of an idle connection.
const IDLE_BYTES_MAX: usize = 4 << 10;
/// Frame size limit until the client has completed its handshake and login.
const HANDSHAKE_FRAME_BYTES_MAX: u32 = 64 << 10;

/// A result of [`Incoming::next`].
#[derive(Debug)]
pub(crate) enum Received {
    /// A complete frame with its memory reservation.
    Frame(Header, Bytes, Reservation),
    /// The header of a frame for which no memory is available. The body is discarded as it arrives.
    MemoryExhausted(Header, MemoryExhausted),
    /// The header of a frame whose body is too large. The body is discarded as it arrives, and the
    /// connection stays open.
    Oversized(Header),
}

/// A connection's receive buffer and frame parser.
#[derive(Debug)]
pub(crate) struct Incoming {
    /// The raw bytes from the socket, until segments begin.
    received: BytesMut,
    /// Version 5 wraps everything after the handshake in segments.
    segments: Option<(SegmentReader, EnvelopeReader)>,
    body_bytes_max: u32,
    /// Memory for the partially received frame, reserved as soon as its length is known.
    arriving: Reservation,
    share: Share,
    /// The handshake is over.
    is_ready: bool,
    /// Remaining bytes of a rejected frame to discard.
    skipping: usize,
    /// Whether the last read filled the buffer, so that more may wait in the socket.
    pub(crate) may_have_more: bool,
    /// The current socket read size.
    read_size: usize,
    len_before_read: usize,
}

impl Incoming {
    pub(crate) fn new(share: Share) -> Self {
        Self {
            received: BytesMut::new(),
            segments: None,
            arriving: share.arriving(),
            share,
            body_bytes_max: HANDSHAKE_FRAME_BYTES_MAX,
            is_ready: false,
            skipping: 0,
            may_have_more: false,
            read_size: RECEIVE_BYTES_MIN,
            len_before_read: 0,
        }
    }

    /// Returns the buffer into which the socket is read.
    #[inline]
    pub(crate) fn buffer(&mut self) -> &mut BytesMut {
        match &mut self.segments {
            Some((segments, _)) => segments.buffer(),
            None => &mut self.received,
        }
    }

    /// Reserves buffer space for the next read. Shrinks the buffers first if the connection is
    /// idle.
    pub(crate) fn reserve(&mut self, is_idle: bool) {
        if is_idle && self.received.is_empty() {
            // An empty buffer may still pin a large allocation.
            self.received = BytesMut::new();
            self.read_size = self.read_size.min(IDLE_BYTES_MAX);
            if let Some((segments, envelopes)) = &mut self.segments {
                segments.shrink();
                envelopes.shrink();
            }
        }
        let read_size = self.read_size;
        let buffer = self.buffer();
        // Making room for a full read at the end of a large frame would copy the frame.
        let is_large = buffer.capacity() >= LARGE_BYTES_MIN;
        if !is_large || buffer.capacity() - buffer.len() < RECEIVE_BYTES_MIN {
            buffer.reserve(read_size);
        }
        self.len_before_read = buffer.len();
    }

    /// Adapts the read size after a read.
    pub(crate) fn note_received(&mut self) {
        let buffer = self.buffer();
        let length = buffer.len();
        let is_full = length == buffer.capacity();
        let received = length - self.len_before_read;
        self.may_have_more = received >= self.read_size || is_full;
        if self.may_have_more {
            self.read_size = (self.read_size * 4).min(RECEIVE_BYTES_MAX);
        } else if received < self.read_size / 8 {
            self.read_size = (self.read_size / 2).max(RECEIVE_BYTES_MIN);
        }
    }

    /// Switches to segments after STARTUP, if the protocol version is 5.
    pub(crate) fn switch(&mut self, segments: Option<SegmentReader>) {
        self.segments = segments.map(|mut segments| {
            // Bytes that arrived in the same read as STARTUP are already segments.
            segments.push(&mem::take(&mut self.received));
            (segments, EnvelopeReader::new(HANDSHAKE_FRAME_BYTES_MAX))
        });
    }

    /// Raises the frame size limit once the client is ready.
    pub(crate) fn allow(&mut self, body_bytes_max: u32) {
        self.is_ready = true;
        self.body_bytes_max = body_bytes_max;
        if let Some((_, envelopes)) = &mut self.segments {
            envelopes.allow(body_bytes_max);
        }
    }

    /// Returns the current limit on a frame's body size.
    pub(crate) const fn body_bytes_max(&self) -> u32 {
        self.body_bytes_max
    }

    /// Returns whether a frame is partially received.
    pub(crate) fn is_within_frame(&self) -> bool {
        let in_segments = self.segments.as_ref();
        !self.received.is_empty()
            || in_segments.is_some_and(|(segments, envelopes)| {
                !segments.is_empty() || envelopes.has_partial_envelope()
            })
    }

    /// Returns the version of the next frame outside a segment, if it is not supported.
    pub(crate) fn unknown_version(&self) -> Option<u8> {
        let version = self.received.first().map(|first| first & 0x7f);
        version.filter(|version| Version::from_byte(*version).is_none())
    }

    /// Returns the next complete or rejected frame, or `None` if more bytes are needed. Errors are
    /// fatal for the connection.
    pub(crate) fn next(&mut self) -> Result<Option<Received>, RequestError> {
        if self.segments.is_some() {
            return self.next_in_segments();
        }
        self.skip();
        // Check the version first: the oldest versions have shorter headers, so a full header may
        // never arrive.
        if let Some(version) = self.unknown_version() {
            return Err(ProtocolViolation::UnsupportedVersion(version).into());
        }
        let head = self.received.first_chunk().map(Header::decode);
        if let Some((refused, bytes)) = self.refused(head, false)? {
            self.skipping = bytes;
            self.skip();
            return Ok(Some(refused));
        }
        let envelope = split_envelope(&mut self.received, self.body_bytes_max)?;
        if envelope.is_none() && self.arriving.bytes() >= LARGE_BYTES_MIN {
            self.make_room_for_large_frame();
        }
        Ok(envelope.map(|(header, body)| self.whole(header, body)))
    }

    /// Moves the start of the arriving frame to a buffer that can take all of it. Its memory is already reserved.
    #[cold]
    fn make_room_for_large_frame(&mut self) {
        // The last read can then include the next header.
        let bytes = HEADER_BYTES + self.arriving.bytes() + RECEIVE_BYTES_MIN;
        if self.received.capacity() < bytes {
            let mut buffer = large_buffer(bytes);
            buffer.extend_from_slice(&self.received);
            self.received = buffer;
        }
    }

    fn next_in_segments(&mut self) -> Result<Option<Received>, RequestError> {
        loop {
            let Some((segments, envelopes)) = &mut self.segments else {
                return Ok(None);
            };
            if let Some((header, body)) = envelopes.pop()? {
                return Ok(Some(self.whole(header, body)));
            }
            let segment = segments
                .pop()
                .map_err(|error| RequestError::Protocol(error.to_string()))?;
            let Some(segment) = segment else {
                return Ok(None);
            };
            if self.skipping > 0 {
                self.skipping = self.skipping.saturating_sub(segment.payload.len());
                continue;
            }
            if !envelopes.has_partial_envelope() {
                let head = segment.payload.first_chunk().map(Header::decode);
                let is_whole = segment.is_self_contained;
                if head.is_none() && !is_whole {
                    // Without the header, the frame's memory cannot be accounted for.
                    return Err(RequestError::Protocol(
                        "the first segment of a frame is shorter than the frame header".to_owned(),
                    ));
                }
                if let Some((refused, bytes)) = self.refused(head, is_whole)? {
                    self.skipping = bytes.saturating_sub(segment.payload.len());
                    return Ok(Some(refused));
                }
            }
            let Some((_, envelopes)) = &mut self.segments else {
                return Ok(None);
            };
            if self.arriving.bytes() >= LARGE_BYTES_MIN && !envelopes.has_partial_envelope() {
                envelopes.reassemble_in(large_buffer(HEADER_BYTES + self.arriving.bytes()));
            }
            envelopes.push(segment.payload);
            if segment.is_self_contained && envelopes.has_partial_envelope() {
                // A segment that claims to be self-contained must contain the end of its first frame.
                return match envelopes.pop()? {
                    Some((header, body)) => Ok(Some(self.whole(header, body))),
                    None => Err(RequestError::Protocol(
                        "a self-contained segment contains an incomplete frame".to_owned(),
                    )),
                };
            }
        }
    }

    /// Returns the rejection and the frame's length if the frame exceeds the size limit or the
    /// available memory. Before the client is ready, an oversized frame is a fatal error. With
    /// `is_whole`, memory is checked only when the frame is consumed, because other frames may
    /// share its segment.
    fn refused(
        &mut self,
        header: Option<Header>,
        is_whole: bool,
    ) -> Result<Option<(Received, usize)>, RequestError> {
        let Some(header) = header else {
            return Ok(None);
        };
        let body_bytes = header.body_bytes as usize;
        let bytes = HEADER_BYTES + body_bytes;
        match header.check_length(self.body_bytes_max) {
            Err(_) if self.is_ready => return Ok(Some((Received::Oversized(header), bytes))),
            fits => fits?,
        }
        // Small frames are accounted for once they are complete.
        if body_bytes > FREE_BYTES
            && !is_whole
            && let Err(exhausted) = self.arriving.resize(body_bytes)
        {
            return Ok(Some((Received::MemoryExhausted(header, exhausted), bytes)));
        }
        Ok(None)
    }

    #[inline]
    fn whole(&mut self, header: Header, mut body: Bytes) -> Received {
        if body.len() >= LARGE_BYTES_MIN {
            self.leave_buffer_to(&body);
            body = buffers::recycled(body);
        }
        if self.arriving.bytes() > 0 {
            self.arriving = self.share.arriving();
        }
        match self.share.hold(body.len()) {
            Ok(held) => Received::Frame(header, body, held),
            Err(exhausted) => Received::MemoryExhausted(header, exhausted),
        }
    }

    /// Lets go of the buffer of a large frame, which is then freed with the frame.
    #[cold]
    fn leave_buffer_to(&mut self, body: &[u8]) {
        if let Some((_, envelopes)) = &mut self.segments {
            envelopes.shrink();
        } else if self.received.len() <= body.len() / 4 {
            self.received = BytesMut::from(&self.received[..]);
        }
    }

    /// Discards the received part of a rejected frame.
    fn skip(&mut self) {
        let now = self.skipping.min(self.received.len());
        self.received.advance(now);
        self.skipping -= now;
    }
}

fn large_buffer(bytes: usize) -> BytesMut {
    // Neither conversion copies or loses capacity.
    Bytes::from(buffers::take(bytes)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BufMut;
    use quorate_frame::segment;
    use quorate_request::Memory;

    const BODY_BYTES_MAX: u32 = 1_000;

    fn share() -> Share {
        Memory::new(64 << 20).share()
    }

    /// A QUERY with a body of zeros.
    fn frame(stream: u8, body_bytes: u32) -> Vec<u8> {
        let mut frame = vec![4, 0, 0, stream, 7];
        frame.put_u32(body_bytes);
        frame.resize(HEADER_BYTES + body_bytes as usize, 0);
        frame
    }

    /// Feeds `bytes` in pieces and returns the stream ids of the frames, negated for oversized
    /// ones.
    fn found(incoming: &mut Incoming, bytes: &[u8], piece: usize) -> Vec<i16> {
        let mut found = Vec::new();
        for piece in bytes.chunks(piece) {
            incoming.reserve(false);
            incoming.buffer().put_slice(piece);
            incoming.note_received();
            while let Some(received) = incoming.next().unwrap() {
                found.push(match received {
                    Received::MemoryExhausted(_, exhausted) => panic!("{exhausted}"),
                    Received::Frame(header, body, _) => {
                        assert_eq!(body.len(), header.body_bytes as usize);
                        header.stream
                    }
                    Received::Oversized(header) => -header.stream,
                });
            }
        }
        found
    }

    #[test]
    fn oversized_frame_is_skipped() {
        let bytes = [
            frame(1, 10),
            frame(7, 300_000),
            frame(2, 0),
            frame(3, 1_000),
        ]
        .concat();
        for piece in [1, 100, 4_096, 1_000_000] {
            let mut incoming = Incoming::new(share());
            incoming.allow(BODY_BYTES_MAX);
            assert_eq!(found(&mut incoming, &bytes, piece), [1, -7, 2, 3]);
        }
    }

    #[test]
    fn oversized_frame_in_segments_is_skipped() {
        for is_compressed in [false, true] {
            let mut bytes = BytesMut::new();
            for frame in [frame(1, 10), frame(7, 300_000), frame(2, 0)] {
                segment::encode(&frame, is_compressed, &mut bytes);
            }
            for piece in [100, 4_096, 1_000_000] {
                let mut incoming = Incoming::new(share());
                incoming.switch(Some(SegmentReader::new(is_compressed)));
                incoming.allow(BODY_BYTES_MAX);
                assert_eq!(found(&mut incoming, &bytes, piece), [1, -7, 2]);
            }
        }
    }

    /// Feeds `bytes` as a socket would, in reads of at most `piece`. Returns the frames, each encoded again, and the
    /// number of bytes that the buffer held when it was moved.
    fn receive(incoming: &mut Incoming, mut bytes: &[u8], piece: usize) -> (Vec<Vec<u8>>, usize) {
        let mut frames = Vec::new();
        let mut moved = 0;
        let mut end = std::ptr::null();
        while !bytes.is_empty() {
            incoming.reserve(false);
            let buffer = incoming.buffer();
            if buffer.as_ptr_range().end != end {
                moved += buffer.len();
            }
            let count = piece.min(bytes.len()).min(buffer.capacity() - buffer.len());
            buffer.put_slice(&bytes[..count]);
            bytes = &bytes[count..];
            end = buffer.as_ptr_range().end;
            incoming.note_received();
            while let Some(received) = incoming.next().unwrap() {
                let Received::Frame(header, body, _) = received else {
                    panic!("{received:?}");
                };
                let head = frame(header.stream as u8, header.body_bytes);
                frames.push([&head[..HEADER_BYTES], &body[..]].concat());
            }
        }
        (frames, moved)
    }

    #[test]
    fn large_frames_arrive_intact_without_being_moved() {
        let sizes = [10, 1 << 20, 0, 1 << 20, 140_000, 70_000, 900_000, 3];
        let pattern: Vec<u8> = (0..251).collect();
        let frames: Vec<Vec<u8>> = (0..)
            .zip(sizes)
            .map(|(stream, body_bytes)| {
                let mut frame = frame(stream, body_bytes);
                for chunk in frame[HEADER_BYTES..].chunks_mut(200 + usize::from(stream)) {
                    chunk.copy_from_slice(&pattern[..chunk.len()]);
                }
                frame
            })
            .collect();
        let plain = frames.concat();
        let mut in_segments = BytesMut::new();
        for frame in &frames {
            segment::encode(frame, false, &mut in_segments);
        }
        for piece in [1_500, 65_000, usize::MAX] {
            let mut incoming = Incoming::new(share());
            incoming.allow(2 << 20);
            let (received, moved) = receive(&mut incoming, &plain, piece);
            assert!(received.iter().eq(&frames), "reads of {piece}");
            assert!(moved < plain.len() / 5, "{moved} bytes in reads of {piece}");

            incoming.switch(Some(SegmentReader::new(false)));
            incoming.allow(2 << 20);
            let (received, _) = receive(&mut incoming, &in_segments, piece);
            assert!(received.iter().eq(&frames), "segments in reads of {piece}");
        }
    }

    #[test]
    fn oversized_frame_before_handshake_is_fatal() {
        let mut incoming = Incoming::new(share());
        incoming.reserve(false);
        incoming.buffer().put_slice(&frame(1, 100_000));
        incoming.note_received();
        assert!(incoming.next().is_err());
    }
}
