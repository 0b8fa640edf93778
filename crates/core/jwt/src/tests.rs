//! Tests with tokens that are signed here. `tests/drivers/python_native/tokens.py` has those of another library, in every
//! algorithm.

use super::*;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

const NOW_MS: u64 = 1_000_000;

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

/// Returns the keys with these seeds, which are also their IDs.
fn keys(seeds: &[u8]) -> KeySet {
    let keys: Vec<Value> = seeds
        .iter()
        .map(|seed| {
            let x = URL_SAFE_NO_PAD.encode(pair(*seed).public_key());
            json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x})
        })
        .collect();
    KeySet::parse(json!({"keys": keys}).to_string().as_bytes()).unwrap()
}

fn verifier(claim: &str) -> Verifier {
    let policy = Policy {
        issuer: "provider".to_owned(),
        audience: "quorate".to_owned(),
        claim: claim.to_owned(),
    };
    Verifier::new(policy, keys(&[1, 2]))
}

/// Signs the claims of a valid token after `changes`, in which null removes a claim.
fn sign(seed: u8, header: &Value, changes: &Value) -> String {
    let mut payload = json!({"iss": "provider", "aud": "quorate", "sub": "ann", "exp": 2_000});
    let claims = payload.as_object_mut().unwrap();
    claims.extend(changes.as_object().unwrap().clone());
    claims.retain(|_, value| !value.is_null());
    let parts = [header, &payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    let signed = parts.join(".");
    let signature = URL_SAFE_NO_PAD.encode(pair(seed).sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}

fn token(changes: &Value) -> String {
    sign(2, &json!({"alg": "EdDSA"}), changes)
}

#[test]
fn each_claim_is_checked() {
    for (changes, expected) in [
        (json!({}), None),
        (json!({"aud": ["other", "quorate"], "exp": 1_000.5}), None),
        (json!({"nbf": 1_060, "exp": 1e300}), None),
        (json!({"nbf": 1_061}), Some(TokenError::Early)),
        (json!({"exp": 1_000}), Some(TokenError::Expired)),
        (json!({"exp": -1}), Some(TokenError::Expired)),
        (json!({"exp": null}), Some(TokenError::NoExpiry)),
        (json!({"exp": "2000"}), Some(TokenError::Malformed)),
        (json!({"iss": "provider2"}), Some(TokenError::Issuer)),
        (json!({"iss": null}), Some(TokenError::Issuer)),
        (json!({"aud": ["other"]}), Some(TokenError::Audience)),
        (json!({"aud": null}), Some(TokenError::Audience)),
        (json!({"sub": 7}), Some(TokenError::NoClaim)),
        (json!({"x": "x".repeat(4_000)}), Some(TokenError::TooLong)),
    ] {
        let token = token(&changes);
        assert!(is_token(&token));
        let result = verifier("sub").verify(&token, NOW_MS);
        assert_eq!(result.err(), expected, "{changes}");
    }
}

#[test]
fn header_cannot_choose_another_key_or_algorithm() {
    for (seed, header, expected) in [
        (1, json!({"alg": "EdDSA", "kid": "1"}), None),
        (
            2,
            json!({"alg": "EdDSA", "kid": "1"}),
            Some(TokenError::Signature),
        ),
        (3, json!({"alg": "EdDSA"}), Some(TokenError::Signature)),
        (
            3,
            json!({"alg": "EdDSA", "kid": "3"}),
            Some(TokenError::UnknownKey),
        ),
        (1, json!({"alg": "ES256"}), Some(TokenError::UnknownKey)),
        (1, json!({"alg": "HS256"}), Some(TokenError::Algorithm)),
        (1, json!({"alg": "none"}), Some(TokenError::Algorithm)),
        (
            1,
            json!({"alg": "EdDSA", "crit": ["b64"]}),
            Some(TokenError::Malformed),
        ),
    ] {
        let result = verifier("sub").verify(&sign(seed, &header, &json!({})), NOW_MS);
        assert_eq!(result.err(), expected, "{header}");
    }
}

#[test]
fn claim_is_found_by_its_name_or_its_path() {
    let token = token(&json!({"https://a.example/roles": "a", "realm": {"roles": ["b", 1, "c"]}}));
    for (claim, expected) in [("https://a.example/roles", "a"), ("realm.roles", "b c")] {
        let claims = verifier(claim).verify(&token, NOW_MS).unwrap().claims;
        assert_eq!(claims.values.join(" "), expected);
        assert_eq!(claims.subject.as_deref(), Some("ann"));
    }
}

#[test]
fn remembered_token_ends_with_its_time_and_with_its_key() {
    let verifier = verifier("sub");
    let token = token(&json!({}));
    assert!(verifier.verify(&token, NOW_MS).unwrap().is_new);
    assert!(!verifier.verify(&token, NOW_MS).unwrap().is_new);
    assert_eq!(verifier.verify(&token, 2_000_000), Err(TokenError::Expired));
    verifier.replace_keys(keys(&[1]));
    assert_eq!(verifier.verify(&token, NOW_MS), Err(TokenError::Signature));
}

#[test]
fn token_that_is_cut_or_changed_anywhere_is_refused() {
    let verifier = verifier("sub");
    let token = token(&json!({}));
    for index in 0..token.len() {
        let (start, rest) = token.split_at(index);
        let other = if rest.starts_with('A') { 'B' } else { 'A' };
        let changed = format!("{start}{other}{}", &rest[1..]);
        for damaged in [start, changed.as_str()] {
            assert!(verifier.verify(damaged, NOW_MS).is_err(), "{damaged}");
        }
    }
}

#[test]
fn unusable_key_file_is_refused_with_its_reason() {
    for (file, expected) in [
        ("not JSON", "expected a JSON Web Key Set"),
        (r#"{"keys": [{"kty": "OKP", "d": "AA"}]}"#, "private key"),
        (r#"{"keys": [{"kty": "oct", "k": "AA"}]}"#, "no usable"),
        (
            r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#,
            "no usable",
        ),
    ] {
        let reason = KeySet::parse(file.as_bytes()).unwrap_err();
        assert!(reason.contains(expected), "{file}: {reason}");
    }
    assert_eq!(keys(&[]).count(), 0);
}
