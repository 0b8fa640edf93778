//! The catalog of stored snapshots: their manifests, the highest handled epoch, and the layout of `snapshots/`
//! (`docs/formats/snapshot.md`).

use crate::blob::{read_checked, sync_directory, write_checked};
use crate::{error, ownership};
use quorate_engine::{EngineError, SnapshotRequest, StoredSnapshot};
use quorate_types::sync::lock;
use quorate_types::{Epoch, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, io};
use uuid::Uuid;

const MANIFEST_VERSION: u8 = 1;

/// The description of one stored snapshot.
pub(crate) struct Manifest {
    pub(crate) is_automatic: bool,
    /// The bytes of each table's SST files. An empty table has no directory.
    pub(crate) tables: BTreeMap<TableId, u64>,
}

impl Manifest {
    fn has_files(&self) -> bool {
        self.tables.values().any(|bytes| *bytes > 0)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = vec![MANIFEST_VERSION, u8::from(self.is_automatic)];
        for (table, bytes) in &self.tables {
            out.extend_from_slice(table.0.as_bytes());
            out.extend_from_slice(&bytes.to_be_bytes());
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (is_automatic, entries) = bytes.strip_prefix(&[MANIFEST_VERSION])?.split_first()?;
        let tables = entries.chunks(24).map(|entry| {
            let (table, bytes) = entry.split_first_chunk()?;
            Some((
                TableId(Uuid::from_bytes(*table)),
                u64::from_be_bytes(*bytes.first_chunk()?),
            ))
        });
        Some(Self {
            is_automatic: *is_automatic == 1,
            tables: tables.collect::<Option<_>>()?,
        })
    }

    fn read(path: &Path) -> Result<Self, EngineError> {
        let bytes = read_checked(path).map_err(|error| error::io("read", path, &error))?;
        let manifest = bytes.as_deref().and_then(Self::decode);
        manifest.ok_or_else(|| EngineError::Io(format!("{} has an unknown format", path.display())))
    }
}

/// The snapshots of one node.
pub(crate) struct Catalog {
    directory: PathBuf,
    /// Each manifest, or the error of reading it. The lock is never held during I/O.
    manifests: Mutex<BTreeMap<Epoch, Result<Manifest, EngineError>>>,
    /// The snapshots whose export was deferred, each with the estimated sizes of its tables, or with `None` if a restart
    /// interrupted it.
    pending: Mutex<BTreeMap<Epoch, Option<BTreeMap<TableId, u64>>>>,
    /// The highest epoch whose snapshot was attempted.
    handled: AtomicU64,
    /// The epoch in the name of the marker file, if there is one.
    marker: Mutex<Option<Epoch>>,
    next_scratch: AtomicU64,
}

impl Catalog {
    /// Reads the catalog without changing any file.
    pub(crate) fn load(directory: PathBuf) -> Result<Self, EngineError> {
        let (mut manifests, mut marker) = (BTreeMap::new(), None);
        let mut pending = BTreeMap::new();
        for name in file_names(&directory)? {
            pending.extend(epoch_of(&name, ".pending").map(|epoch| (epoch, None)));
            marker = marker.max(epoch_of(&name, ".handled"));
            if let Some(epoch) = epoch_of(&name, ".manifest") {
                let manifest = Manifest::read(&directory.join(name));
                if let Err(error) = &manifest {
                    tracing::warn!(%error, "failed to load a snapshot; it cannot be restored from this node");
                }
                manifests.insert(epoch, manifest);
            }
        }
        let handled = marker.max(manifests.keys().next_back().copied());
        Ok(Self {
            directory,
            manifests: Mutex::new(manifests),
            pending: Mutex::new(pending),
            handled: AtomicU64::new(handled.unwrap_or(Epoch::NONE).0),
            marker: Mutex::new(marker),
            next_scratch: AtomicU64::new(0),
        })
    }

    /// Creates or loads the catalog, and deletes the leftovers of a crash. The data directory must be locked.
    pub(crate) fn open(directory: PathBuf) -> Result<Self, EngineError> {
        if !directory.exists() {
            fs::create_dir(&directory)
                .and_then(|()| sync_directory(&directory.join("..")))
                .map_err(|error| error::io("create", &directory, &error))?;
        }
        let catalog = Self::load(directory)?;
        for name in file_names(&catalog.directory)? {
            let path = catalog.directory.join(&name);
            if let Some(epoch) = epoch_of(&name, ".manifest") {
                catalog.end_pending(epoch);
            }
            let is_incomplete = epoch_of(&name, "")
                .is_some_and(|epoch| !lock(&catalog.manifests).contains_key(&epoch));
            let is_temporary = path.extension().is_some_and(|extension| extension == "tmp");
            if (is_incomplete || is_temporary) && ownership::is_snapshot_entry(&path) {
                delete(&path);
            }
        }
        catalog.persist_handled();
        Ok(catalog)
    }

    fn path(&self, epoch: Epoch, suffix: &str) -> PathBuf {
        self.directory.join(format!("{}{suffix}", epoch.0))
    }

    pub(crate) fn export_directory(&self, epoch: Epoch, table: TableId) -> PathBuf {
        self.path(epoch, "").join(table.0.to_string())
    }

    pub(crate) fn scratch(&self) -> Result<Scratch, EngineError> {
        let number = self.next_scratch.fetch_add(1, Relaxed);
        let path = self.directory.join(format!("scratch-{number}.tmp"));
        fs::create_dir(&path).map_err(|error| error::io("create", &path, &error))?;
        Ok(Scratch(path))
    }

    /// Returns the stored snapshots, including those that are still being exported in the background.
    pub(crate) fn list(&self) -> Vec<StoredSnapshot> {
        // A snapshot gets its manifest before it stops being pending, so this order cannot miss it.
        let mut all = lock(&self.pending).clone();
        for (epoch, manifest) in lock(&self.manifests).iter() {
            all.insert(*epoch, manifest.as_ref().ok().map(|it| it.tables.clone()));
        }
        all.into_iter()
            .filter_map(|(epoch, tables)| {
                Some(StoredSnapshot {
                    epoch,
                    tables: tables?,
                })
            })
            .collect()
    }

    /// Records durably that a snapshot must still be exported, whatever the handled epoch is.
    pub(crate) fn begin_pending(
        &self,
        epoch: Epoch,
        sizes: BTreeMap<TableId, u64>,
    ) -> io::Result<()> {
        lock(&self.pending).insert(epoch, Some(sizes));
        fs::write(self.path(epoch, ".pending"), [])?;
        sync_directory(&self.directory)
    }

    /// Must precede the deletion of the snapshot's tables, which the next start would otherwise export as empty.
    pub(crate) fn end_pending(&self, epoch: Epoch) {
        if lock(&self.pending).remove(&epoch).is_none() {
            return;
        }
        self.raise_marker(epoch);
        delete(&self.path(epoch, ".pending"));
        if let Err(error) = sync_directory(&self.directory) {
            tracing::error!(snapshot = epoch.0, %error, "failed to record the end of a snapshot's export");
        }
    }

    pub(crate) fn is_pending(&self, epoch: Epoch) -> bool {
        lock(&self.pending).contains_key(&epoch)
    }

    fn is_interrupted(&self, epoch: Epoch) -> bool {
        lock(&self.pending).get(&epoch) == Some(&None)
    }

    /// Returns the size of a table's export, or `None` if there is no such export.
    pub(crate) fn export_bytes(
        &self,
        epoch: Epoch,
        table: TableId,
    ) -> Result<Option<u64>, EngineError> {
        match lock(&self.manifests).get(&epoch) {
            Some(Ok(manifest)) => Ok(manifest.tables.get(&table).copied()),
            Some(Err(error)) => Err(error.clone()),
            None => Ok(None),
        }
    }

    /// Records in memory that a snapshot is being attempted. Returns `false` if it was handled before.
    pub(crate) fn mark_handled(&self, epoch: Epoch) -> bool {
        self.handled.fetch_max(epoch.0, Relaxed) < epoch.0 || self.is_interrupted(epoch)
    }

    /// Returns whether a snapshot has been attempted.
    pub(crate) fn is_handled(&self, epoch: Epoch) -> bool {
        epoch.0 <= self.handled.load(Relaxed) && !self.is_interrupted(epoch)
    }

    /// Makes the handled epoch durable. Only pending snapshots may be unfinished.
    pub(crate) fn persist_handled(&self) {
        self.raise_marker(Epoch(self.handled.load(Relaxed)));
    }

    /// Durably sets the handled epoch, even to a lower one.
    pub(crate) fn reset_handled(&self, epoch: Epoch) -> Result<(), EngineError> {
        self.handled.store(epoch.0, Relaxed);
        self.move_marker(&mut lock(&self.marker), epoch)
    }

    fn raise_marker(&self, epoch: Epoch) {
        let mut marker = lock(&self.marker);
        if *marker < Some(epoch)
            && let Err(error) = self.move_marker(&mut marker, epoch)
        {
            tracing::error!(%error, "failed to record the last snapshot attempt; a restart may repeat it with later data");
        }
    }

    /// The epoch is stored in a file's name, because renaming works on a full disk.
    fn move_marker(&self, marker: &mut Option<Epoch>, epoch: Epoch) -> Result<(), EngineError> {
        let path = self.path(epoch, ".handled");
        let renamed = marker.and_then(|old| fs::rename(self.path(old, ".handled"), &path).ok());
        renamed
            .map_or_else(|| fs::write(&path, []), Ok)
            .and_then(|()| sync_directory(&self.directory))
            .map_err(|error| error::io("write", &path, &error))?;
        *marker = Some(epoch);
        Ok(())
    }

    /// Completes a snapshot whose tables have been exported. A snapshot without tables is not stored.
    pub(crate) fn commit(&self, epoch: Epoch, manifest: Manifest) {
        if manifest.tables.is_empty() {
            return self.remove(epoch);
        }
        let write = || {
            if manifest.has_files() {
                sync_directory(&self.path(epoch, ""))?;
            }
            write_checked(&self.path(epoch, ".manifest"), &manifest.encode())
        };
        if let Err(error) = write() {
            tracing::warn!(snapshot = epoch.0, %error, "failed to write a snapshot's manifest; this node will not hold the snapshot");
            delete(&self.path(epoch, ".manifest.tmp"));
            return self.remove(epoch);
        }
        lock(&self.manifests).insert(epoch, Ok(manifest));
        self.end_pending(epoch);
    }

    /// Deletes the snapshots whose epochs are not listed.
    pub(crate) fn retain(&self, listed: &[SnapshotRequest]) {
        let listed: BTreeSet<_> = listed.iter().map(|request| request.epoch).collect();
        let mut stored: BTreeSet<_> = lock(&self.manifests).keys().copied().collect();
        stored.extend(lock(&self.pending).keys());
        for epoch in stored.difference(&listed) {
            self.remove(*epoch);
        }
    }

    /// Deletes the oldest automatic snapshot that holds files. Returns whether there was one.
    pub(crate) fn evict_oldest(&self) -> bool {
        let oldest = lock(&self.manifests).iter().find_map(|(epoch, manifest)| {
            let manifest = manifest.as_ref().ok()?;
            (manifest.is_automatic && manifest.has_files()).then_some(*epoch)
        });
        if let Some(epoch) = oldest {
            tracing::warn!(
                snapshot = epoch.0,
                "the disk is nearly full: deleting an automatic snapshot, which can no longer be restored from this node"
            );
            self.remove(epoch);
        }
        oldest.is_some()
    }

    fn remove(&self, epoch: Epoch) {
        // The manifest may be the only record that the snapshot was attempted.
        self.raise_marker(epoch);
        self.end_pending(epoch);
        lock(&self.manifests).remove(&epoch);
        delete(&self.path(epoch, ".manifest"));
        let exports = self.path(epoch, "");
        if exports.exists() {
            // If this fails and a crash brings the manifest back, an import reports the missing files.
            let _ = sync_directory(&self.directory);
            ownership::exports_in(&exports).for_each(|table| delete(&table));
            // This fails if the directory also holds an operator's files.
            let _ = fs::remove_dir(&exports);
        }
    }
}

/// A temporary directory that is deleted when dropped, or at the next opening.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        delete(&self.0);
    }
}

fn epoch_of(name: &str, suffix: &str) -> Option<Epoch> {
    name.strip_suffix(suffix)?.parse().ok().map(Epoch)
}

pub(crate) fn file_names(directory: &Path) -> Result<Vec<String>, EngineError> {
    let name =
        |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    fs::read_dir(directory)
        .and_then(|entries| entries.map(name).collect())
        .map_err(|error| error::io("list", directory, &error))
}

/// Deletes a file or directory if it exists, and logs a failure.
pub(crate) fn delete(path: &Path) {
    if let Err(error) = ownership::remove(path) {
        tracing::warn!(path = %path.display(), %error, "failed to delete snapshot files; they still use disk space");
    }
}
