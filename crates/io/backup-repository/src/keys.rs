//! Encryption keys. Every object is encrypted with a key of its own, so the nonce can be constant.

use bytes::Bytes;
use ring::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

/// The contents of a key file, or the master key of a repository. It has no `Debug`, so that it cannot be logged.
#[derive(Clone)]
pub struct Key(pub(crate) Bytes);

impl Key {
    /// The minimum length of a key.
    pub const BYTES_MIN: usize = 32;

    /// Returns the key in a key file, without surrounding white space, or `None` if it is too short.
    pub fn new(contents: &[u8]) -> Option<Self> {
        let trimmed = contents.trim_ascii();
        (trimmed.len() >= Self::BYTES_MIN).then(|| Self(Bytes::copy_from_slice(trimmed)))
    }

    /// Derives the key of the object with this salt.
    pub(crate) fn for_object(&self, salt: &[u8]) -> LessSafeKey {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let expanded = extracted.expand(&[b"quorate backup 1"], &AES_256_GCM);
        LessSafeKey::new(UnboundKey::from(
            expanded.expect("HKDF can produce 32 bytes"),
        ))
    }
}
