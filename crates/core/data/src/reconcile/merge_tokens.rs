//! Tracks the tokens at which a table may hold something that an overwrite would not replace, such as a row deletion.
//! Writes at these tokens must be merged.
//!
//! The ring is divided into 2¹⁶ parts, by the first two bytes of a storage key, with one bit for each.

const BITMAP_BYTES: usize = (1 << 16) / 8;
/// The first byte of the encoding.
const VERSION: u8 = 1;

/// A set of tokens with false positives. It takes 8 KiB unless it is empty or full.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MergeTokens {
    is_everything: bool,
    bitmap: Vec<u8>,
}

/// Returns the index and mask of the bit for a storage key, or `None` if the key is too short to have one.
fn bit_of(key: &[u8]) -> Option<(usize, u8)> {
    let part = u16::from_be_bytes(*key.first_chunk()?);
    Some((usize::from(part / 8), 1 << (part % 8)))
}

impl MergeTokens {
    /// Returns the set of all tokens, or else the empty set.
    pub(super) const fn new(is_everything: bool) -> Self {
        Self {
            is_everything,
            bitmap: Vec::new(),
        }
    }

    /// Returns whether the set may contain the token with which `key` starts. An empty key stands for any token.
    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        self.is_everything
            || bit_of(key).map_or(!self.bitmap.is_empty(), |(index, mask)| {
                self.bitmap.get(index).is_some_and(|byte| byte & mask != 0)
            })
    }

    /// Adds the token with which `key` starts. An empty key stands for all tokens.
    pub(super) fn insert(&mut self, key: &[u8]) {
        match bit_of(key) {
            Some((index, mask)) => self.set_bits(index, &[mask]),
            None => *self = Self::new(true),
        }
    }

    pub(super) fn include(&mut self, other: &Self) {
        if other.is_everything {
            *self = Self::new(true);
        } else {
            self.set_bits(0, &other.bitmap);
        }
    }

    /// Returns the encoding (`docs/formats/storage-key.md`). It is empty for the set of all tokens.
    pub(super) fn encode(&self) -> Vec<u8> {
        if self.is_everything {
            return Vec::new();
        }
        let is_set = |byte: &u8| *byte != 0;
        let first = self.bitmap.iter().position(is_set).unwrap_or(0);
        let last = self.bitmap.iter().rposition(is_set).unwrap_or(0);
        let mut out = vec![VERSION];
        out.extend_from_slice(&(first as u16).to_be_bytes());
        out.extend_from_slice(self.bitmap.get(first..=last).unwrap_or_default());
        out
    }

    /// Adds the tokens of an encoded set. Returns `false` if the format is unknown.
    #[must_use]
    pub(super) fn include_encoded(&mut self, bytes: &[u8]) -> bool {
        let [VERSION, high, low, ref bits @ ..] = *bytes else {
            return false;
        };
        let first = usize::from(u16::from_be_bytes([high, low]));
        self.set_bits(first, bits);
        first + bits.len() <= BITMAP_BYTES
    }

    fn set_bits(&mut self, first: usize, bits: &[u8]) {
        if self.is_everything || bits.is_empty() {
            return;
        }
        self.bitmap.resize(BITMAP_BYTES, 0);
        let bytes = self.bitmap.get_mut(first..).unwrap_or_default();
        for (byte, added) in bytes.iter_mut().zip(bits) {
            *byte |= added;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn decoded_sets_contain_exactly_the_parts_of_their_keys(
            files in vec(vec(prop_oneof![any::<u16>(), 0_u16..9, Just(u16::MAX)], 0..4), 0..4),
            other: u16,
        ) {
            let mut all = MergeTokens::default();
            for parts in &files {
                let mut listed = MergeTokens::default();
                for part in parts {
                    listed.insert(&part.to_be_bytes());
                }
                prop_assert!(all.include_encoded(&listed.encode()));
            }
            let parts = files.concat();
            for part in parts.iter().chain([&other, &0, &8, &u16::MAX]) {
                prop_assert_eq!(all.may_contain(&part.to_be_bytes()), parts.contains(part));
            }
        }
    }

    #[test]
    fn unknown_encodings_are_refused() {
        for bytes in [&[][..], &[2, 0, 0], &[1, 0], &[1, 0x20, 0, 1]] {
            assert!(!MergeTokens::default().include_encoded(bytes), "{bytes:?}");
        }
    }
}
