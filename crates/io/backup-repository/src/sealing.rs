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
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufReader, BufWriter, Write};
use zstd::zstd_safe::{compress_bound, get_frame_content_size};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 33;
const COMPRESSION_LEVEL: i32 = 1;
/// The maximum uncompressed size of a binary object. A chunk can hold a row of 1 GiB.
pub(crate) const CONTENT_BYTES_MAX: u64 = if cfg!(test) { 16 << 20 } else { 2 << 30 };
/// JSON grows with the backup, so it has no limit. Above this size, it is parsed as a stream, which is slower.
const BUFFERED_JSON_BYTES_MAX: u64 = 16 << 20;

pub(crate) fn seal(key: Option<&Key>, name: &str, salt: [u8; 32], content: &[u8]) -> Bytes {
    let mut out =
        Vec::with_capacity(HEADER_BYTES + compress_bound(content.len()) + SHA256_OUTPUT_LEN);
    out.push(VERSION);
    out.extend(salt);
    let mut cursor = io::Cursor::new(&mut out);
    cursor.set_position(HEADER_BYTES as u64);
    zstd::zstd_safe::compress(&mut cursor, content, COMPRESSION_LEVEL)
        .expect("the buffer has the size that zstd asks for");
    protect(key, name, salt, out)
}

/// Seals a value as JSON, without holding its text in memory.
pub(crate) fn seal_json(
    key: Option<&Key>,
    name: &str,
    salt: [u8; 32],
    value: &impl Serialize,
) -> Bytes {
    let compress = || -> io::Result<Vec<u8>> {
        // Release 0.4.0 reads only frames that state their size.
        let mut size = ByteCount(0);
        serde_json::to_writer(&mut size, value)?;
        let mut encoder = zstd::Encoder::new([&[VERSION][..], &salt].concat(), COMPRESSION_LEVEL)?;
        encoder.set_pledged_src_size(Some(size.0))?;
        let mut buffered = BufWriter::new(encoder);
        serde_json::to_writer(&mut buffered, value)?;
        buffered.into_inner()?.finish()
    };
    protect(
        key,
        name,
        salt,
        compress().expect("all map keys are strings"),
    )
}

struct ByteCount(u64);

impl Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts the frame after the header, or appends a checksum.
fn protect(key: Option<&Key>, name: &str, salt: [u8; 32], mut out: Vec<u8>) -> Bytes {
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
    decompress(name, authenticate(key, name, &mut Vec::from(stored))?)
}

pub(crate) fn unseal_json<T: DeserializeOwned>(
    key: Option<&Key>,
    name: &str,
    stored: Bytes,
) -> Result<T, RepositoryError> {
    let mut stored = Vec::from(stored);
    let compressed = authenticate(key, name, &mut stored)?;
    let parsed = match get_frame_content_size(compressed) {
        Ok(Some(size)) if size > BUFFERED_JSON_BYTES_MAX => zstd::Decoder::with_buffer(compressed)
            .map_err(serde_json::Error::io)
            .and_then(|decoder| serde_json::from_reader(BufReader::new(decoder))),
        _ => serde_json::from_slice(&decompress(name, compressed)?),
    };
    parsed.map_err(|error| RepositoryError::corrupt(name, error))
}

/// Checks and decrypts an object, and returns its zstd frame.
fn authenticate<'a>(
    key: Option<&Key>,
    name: &str,
    stored: &'a mut [u8],
) -> Result<&'a [u8], RepositoryError> {
    let corrupt = |reason| RepositoryError::corrupt(name, reason);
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
    compressed.ok_or_else(|| corrupt("its checksum does not match"))
}

fn decompress(name: &str, compressed: &[u8]) -> Result<Bytes, RepositoryError> {
    let size = get_frame_content_size(compressed)
        .ok()
        .flatten()
        .filter(|size| *size <= CONTENT_BYTES_MAX);
    let content = size.and_then(|size| zstd::bulk::decompress(compressed, size as usize).ok());
    content
        .map(Bytes::from)
        .ok_or_else(|| RepositoryError::corrupt(name, "it cannot be decompressed"))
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
