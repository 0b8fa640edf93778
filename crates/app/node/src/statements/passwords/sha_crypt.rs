//! Verifies SHA-512 crypt hashes, so that roles imported from ScyllaDB keep their passwords.

use quorate_cluster::ShaCrypt;
use ring::digest::{SHA512, digest};
use sha_crypt::{Params, sha512_crypt};

/// The limit of libxcrypt. The work grows with the square of the length.
const PASSWORD_BYTES_MAX: usize = 512;
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

pub(super) fn verify(password: &[u8], hash: ShaCrypt<'_>) -> bool {
    if password.len() > PASSWORD_BYTES_MAX {
        return false;
    }
    let Ok(params) = Params::new(hash.rounds) else {
        return false;
    };
    // The library's own verifier refuses an empty salt, which a stored hash may have.
    let computed = encode(&sha512_crypt(password, hash.salt.as_bytes(), params));
    // Both sides are hashed again, so that the time of the comparison reveals no prefix of the stored digest.
    digest(&SHA512, &computed).as_ref() == digest(&SHA512, hash.digest.as_bytes()).as_ref()
}

/// Encodes 21 groups of three interleaved bytes and then the last byte, each with its lowest bits first.
fn encode(bytes: &[u8]) -> Vec<u8> {
    let byte = |index: usize| bytes.get(index).copied().map_or(0, usize::from);
    (0..21)
        .map(|group| {
            (0..3).fold(0, |bits, place| {
                (bits << 8) | byte(group + 21 * ((group + place) % 3))
            })
        })
        .chain([byte(63)])
        .flat_map(|bits| [0, 6, 12, 18].map(|shift| (bits >> shift) & 0x3f))
        .take(86)
        .filter_map(|digit| ALPHABET.get(digit).copied())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::SaltedHash;

    #[test]
    fn hashes_made_by_openssl_match_only_their_passwords() {
        for (text, repeats, hash) in [
            (
                "é",
                3,
                "$6$aaaabbbbcccc./09$KGzLgBRlyEXbDN27jsn96AwK.fMD7LvF6HD1l5UmdFNSGUEenO2puifdId2zVoDybPbWmEyl.X4bd4j/e7FOu.",
            ),
            (
                "x",
                64,
                "$6$rounds=1000$s$5VfQ756pdOYj/9MSE29vJCaKV8ipigSTGfUQbsPIVbEaGsaeu3LA.6wZNtoiMbayD8qyw24sONZyLZZ1SqR0c1",
            ),
            (
                "x",
                1,
                "$6$rounds=1000$$MwL1ngOSTyhRTmswE6q2bTvDqHdFuhV10m2l0x3JOy.OEau0xfOpeR/0OC9iLEfgib0feJ9KJveLUAQeA8NXr1",
            ),
            (
                "abc",
                50,
                "$6$rounds=1001$salt$NZEqS9ZmSxw4mx68QGaYR6TQ236Cd.NK8cUyyyJ1nyb4SeUk2TuegjRDW8k3DZivCYAUnA/9jI7P7paIEA8YS0",
            ),
        ] {
            let hash = SaltedHash::new(hash).unwrap();
            let matches =
                |repeats| verify(text.repeat(repeats).as_bytes(), hash.sha_crypt().unwrap());
            assert_eq!(
                [repeats, repeats + 1, 0, 1 << 20].map(matches),
                [true, false, false, false]
            );
        }
        assert_eq!(
            SaltedHash::new(format!("$6$rounds=1000001$s${}", "x".repeat(86))),
            None
        );
    }
}
