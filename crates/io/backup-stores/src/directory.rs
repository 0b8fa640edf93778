//! Writes objects to a directory.
//!
//! The top directory is never created. If it has just been moved, a new one would take objects that no restore
//! finds. `object_store` would create it.
//!
//! Nodes with different user IDs can share the directory through its group, but the node's umask makes new files
//! private. Each file and subdirectory is therefore created under a temporary name in the top directory, where it
//! inherits the group, and is moved into place once the group has access. Changing the mode afterwards would fail
//! another node's concurrent request, or all of them after a crash. Subdirectories do not need the set-group-ID bit,
//! which systemd may forbid the node to set.

use quorate_repository::DESCRIPTOR;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The set-group-ID bit, and all permissions of the group.
const SHARED_MODE: u32 = 0o2070;
/// Each attempt can fail because another node has just replaced an empty subdirectory with its own.
const ATTEMPTS: u32 = 16;

/// Returns whether the operator has shared the directory with its group.
fn is_shared(root: &Path) -> bool {
    fs::metadata(root).is_ok_and(|found| found.permissions().mode() & SHARED_MODE == SHARED_MODE)
}

/// The top directory of a store.
pub(crate) struct Root {
    pub(crate) path: PathBuf,
    /// Whether a repository has been opened here. An unmounted one leaves an empty directory at the same path.
    had_repository: AtomicBool,
}

impl Root {
    pub(crate) const fn new(path: PathBuf) -> Self {
        Self {
            path,
            had_repository: AtomicBool::new(false),
        }
    }

    /// Records that an object was read.
    pub(crate) fn found(&self, name: &str) {
        if name == DESCRIPTOR {
            self.had_repository.store(true, Ordering::Relaxed);
        }
    }

    /// Writes an object atomically and durably. Unless `replaces` is set, an existing object is kept.
    pub(crate) fn write(&self, name: &str, bytes: &[u8], replaces: bool) -> io::Result<()> {
        let root = self.path.as_path();
        let staged = staging_path(root);
        let mut file = File::create_new(&staged)?;
        let mut fill_and_publish = || {
            // If the directory is exchanged after this check, the staged file is not found.
            if self.had_repository.load(Ordering::Relaxed) && !root.join(DESCRIPTOR).try_exists()? {
                return Err(io::Error::other(format!(
                    "{DESCRIPTOR} is gone; check that the directory is still mounted"
                )));
            }
            if is_shared(root) {
                file.set_permissions(Permissions::from_mode(0o660))?;
            }
            file.write_all(bytes)?;
            file.sync_all()?;
            let mut attempt = 1;
            loop {
                match publish(root, &staged, &root.join(name), replaces) {
                    Err(error)
                        if attempt < ATTEMPTS
                            && matches!(
                                error.kind(),
                                ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle
                            ) =>
                    {
                        attempt += 1;
                    }
                    result => return result,
                }
            }
        };
        let result = fill_and_publish();
        drop(file);
        // After a rename, the file is already gone.
        let _ = fs::remove_file(&staged);
        result
    }
}

fn publish(root: &Path, staged: &Path, path: &Path, replaces: bool) -> io::Result<()> {
    let parent = path.parent().unwrap_or(root);
    create_directory(root, parent)?;
    if replaces {
        fs::rename(staged, path)?;
    } else if let Err(error) = fs::hard_link(staged, path)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error);
    }
    File::open(parent)?.sync_all()
}

fn create_directory(root: &Path, path: &Path) -> io::Result<()> {
    if path == root || path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().unwrap_or(root);
    create_directory(root, parent)?;
    let created = if is_shared(root) {
        create_shared_directory(root, path)
    } else {
        fs::create_dir(path)
    };
    if created.is_err() && !path.is_dir() {
        return created;
    }
    File::open(parent)?.sync_all()
}

fn create_shared_directory(root: &Path, path: &Path) -> io::Result<()> {
    let staged = staging_path(root);
    fs::create_dir(&staged)?;
    let moved = fs::set_permissions(&staged, Permissions::from_mode(0o770))
        .and_then(|()| fs::rename(&staged, path));
    if moved.is_err() {
        fs::remove_dir(&staged)?;
    }
    moved
}

fn staging_path(root: &Path) -> PathBuf {
    root.join(format!("upload#{}", rand::random::<u64>()))
}
