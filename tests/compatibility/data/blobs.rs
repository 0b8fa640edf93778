//! Reads and writes the checksummed files in a node's `blobs` directory.

use anyhow::Context;
use bytes::Bytes;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

const CHECKSUM_BYTES: usize = 4;

/// Returns a blob without its checksum, or `None` if it does not exist.
pub(super) fn read(data_directory: &Path, name: &str) -> anyhow::Result<Option<Bytes>> {
    let mut bytes = match fs::read(data_directory.join("blobs").join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        outcome => outcome?,
    };
    let length = bytes.len().checked_sub(CHECKSUM_BYTES);
    bytes.truncate(length.context("the blob has no checksum")?);
    Ok(Some(bytes.into()))
}

/// Replaces a blob of a stopped node.
pub(super) fn write(data_directory: &Path, name: &str, contents: &[u8]) -> anyhow::Result<()> {
    let bytes = [contents, &crc32(contents).to_be_bytes()].concat();
    Ok(fs::write(data_directory.join("blobs").join(name), bytes)?)
}

fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ ((crc & 1) * 0xedb8_8320)
        })
    })
}
