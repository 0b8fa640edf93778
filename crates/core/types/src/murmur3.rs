//! MurmurHash3 x64_128 as Cassandra computes it.
//!
//! Cassandra sign-extends each byte of the tail (the last `length mod 16` bytes) before it mixes
//! it in, which the published algorithm does not. Every driver and every Cassandra ring depends on
//! that, so ours does the same; the `murmur3` crate agrees only for keys whose tail is ASCII.

const C1: u64 = 0x87c3_7b91_1142_53d5;
const C2: u64 = 0x4cf5_ad43_2745_937f;

/// The first 64 bits of the hash of `key`, seed 0.
pub fn murmur3_h1(key: &[u8]) -> i64 {
    let (mut h1, mut h2) = (0u64, 0u64);
    let (blocks, tail) = key.as_chunks::<16>();
    for block in blocks {
        let (low, high) = block.split_at(8);
        h1 ^= mix_k1(little_endian(low));
        h1 = h1
            .rotate_left(27)
            .wrapping_add(h2)
            .wrapping_mul(5)
            .wrapping_add(0x52dc_e729);
        h2 ^= mix_k2(little_endian(high));
        h2 = h2
            .rotate_left(31)
            .wrapping_add(h1)
            .wrapping_mul(5)
            .wrapping_add(0x3849_5ab5);
    }
    let (low, high) = tail.split_at(tail.len().min(8));
    if !high.is_empty() {
        h2 ^= mix_k2(sign_extended(high));
    }
    if !low.is_empty() {
        h1 ^= mix_k1(sign_extended(low));
    }
    let length = key.len() as u64;
    h1 ^= length;
    h2 ^= length;
    h1 = h1.wrapping_add(h2);
    h2 = h2.wrapping_add(h1);
    h1 = finalize(h1);
    h2 = finalize(h2);
    h1.wrapping_add(h2).cast_signed()
}

/// Reads at most eight bytes.
#[inline]
fn little_endian(bytes: &[u8]) -> u64 {
    if let Some(word) = bytes.first_chunk() {
        return u64::from_le_bytes(*word);
    }
    bytes
        .iter()
        .rev()
        .fold(0, |word, &byte| (word << 8) | u64::from(byte))
}

/// Cassandra's quirk: each byte is widened with its sign before it is shifted into place and combined by XOR. So a
/// byte of the word is inverted if an odd number of the bytes below it are negative.
#[inline]
fn sign_extended(bytes: &[u8]) -> u64 {
    const LOW_BITS: u64 = 0x0101_0101_0101_0101;
    let word = little_endian(bytes);
    let negatives_below = ((word >> 7) & LOW_BITS).wrapping_mul(LOW_BITS << 8);
    word ^ ((negatives_below & LOW_BITS) * 0xFF)
}

fn mix_k1(k1: u64) -> u64 {
    k1.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2)
}

fn mix_k2(k2: u64) -> u64 {
    k2.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1)
}

fn finalize(mut hash: u64) -> u64 {
    hash ^= hash >> 33;
    hash = hash.wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^= hash >> 33;
    hash = hash.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_extension_of_a_word_equals_that_of_its_bytes() {
        for signs in 0..=u8::MAX {
            let bytes: Vec<u8> = (0..8_u8)
                .map(|at| ((signs >> at) << 7) | (at * 17))
                .collect();
            let mut expected = 0_u64;
            for (at, byte) in bytes.iter().enumerate() {
                expected ^= i64::from(byte.cast_signed()).cast_unsigned() << (8 * at);
                assert_eq!(sign_extended(bytes.split_at(at + 1).0), expected);
            }
        }
    }
}
