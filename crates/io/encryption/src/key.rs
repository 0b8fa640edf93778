//! The operator's keys and the node key. Their `Debug` output omits the secret.

use crate::derivation::random;
use crate::sealing;
use crate::stream::{KeyStream, StreamHeader};
use std::fmt;

/// A key that the operator supplies. It only wraps node keys.
#[derive(Clone, PartialEq, Eq)]
pub struct OperatorKey(pub(crate) Vec<u8>);

impl OperatorKey {
    /// The minimum length of a key.
    pub const BYTES_MIN: usize = 32;

    /// Returns the key in `text`, without surrounding white space, or `None` if it is too short.
    pub fn new(text: &[u8]) -> Option<Self> {
        let trimmed = text.trim_ascii();
        (trimmed.len() >= Self::BYTES_MIN).then(|| Self(trimmed.to_vec()))
    }
}

impl fmt::Debug for OperatorKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("OperatorKey")
    }
}

/// The secret from which the keys of all files of one data directory are derived. It never changes.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeKey(pub(crate) [u8; 32]);

impl NodeKey {
    /// Creates a random key.
    pub fn generate() -> Self {
        Self(random())
    }

    /// Returns the key with this secret.
    pub const fn from_bytes(secret: [u8; 32]) -> Self {
        Self(secret)
    }

    /// Encrypts and authenticates a small value. `name` states what it is, and is needed to open it.
    pub fn seal(&self, name: &str, value: &[u8]) -> Vec<u8> {
        sealing::seal(&self.0, name, value)
    }

    /// Returns a sealed value, or `None` if it was changed or was sealed with another key or name.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        sealing::open(&self.0, name, sealed)
    }

    /// Creates the cipher of a new file, and the header that the file must store.
    pub fn create_stream(&self) -> (StreamHeader, KeyStream) {
        KeyStream::create(&self.0)
    }

    /// Returns the cipher of an existing file, or `None` if its header is corrupt or belongs to another key.
    pub fn open_stream(&self, header: &StreamHeader) -> Option<KeyStream> {
        KeyStream::open(&self.0, header)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("NodeKey")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_key_ignores_surrounding_white_space_and_has_a_minimum_length() {
        let text = "k".repeat(OperatorKey::BYTES_MIN);
        let key = OperatorKey::new(text.as_bytes()).unwrap();
        let padded = format!(" {text}\r\n");
        assert_eq!(OperatorKey::new(padded.as_bytes()), Some(key));
        assert_eq!(OperatorKey::new(&padded.as_bytes()[2..]), None);
    }

    #[test]
    fn debug_output_omits_the_secrets() {
        let operator_key = OperatorKey::new(&[b'k'; 32]).unwrap();
        let node_key = NodeKey::generate();
        let (_, stream) = node_key.create_stream();
        assert_eq!(
            format!("{operator_key:?} {node_key:?} {stream:?}"),
            "OperatorKey NodeKey KeyStream"
        );
    }
}
