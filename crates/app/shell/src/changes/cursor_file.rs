//! Keeps a cursor in a file, which is replaced atomically.

use anyhow::{Context, bail, ensure};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A cursor holds at most a few primary keys.
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) struct CursorFile {
    path: PathBuf,
    saved: Option<String>,
    /// Excludes a second consumer, which would move the cursor past events that this one has not printed.
    _lock: File,
}

impl CursorFile {
    /// Locks the file, and reads it if it exists.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        Self::lock_and_read(path)
            .with_context(|| format!("cannot use the cursor file {}", path.display()))
    }

    fn lock_and_read(path: &Path) -> anyhow::Result<Self> {
        let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        if let Ok(metadata) = path.metadata() {
            ensure!(metadata.is_file(), "it is not a regular file");
            ensure!(
                metadata.len() <= FILE_BYTES_MAX,
                "it is too large to be a cursor"
            );
        }
        let lock = File::options()
            .append(true)
            .create(true)
            .open(path.with_added_extension("lock"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!("another process is using it"),
            result => result?,
        }
        let saved = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            text => Some(text?.trim().to_owned()),
        };
        // Starting again without being asked could skip changes.
        ensure!(
            saved.as_deref() != Some(""),
            "it is empty; remove it to start without a cursor"
        );
        Ok(Self {
            path,
            saved,
            _lock: lock,
        })
    }

    pub(super) fn saved(&self) -> Option<String> {
        self.saved.clone()
    }

    pub(super) fn save(&mut self, cursor: &str) -> anyhow::Result<()> {
        self.replace(cursor)
            .with_context(|| format!("cannot save the cursor in {}", self.path.display()))
    }

    fn replace(&mut self, cursor: &str) -> io::Result<()> {
        let temporary = self.path.with_added_extension("tmp");
        let mut file = File::create(&temporary)?;
        writeln!(file, "{cursor}")?;
        file.sync_all()?;
        fs::rename(temporary, &self.path)?;
        // After a power failure, an older cursor only repeats events, but a missing one would skip them.
        if self.saved.replace(cursor.to_owned()).is_none()
            && let Some(directory) = self.path.parent()
        {
            File::open(directory)?.sync_all()?;
        }
        Ok(())
    }
}
