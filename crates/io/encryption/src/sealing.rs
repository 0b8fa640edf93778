//! Encrypts and authenticates a small value as a whole, with AES-256-GCM.
//!
//! ```text
//! salt (32) · ciphertext · tag (16)
//! ```

use crate::derivation::{derive, random};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

const SALT_BYTES: usize = 32;
/// The number of bytes that sealing adds to a value.
pub const SEAL_BYTES: usize = SALT_BYTES + 16;

/// Seals a value. It can be opened only under the same `name`, so that two values cannot be swapped.
pub(crate) fn seal(secret: &[u8], name: &str, value: &[u8]) -> Vec<u8> {
    let salt = random::<SALT_BYTES>();
    let mut sealed = Vec::with_capacity(value.len() + SEAL_BYTES);
    sealed.extend_from_slice(&salt);
    sealed.extend_from_slice(value);
    let (_, body) = sealed.split_at_mut(SALT_BYTES);
    let tag = key_of(secret, &salt)
        .seal_in_place_separate_tag(nonce(), Aad::from(name), body)
        .expect("a value in memory is far below the size limit of GCM");
    sealed.extend_from_slice(tag.as_ref());
    sealed
}

/// Returns the value, or `None` if it was changed or was sealed with another secret or name.
pub(crate) fn open(secret: &[u8], name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (salt, body) = sealed.split_first_chunk::<SALT_BYTES>()?;
    let mut value = body.to_vec();
    let bytes = key_of(secret, salt)
        .open_in_place(nonce(), Aad::from(name), &mut value)
        .ok()?
        .len();
    value.truncate(bytes);
    Some(value)
}

fn key_of(secret: &[u8], salt: &[u8]) -> LessSafeKey {
    let key: [u8; 32] = derive(secret, salt, b"quorate sealed 1");
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("the key has 32 bytes"))
}

/// Each value has a key of its own, so the nonce can be constant.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_value_opens_only_unchanged_and_with_its_secret_and_name() {
        for value in [&b""[..], b"a row"] {
            let sealed = seal(b"secret", "log", value);
            assert_eq!(sealed.len(), value.len() + SEAL_BYTES);
            assert_ne!(sealed, seal(b"secret", "log", value), "EN1");
            assert_eq!(open(b"secret", "log", &sealed).as_deref(), Some(value));
            assert_eq!(open(b"other", "log", &sealed), None);
            assert_eq!(open(b"secret", "state", &sealed), None);
            for at in 0..sealed.len() {
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert_eq!(open(b"secret", "log", &changed), None);
                assert_eq!(open(b"secret", "log", &sealed[..at]), None);
            }
        }
    }
}
