//! Draws random bytes, and derives keys with HKDF-SHA256.

use ring::hkdf::{HKDF_SHA256, KeyType, Salt};
use ring::rand::{SecureRandom, SystemRandom};

/// Returns bytes from the operating system's generator.
pub(crate) fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    SystemRandom::new()
        .fill(&mut bytes)
        .expect("Linux provides random numbers");
    bytes
}

struct Length(usize);

impl KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// Derives bytes from a secret. Each `label` gives independent ones.
pub(crate) fn derive<const BYTES: usize>(secret: &[u8], salt: &[u8], label: &[u8]) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    Salt::new(HKDF_SHA256, salt)
        .extract(secret)
        .expand(&[label], Length(BYTES))
        .and_then(|output| output.fill(&mut bytes))
        .expect("HKDF can produce 8,160 bytes");
    bytes
}
