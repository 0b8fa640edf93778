//! Mutual authentication by the cluster's shared secret. Each side sends an HMAC when a connection
//! opens; the secret itself is never sent.
//!
//! ```text
//!   caller   ── nonce ───────────────────────────▶ server
//!   caller   ◀── nonce, HMAC of both nonces ────── server
//!   caller   ── HMAC of both nonces ─────────────▶ server      requests follow
//! ```
//!
//! Both nonces are fresh, so a MAC from an earlier connection cannot be replayed. Later traffic is
//! neither encrypted nor signed: only TLS protects against an attacker who can modify packets.
//!
//! While the secret is being changed, a node also accepts MACs made with an alternate secret. It
//! always signs with its own, so the messages are the same as with one secret.

use crate::message::Introduction;
use quorate_types::HostId;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use std::fmt;
use tonic::metadata::{MetadataMap, MetadataValue};

const NONCE_KEY: &str = "quorate-nonce-bin";
const AUTH_TAG_KEY: &str = "quorate-proof-bin";

/// The cluster's shared secret. Its `Debug` output omits the value.
#[derive(Clone)]
pub struct Secret {
    key: hmac::Key,
    alternate: Option<hmac::Key>,
}

/// A random value generated for one connection.
pub(crate) type Nonce = [u8; 32];

/// The side that computes a MAC. It is part of the input, so one side's MAC is invalid for the
/// other.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Side {
    Client = 1,
    Server = 2,
}

impl Secret {
    /// Creates the key from the configured text.
    pub fn new(text: &str) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes()),
            alternate: None,
        }
    }

    /// Also accepts peers that authenticate with `text`.
    #[must_use]
    pub fn with_alternate(mut self, text: &str) -> Self {
        self.alternate = Some(Self::new(text).key);
        self
    }

    pub(crate) fn sign(&self, side: Side, transcript: &Transcript<'_>) -> Vec<u8> {
        hmac::sign(&self.key, &transcript.mac_input(side))
            .as_ref()
            .to_vec()
    }

    pub(crate) fn verify(&self, side: Side, transcript: &Transcript<'_>, auth_tag: &[u8]) -> bool {
        let input = transcript.mac_input(side);
        std::iter::once(&self.key)
            .chain(&self.alternate)
            .any(|key| hmac::verify(key, &input, auth_tag).is_ok())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

/// The handshake data that a MAC covers: both nonces and both host ids.
#[derive(Debug)]
pub(crate) struct Transcript<'a> {
    pub(crate) introduction: &'a Introduction,
    pub(crate) client_nonce: Nonce,
    pub(crate) server_nonce: Nonce,
}

impl Transcript<'_> {
    fn mac_input(&self, side: Side) -> Vec<u8> {
        let id = |host: HostId| host.0.into_bytes();
        let owner = self.introduction.host.map_or_default(id);
        let parts: [&[u8]; 5] = [
            &[side as u8],
            &self.client_nonce,
            &self.server_nonce,
            &id(self.introduction.from),
            &owner,
        ];
        parts.concat()
    }
}

/// Generates a random nonce. Returns `None` if the system's generator fails.
pub(crate) fn new_nonce() -> Option<Nonce> {
    let mut nonce = Nonce::default();
    SystemRandom::new().fill(&mut nonce).ok()?;
    Some(nonce)
}

pub(crate) fn put_nonce(metadata: &mut MetadataMap, nonce: &Nonce) {
    metadata.insert_bin(NONCE_KEY, MetadataValue::from_bytes(nonce));
}

pub(crate) fn nonce_of(metadata: &MetadataMap) -> Option<Nonce> {
    let nonce = metadata.get_bin(NONCE_KEY)?.to_bytes().ok()?;
    Nonce::try_from(&nonce[..]).ok()
}

pub(crate) fn put_auth_tag(metadata: &mut MetadataMap, auth_tag: &[u8]) {
    metadata.insert_bin(AUTH_TAG_KEY, MetadataValue::from_bytes(auth_tag));
}

pub(crate) fn auth_tag_of(metadata: &MetadataMap) -> Option<Vec<u8>> {
    let auth_tag = metadata.get_bin(AUTH_TAG_KEY)?.to_bytes().ok()?;
    Some(auth_tag.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{ClusterId, Endpoint};
    use uuid::Uuid;

    #[test]
    fn mac_is_bound_to_side_nonces_and_secret() {
        let introduction = Introduction {
            from: HostId(Uuid::from_u128(1)),
            address: Endpoint {
                host: "a".to_owned(),
                port: 1,
            },
            cluster_name: "test".to_owned(),
            host: None,
            cluster: ClusterId::NONE,
        };
        let transcript = |client_nonce: u8, server_nonce: u8| Transcript {
            introduction: &introduction,
            client_nonce: [client_nonce; 32],
            server_nonce: [server_nonce; 32],
        };
        let secret = Secret::new("open sesame");
        let auth_tag = secret.sign(Side::Client, &transcript(1, 2));
        assert!(secret.verify(Side::Client, &transcript(1, 2), &auth_tag));
        assert!(!secret.verify(Side::Server, &transcript(1, 2), &auth_tag));
        assert!(!secret.verify(Side::Client, &transcript(2, 1), &auth_tag));
        assert!(!secret.verify(Side::Client, &transcript(1, 3), &auth_tag));
        assert!(!Secret::new("open barley").verify(Side::Client, &transcript(1, 2), &auth_tag));
        assert!(!secret.verify(Side::Client, &transcript(1, 2), &[]));
        assert_eq!(format!("{secret:?}"), "Secret");

        // A node signs only with its own secret, and accepts only that and the alternate.
        let changing = Secret::new("open barley").with_alternate("open sesame");
        assert!(changing.verify(Side::Client, &transcript(1, 2), &auth_tag));
        let new_tag = changing.sign(Side::Client, &transcript(1, 2));
        assert!(changing.verify(Side::Client, &transcript(1, 2), &new_tag));
        assert!(!secret.verify(Side::Client, &transcript(1, 2), &new_tag));
        let other_tag = Secret::new("open wheat").sign(Side::Client, &transcript(1, 2));
        assert!(!changing.verify(Side::Client, &transcript(1, 2), &other_tag));
    }
}
