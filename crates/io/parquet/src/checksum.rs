//! Checksums of row groups, stored in the key-value metadata of the files that Quorate writes.
//!
//! The `parquet` crate does not write page checksums, and without a checksum a changed byte is often
//! read as another valid value. Other programs ignore this metadata.

use crate::Error;
use parquet::file::metadata::KeyValue;
use std::fs::File;
use std::os::unix::fs::FileExt;

pub(crate) const KEY: &str = "quorate.checksums";

/// The start of the `created_by` field of our files.
pub(crate) const CREATOR: &str = "quorate version";

/// The maximum size of the list of checksums, enough for an export of 10 TiB.
pub(crate) const JSON_BYTES_MAX: usize = 16 << 20;

const BLOCK_BYTES: u64 = 256 << 10;

/// The start offset, end offset and CRC-32 of a row group.
pub(crate) type Checksum = (u64, u64, u32);

pub(crate) fn to_metadata(checksums: &[Checksum]) -> KeyValue {
    KeyValue::new(KEY.to_owned(), serde_json::to_string(checksums).ok())
}

/// Returns the checksums of a file. Programs that rewrite a file copy its key-value metadata, so the
/// checksums apply only if Quorate is the creator.
pub(crate) fn from_metadata(
    json: Option<&[u8]>,
    created_by: &[u8],
) -> Result<Vec<Checksum>, Error> {
    let invalid = || Error::corrupt("its list of checksums is invalid");
    match json {
        Some(json) if created_by.starts_with(CREATOR.as_bytes()) => {
            if json.len() > JSON_BYTES_MAX {
                return Err(invalid());
            }
            serde_json::from_slice(json).map_err(|_| invalid())
        }
        _ => Ok(Vec::new()),
    }
}

pub(crate) fn verify(file: &File, (start, end, expected): Checksum) -> Result<(), Error> {
    let mut hasher = crc32fast::Hasher::new();
    let mut block = Vec::new();
    for offset in (start..end).step_by(BLOCK_BYTES as usize) {
        block.resize((end - offset).min(BLOCK_BYTES) as usize, 0);
        file.read_exact_at(&mut block, offset)
            .map_err(Error::corrupt)?;
        hasher.update(&block);
    }
    if hasher.finalize() == expected {
        return Ok(());
    }
    Err(Error::corrupt(format!(
        "bytes {start} to {end} do not match their checksum"
    )))
}
