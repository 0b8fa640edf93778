//! Non-cryptographic hashes that are the same on every node, for statement ids and query fingerprints.

use std::io::Cursor;

/// Returns the 128-bit Murmur3 hash of `bytes`.
pub(crate) fn murmur3(bytes: &[u8]) -> u128 {
    murmur3::murmur3_x64_128(&mut Cursor::new(bytes), 0).expect("reading from memory cannot fail")
}
