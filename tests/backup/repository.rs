//! A temporary directory with a backup repository and its key.

use anyhow::Context;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// The key of every test repository, including the fixtures.
const KEY: &str = "dGhpcyBrZXkgaXMgcHVibGljIGFuZCBmb3IgdGVzdHM=\n";

pub(crate) struct TestRepository(TempDir);

impl TestRepository {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let repository = Self(tempfile::tempdir()?);
        fs::create_dir(repository.path("objects"))?;
        fs::write(repository.path("key"), KEY)?;
        Ok(repository)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the node setting that declares the repository as `main`.
    pub(crate) fn setting(&self) -> String {
        let top = self.0.path().display();
        format!(
            "repositories={{ main = {{ url = 'file://{top}/objects', key_files = ['{top}/key'] }} }}"
        )
    }

    /// Returns the data objects with their sizes, smallest first.
    pub(crate) fn data(&self) -> Vec<(u64, PathBuf)> {
        let paths = quorate_tests::paths_below(&self.path("objects/data"))
            .into_iter()
            .filter(|path| path.is_file());
        let mut sized: Vec<_> = paths
            .map(|path| (path.metadata().map_or(0, |file| file.len()), path))
            .collect();
        sized.sort();
        sized
    }

    /// Returns the path and file name of the largest data object.
    pub(crate) fn largest(&self) -> anyhow::Result<(PathBuf, String)> {
        let (_, path) = self.data().pop().context("there is no data object")?;
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        Ok((path, name))
    }
}
