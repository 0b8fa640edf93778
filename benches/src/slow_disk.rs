//! Simulates a slow disk with a preloaded library that delays each sync.

use anyhow::{Context, ensure};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const SOURCE: &str = include_str!("slow_disk.c");

/// The compiled library, and the file that holds its delay.
#[derive(Debug)]
pub struct SlowDisk(TempDir);

impl SlowDisk {
    /// Compiles the library. There is no delay until `slow_by` is called.
    pub fn new() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let source = folder.path().join("slow_disk.c");
        std::fs::write(&source, SOURCE)?;
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", "-O2", "-o"])
            .arg(folder.path().join("slow_disk.so"))
            .arg(source)
            .arg("-ldl")
            .status()
            .context("a C compiler is needed")?;
        ensure!(compiled.success(), "the slow disk cannot be compiled");
        Ok(Self(folder))
    }

    /// Returns the command prefix that starts a server with the library.
    pub fn launcher(&self) -> Vec<String> {
        let folder = self.0.path().display();
        vec![
            "env".to_owned(),
            format!("LD_PRELOAD={folder}/slow_disk.so"),
            format!("SLOW_DISK={folder}/milliseconds"),
        ]
    }

    /// Sets the delay that is added to each sync.
    pub fn slow_by(&self, time: Duration) -> anyhow::Result<()> {
        let path = self.0.path().join("milliseconds");
        Ok(std::fs::write(path, time.as_millis().to_string())?)
    }
}
