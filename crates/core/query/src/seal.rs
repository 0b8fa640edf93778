//! Encrypts the positions that clients hold, paging states and feed cursors, if a key column of their table is masked.
//!
//! ```text
//!   epoch of the key 8 · nonce 12 · ChaCha20-Poly1305 of (position · 80 · zeros up to a multiple of 64) · tag 16
//! ```
//!
//! Each table and purpose has its own keys, so a position cannot be decrypted by using it on a table without masks. The
//! nonce is a keyed hash of the position, so that encryption needs neither randomness nor a counter.

use quorate_cluster::{Metadata, PositionKey, TableSchema};
use quorate_types::{Epoch, TableId};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use std::sync::Arc;

/// Padding to a multiple of this size hides the exact length of a key.
const BLOCK_BYTES: usize = 64;
/// The first byte of the padding.
const PADDING_START: u8 = 0x80;

/// The kind of a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A paging state.
    PagingState = 1,
    /// The cursor of a change feed.
    Cursor = 2,
}

/// The reason why a position cannot be decrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnsealError {
    /// It was altered, or belongs to another table or cluster.
    Foreign,
    /// This node has not yet applied the entry with this epoch, which created the key.
    Behind(Epoch),
}

/// Encrypts the positions of one table.
#[derive(Debug, Clone)]
pub struct Sealer {
    key: Arc<PositionKey>,
    table: TableId,
}

impl Sealer {
    /// Returns `None` unless a key column is masked, or was when the table was created. Also returns `None` below format
    /// level 6, where other nodes could not decrypt.
    #[inline]
    pub fn of(metadata: &Metadata, table: &TableSchema) -> Option<Self> {
        let key = metadata.protection.key.as_ref()?;
        let is_sealed = table.has_masked_key() || metadata.protection.is_always_sealed(table.id);
        is_sealed.then(|| Self {
            key: Arc::clone(key),
            table: table.id,
        })
    }

    /// Encrypts a position.
    pub fn seal(&self, purpose: Purpose, position: &[u8]) -> Vec<u8> {
        let (cipher, nonce_key) = derive_keys(&self.key, self.table, purpose);
        let hash = hmac::sign(&nonce_key, position);
        let nonce: [u8; NONCE_LEN] = *hash
            .as_ref()
            .first_chunk()
            .expect("a hash is longer than a nonce");
        let mut body = position.to_vec();
        body.push(PADDING_START);
        body.resize(body.len().next_multiple_of(BLOCK_BYTES), 0);
        cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut body)
            .expect("a position is far below the cipher's limit");
        let mut sealed = self.key.created.0.to_be_bytes().to_vec();
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(&body);
        sealed
    }
}

/// Decrypts the result of [`Sealer::seal`], even if the table's masks have been dropped since.
pub fn unseal(
    metadata: &Metadata,
    table: TableId,
    purpose: Purpose,
    sealed: &[u8],
) -> Result<Vec<u8>, UnsealError> {
    let (created, rest) = sealed.split_first_chunk().ok_or(UnsealError::Foreign)?;
    let (nonce, body) = rest.split_first_chunk().ok_or(UnsealError::Foreign)?;
    let created = Epoch(u64::from_be_bytes(*created));
    let key = match &metadata.protection.key {
        Some(key) if key.created == created => key,
        None if created > metadata.epoch => return Err(UnsealError::Behind(created)),
        _ => return Err(UnsealError::Foreign),
    };
    let (cipher, _) = derive_keys(key, table, purpose);
    let (nonce, mut body) = (Nonce::assume_unique_for_key(*nonce), body.to_vec());
    let padded = cipher
        .open_in_place(nonce, Aad::empty(), &mut body)
        .or(Err(UnsealError::Foreign))?;
    let length = padded.iter().rposition(|byte| *byte == PADDING_START);
    body.truncate(length.ok_or(UnsealError::Foreign)?);
    Ok(body)
}

/// Returns the cipher, and the key from which nonces are computed.
fn derive_keys(key: &PositionKey, table: TableId, purpose: Purpose) -> (LessSafeKey, hmac::Key) {
    let root = hmac::Key::new(hmac::HMAC_SHA256, &key.secret.0);
    let derive = |label: u8| {
        let mut context = hmac::Context::with_key(&root);
        context.update(&[label, purpose as u8]);
        context.update(table.0.as_bytes());
        context.sign()
    };
    let cipher = UnboundKey::new(&CHACHA20_POLY1305, derive(1).as_ref())
        .expect("a hash has the length of a key");
    let nonce_key = hmac::Key::new(hmac::HMAC_SHA256, derive(2).as_ref());
    (LessSafeKey::new(cipher), nonce_key)
}
