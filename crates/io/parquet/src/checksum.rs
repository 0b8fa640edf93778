//! Checksums of row groups, stored in the key-value metadata of the files that Quorate writes.
//!
//! The `parquet` crate does not write page checksums, and without a checksum a changed byte is often
//! read as another valid value. Other programs ignore this metadata.

use crate::Error;
use parquet::file::metadata::{FileMetaData, KeyValue};
use std::fs::File;
use std::os::unix::fs::FileExt;

const KEY: &str = "quorate.checksums";

/// The start of the `created_by` field of our files.
pub(crate) const CREATOR: &str = "quorate version";

const BLOCK_BYTES: u64 = 256 << 10;

/// The start offset, end offset and CRC-32 of a row group.
pub(crate) type Checksum = (u64, u64, u32);

pub(crate) fn to_metadata(checksums: &[Checksum]) -> KeyValue {
    KeyValue::new(KEY.to_owned(), serde_json::to_string(checksums).ok())
}

/// Returns the checksums of a file. Programs that rewrite a file copy its key-value metadata, so the
/// checksums apply only if Quorate is the creator.
pub(crate) fn from_metadata(metadata: &FileMetaData) -> Result<Vec<Checksum>, Error> {
    let is_ours = metadata
        .created_by()
        .is_some_and(|name| name.starts_with(CREATOR));
    let mut entries = metadata.key_value_metadata().into_iter().flatten();
    match entries.find(|entry| is_ours && entry.key == KEY) {
        Some(entry) => serde_json::from_str(entry.value.as_deref().unwrap_or_default())
            .map_err(|_| Error::corrupt("its list of checksums is invalid")),
        None => Ok(Vec::new()),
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
