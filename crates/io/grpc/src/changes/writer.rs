//! Writes a protobuf message without holding all of it.
//!
//! A message begins with its length, and so does each nested one. A first pass therefore measures them, and keeps the bytes
//! only while they are few. If it has dropped them, a second pass writes the same fields and sends them in chunks. The
//! client gets an ordinary message either way.

use super::Pages;
use crate::admission::Unsent;
use crate::framing::{Chunk, PREFIX_BYTES};
use prost::Message;
use prost::encoding::{WireType, encode_key};
use quorate_types::RequestError;

/// The size up to which the first pass keeps a message.
const KEPT_BYTES_MAX: usize = 4 << 20;
/// The size from which the second pass sends its bytes.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// The limit of protobuf.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;
/// A length is padded to this size, so that it can be filled in later.
const LENGTH_BYTES: usize = 5;

/// The lengths that a first pass has found.
#[derive(Default)]
pub(super) struct Lengths {
    pub(super) message: usize,
    /// Those of the nested fields, in the order in which they were opened.
    fields: Vec<usize>,
}

/// The result of a first pass.
pub(super) struct Measured {
    pub(super) lengths: Lengths,
    /// The message with its prefix, unless it is too large.
    pub(super) message: Option<Vec<u8>>,
}

/// A nested field that has been opened.
#[derive(Clone, Copy)]
#[must_use = "the field must be closed"]
pub(super) struct OpenField {
    index: usize,
    start: usize,
}

/// One pass over a message. All field numbers must be below 16.
pub(super) struct MessageWriter<'a> {
    buffer: Vec<u8>,
    /// The number of bytes that have left the buffer.
    passed: usize,
    lengths: Lengths,
    opened: usize,
    /// The destination of a second pass.
    pages: Option<&'a Pages>,
}

fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let mut prefix = [0; PREFIX_BYTES];
    let [_, rest @ ..] = &mut prefix;
    *rest = (length as u32).to_be_bytes();
    prefix
}

fn padded_varint(length: usize) -> [u8; LENGTH_BYTES] {
    std::array::from_fn(|index| {
        let continues = if index + 1 < LENGTH_BYTES { 0x80 } else { 0 };
        ((length >> (7 * index)) & 0x7f) as u8 | continues
    })
}

impl<'a> MessageWriter<'a> {
    fn new(lengths: Lengths, pages: Option<&'a Pages>) -> Self {
        Self {
            buffer: prefix(lengths.message).to_vec(),
            passed: 0,
            lengths,
            opened: 0,
            pages,
        }
    }

    /// Starts the first pass.
    pub(super) fn measuring() -> Self {
        Self::new(Lengths::default(), None)
    }

    /// Starts the second pass.
    pub(super) fn sending(lengths: Lengths, pages: &'a Pages) -> Self {
        Self::new(lengths, Some(pages))
    }

    const fn position(&self) -> usize {
        self.passed + self.buffer.len()
    }

    /// Writes the key of a field that has a length.
    fn key(&mut self, number: u8) {
        encode_key(number.into(), WireType::LengthDelimited, &mut self.buffer);
    }

    /// Writes the fields of `message` as further fields of the innermost open one.
    pub(super) fn merge(&mut self, message: &impl Message) {
        message.encode_raw(&mut self.buffer);
    }

    /// Writes a whole nested message.
    pub(super) fn field(&mut self, number: u8, message: &impl Message) {
        self.key(number);
        message
            .encode_length_delimited(&mut self.buffer)
            .expect("a vector grows as needed");
    }

    /// Begins a nested message, a string or bytes.
    pub(super) fn open(&mut self, number: u8) -> OpenField {
        let index = self.opened;
        self.opened += 1;
        if self.pages.is_none() {
            self.lengths.fields.push(0);
        }
        self.key(number);
        let length = self.lengths.fields.get(index).copied().unwrap_or_default();
        self.buffer.extend_from_slice(&padded_varint(length));
        OpenField {
            index,
            start: self.position(),
        }
    }

    pub(super) fn close(&mut self, field: OpenField) {
        let length = self.position() - field.start;
        if let Some(known) = self.lengths.fields.get_mut(field.index) {
            debug_assert!(
                self.pages.is_none() || *known == length,
                "both passes write the same bytes"
            );
            *known = length;
        }
        if self.passed == 0
            && let Some(slot) = self.buffer.get_mut(field.start - LENGTH_BYTES..field.start)
        {
            slot.copy_from_slice(&padded_varint(length));
        }
    }

    /// Writes a string or bytes of any size.
    pub(super) async fn bytes(&mut self, number: u8, mut bytes: &[u8]) {
        let field = self.open(number);
        while !bytes.is_empty() {
            let (chunk, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES));
            self.buffer.extend_from_slice(chunk);
            bytes = rest;
            self.drain().await;
        }
        self.close(field);
    }

    /// Empties the buffer if it is full. Other tasks then get to run.
    pub(super) async fn drain(&mut self) {
        let keeps_message = self.pages.is_none() && self.passed == 0;
        let bytes_max = if keeps_message {
            KEPT_BYTES_MAX
        } else {
            CHUNK_BYTES
        };
        if self.buffer.len() < bytes_max {
            return;
        }
        self.passed += self.buffer.len();
        if let Some(pages) = self.pages {
            let chunk = Chunk(std::mem::take(&mut self.buffer));
            // If the client has disconnected, the call ends at the next wait.
            let _ = pages.send((Ok(chunk), Unsent::default())).await;
        } else {
            self.buffer = Vec::new();
        }
        tokio::task::yield_now().await;
    }

    /// Ends the first pass.
    pub(super) fn finish_measuring(mut self) -> Result<Measured, RequestError> {
        let length = self.position() - PREFIX_BYTES;
        if length > MESSAGE_BYTES_MAX {
            return Err(RequestError::Invalid(format!(
                "A row in the change feed takes {length} bytes as a message, but the limit is {MESSAGE_BYTES_MAX} bytes; delete or shrink the row"
            )));
        }
        self.lengths.message = length;
        if let Some(start) = self.buffer.first_chunk_mut() {
            *start = prefix(length);
        }
        self.buffer.shrink_to_fit();
        Ok(Measured {
            lengths: self.lengths,
            message: (self.passed == 0).then_some(self.buffer),
        })
    }

    /// Ends the second pass, and returns the bytes that have not been sent.
    pub(super) fn finish_sending(self) -> Chunk {
        Chunk(self.buffer)
    }
}
