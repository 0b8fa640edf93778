//! Wraps a node key with each of the operator's keys, so that any one of them opens it.
//!
//! ```text
//! version (1) · number of slots (4) · { sealed node key (80) }…
//! ```
//!
//! Readers ignore any further bytes, which leaves a place for additions.

use crate::key::{NodeKey, OperatorKey};
use crate::sealing::{self, SEAL_BYTES};

const VERSION: u8 = 1;
const NAME: &str = "node key";
const SLOT_BYTES: usize = 32 + SEAL_BYTES;

/// A node key that an operator key has opened.
#[derive(Debug, PartialEq, Eq)]
pub struct Unwrapped {
    /// The node key.
    pub key: NodeKey,
    /// Whether exactly the given operator keys open it. Otherwise it must be wrapped again.
    pub is_current: bool,
}

/// The reason why a node key cannot be unwrapped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnwrapError {
    /// None of the operator keys opens it.
    WrongKey,
    /// A later release has written it.
    UnknownFormat,
}

/// Returns the stored form of a node key.
pub fn wrap(key: &NodeKey, operator_keys: &[OperatorKey]) -> Vec<u8> {
    let mut wrapped = vec![VERSION];
    wrapped.extend_from_slice(&(operator_keys.len() as u32).to_be_bytes());
    for operator_key in operator_keys {
        wrapped.extend(sealing::seal(&operator_key.0, NAME, &key.0));
    }
    wrapped
}

/// Opens the result of [`wrap`].
pub fn unwrap_key(wrapped: &[u8], operator_keys: &[OperatorKey]) -> Result<Unwrapped, UnwrapError> {
    let slots = slots_of(wrapped).ok_or(UnwrapError::UnknownFormat)?;
    let open = |operator_key: &OperatorKey, slot: &[u8; SLOT_BYTES]| {
        let secret = sealing::open(&operator_key.0, NAME, slot)?;
        secret.try_into().ok().map(NodeKey)
    };
    let open_any =
        |operator_key: &OperatorKey| slots.iter().find_map(|slot| open(operator_key, slot));
    let key = operator_keys
        .iter()
        .find_map(open_any)
        .ok_or(UnwrapError::WrongKey)?;
    let has_new_key = operator_keys
        .iter()
        .any(|operator_key| open_any(operator_key).is_none());
    let has_retired_key = slots.iter().any(|slot| {
        operator_keys
            .iter()
            .all(|operator_key| open(operator_key, slot).is_none())
    });
    Ok(Unwrapped {
        key,
        is_current: !has_new_key && !has_retired_key,
    })
}

fn slots_of(wrapped: &[u8]) -> Option<&[[u8; SLOT_BYTES]]> {
    let (count, rest) = wrapped.strip_prefix(&[VERSION])?.split_first_chunk::<4>()?;
    let (slots, _) = rest.as_chunks::<SLOT_BYTES>();
    slots.get(..u32::from_be_bytes(*count) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(letters: &str) -> Vec<OperatorKey> {
        let key = |letter| OperatorKey::new(&[letter; 32]).unwrap();
        letters.bytes().map(key).collect()
    }

    #[test]
    fn any_operator_key_opens_the_node_key_and_a_changed_list_is_noticed() {
        let key = NodeKey::generate();
        let wrapped = wrap(&key, &keys("ab"));
        for (letters, is_current) in [
            ("ab", true),
            ("ba", true),
            ("aab", true),
            ("a", false),
            ("aa", false),
            ("cb", false),
            ("abc", false),
        ] {
            let expected = Unwrapped {
                key: key.clone(),
                is_current,
            };
            assert_eq!(
                unwrap_key(&wrapped, &keys(letters)),
                Ok(expected),
                "{letters}"
            );
        }
        for letters in ["", "c"] {
            assert_eq!(
                unwrap_key(&wrapped, &keys(letters)),
                Err(UnwrapError::WrongKey)
            );
        }
    }

    #[test]
    fn another_version_or_a_short_file_is_not_taken_for_a_wrong_key() {
        let mut wrapped = wrap(&NodeKey::generate(), &keys("a"));
        for cut in 0..wrapped.len() {
            assert_eq!(
                unwrap_key(&wrapped[..cut], &keys("a")),
                Err(UnwrapError::UnknownFormat)
            );
        }
        wrapped.extend_from_slice(b"an addition");
        assert!(unwrap_key(&wrapped, &keys("a")).unwrap().is_current);
        wrapped[0] += 1;
        assert_eq!(
            unwrap_key(&wrapped, &keys("a")),
            Err(UnwrapError::UnknownFormat)
        );
    }
}
