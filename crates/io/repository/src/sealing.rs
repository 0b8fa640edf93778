//! The envelope of every object: compression, and either encryption or a checksum. Both cover the object's name, so
//! objects cannot be swapped.
//!
//! ```text
//! version (1) · salt (32) · zstd frame · AES-256-GCM tag (16) or SHA-256 hash (32)
//! ```

use crate::{Key, RepositoryError};
use bytes::Bytes;
use quorate_backup::blocks::BlockHash;
use ring::aead::{Aad, Nonce};
use ring::digest::{Context, Digest, SHA256, SHA256_OUTPUT_LEN, digest};
use zstd::zstd_safe::{compress_bound, get_frame_content_size};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 33;
const COMPRESSION_LEVEL: i32 = 1;
/// The maximum uncompressed size. A chunk can hold a row of 1 GiB.
const CONTENT_BYTES_MAX: u64 = 2 << 30;

pub(crate) fn seal(key: Option<&Key>, name: &str, salt: [u8; 32], content: &[u8]) -> Bytes {
    let mut out =
        Vec::with_capacity(HEADER_BYTES + compress_bound(content.len()) + SHA256_OUTPUT_LEN);
    out.push(VERSION);
    out.extend(salt);
    let mut cursor = std::io::Cursor::new(&mut out);
    cursor.set_position(HEADER_BYTES as u64);
    zstd::zstd_safe::compress(&mut cursor, content, COMPRESSION_LEVEL)
        .expect("the buffer has the size that zstd asks for");
    if let Some(key) = key {
        let (_, body) = out.split_at_mut(HEADER_BYTES);
        let tag = key
            .for_object(&salt)
            .seal_in_place_separate_tag(nonce(), Aad::from(name), body);
        out.extend(
            tag.expect("objects are far below the size limit of GCM")
                .as_ref(),
        );
    } else {
        out.extend(checksum(name, &out).as_ref());
    }
    out.into()
}

pub(crate) fn unseal(
    key: Option<&Key>,
    name: &str,
    stored: Bytes,
) -> Result<Bytes, RepositoryError> {
    let corrupt = |reason| RepositoryError::corrupt(name, reason);
    let mut stored = Vec::from(stored);
    if stored.first() != Some(&VERSION) {
        return Err(corrupt("it has an unknown format version"));
    }
    let compressed = if let Some(key) = key {
        stored
            .split_first_chunk_mut::<HEADER_BYTES>()
            .and_then(|([_, salt @ ..], body)| {
                key.for_object(salt)
                    .open_in_place(nonce(), Aad::from(name), body)
                    .ok()
                    .map(|body| &*body)
            })
    } else {
        let split = stored.split_last_chunk::<SHA256_OUTPUT_LEN>();
        split
            .filter(|(covered, hash)| checksum(name, covered).as_ref() == *hash)
            .and_then(|(covered, _)| covered.get(HEADER_BYTES..))
    };
    let compressed = compressed.ok_or_else(|| corrupt("its checksum does not match"))?;
    let size = get_frame_content_size(compressed)
        .ok()
        .flatten()
        .filter(|size| *size <= CONTENT_BYTES_MAX);
    let content = size.and_then(|size| zstd::bulk::decompress(compressed, size as usize).ok());
    content
        .map(Bytes::from)
        .ok_or_else(|| corrupt("it cannot be decompressed"))
}

/// Returns the hashes of a chunk's blocks, and the digest of the chunk.
pub(crate) fn hash_blocks(blocks: &[Bytes]) -> (Vec<BlockHash>, Bytes) {
    let hashes = blocks.iter().map(|block| {
        digest(&SHA256, block)
            .as_ref()
            .first_chunk()
            .copied()
            .unwrap_or_default()
    });
    let hashes: Vec<BlockHash> = hashes.collect();
    let whole = Bytes::copy_from_slice(digest(&SHA256, hashes.as_flattened()).as_ref());
    (hashes, whole)
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn checksum(name: &str, covered: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(name.as_bytes());
    context.update(covered);
    context.finish()
}
