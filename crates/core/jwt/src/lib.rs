//! Verifies JSON Web Tokens (RFC 7519) that an identity provider has signed.
//!
//! A [`Verifier`] has a [`Policy`], which names the issuer and the audience, and a [`KeySet`], which can be replaced while
//! it is in use. The keys alone determine which algorithms are possible. Nothing in a token can add a key, and neither
//! `none` nor a shared secret is accepted. The crate does not know roles, and takes the time as an argument.

mod claims;
mod error;
mod keys;
#[cfg(test)]
mod tests;

pub use claims::{Claims, Policy};
pub use error::TokenError;
pub use keys::KeySet;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_types::sync::lock;
use ring::digest::{SHA256, digest};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The longest token. In Basic authentication, it still fits into the headers of a gRPC call.
pub const TOKEN_BYTES_MAX: usize = 5_000;
/// The longest password that a role can have. Every signed token is longer.
const PASSWORD_BYTES_MAX: usize = 72;
const VERIFIED_MAX: usize = 1_024;

/// Returns whether a client has sent a token in the place of its password.
pub fn is_token(secret: &str) -> bool {
    secret.len() > PASSWORD_BYTES_MAX && secret.split('.').count() == 3
}

/// Verifies tokens, and remembers the recent ones, because gRPC and HTTP clients send theirs with every call.
pub struct Verifier {
    policy: Policy,
    current: Mutex<Arc<Generation>>,
}

/// A set of keys, and the tokens that they have verified. Replacing both together lets no token outlive its key.
struct Generation {
    keys: KeySet,
    /// By the digest of the token, so that the time of a lookup reveals nothing about other tokens.
    verified: Mutex<BTreeMap<Vec<u8>, Arc<Claims>>>,
}

impl Generation {
    fn new(keys: KeySet) -> Arc<Self> {
        Arc::new(Self {
            keys,
            verified: Mutex::default(),
        })
    }
}

/// A valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// Its claims.
    pub claims: Arc<Claims>,
    /// Whether the verifier has no memory of the token.
    pub is_new: bool,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Verifier").field(&self.policy).finish()
    }
}

impl Verifier {
    /// Creates a verifier that trusts `keys`.
    pub fn new(policy: Policy, keys: KeySet) -> Self {
        Self {
            policy,
            current: Mutex::new(Generation::new(keys)),
        }
    }

    /// Trusts only `keys` from now on.
    pub fn replace_keys(&self, keys: KeySet) {
        *lock(&self.current) = Generation::new(keys);
    }

    /// Verifies a token at the time `now_ms`, in milliseconds since 1970.
    pub fn verify(&self, token: &str, now_ms: u64) -> Result<Verified, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLong);
        }
        let generation = Arc::clone(&*lock(&self.current));
        let id = digest(&SHA256, token.as_bytes()).as_ref().to_vec();
        let cached = lock(&generation.verified).get(&id).cloned();
        let is_new = cached.is_none();
        let claims = match cached {
            Some(claims) => claims,
            None => Arc::new(
                self.policy
                    .claims(&signed_payload(token, &generation.keys)?)?,
            ),
        };
        claims.check_time(now_ms)?;
        if is_new {
            let mut verified = lock(&generation.verified);
            if verified.len() >= VERIFIED_MAX {
                verified.clear();
            }
            verified.insert(id, Arc::clone(&claims));
        }
        Ok(Verified { claims, is_new })
    }
}

/// Checks the signature of a token in the compact form of RFC 7515, and only then parses its payload.
fn signed_payload(token: &str, keys: &KeySet) -> Result<Map<String, Value>, TokenError> {
    let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
    let (header, payload) = signed.split_once('.').ok_or(TokenError::Malformed)?;
    let header = object(header)?;
    // A critical extension changes the meaning of the token, and none is supported.
    if header.contains_key("crit") {
        return Err(TokenError::Malformed);
    }
    let text = |name: &str| header.get(name).and_then(Value::as_str);
    let algorithm = text("alg").ok_or(TokenError::Malformed)?;
    keys.verify(
        algorithm,
        text("kid"),
        signed.as_bytes(),
        &decode(signature)?,
    )?;
    object(payload)
}

fn decode(part: &str) -> Result<Vec<u8>, TokenError> {
    URL_SAFE_NO_PAD
        .decode(part)
        .map_err(|_| TokenError::Malformed)
}

fn object(part: &str) -> Result<Map<String, Value>, TokenError> {
    serde_json::from_slice(&decode(part)?).map_err(|_| TokenError::Malformed)
}
