//! The file with the wrapped node key, whose presence makes a data directory an encrypted one.
//!
//! It is written before the host ID, and lives among the state files, so that an erase removes both at once.
//!
//! # Invariants
//!
//! * **EN2** The key is checked before any other file is opened, and a refusal changes nothing. With a wrong key,
//!   every file would look corrupt, and the node would discard its tables.

use crate::blob::{blobs_directory, read_checked, write_checked};
use quorate_encryption::{
    NodeKey, OperatorKey, SEAL_BYTES, UnwrapError, Unwrapped, unwrap_key, wrap,
};
use std::io;
use std::path::{Path, PathBuf};

/// The name of the file in `blobs`.
pub const FILE_NAME: &str = "node-key";
/// The size of the file `host-id` in an encrypted directory: a sealed UUID and its checksum.
const SEALED_HOST_ID_BYTES: u64 = 16 + SEAL_BYTES as u64 + 4;

/// The state of a data directory.
#[derive(Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// No node has been created in it.
    Unused,
    /// Its node was created without a key.
    Plain,
    /// It is encrypted, and one of the operator's keys opens it.
    Encrypted(Unwrapped),
}

/// The reason why a data directory cannot be unlocked. Each variant has the path of the directory or of the key's file.
#[derive(Debug, thiserror::Error)]
pub enum UnlockError {
    /// The directory is encrypted, and there are no operator keys.
    #[error(
        "the data directory {} is encrypted, but no key is configured; set encryption_key_files or encryption_key_command",
        .0.display()
    )]
    NoKey(PathBuf),
    /// None of the operator keys opens the directory.
    #[error(
        "the data directory {} is encrypted with another key; add the key that this node last used to encryption_key_files or encryption_key_command",
        .0.display()
    )]
    WrongKey(PathBuf),
    /// The directory is encrypted, but lacks its node key.
    #[error(
        "the data directory is encrypted, but {} is missing; restore that file, or replace the node",
        .0.display()
    )]
    Missing(PathBuf),
    /// A later release has written the node key.
    #[error("{} has a format that this release cannot read; run the release that wrote it", .0.display())]
    UnknownFormat(PathBuf),
    /// The node key's file is unreadable, or fails its checksum.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
}

/// Determines the state of a data directory, and opens its node key. Only reads (**EN2**).
pub fn unlock(
    directory: &Path,
    operator_keys: &[OperatorKey],
) -> Result<DirectoryState, UnlockError> {
    let blobs = blobs_directory(directory);
    let path = blobs.join(FILE_NAME);
    let stored =
        read_checked(&path).map_err(|error| UnlockError::Unreadable(path.clone(), error))?;
    let Some(wrapped) = stored else {
        return match blobs.join("host-id").metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(DirectoryState::Unused),
            Ok(file) if file.len() == SEALED_HOST_ID_BYTES => Err(UnlockError::Missing(path)),
            // The reader of the host ID reports any other error.
            Ok(_) | Err(_) => Ok(DirectoryState::Plain),
        };
    };
    if operator_keys.is_empty() {
        return Err(UnlockError::NoKey(directory.to_owned()));
    }
    match unwrap_key(&wrapped, operator_keys) {
        Ok(unwrapped) => Ok(DirectoryState::Encrypted(unwrapped)),
        Err(UnwrapError::WrongKey) => Err(UnlockError::WrongKey(directory.to_owned())),
        Err(UnwrapError::UnknownFormat) => Err(UnlockError::UnknownFormat(path)),
    }
}

/// Stores a node key atomically and durably, so that exactly the given operator keys open it. The directory of the
/// state files must exist.
pub fn store(directory: &Path, key: &NodeKey, operator_keys: &[OperatorKey]) -> io::Result<()> {
    assert!(
        !operator_keys.is_empty(),
        "nothing could open the node key again"
    );
    write_checked(
        &blobs_directory(directory).join(FILE_NAME),
        &wrap(key, operator_keys),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::test_support::block_on;
    use crate::{BlobStore, EngineConfig, is_disk_fault};
    use std::fs;

    fn keys(letter: u8) -> [OperatorKey; 1] {
        [OperatorKey::new(&[letter; 32]).unwrap()]
    }

    fn create_node(directory: &Path, key: Option<NodeKey>) {
        let blobs = BlobStore::open(directory).unwrap();
        if let Some(key) = &key {
            store(directory, key, &keys(b'a')).unwrap();
        }
        block_on(blobs.with_key(key).persist("host-id", vec![7; 16])).unwrap();
    }

    #[test]
    fn directory_stays_plain_or_encrypted_until_it_is_erased() {
        let directory = tempfile::tempdir().unwrap();
        let state = || unlock(directory.path(), &keys(b'a')).unwrap();
        assert_eq!(state(), DirectoryState::Unused);
        create_node(directory.path(), None);
        assert_eq!(state(), DirectoryState::Plain);
        EngineConfig::new(directory.path()).erase().unwrap();

        let key = NodeKey::generate();
        create_node(directory.path(), Some(key.clone()));
        let is_current = true;
        assert_eq!(
            state(),
            DirectoryState::Encrypted(Unwrapped { key, is_current })
        );
        EngineConfig::new(directory.path()).erase().unwrap();
        assert_eq!(state(), DirectoryState::Unused);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    /// **EN2**.
    #[test]
    fn missing_and_wrong_keys_are_told_apart_from_a_damaged_file() {
        let directory = tempfile::tempdir().unwrap();
        create_node(directory.path(), Some(NodeKey::generate()));
        let refusal = |keys: &[OperatorKey]| unlock(directory.path(), keys).unwrap_err();
        assert!(matches!(refusal(&[]), UnlockError::NoKey(_)));
        assert!(matches!(refusal(&keys(b'b')), UnlockError::WrongKey(_)));

        let path = directory.path().join("blobs/node-key");
        let mut bytes = fs::read(&path).unwrap();
        bytes[40] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert!(
            matches!(refusal(&keys(b'a')), UnlockError::Unreadable(_, error) if is_disk_fault(&error))
        );
        fs::remove_file(&path).unwrap();
        assert!(matches!(refusal(&keys(b'a')), UnlockError::Missing(_)));
        assert!(matches!(refusal(&[]), UnlockError::Missing(_)));
    }
}
