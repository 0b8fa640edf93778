//! Encrypts the payloads of segments and record files, by their offsets.
//!
//! The first frame of an encrypted file is a key mark, from which the node key derives the file's key stream. Lengths,
//! marks and checksums are not encrypted, and the checksums cover the ciphertext, so recovery classifies a file
//! without decrypting it.

use crate::frame::{self, Frame, HEADER_BYTES, KEY_BYTES, Salt};
use bytes::Bytes;
use quorate_encryption::{KeyStream, NodeKey};

/// The offset after the header and the key mark.
pub(crate) const KEY_MARK_END: u32 = HEADER_BYTES + KEY_BYTES;

/// Appends a key mark with a new salt, and returns its key stream. The mark must directly follow the file's header.
pub(crate) fn begin(key: &NodeKey, salt: &Salt, out: &mut Vec<u8>) -> KeyStream {
    let (header, stream) = key.create_stream();
    frame::encode_key(salt, &header, out);
    stream
}

/// A file does not begin as `key` requires: it is plain, was encrypted with another key, or has a corrupt key mark.
#[derive(Debug)]
pub(crate) struct KeyMismatch;

/// Returns the key stream of the file that begins with the bytes `start`, or `None` if neither has a key.
pub(crate) fn open(
    key: Option<&NodeKey>,
    salt: &Salt,
    start: &[u8],
) -> Result<Option<KeyStream>, KeyMismatch> {
    match (key, frame::frame_at(start, HEADER_BYTES as usize, salt)) {
        (Some(key), Frame::Key { header, .. }) => {
            key.open_stream(&header).map(Some).ok_or(KeyMismatch)
        }
        (Some(_), _) | (None, Frame::Key { .. }) => Err(KeyMismatch),
        (None, _) => Ok(None),
    }
}

/// Returns the plaintext of the payload that is stored at `offset`.
pub(crate) fn decrypt(stream: Option<&KeyStream>, offset: u64, stored: Bytes) -> Bytes {
    let Some(stream) = stream else {
        return stored;
    };
    let mut payload = Vec::from(stored);
    stream.apply(offset, &mut payload);
    payload.into()
}
