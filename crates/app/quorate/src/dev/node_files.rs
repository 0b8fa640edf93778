//! Tells the files of a node from the user's files, which are never removed or overwritten.
//!
//! A directory must first prove that it is a node's. Within it, files are recognized by their names, and are removed
//! one by one. Symbolic links are always the user's. Unknown entries at the top of the directory are kept. Further down
//! they prevent the removal, because a new node could mistake them for its own state.

use anyhow::{Context, ensure};
use quorate_server::LOST_AND_FOUND;
use quorate_storage::ownership::{
    has_name, is_blob_file, is_commit_log_file, is_hint_file, is_journal_file, is_named_by_id,
    is_rocksdb_file, is_snapshot_entry,
};
use std::fmt;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// An empty file that marks a node's directory, even if the node has not written anything yet.
const MARKER: &str = ".quorate-dev";
pub(super) const INIT_STARTED: &str = ".quorate-dev-init-started";
pub(super) const INIT_DONE: &str = ".quorate-dev-init-done";
pub(super) const LOG: &str = "log";
const RESERVE: &str = "spare";

/// The ways in which the log of a node with invalid settings begins.
const SETTINGS_ERRORS: &[&str] = &[
    "error: in --set ",
    "error: in environment variable QUORATE_",
    "error: expected --set ",
    "error: the node cannot start until ",
];

/// A kind of directory within a node's data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Node,
    Blobs,
    CommitLog,
    Database,
    Hints,
    HintsOfHost,
    Journal,
    Snapshots,
    Snapshot,
    /// Work in progress, which a node deletes at its next start.
    Scratch,
}

impl Kind {
    fn subdirectory(self, path: &Path) -> Option<Self> {
        Some(match (self, path.file_name()?.to_str()?) {
            (Self::Node, "blobs" | "blobs.erased") => Self::Blobs,
            (Self::Node, "commitlog") => Self::CommitLog,
            (Self::Node, "rocksdb" | "quarantine") => Self::Database,
            (Self::Node, "hints") => Self::Hints,
            (Self::Node, "journal") => Self::Journal,
            (Self::Node, "snapshots") => Self::Snapshots,
            (Self::Hints, _) if is_named_by_id(path) => Self::HintsOfHost,
            (Self::Snapshots, _) if has_name(path, &["#"]) => Self::Snapshot,
            (Self::Snapshots, _) if has_name(path, &["scratch-#.tmp"]) => Self::Scratch,
            (Self::Snapshot, _) if is_named_by_id(path) => Self::Database,
            (Self::Scratch, _) => Self::Scratch,
            _ => return None,
        })
    }

    fn has_file(self, path: &Path) -> bool {
        // A file that is replaced atomically has this extension while it is written.
        let final_path = match path.extension() {
            Some(extension) if extension == "tmp" => &path.with_extension(""),
            _ => path,
        };
        match self {
            Self::Node => {
                has_name(path, &[MARKER, INIT_STARTED, INIT_DONE, LOG, RESERVE])
                    || has_name(final_path, &["truncations", "lost-writes"])
            }
            Self::Blobs => is_blob_file(path),
            Self::CommitLog => is_commit_log_file(path),
            Self::Database => is_rocksdb_file(path),
            Self::HintsOfHost => is_hint_file(path),
            Self::Journal => is_journal_file(path),
            Self::Snapshots => is_snapshot_entry(path),
            Self::Hints | Self::Snapshot => false,
            Self::Scratch => true,
        }
    }
}

/// Returns the first bytes of a regular file.
fn head(path: &Path) -> Option<Vec<u8>> {
    if !fs::symlink_metadata(path).ok()?.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    File::open(path)
        .ok()?
        .take(4_096)
        .read_to_end(&mut bytes)
        .ok()?;
    Some(bytes)
}

/// Returns whether a directory is a node's. Those of release 0.4.0 have no marker. They have a host ID with its
/// checksum, or else the log of a failed start.
pub(super) fn is_node(node: &Path) -> bool {
    node.join(MARKER).is_file()
        || head(&node.join("blobs/host-id")).is_some_and(|id| id.len() == 20)
        || head(&node.join(LOG)).is_some_and(|log| {
            SETTINGS_ERRORS
                .iter()
                .any(|error| log.starts_with(error.as_bytes()))
        })
}

/// A user's file that prevents the removal or the start of a node.
#[derive(Debug)]
pub(super) struct ForeignFile(pub(super) PathBuf);

impl fmt::Display for ForeignFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} was not created by Quorate; move it away",
            self.0.display()
        )
    }
}

fn foreign(path: &Path) -> ForeignFile {
    ForeignFile(path.to_owned())
}

fn entries(directory: &Path) -> anyhow::Result<Vec<fs::DirEntry>> {
    fs::read_dir(directory)
        .and_then(Iterator::collect)
        .with_context(|| format!("cannot read {}", directory.display()))
}

/// Fails if a node in this directory could overwrite one of the user's files.
pub(super) fn check_usable(node: &Path) -> anyhow::Result<()> {
    if fs::symlink_metadata(node).is_err() {
        return Ok(());
    }
    ensure!(node.is_dir(), foreign(node));
    let mut entries = entries(node)?;
    entries.retain(|entry| entry.file_name() != LOST_AND_FOUND);
    ensure!(entries.is_empty() || is_node(node), foreign(node));
    for entry in entries {
        let path = entry.path();
        if Kind::Node.has_file(&path) {
            // Most local nodes have no reserve file, so the user may have taken its name.
            let is_other_file = path.ends_with(RESERVE)
                && head(&path).is_none_or(|bytes| bytes.iter().any(|byte| *byte != 0));
            ensure!(
                entry.file_type()?.is_file() && !is_other_file,
                foreign(&path)
            );
        }
    }
    Ok(())
}

/// Creates and marks a node's directory, unless that has been done.
pub(super) fn create(node: &Path) -> anyhow::Result<()> {
    check_usable(node)?;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(node)
        .and_then(|()| {
            File::options()
                .create(true)
                .append(true)
                .open(node.join(MARKER))
        })
        .with_context(|| format!("cannot create {}", node.display()))?;
    Ok(())
}

/// The files and directories that one node has created.
pub(super) struct NodeFiles {
    node: PathBuf,
    files: Vec<PathBuf>,
    /// Each directory precedes its parent.
    directories: Vec<PathBuf>,
    has_other_files: bool,
}

impl NodeFiles {
    pub(super) fn list(node: PathBuf) -> anyhow::Result<Self> {
        ensure!(!node.is_symlink(), foreign(&node));
        check_usable(&node)?;
        let mut list = Self {
            node,
            files: Vec::new(),
            directories: Vec::new(),
            has_other_files: false,
        };
        list.add(&list.node.clone(), Kind::Node)?;
        Ok(list)
    }

    fn add(&mut self, directory: &Path, kind: Kind) -> anyhow::Result<()> {
        for entry in entries(directory)? {
            let path = entry.path();
            let file_type = entry.file_type()?;
            if file_type.is_file() && kind.has_file(&path) {
                self.files.push(path);
            } else if let Some(inner) = kind.subdirectory(&path) {
                ensure!(file_type.is_dir(), foreign(&path));
                self.add(&path, inner)?;
                // The root of a file system cannot be removed.
                if !path.join(LOST_AND_FOUND).is_dir() {
                    self.directories.push(path);
                }
            } else {
                let is_of_file_system = file_type.is_dir()
                    && path.ends_with(LOST_AND_FOUND)
                    && directory.parent() == Some(&self.node);
                ensure!(kind == Kind::Node || is_of_file_system, foreign(&path));
                self.has_other_files = true;
            }
        }
        Ok(())
    }

    pub(super) fn remove(self) -> anyhow::Result<()> {
        let cannot_remove = |path: &Path| format!("cannot remove {}", path.display());
        // The marker stays to the end, so that an interrupted removal can be repeated.
        create(&self.node)?;
        let marker = self.node.join(MARKER);
        for file in self.files.iter().filter(|file| **file != marker) {
            fs::remove_file(file).with_context(|| cannot_remove(file))?;
        }
        for directory in &self.directories {
            fs::remove_dir(directory).with_context(|| cannot_remove(directory))?;
        }
        if !self.has_other_files {
            fs::remove_file(&marker)
                .and_then(|()| fs::remove_dir(&self.node))
                .with_context(|| cannot_remove(&self.node))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    /// Some state files are written only in rare situations, so no test with a real node would notice a missing name.
    #[test]
    fn every_state_file_in_the_sources_is_listed() {
        let source = include_str!("../../../node/src/context/state_files.rs");
        let (_, catalogue) = source.split_once("\ncatalogue! {").unwrap();
        let (catalogue, _) = catalogue.split_once("\n}").unwrap();
        let files = catalogue.split(" = ").skip(1);
        let mut names: Vec<&str> = files.filter_map(|file| file.split('"').nth(1)).collect();
        // The server reads these before a node exists.
        names.extend(["host-id", "node-key"]);
        names.sort_unstable();
        assert_eq!(names, quorate_storage::ownership::BLOBS);
    }
}
