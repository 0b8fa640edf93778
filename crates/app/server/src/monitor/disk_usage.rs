//! Measures the space that the node's files occupy, on a thread of its own so that a slow disk delays no report.

use quorate_diagnostics::DiskUsage;
use quorate_types::sync::lock;
use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The age at which a measurement is repeated.
const AGE_MAX: Duration = Duration::from_mins(1);
/// It is repeated earlier if the free space has changed by one in this many parts of the disk.
const CHANGE_PARTS: u64 = 100;
/// The number of directory entries after which a measurement is abandoned.
const ENTRIES_MAX: usize = 500_000;
const DEPTH_MAX: usize = 8;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The latest measurement of a data directory.
#[derive(Debug, Default)]
pub(super) struct UsageMeter(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    usage: Option<DiskUsage>,
    /// The start of the latest measurement, and the free space at that time.
    started: Option<(Instant, u64)>,
    is_running: bool,
}

impl UsageMeter {
    /// Returns the latest measurement, and starts another if that is outdated.
    pub(super) fn latest(
        &self,
        directory: &Path,
        free_bytes: u64,
        size_bytes: u64,
    ) -> Option<DiskUsage> {
        let mut state = lock(&self.0);
        let is_outdated = state.started.is_none_or(|(at, free_before)| {
            at.elapsed() >= AGE_MAX || free_before.abs_diff(free_bytes) > size_bytes / CHANGE_PARTS
        });
        if is_outdated && !state.is_running {
            state.started = Some((Instant::now(), free_bytes));
            let shared = Arc::clone(&self.0);
            let directory = directory.to_owned();
            let spawned = thread::Builder::new()
                .name("disk usage".to_owned())
                .spawn(move || {
                    let usage = measure(&directory);
                    let mut state = lock(&shared);
                    state.usage = usage;
                    state.is_running = false;
                });
            state.is_running = spawned.is_ok();
        }
        state.usage
    }
}

/// Adds up the node's own entries. The directory may also hold the operator's files, which are not read.
fn measure(directory: &Path) -> Option<DiskUsage> {
    let mut walk = Walk {
        device: fs::metadata(directory).ok()?.dev(),
        linked: BTreeSet::new(),
        entries: 0,
    };
    let mut bytes = |name: &str| {
        let path = directory.join(name);
        // An operator may have replaced a subdirectory with a symbolic link.
        fs::metadata(&path).map_or(0, |metadata| walk.bytes(&path, &metadata, 0))
    };
    // Snapshots are hard links to table files. They come last, so that they count only what they alone keep.
    let usage = DiskUsage {
        tables_bytes: bytes("rocksdb"),
        commit_log_bytes: bytes("commitlog"),
        hints_bytes: bytes("hints"),
        quarantine_bytes: bytes("quarantine"),
        state_bytes: bytes("journal") + bytes("blobs") + bytes("spare"),
        snapshots_bytes: bytes("snapshots"),
    };
    (walk.entries <= ENTRIES_MAX).then_some(usage)
}

struct Walk {
    device: u64,
    /// The inodes with several names that have been counted.
    linked: BTreeSet<u64>,
    entries: usize,
}

impl Walk {
    /// Returns the space of a file or directory. One that has vanished, or is on another file system, has none.
    fn bytes(&mut self, path: &Path, metadata: &Metadata, depth: usize) -> u64 {
        if metadata.dev() != self.device {
            return 0;
        }
        let mut bytes = metadata.blocks() * BLOCK_BYTES;
        if !metadata.is_dir() {
            let is_counted = metadata.nlink() > 1 && !self.linked.insert(metadata.ino());
            return if is_counted { 0 } else { bytes };
        }
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            self.entries += 1;
            if self.entries > ENTRIES_MAX || depth == DEPTH_MAX {
                break;
            }
            if let Ok(metadata) = entry.metadata() {
                bytes += self.bytes(&entry.path(), &metadata, depth + 1);
            }
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_files_count_once_and_foreign_ones_not_at_all() {
        let top = tempfile::tempdir().unwrap();
        let path = |name: &str| top.path().join(name);
        for directory in ["rocksdb", "snapshots/first", "snapshots/second"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        let empty = measure(top.path()).unwrap();
        let write = |name: &str| {
            // Random bytes take their space on a file system that compresses, too.
            let contents: Vec<u8> = (0..1 << 18).map(|_| rand::random()).collect();
            fs::write(path(name), contents).unwrap();
            fs::File::open(path(name)).unwrap().sync_all().unwrap();
        };
        for name in ["rocksdb/1.sst", "snapshots/first/2.sst", "foreign"] {
            write(name);
        }
        fs::hard_link(path("rocksdb/1.sst"), path("snapshots/first/1.sst")).unwrap();
        fs::hard_link(
            path("snapshots/first/2.sst"),
            path("snapshots/second/2.sst"),
        )
        .unwrap();
        std::os::unix::fs::symlink(top.path(), path("rocksdb/loop")).unwrap();

        let usage = measure(top.path()).unwrap();
        let files = |bytes: u64| bytes >> 18;
        assert_eq!(files(usage.tables_bytes - empty.tables_bytes), 1);
        assert_eq!(files(usage.snapshots_bytes - empty.snapshots_bytes), 1);
        assert_eq!(files(usage.total_bytes() - empty.total_bytes()), 2);
        assert_eq!(measure(&path("absent")), None);
    }
}
