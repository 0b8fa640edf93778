//! Derives the engine's thread counts and sizes from the memory, cores and disk of the machine.

use crate::{EngineConfig, Space};
use std::path::Path;
use std::thread;

/// The memory that justifies one more thread. A thread can hold several copies of the largest row.
const THREAD_MEMORY_BYTES: usize = 128 << 20;

/// The resources that a node may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Machine {
    /// The number of processor cores.
    pub cores: usize,
    /// The memory limit of the process.
    pub memory_bytes: usize,
    /// The size of the disk, if it reports one.
    pub disk_bytes: Option<u64>,
}

impl Machine {
    /// Returns this machine, with the disk that contains or will contain `directory`.
    pub fn detect(directory: &Path, memory_bytes: usize) -> Self {
        let existing = directory.ancestors().find(|path| path.exists());
        let space = Space::of(existing.unwrap_or(Path::new(".")));
        Self {
            cores: thread::available_parallelism().map_or(2, usize::from),
            memory_bytes,
            disk_bytes: space.ok().map(|space| space.size_bytes),
        }
    }
}

impl EngineConfig {
    /// Sets the thread counts and the log size for a machine. Call it after setting `memory` and the segment size.
    pub fn fit(&mut self, machine: Machine) {
        let cores = machine.cores;
        let affordable = machine.memory_bytes / THREAD_MEMORY_BYTES;
        // These threads mostly wait, so their number is the depth of the disk's queue.
        self.read_threads = (4 * cores).clamp(64, 256).min(affordable).max(2);
        self.scan_threads = cores.min(affordable).max(4);
        self.bulk_read_threads = (cores / 4).min(affordable).max(1);
        self.background_threads = cores.min(8).max(cores / 2).min(affordable).max(2);
        self.subcompactions_max = (self.background_threads / 4).clamp(1, 8);
        // A smaller log would force flushes before the memtables are full. The disk's share ensures that the space
        // below the low-disk watermark can take all unflushed data.
        self.log.bytes_max = (self.memory.write_buffer_bytes as u64)
            .min(machine.disk_bytes.map_or(u64::MAX, |bytes| bytes / 80))
            .max(256 << 20)
            .max(self.log.segment_bytes.into());
    }

    /// Returns the size limit of one memtable. Two must fit into the budget. Inserts slow down as a memtable grows, so
    /// a large budget mainly serves more tables.
    pub(crate) fn memtable_limit(&self) -> usize {
        let budget = self.memory.write_buffer_bytes;
        let derived = (budget / 16).clamp(76 << 20, 256 << 20);
        self.memtable_bytes_max.unwrap_or(derived).min(budget / 2)
    }

    /// Returns the size of the files that compactions write.
    pub(crate) fn file_bytes(&self, disk_bytes: Option<u64>) -> u64 {
        // A large disk must not hold more files than can stay open. On a small one, a few files must fit into the space
        // that it keeps free, or none could be rewritten.
        let derived = disk_bytes.map_or(32 << 20, |bytes| {
            (bytes / 32_768)
                .clamp(32 << 20, 256 << 20)
                .min(bytes / 32)
                .max(1 << 20)
        });
        self.sstable_bytes.unwrap_or(derived)
    }

    /// Returns the size limit of the level that level 0 is merged into. It holds about four compressed memtables.
    pub(crate) fn base_level_bytes(&self) -> u64 {
        (2 * self.memtable_limit() as u64).max(256 << 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitted(cores: usize, memory_mib: usize, disk_gib: u64) -> EngineConfig {
        let mut config = EngineConfig::new("");
        config.memory.write_buffer_bytes = (memory_mib << 20) / 32 * 3;
        config.fit(Machine {
            cores,
            memory_bytes: memory_mib << 20,
            disk_bytes: Some(disk_gib << 30),
        });
        config
    }

    #[test]
    fn threads_follow_the_cores_as_far_as_memory_allows() {
        let threads = |cores, memory_mib| {
            let config = fitted(cores, memory_mib, 100);
            [
                config.read_threads,
                config.scan_threads,
                config.bulk_read_threads,
                config.background_threads,
                config.subcompactions_max,
            ]
        };
        assert_eq!(threads(1, 256), [2, 4, 1, 2, 1]);
        assert_eq!(threads(64, 512), [4, 4, 4, 4, 1]);
        assert_eq!(threads(8, 16_384), [64, 8, 2, 8, 2]);
        assert_eq!(threads(64, 65_536), [256, 64, 16, 32, 8]);
    }

    #[test]
    fn log_memtables_and_files_follow_memory_and_disk() {
        let sizes_mib = |memory_mib, disk_gib: u64| {
            let config = fitted(8, memory_mib, disk_gib);
            [
                config.log.bytes_max,
                config.memtable_limit() as u64,
                config.file_bytes(Some(disk_gib << 30)),
            ]
            .map(|bytes| bytes >> 20)
        };
        assert_eq!(sizes_mib(512, 10), [256, 24, 32]);
        assert_eq!(sizes_mib(16_384, 500), [1_536, 96, 32]);
        assert_eq!(sizes_mib(65_536, 4_096), [6_144, 256, 128]);
        assert_eq!(sizes_mib(65_536, 40), [512, 256, 32]);
        assert_eq!(EngineConfig::new("").file_bytes(Some(128 << 20)), 4 << 20);
    }
}
