//! Lists and copies the files in a node's data directory.

use anyhow::ensure;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns `folder` and every path below it. Directories that vanish during the walk are not descended into,
/// because a running node creates and deletes files.
pub fn paths_below(folder: &Path) -> Vec<PathBuf> {
    let mut paths = vec![folder.to_owned()];
    let mut looked_at = 0;
    while let Some(path) = paths.get(looked_at) {
        looked_at += 1;
        if let Ok(entries) = fs::read_dir(path) {
            paths.extend(entries.flatten().map(|entry| entry.path()));
        }
    }
    paths
}

/// Copies a directory to the new path `to`, preserving permissions and times.
///
/// # Errors
/// If `cp` fails.
pub fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    ensure!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()?
            .success()
    );
    Ok(())
}
