//! Encrypts the bytes of a large file by their offsets, with AES-256 in counter mode.
//!
//! The ciphertext has the length of the plaintext, and a flipped bit stays one flipped bit. The positions, size limits
//! and checksums of the file's own format therefore keep their meaning. The bytes are not authenticated.
//!
//! ```text
//! header = salt (24) · check (8)
//! ```

use crate::derivation::{derive, random};
use aes::cipher::{Array, InnerIvInit, KeyInit, StreamCipher, StreamCipherSeek};
use aes::{Aes256Enc, Block};
use ctr::flavors;
use std::fmt;

const SALT_BYTES: usize = 24;
const KEY_BYTES: usize = 32;
const CHECK_BYTES: usize = 8;
/// The size of a [`StreamHeader`].
pub const STREAM_HEADER_BYTES: usize = SALT_BYTES + CHECK_BYTES;

/// The public bytes from which a node key derives the key stream of one file.
pub type StreamHeader = [u8; STREAM_HEADER_BYTES];

/// The cipher of one file.
pub struct KeyStream(Box<Aes256Enc>);

impl fmt::Debug for KeyStream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("KeyStream")
    }
}

impl KeyStream {
    pub(crate) fn create(secret: &[u8]) -> (StreamHeader, Self) {
        Self::with_salt(secret, &random::<SALT_BYTES>())
    }

    pub(crate) fn open(secret: &[u8], header: &StreamHeader) -> Option<Self> {
        let (expected, stream) = Self::with_salt(secret, header.first_chunk()?);
        (expected == *header).then_some(stream)
    }

    fn with_salt(secret: &[u8], salt: &[u8; SALT_BYTES]) -> (StreamHeader, Self) {
        let key: [u8; KEY_BYTES] = derive(secret, salt, b"quorate stream 1");
        // Without the check, a file of another node would decrypt to garbage.
        let check: [u8; CHECK_BYTES] = derive(secret, salt, b"quorate check 1");
        let mut header = [0; STREAM_HEADER_BYTES];
        let (first, second) = header.split_at_mut(SALT_BYTES);
        first.copy_from_slice(salt);
        second.copy_from_slice(&check);
        (header, Self(Box::new(Aes256Enc::new(&Array::from(key)))))
    }

    /// Encrypts or decrypts the bytes at an offset. A writer must never encrypt an offset twice (**EN1**).
    // Inlining would compile the cipher in each caller, at that crate's level of optimization.
    #[inline(never)]
    pub fn apply(&self, offset: u64, bytes: &mut [u8]) {
        let cipher: &Aes256Enc = &self.0;
        let core =
            ctr::CtrCore::<&Aes256Enc, flavors::Ctr64BE>::inner_iv_init(cipher, &Block::default());
        let mut counter = ctr::Ctr64BE::<&Aes256Enc>::from_core(core);
        counter.seek(offset);
        counter.apply_keystream(bytes);
    }
}

/// Returns whether the processor has instructions for AES. Without them, encryption is many times slower.
pub fn has_hardware_aes() -> bool {
    aes::hardware_accelerated()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Write;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().fold(String::new(), |mut text, byte| {
            write!(text, "{byte:02x}").unwrap();
            text
        })
    }

    /// The expected bytes come from OpenSSL. Stored files depend on them.
    #[test]
    fn key_stream_matches_an_independent_implementation() {
        let (header, stream) = KeyStream::with_salt(&[1; 32], &[2; SALT_BYTES]);
        assert_eq!(hex(&header[SALT_BYTES..]), "67140e0efddc090d");
        for (offset, expected) in [
            (0, "5d5c2db1dd2731a8f8a393d85e3dea12ab036e50"),
            ((1 << 40) + 5, "414ca84d3e255e39c12dbe80c6d225c6f8504738"),
        ] {
            let mut bytes = [0; 20];
            stream.apply(offset, &mut bytes);
            assert_eq!(hex(&bytes), expected);
        }
    }

    #[test]
    fn any_part_decrypts_by_its_offset() {
        let (header, stream) = KeyStream::create(b"secret");
        let plain: Vec<u8> = (0..5_000_u32).map(|number| number as u8).collect();
        let mut encrypted = plain.clone();
        stream.apply(0, &mut encrypted);
        assert_ne!(encrypted, plain);
        let stream = KeyStream::open(b"secret", &header).unwrap();
        for start in 0..40 {
            for length in [0, 1, 15, 16, 17, 1_023, 1_025, 4_000] {
                let mut part = encrypted[start..start + length].to_vec();
                stream.apply(start as u64, &mut part);
                assert_eq!(part, plain[start..start + length]);
            }
        }
    }

    #[test]
    fn header_opens_only_unchanged_and_with_its_secret() {
        let (header, _) = KeyStream::create(b"secret");
        assert_ne!(header, KeyStream::create(b"secret").0, "EN1");
        assert!(KeyStream::open(b"other", &header).is_none());
        for at in 0..header.len() {
            let mut changed = header;
            changed[at] ^= 1;
            assert!(KeyStream::open(b"secret", &changed).is_none());
        }
    }
}
