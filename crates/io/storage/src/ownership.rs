//! Tells a node's own files from others in its data directory, so that it deletes and overwrites only its own.
//!
//! Files are recognized by their names, here and in RocksDB. That is safe because a new node refuses a directory in
//! which one of its paths is already in use.

use crate::EngineConfig;
use crate::blob::{blobs_directory, sync_directory};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// The state files in `blobs`.
pub const BLOBS: &[&str] = &[
    "archive",
    "backup-parts",
    "copied",
    "counter-shard",
    "events",
    "feed-losses",
    "feed-sync",
    "fence",
    "generation",
    "history",
    "history-recent",
    "host-id",
    "key-horizon",
    "lag",
    "leaving",
    "lineage",
    "losses",
    "markers",
    "metadata-log",
    "metadata-state",
    "movement",
    "node-key",
    "outcomes",
    "peer-progress",
    "promises",
    "proofs",
    "repair-checkpoints",
    "repaired",
    "restore",
    "run-clocks",
    "statements",
    "sweeps",
    "volume",
];

/// A directory that the engine fills.
struct Subdirectory {
    path: PathBuf,
    /// Returns whether the engine has created an entry of the directory.
    is_own: fn(&Path) -> bool,
}

impl EngineConfig {
    /// Returns the entries of the data directory that belong to the node, whether or not they exist.
    pub fn own_paths(&self) -> Vec<PathBuf> {
        let mut paths = vec![blobs_directory(&self.directory)];
        paths.extend(self.subdirectories().map(|directory| directory.path));
        paths.extend(self.files());
        paths
    }

    /// Deletes the rows, snapshots, hints and state files, which makes this a new node. The state files are removed
    /// last and atomically, so after a crash they still show that the erase must be repeated.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn erase(&self) -> io::Result<()> {
        // A snapshot's directory stays if it has other files, but its rows must not.
        for entry in fs::read_dir(self.snapshots_directory())
            .into_iter()
            .flatten()
        {
            let path = entry?.path();
            if has_name(&path, &["#.manifest"]) {
                exports_in(&path.with_extension("")).try_for_each(|table| remove(&table))?;
            }
        }
        for directory in self.subdirectories() {
            if directory.path.exists() {
                directory.erase()?;
            }
        }
        self.files().iter().try_for_each(|path| remove(path))?;
        let (blobs, erased) = (blobs_directory(&self.directory), self.erased_directory());
        if erased.exists() {
            // The rename below can replace only an empty directory.
            remove_entries(&erased, is_blob_file)?;
            move_entries(&erased, &blobs)?;
        }
        sync_directory(&self.directory)?;
        fs::rename(&blobs, &erased)?;
        sync_directory(&self.directory)?;
        remove_entries(&erased, is_blob_file)?;
        if self
            .subdirectories()
            .iter()
            .any(|directory| directory.path.exists())
        {
            return Ok(());
        }
        remove_if_empty(&erased)
    }

    /// Returns the directory that an erase leaves if it keeps other files. It shows that the data directory is a
    /// node's, even before the node has a new host ID.
    pub fn erased_directory(&self) -> PathBuf {
        self.directory.join("blobs.erased")
    }

    fn subdirectories(&self) -> [Subdirectory; 6] {
        let directory = |path, is_own: fn(&Path) -> bool| Subdirectory { path, is_own };
        [
            directory(self.journal_directory(), is_journal_file),
            directory(self.rocksdb_directory(), is_rocksdb_file),
            directory(self.log_config().directory, is_commit_log_file),
            directory(self.hints_directory(), is_named_by_id),
            directory(self.quarantine_directory(), is_rocksdb_file),
            directory(self.snapshots_directory(), is_snapshot_entry),
        ]
    }

    fn files(&self) -> [PathBuf; 5] {
        [
            self.reserve_file(),
            self.truncations_file(),
            self.truncations_file().with_added_extension("tmp"),
            self.lost_writes_file(),
            self.lost_writes_file().with_added_extension("tmp"),
        ]
    }
}

impl Subdirectory {
    fn erase(&self) -> io::Result<()> {
        remove_entries(&self.path, self.is_own)?;
        // The directory stays if it has other files, or if it is a mount point or a symbolic link.
        fs::remove_dir(&self.path).or_else(|_| sync_directory(&self.path))
    }
}

/// Returns whether a file belongs to the change journals.
pub fn is_journal_file(path: &Path) -> bool {
    has_name(path, &["#.keys", "manifest", "manifest.tmp"])
}

fn remove_entries(directory: &Path, is_own: fn(&Path) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if is_own(&path) {
            remove(&path)?;
        }
    }
    Ok(())
}

/// Moves all entries of a directory into another. One whose name is taken gets the extension `old`.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let mut target = to.join(entry.file_name());
        while target.symlink_metadata().is_ok() {
            target.add_extension("old");
        }
        fs::rename(entry.path(), target)?;
    }
    Ok(())
}

fn remove_if_empty(directory: &Path) -> io::Result<()> {
    match fs::remove_dir(directory) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
        other => other,
    }
}

/// Removes one of the engine's files or directories if it exists. The directory of a snapshot, of an exported table
/// or of a node's hints stays if it has other files.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let remove_own = |is_own| remove_entries(path, is_own).and_then(|()| remove_if_empty(path));
    let result = if !path.is_dir() || path.is_symlink() {
        fs::remove_file(path)
    } else if is_named_by_id(path) {
        remove_own(|file| is_rocksdb_file(file) || is_hint_file(file))
    } else if has_name(path, &["#"]) {
        remove_own(is_named_by_id)
    } else {
        fs::remove_dir_all(path)
    };
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Returns whether the engine has created an entry of `snapshots/`.
pub fn is_snapshot_entry(path: &Path) -> bool {
    if has_name(path, &["#"]) {
        // A number is also a likely name for an operator's directory, such as a date.
        return !path.is_symlink()
            && fs::read_dir(path).is_ok_and(|mut tables| {
                tables.all(|table| table.is_ok_and(|table| is_named_by_id(&table.path())))
            });
    }
    has_name(
        path,
        &[
            "#.handled",
            "#.manifest",
            "#.manifest.tmp",
            "#.pending",
            "scratch-#.tmp",
        ],
    )
}

/// Returns the exported tables in the directory of a snapshot.
pub(crate) fn exports_in(snapshot: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(snapshot).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| is_named_by_id(path))
}

/// Returns whether a file has a name that RocksDB uses, or that the engine uses in its directory.
pub fn is_rocksdb_file(path: &Path) -> bool {
    // RocksDB pads its file numbers to six digits, so `2024.log` is not its own.
    let digits = file_name(path)
        .bytes()
        .take_while(u8::is_ascii_digit)
        .count();
    !(1..6).contains(&digits)
        && has_name(
            path,
            &[
                "#.blob",
                "#.dbtmp",
                "#.log",
                "#.sst",
                "#.sst.trash",
                "#.tokens",
                "CURRENT",
                "IDENTITY",
                "LOCK",
                "LOG",
                "LOG.old",
                "LOG.old.#",
                "MANIFEST-#",
                "OPTIONS-#",
                "OPTIONS-#.dbtmp",
                "replay-floors",
                "replay-floors.tmp",
            ],
        )
}

/// Returns whether a file has a name that the commit log uses.
pub fn is_commit_log_file(path: &Path) -> bool {
    has_name(path, &["lock", "segment-#.log", "spare-#.log"])
}

/// Returns whether a file has the name of a state file, or of one that is being replaced.
pub fn is_blob_file(path: &Path) -> bool {
    let name = file_name(path);
    BLOBS.contains(&name.strip_suffix(".tmp").unwrap_or(name))
}

/// Returns whether a file has a name that the hints for a node use.
pub fn is_hint_file(path: &Path) -> bool {
    has_name(
        path,
        &["#.hints", "#.hints.tmp", "delivered", "delivered.tmp"],
    )
}

/// Returns whether a directory is named after a table or a node.
pub fn is_named_by_id(path: &Path) -> bool {
    Uuid::try_parse(file_name(path)).is_ok()
}

/// Returns whether a file's name matches one of the patterns, in which `#` stands for a number.
pub fn has_name(path: &Path, patterns: &[&str]) -> bool {
    let name = file_name(path);
    patterns
        .iter()
        .any(|pattern| match pattern.split_once('#') {
            Some((prefix, suffix)) => name
                .strip_prefix(prefix)
                .and_then(|rest| rest.strip_suffix(suffix))
                .is_some_and(|number| number.parse::<u64>().is_ok()),
            None => name == *pattern,
        })
}

fn file_name(path: &Path) -> &str {
    path.file_name()
        .unwrap_or_default()
        .to_str()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erase_keeps_other_files_and_a_linked_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("other-disk")).unwrap();
        std::os::unix::fs::symlink("other-disk", path("commitlog")).unwrap();
        let hint = format!("hints/{}/1.hints", Uuid::nil());
        let export = format!("snapshots/5/{}/000007.sst", Uuid::nil());
        let own = [
            "blobs/host-id",
            "other-disk/segment-00000000000000000001.log",
            "quarantine/000007.sst",
            "snapshots/5.manifest",
            "spare",
            &hint,
            &export,
        ];
        let others = [
            &format!("{hint}.copy"),
            &format!("{export}.copy"),
            "erased/notes",
            "hints/notes",
            "quarantine/000007.sst.txt",
            "rocksdb/2024.log",
            "rocksdb/LOG.saved",
            "snapshots/2025/photo",
            "snapshots/5/notes",
            "snapshots/draft.tmp",
        ];
        for name in own.iter().chain(&others) {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            fs::write(path(name), "text").unwrap();
        }
        EngineConfig::new(directory.path()).erase().unwrap();
        assert_eq!(own.map(|name| path(name).exists()), [false; 7]);
        assert_eq!(others.map(|name| path(name).exists()), [true; 10]);
        assert_eq!(fs::read_dir(path("blobs.erased")).unwrap().count(), 0);
        assert!(path("commitlog").is_symlink());
    }

    #[test]
    fn other_files_among_the_state_files_survive_two_erases() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for text in ["first", "second"] {
            fs::create_dir(path("blobs")).unwrap();
            fs::write(path("blobs/host-id"), text).unwrap();
            fs::write(path("blobs/notes"), text).unwrap();
            EngineConfig::new(directory.path()).erase().unwrap();
        }
        let read = |name| fs::read_to_string(path("blobs.erased").join(name)).unwrap();
        assert_eq!(["notes.old", "notes"].map(read), ["first", "second"]);
        assert_eq!(fs::read_dir(path("blobs.erased")).unwrap().count(), 2);
    }
}
