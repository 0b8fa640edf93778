//! Small durable files: the node's identity, its metadata log.
//!
//! Files are replaced atomically, and a checksum detects corruption. Their contents are opaque to this module. The
//! store can be used before an engine is opened.
//!
//! ```text
//! file = bytes · crc32(bytes) (4, big endian)
//! ```
//!
//! With a node key, the bytes are sealed. The checksum covers the ciphertext, so it still tells corruption from a file of
//! another node.

use crate::error::ChecksumMismatch;
use quorate_encryption::NodeKey;
use std::borrow::Cow;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::{fs, io, thread};
use tokio::sync::oneshot;

/// A directory of small files. A clone is a handle to the same one.
#[derive(Debug, Clone)]
pub struct BlobStore {
    directory: PathBuf,
    key: Option<NodeKey>,
    writes: mpsc::Sender<BlobWrite>,
}

#[derive(Debug)]
struct BlobWrite {
    path: PathBuf,
    name: String,
    key: Option<NodeKey>,
    bytes: Vec<u8>,
    done: oneshot::Sender<io::Result<()>>,
}

impl BlobStore {
    /// Opens or creates the blobs of a node's data directory.
    pub fn open(data_directory: impl AsRef<Path>) -> io::Result<Self> {
        let directory = blobs_directory(data_directory.as_ref());
        fs::create_dir_all(&directory)?;
        sync_directory(data_directory.as_ref())?;
        let (writes, queue) = mpsc::channel::<BlobWrite>();
        // Ends when the last handle is gone.
        thread::Builder::new()
            .name("blobs".to_owned())
            .spawn(move || {
                for write in queue {
                    let stored = seal(write.key.as_ref(), &write.name, &write.bytes);
                    let written = write_checked(&write.path, &stored);
                    // Sending fails only if the caller has stopped waiting.
                    let _ = write.done.send(written);
                }
            })?;
        Ok(Self {
            directory,
            key: None,
            writes,
        })
    }

    /// Returns a handle whose blobs are sealed with `key`, or are plain without one.
    #[must_use]
    pub fn with_key(self, key: Option<NodeKey>) -> Self {
        Self { key, ..self }
    }

    /// Reads a blob; `None` when it was never written.
    ///
    /// # Errors
    /// Returns `InvalidData` if the checksum or the key does not match, or the I/O error.
    pub fn load(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        read_sealed(&self.path(name)?, self.key.as_ref(), name)
    }

    /// Replaces a blob, atomically and durably. Writes are done in the order of the calls.
    pub fn persist(
        &self,
        name: &str,
        bytes: Vec<u8>,
    ) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let (done, answer) = oneshot::channel();
        let queued = self.path(name).and_then(|path| {
            let write = BlobWrite {
                path,
                name: name.to_owned(),
                key: self.key.clone(),
                bytes,
                done,
            };
            self.writes
                .send(write)
                .map_err(|_| io::Error::other("the thread that writes state files has stopped"))
        });
        async move {
            queued?;
            let lost = |_| io::Error::other("the thread that writes state files has stopped");
            answer.await.map_err(lost)?
        }
    }

    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_empty() || name.starts_with('.') || !name.bytes().all(plain) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("'{name}' is not a valid name for a state file"),
            ));
        }
        Ok(self.directory.join(name))
    }
}

/// Replaces a file with `bytes` and their checksum.
pub(crate) fn write_checked(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.write_all(&crc32fast::hash(bytes).to_be_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(parent) => sync_directory(parent),
        None => Ok(()),
    }
}

/// Reads a file written by [`write_checked`]. Returns `None` if it does not exist.
pub(crate) fn read_checked(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let content = bytes.len().saturating_sub(4);
    let checks = bytes
        .split_last_chunk::<4>()
        .is_some_and(|(content, crc)| crc32fast::hash(content) == u32::from_be_bytes(*crc));
    if !checks {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            ChecksumMismatch(path.to_owned()),
        ));
    }
    bytes.truncate(content);
    Ok(Some(bytes))
}

/// Returns the bytes to store for `value`, which are sealed under `name` if there is a key.
pub(crate) fn seal<'a>(key: Option<&NodeKey>, name: &str, value: &'a [u8]) -> Cow<'a, [u8]> {
    key.map_or(Cow::Borrowed(value), |key| {
        Cow::Owned(key.seal(name, value))
    })
}

/// Like [`read_checked`], for a file that holds the result of [`seal`].
pub(crate) fn read_sealed(
    path: &Path,
    key: Option<&NodeKey>,
    name: &str,
) -> io::Result<Option<Vec<u8>>> {
    match (read_checked(path)?, key) {
        (Some(sealed), Some(key)) => key.open(name, &sealed).map(Some).ok_or_else(|| {
            let message = format!("{} was not encrypted with this node's key", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        }),
        (stored, _) => Ok(stored),
    }
}

/// Makes a directory's entries durable.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

pub(crate) fn blobs_directory(directory: &Path) -> PathBuf {
    directory.join("blobs")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::test_support::block_on;

    #[test]
    fn a_blob_is_read_back_and_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let store = BlobStore::open(directory.path()).unwrap();
        assert_eq!(store.load("identity").unwrap(), None);
        block_on(store.persist("identity", b"one".to_vec())).unwrap();
        block_on(store.persist("identity", b"three".to_vec())).unwrap();
        drop(store);
        let store = BlobStore::open(directory.path()).unwrap();
        assert_eq!(store.load("identity").unwrap(), Some(b"three".to_vec()));
    }

    #[test]
    fn corrupt_blob_fails_its_checksum() {
        let directory = tempfile::tempdir().unwrap();
        let store = BlobStore::open(directory.path()).unwrap();
        block_on(store.persist("log", vec![7; 100])).unwrap();
        let path = directory.path().join("blobs/log");
        let mut bytes = fs::read(&path).unwrap();
        bytes[50] ^= 1;
        fs::write(&path, bytes).unwrap();
        let error = store.load("log").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(crate::error::is_disk_fault(&error));
    }

    #[test]
    fn sealed_blob_opens_only_with_its_key_and_name() {
        let directory = tempfile::tempdir().unwrap();
        let plain = BlobStore::open(directory.path()).unwrap();
        let store = plain.clone().with_key(Some(NodeKey::generate()));
        block_on(store.persist("log", vec![7; 100])).unwrap();
        assert_eq!(store.load("log").unwrap(), Some(vec![7; 100]));
        assert_eq!(store.load("absent").unwrap(), None);
        let stored = plain.load("log").unwrap().unwrap();
        assert!(!stored.windows(8).any(|run| run == [7; 8]));

        block_on(plain.persist("copy", stored)).unwrap();
        let other = plain.with_key(Some(NodeKey::generate()));
        for error in [
            store.load("copy").unwrap_err(),
            other.load("log").unwrap_err(),
        ] {
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert!(!crate::error::is_disk_fault(&error));
        }
    }

    #[test]
    fn a_name_cannot_leave_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let store = BlobStore::open(directory.path()).unwrap();
        for name in ["", "..", "a/b", ".hidden", "ä"] {
            assert!(store.load(name).is_err(), "{name}");
        }
    }
}
