//! The checkpoint file, from which an interrupted copy resumes.
//!
//! A page is recorded only after the target has stored it, and loading is idempotent. A checkpoint that is outdated or
//! lost therefore causes repeated work, but no missing rows.

mod table;

use anyhow::{Context, bail, ensure};
use quorate_cli::terminal::note;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io::{BufReader, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
pub(crate) use table::{Counts, TableState};

const VERSION: u32 = 1;
const SAVE_INTERVAL: Duration = Duration::from_secs(2);

/// The outer object of the file.
#[derive(Serialize, Deserialize)]
struct Envelope {
    version: u32,
    /// The CRC-32 of the text of `state`.
    checksum: u32,
    state: Box<RawValue>,
}

/// The names of the two clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clusters {
    pub(crate) source: String,
    pub(crate) target: String,
}

#[derive(Serialize, Deserialize)]
struct State {
    clusters: Clusters,
    /// The time of the first run, in microseconds since 1970. It precedes every dual write.
    boundary: i64,
    tables: BTreeMap<String, TableState>,
}

/// A locked checkpoint. It is saved periodically and when it is dropped.
pub(crate) struct Checkpoint {
    path: PathBuf,
    state: RefCell<State>,
    saved_at: Cell<Instant>,
    is_dirty: Cell<bool>,
    /// The lock is on a separate file, because each save replaces the checkpoint.
    _lock: File,
}

impl Checkpoint {
    /// Opens a checkpoint, or creates one with `now` as its boundary.
    pub(crate) fn open(path: &Path, clusters: Clusters, now: i64) -> anyhow::Result<Self> {
        let name = path.display();
        let lock = open_lock_file(&path.with_added_extension("lock"))
            .with_context(|| format!("cannot write the checkpoint {name}"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!("another import is using the checkpoint {name}"),
            result => result.with_context(|| format!("cannot lock the checkpoint {name}"))?,
        }
        let state = read(path, &clusters)?.unwrap_or(State {
            clusters,
            boundary: now,
            tables: BTreeMap::new(),
        });
        let checkpoint = Self {
            path: path.to_owned(),
            state: RefCell::new(state),
            saved_at: Cell::new(Instant::now()),
            is_dirty: Cell::new(false),
            _lock: lock,
        };
        checkpoint.save()?;
        Ok(checkpoint)
    }

    /// Returns the boundary of a checkpoint, if there is one, without locking it.
    pub(crate) fn read_boundary(path: &Path, clusters: &Clusters) -> anyhow::Result<Option<i64>> {
        Ok(read(path, clusters)?.map(|state| state.boundary))
    }

    /// Returns the saved progress of each table, without locking the checkpoint.
    pub(crate) fn read_tables(
        path: &Path,
        clusters: &Clusters,
    ) -> anyhow::Result<BTreeMap<String, TableState>> {
        let state = read(path, clusters)?;
        Ok(state.map_or_default(|state| state.tables))
    }

    /// Returns the time of the first run, in microseconds since 1970.
    pub(crate) fn boundary(&self) -> i64 {
        self.state.borrow().boundary
    }

    /// Reads or changes the progress of a table.
    pub(crate) fn table<T>(&self, name: &str, change: impl FnOnce(&mut TableState) -> T) -> T {
        self.is_dirty.set(true);
        change(
            self.state
                .borrow_mut()
                .tables
                .entry(name.to_owned())
                .or_default(),
        )
    }

    pub(crate) fn save_if_due(&self) -> anyhow::Result<()> {
        if self.saved_at.get().elapsed() >= SAVE_INTERVAL {
            self.save()?;
        }
        Ok(())
    }

    /// Replaces the file atomically.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        self.is_dirty.set(false);
        self.write()
            .with_context(|| format!("cannot write the checkpoint {}", self.path.display()))?;
        self.saved_at.set(Instant::now());
        Ok(())
    }

    fn write(&self) -> std::io::Result<()> {
        let state = serde_json::value::to_raw_value(&*self.state.borrow())?;
        let envelope = Envelope {
            version: VERSION,
            checksum: crc32fast::hash(state.get().as_bytes()),
            state,
        };
        let directory = self.path.with_file_name(".");
        // Only its owner can read a temporary file, which matters because paging states contain keys.
        let mut file = tempfile::NamedTempFile::with_prefix_in(".quorate-", &directory)?;
        file.write_all(&serde_json::to_vec(&envelope)?)?;
        file.as_file().sync_all()?;
        file.persist(&self.path)?;
        File::open(directory)?.sync_all()
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if self.is_dirty.get()
            && let Err(error) = self.save()
        {
            note(&format!("{error:#}; the next run will repeat some rows"));
        }
    }
}

/// Opens or creates a file for locking. An existing file keeps its contents.
pub(crate) fn open_lock_file(path: &Path) -> std::io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
}

fn read(path: &Path, clusters: &Clusters) -> anyhow::Result<Option<State>> {
    let name = path.display();
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        result => result.with_context(|| format!("cannot read the checkpoint {name}"))?,
    };
    ensure!(
        file.metadata()?.is_file(),
        "the checkpoint {name} is not a regular file"
    );
    let state = decode(file).map_err(|error| {
        anyhow::anyhow!("{name} is not a valid checkpoint: {error}. To copy from the beginning, delete it or name another file with --checkpoint")
    })?;
    let Clusters { source, target } = &state.clusters;
    ensure!(
        state.clusters == *clusters,
        "the checkpoint {name} belongs to an import from cluster '{source}' to '{target}'; name another file with --checkpoint"
    );
    Ok(Some(state))
}

fn decode(file: File) -> anyhow::Result<State> {
    let Envelope {
        version,
        checksum,
        state,
    } = serde_json::from_reader(BufReader::new(file))?;
    ensure!(
        version == VERSION,
        "this release cannot read format version {version}"
    );
    ensure!(
        checksum == crc32fast::hash(state.get().as_bytes()),
        "its checksum is wrong"
    );
    Ok(serde_json::from_str(state.get())?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn clusters(source: &str) -> Clusters {
        Clusters {
            source: source.to_owned(),
            target: "new".to_owned(),
        }
    }

    #[test]
    fn a_checkpoint_serves_one_process_and_one_pair_of_clusters() {
        let directory = tempfile::tempdir().unwrap();
        let open =
            |source, now| Checkpoint::open(&directory.path().join("c"), clusters(source), now);
        let refusal = |source| open(source, 2).err().unwrap().to_string();
        let first = open("old", 1).unwrap();
        first.table("ks.t", |table| table.prefers_target = true);
        assert!(refusal("old").contains("another import"));
        drop(first);
        assert!(refusal("other").contains("from cluster 'old'"));
        let second = open("old", 2).unwrap();
        assert_eq!(second.boundary(), 1);
        assert!(second.table("ks.t", |table| table.prefers_target));
    }

    #[test]
    fn every_truncation_and_changed_byte_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c");
        drop(Checkpoint::open(&path, clusters("old"), 123).unwrap());
        let bytes = fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            for corrupt in [&bytes[..at], &changed[..]] {
                fs::write(&path, corrupt).unwrap();
                let error = Checkpoint::read_boundary(&path, &clusters("old")).unwrap_err();
                assert!(
                    error.to_string().contains("not a valid checkpoint"),
                    "{error}"
                );
            }
        }
    }
}
