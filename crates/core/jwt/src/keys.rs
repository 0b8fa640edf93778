//! Parses a JSON Web Key Set (RFC 7517), and checks signatures with its keys (RFC 7518 and RFC 8037).

use crate::TokenError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

/// A token without a key ID is tried with each key of its kind, and a client that has not logged in can send one.
const KEYS_MAX: usize = 32;
/// The length of a modulus of 2,048 bits.
const RSA_BYTES_MIN: usize = 256;
/// The first byte of an elliptic curve point with both coordinates.
const UNCOMPRESSED_POINT: u8 = 4;

/// The public keys of an identity provider.
#[derive(Debug, Clone)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, Clone)]
struct Key {
    id: Option<String>,
    /// The only algorithm for which the key may be used.
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug, Clone)]
enum Material {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    Curve { curve: String, point: Vec<u8> },
}

/// A signature algorithm, with the kind of key that it needs.
#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" | "Ed25519" => Self::Curve("Ed25519", &signature::ED25519),
            _ => return None,
        })
    }
}

impl KeySet {
    /// Parses a key set. It leaves out the keys for other purposes and algorithms, which providers publish too. An empty
    /// set is valid, and refuses every token.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        // The parser's message is omitted, because the file may be a private key.
        let set: Value = serde_json::from_slice(json).unwrap_or_default();
        let listed = set
            .get("keys")
            .and_then(Value::as_array)
            .ok_or("expected a JSON Web Key Set: a JSON object with the array \"keys\"")?;
        if listed.iter().any(|key| key.get("d").is_some()) {
            return Err("it contains a private key; a node needs only the public keys".to_owned());
        }
        let keys: Vec<Key> = listed.iter().filter_map(Key::parse).collect();
        if keys.is_empty() && !listed.is_empty() {
            return Err(
                "it has no usable signing key: expected RSA of at least 2048 bits, P-256, P-384 or Ed25519"
                    .to_owned(),
            );
        }
        if keys.len() > KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} keys"));
        }
        Ok(Self(keys))
    }

    /// Returns the number of usable keys.
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn verify(
        &self,
        algorithm_name: &str,
        key_id: Option<&str>,
        message: &[u8],
        signed: &[u8],
    ) -> Result<(), TokenError> {
        let algorithm = Algorithm::named(algorithm_name).ok_or(TokenError::Algorithm)?;
        let mut error = TokenError::UnknownKey;
        for key in &self.0 {
            let has_other_id = key_id.is_some() && key.id.is_some() && key_id != key.id.as_deref();
            let allowed = key.algorithm.as_deref().unwrap_or(algorithm_name);
            if has_other_id || allowed != algorithm_name {
                continue;
            }
            let result = match (&key.material, algorithm) {
                (Material::Rsa { modulus, exponent }, Algorithm::Rsa(parameters)) => {
                    let key = RsaPublicKeyComponents {
                        n: modulus,
                        e: exponent,
                    };
                    key.verify(parameters, message, signed)
                }
                (Material::Curve { curve, point }, Algorithm::Curve(needed, verifier))
                    if curve.as_str() == needed =>
                {
                    UnparsedPublicKey::new(verifier, point).verify(message, signed)
                }
                _ => continue,
            };
            if result.is_ok() {
                return Ok(());
            }
            error = TokenError::Signature;
        }
        Err(error)
    }
}

impl Key {
    /// Returns `None` for a key that cannot verify tokens.
    fn parse(json: &Value) -> Option<Self> {
        let text = |name: &str| json.get(name).and_then(Value::as_str);
        // Some providers pad their values, against the standard.
        let bytes = |name: &str| {
            URL_SAFE_NO_PAD
                .decode(text(name)?.trim_end_matches('='))
                .ok()
        };
        let number = |name: &str| -> Option<Vec<u8>> {
            let digits = bytes(name)?.into_iter();
            Some(digits.skip_while(|byte| *byte == 0).collect())
        };
        if text("use").is_some_and(|purpose| purpose != "sig")
            || text("alg").is_some_and(|name| Algorithm::named(name).is_none())
        {
            return None;
        }
        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => Material::Rsa {
                modulus: number("n").filter(|modulus| modulus.len() >= RSA_BYTES_MIN)?,
                exponent: number("e")?,
            },
            ("EC", Some(curve @ ("P-256" | "P-384"))) => {
                let width: usize = if curve == "P-256" { 32 } else { 48 };
                let mut point = vec![UNCOMPRESSED_POINT];
                for coordinate in [number("x")?, number("y")?] {
                    // Some libraries omit the leading zeros of a coordinate.
                    point.resize(point.len() + width.checked_sub(coordinate.len())?, 0);
                    point.extend(coordinate);
                }
                Material::Curve {
                    curve: curve.to_owned(),
                    point,
                }
            }
            ("OKP", Some(curve @ "Ed25519")) => Material::Curve {
                curve: curve.to_owned(),
                point: bytes("x")?,
            },
            _ => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            material,
        })
    }
}
