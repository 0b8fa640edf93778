//! Verifies SHA-512 crypt hashes, so that roles imported from ScyllaDB keep their passwords.

use quorate_cluster::ShaCrypt;
use ring::digest::{Context, Digest, SHA512};
use std::iter::{repeat_n, successors};

/// The limit of libxcrypt. The work grows with the square of the length.
const PASSWORD_BYTES_MAX: usize = 512;
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

pub(super) fn verify(password: &[u8], hash: ShaCrypt<'_>) -> bool {
    if password.len() > PASSWORD_BYTES_MAX {
        return false;
    }
    let computed = encode(stretch(password, hash.salt.as_bytes(), hash.rounds).as_ref());
    // Both sides are hashed again, so that the time of the comparison reveals no prefix of the stored digest.
    sha512([computed.as_slice()]).as_ref() == sha512([hash.digest.as_bytes()]).as_ref()
}

fn sha512<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Digest {
    let mut context = Context::new(&SHA512);
    for part in parts {
        context.update(part);
    }
    context.finish()
}

fn cycled(digest: &Digest, length: usize) -> Vec<u8> {
    digest
        .as_ref()
        .iter()
        .copied()
        .cycle()
        .take(length)
        .collect()
}

fn stretch(password: &[u8], salt: &[u8], rounds: u32) -> Digest {
    let length = password.len();
    let alternate = sha512([password, salt, password]);
    let by_length_bits = successors(Some(length), |bits| Some(bits >> 1))
        .take_while(|bits| *bits > 0)
        .map(|bits| {
            if bits & 1 == 1 {
                alternate.as_ref()
            } else {
                password
            }
        });
    let initial = sha512(
        [password, salt, &cycled(&alternate, length)]
            .into_iter()
            .chain(by_length_bits),
    );
    let salt_repeats = 16 + initial.as_ref().first().copied().map_or(0, usize::from);
    let password = cycled(&sha512(repeat_n(password, length)), length);
    let salt = cycled(&sha512(repeat_n(salt, salt_repeats)), salt.len());
    (0..rounds).fold(initial, |previous, round| {
        let mut parts: [&[u8]; 4] = [
            previous.as_ref(),
            if round % 3 == 0 { &[] } else { &salt },
            if round % 7 == 0 { &[] } else { &password },
            &password,
        ];
        if round % 2 == 1 {
            parts.swap(0, 3);
        }
        sha512(parts)
    })
}

/// Encodes 21 groups of three interleaved bytes and then the last byte, each with its lowest bits first.
fn encode(digest: &[u8]) -> Vec<u8> {
    let byte = |index: usize| digest.get(index).copied().map_or(0, usize::from);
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
