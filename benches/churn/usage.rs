//! Measures the resources that a node uses, and limits their growth.

use anyhow::ensure;
use quorate_benches::nodes::Cluster;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// The first round is cheaper than the others, because the metadata log and the snapshots have not reached their limits.
const CPU_RATIO_MAX: f64 = 1.5;
/// The error of two readings of CPU time, which matters in short runs.
const CPU_RESOLUTION: Duration = Duration::from_millis(40);
const MEMORY_GROWTH_MAX: u64 = 16 << 20;
const FILES_GROWTH_MAX: u64 = 32;
/// RocksDB's two log files and its MANIFEST, and two segments of the commit log.
const DISK_GROWTH_MAX: u64 = 18 << 20;
/// The files of the 1,000 automatic snapshots that a cluster keeps.
const SNAPSHOT_FILES_MAX: u64 = 8 * 1_000;

/// The CPU time of one round, and the other resources at its end.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) cpu: Duration,
    pub(crate) resident_bytes: u64,
    /// The files of the data directory, except those of snapshots.
    pub(crate) files: u64,
    /// The size of the same files.
    pub(crate) disk_bytes: u64,
    pub(crate) snapshot_files: u64,
}

impl Usage {
    pub(crate) fn of(cluster: &Cluster, cpu_before: Duration) -> anyhow::Result<Self> {
        let mut usage = Self {
            cpu: cluster.cpu()?.saturating_sub(cpu_before),
            resident_bytes: cluster.resident_bytes()?,
            ..Self::default()
        };
        let data = cluster.folder().join("node1/data");
        wait_for_pruning(&data.join("rocksdb"))?;
        usage.add_files(&data, false)?;
        Ok(usage)
    }

    fn add_files(&mut self, path: &Path, is_snapshot: bool) -> io::Result<()> {
        let metadata = fs::metadata(path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                match self.add_files(&entry?.path(), is_snapshot || path.ends_with("snapshots")) {
                    // The node deletes files in the background.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    result => result?,
                }
            }
        } else if is_snapshot {
            self.snapshot_files += 1;
        } else {
            self.files += 1;
            self.disk_bytes += metadata.len();
        }
        Ok(())
    }

    /// Names the resources that have grown too much since the first round.
    pub(crate) fn excesses(
        &self,
        first: &Self,
        new_node_cpu: Duration,
    ) -> impl Iterator<Item = &'static str> {
        [
            (
                "CPU time",
                self.cpu > new_node_cpu.mul_f64(CPU_RATIO_MAX) + CPU_RESOLUTION,
            ),
            (
                "memory",
                self.resident_bytes > first.resident_bytes + MEMORY_GROWTH_MAX,
            ),
            ("files", self.files > first.files + FILES_GROWTH_MAX),
            (
                "disk space",
                self.disk_bytes > first.disk_bytes + DISK_GROWTH_MAX,
            ),
            ("snapshot files", self.snapshot_files > SNAPSHOT_FILES_MAX),
        ]
        .into_iter()
        .filter_map(|(resource, is_exceeded)| is_exceeded.then_some(resource))
    }
}

/// Waits until the node has removed the token lists of its deleted SST files, which it does every ten seconds.
fn wait_for_pruning(directory: &Path) -> anyhow::Result<()> {
    let is_orphan = |path: &Path| {
        path.extension()
            .is_some_and(|extension| extension == "tokens")
            && !path.with_extension("sst").exists()
    };
    let started_at = Instant::now();
    while fs::read_dir(directory)?
        .flatten()
        .any(|entry| is_orphan(&entry.path()))
    {
        ensure!(
            started_at.elapsed() < Duration::from_mins(1),
            "the node keeps the token lists of deleted files"
        );
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
