//! Lists the tokens of each small, new SST file in a second file beside it.
//!
//! Such a file spans its table, so each of its few blocks spans a large part of it. The list tells which partitions a bad block held. It is
//! written without a sync and any failure is ignored, because without it the node only fetches more.
//!
//! A token is a hash that is easy to invert for a short key, so an encrypted node seals its lists.

use crate::blob::{read_sealed, seal};
use crate::damage::prefix_of;
use crate::encrypted_env;
use crate::keys::ENTRIES_START;
use crate::ownership::has_name;
use quorate_encryption::NodeKey;
use rust_librocksdb_sys::file_keys::FileKeys;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::SystemTime;

const EXTENSION: &str = "tokens";
/// The largest file that is read again for its list. A block of a larger one spans a small part of the ring.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Writes the list of the SST file at `path`, if it is small.
pub(crate) fn write(path: &[u8], node_key: Option<&NodeKey>) {
    let path = Path::new(OsStr::from_bytes(path));
    if let Some(bytes) = encode(path, node_key)
        && let Err(error) = fs::write(path.with_extension(EXTENSION), bytes)
    {
        tracing::debug!(%error, "failed to list the tokens of a file");
    }
}

fn encode(path: &Path, node_key: Option<&NodeKey>) -> Option<Vec<u8>> {
    let size = encrypted_env::content_bytes(fs::metadata(path).ok()?.len(), node_key);
    if size > FILE_BYTES_MAX {
        return None;
    }
    // A range deletion affects keys that are not listed.
    let mut keys = FileKeys::open(path, encrypted_env::of(node_key))
        .filter(|keys| !keys.has_range_deletions())?;
    let (mut bytes, mut last) = (size.to_be_bytes().to_vec(), None);
    keys.seek(&ENTRIES_START);
    while let Some((key, _)) = keys.next_key() {
        let prefix = prefix_of(key);
        if last.replace(prefix) != Some(prefix) {
            bytes.extend_from_slice(&prefix.to_be_bytes());
        }
    }
    let stored = seal(node_key, EXTENSION, &bytes);
    let checksum = crc32fast::hash(&stored).to_be_bytes();
    (last.is_some() && !keys.has_failed()).then(|| [&*stored, checksum.as_slice()].concat())
}

/// Returns the sorted key prefixes of an SST file, if it has a list that matches its size and its last prefix.
pub(crate) fn read(
    path: &Path,
    node_key: Option<&NodeKey>,
    size: u64,
    last: u64,
) -> Option<Vec<u64>> {
    let bytes = read_sealed(&path.with_extension(EXTENSION), node_key, EXTENSION).ok()??;
    let (listed_size, prefixes) = bytes.as_chunks::<8>().0.split_first()?;
    let prefixes: Vec<u64> = prefixes.iter().copied().map(u64::from_be_bytes).collect();
    (u64::from_be_bytes(*listed_size) == size && prefixes.last() == Some(&last)).then_some(prefixes)
}

/// Deletes the lists of deleted files, unless the directory still has the modification time `seen`. Returns that time.
pub(crate) fn prune(directory: &Path, seen: Option<SystemTime>) -> Option<SystemTime> {
    let modified = fs::metadata(directory).ok()?.modified().ok();
    if modified == seen {
        return seen;
    }
    for entry in fs::read_dir(directory).ok()?.flatten() {
        let path = entry.path();
        if has_name(&path, &["#.tokens"])
            && !path.with_extension("sst").exists()
            && let Err(error) = fs::remove_file(&path)
        {
            tracing::debug!(%error, "failed to delete a list of tokens");
        }
    }
    modified
}
