//! Splits a byte stream into envelopes, each a header and a body.
//!
//! [`split_envelope`] works on an unframed stream, and [`EnvelopeReader`] on the payloads of
//! version 5 segments.

use crate::{HEADER_BYTES, Header, ProtocolViolation};
use bytes::{Buf, Bytes, BytesMut};

/// Removes the first envelope from `buffer`, or returns `None` if it is incomplete. A body longer
/// than `body_bytes_max` is rejected as soon as its header has arrived, and nothing is removed.
pub fn split_envelope(
    buffer: &mut BytesMut,
    body_bytes_max: u32,
) -> Result<Option<(Header, Bytes)>, ProtocolViolation> {
    let Some((header, bytes)) = peek(buffer, body_bytes_max)? else {
        return Ok(None);
    };
    let mut envelope = buffer.split_to(bytes);
    envelope.advance(HEADER_BYTES);
    Ok(Some((header, envelope.freeze())))
}

/// Returns the header and the total length of the first envelope, if that envelope is complete.
fn peek(bytes: &[u8], body_bytes_max: u32) -> Result<Option<(Header, usize)>, ProtocolViolation> {
    let Some(head) = bytes.first_chunk() else {
        return Ok(None);
    };
    let header = Header::decode(head);
    header.check_length(body_bytes_max)?;
    let total = usize::try_from(header.body_bytes)
        .unwrap_or(usize::MAX)
        .saturating_add(HEADER_BYTES);
    Ok((total <= bytes.len()).then_some((header, total)))
}

/// Extracts envelopes, in order, from the payloads of version 5 segments.
///
/// A body is a slice of the payload that it arrived in. Only an envelope that spans several
/// segments is reassembled by copying.
#[derive(Debug)]
pub struct EnvelopeReader {
    body_bytes_max: u32,
    /// The unread part of the last payload, if that payload began on an envelope boundary.
    whole: Bytes,
    /// The concatenated payloads since the start of an incomplete envelope.
    joined: BytesMut,
}

impl EnvelopeReader {
    /// Creates a reader that rejects bodies longer than `body_bytes_max`.
    pub fn new(body_bytes_max: u32) -> Self {
        Self {
            body_bytes_max,
            whole: Bytes::new(),
            joined: BytesMut::new(),
        }
    }

    /// Changes the limit on the body length to `body_bytes_max`.
    pub const fn allow(&mut self, body_bytes_max: u32) {
        self.body_bytes_max = body_bytes_max;
    }

    /// Supplies the empty buffer in which the next envelope is reassembled, so that it need not grow. Does nothing if
    /// part of an envelope is buffered.
    pub fn reassemble_in(&mut self, buffer: BytesMut) {
        if !self.has_partial_envelope() && buffer.is_empty() {
            self.joined = buffer;
        }
    }

    /// Adds a payload.
    pub fn push(&mut self, payload: Bytes) {
        if self.whole.is_empty() && self.joined.is_empty() {
            self.whole = payload;
            return;
        }
        self.joined.extend_from_slice(&self.whole);
        self.joined.extend_from_slice(&payload);
        self.whole.clear();
    }

    /// Returns the next envelope, or `None` if it is incomplete. An error is permanent: later calls
    /// return it again.
    pub fn pop(&mut self) -> Result<Option<(Header, Bytes)>, ProtocolViolation> {
        if self.whole.is_empty() {
            return split_envelope(&mut self.joined, self.body_bytes_max);
        }
        let Some((header, bytes)) = peek(&self.whole, self.body_bytes_max)? else {
            return Ok(None);
        };
        let body = self.whole.split_to(bytes).split_off(HEADER_BYTES);
        Ok(Some((header, body)))
    }

    /// Releases the buffers if they hold no unread bytes.
    pub fn shrink(&mut self) {
        if !self.has_partial_envelope() {
            self.whole = Bytes::new();
            self.joined = BytesMut::new();
        }
    }

    /// Whether part of an envelope is buffered. This must not be the case once the envelopes of a
    /// self-contained segment have been read.
    pub fn has_partial_envelope(&self) -> bool {
        !self.whole.is_empty() || !self.joined.is_empty()
    }
}
