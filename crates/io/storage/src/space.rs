//! Disk space admission: rejects writes before RocksDB runs out of space, and admits them again when space is freed.
//!
//! The diagram shows the accepted writes by free space, relative to a threshold (the mark).
//!
//! ```text
//!   free:  0 ──────── ¼ ─────────── ¾ ───────── mark ──── 1⅕ ────▶
//!           nothing    deletions     repairs     unchanged  everything
//! ```
//!
//! Each level also accepts the writes to its left. Just above the mark ("unchanged"), new rows are accepted only if
//! they already were, so that admission does not flap.
//!
//! The remaining space is for flushes and compactions, and a compaction starts only if its files fit. One that
//! does not fit runs in steps (`stepwise`), and a table that still falls behind rejects its own writes. A reserve file is
//! deleted if another process fills the disk, so that tables can still be dropped and the node can start.
//! Automatic snapshots are deleted, oldest first, before any write is rejected.

use crate::EngineConfig;
use crate::snapshot_catalog::Catalog;
use nix::sys::statvfs::statvfs;
use quorate_engine::{DiskAdmission, EngineError};
use std::path::Path;
use std::{fs, io};

/// The maximum space that flushing the memtables is assumed to need, unless the commit log may hold more.
pub(crate) const FLUSHED_BYTES_MAX: u64 = 256 << 20;
const MARK_BYTES_MAX: u64 = 20 << 30;
/// The space that RocksDB may need to create or drop a table.
const TABLE_CHANGE_BYTES: u64 = 1 << 20;

/// The space of a disk as `df` shows it, excluding reserved blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// The bytes that are available to this process.
    pub free_bytes: u64,
    /// The available bytes plus the used bytes.
    pub size_bytes: u64,
}

impl Space {
    /// Returns the space of the disk that contains `directory`.
    ///
    /// # Errors
    /// Returns the I/O error, or `Unsupported` if the file system reports no size.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let known = statvfs(directory)?;
        if known.blocks() == 0 {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let taken = known.blocks().saturating_sub(known.blocks_free());
        let bytes = |blocks: u64| blocks.saturating_mul(known.fragment_size());
        Ok(Self {
            free_bytes: bytes(known.blocks_available()),
            size_bytes: bytes(taken.saturating_add(known.blocks_available())),
        })
    }

    /// Returns the free space below which new rows are rejected. The default is 5% of the disk, and more on a small
    /// one.
    pub(crate) fn mark(self, config: &EngineConfig) -> u64 {
        let least = FLUSHED_BYTES_MAX.min(self.size_bytes / 4);
        let usual = (self.size_bytes / 20).clamp(least, MARK_BYTES_MAX);
        config.disk_free_bytes_min.unwrap_or(usual)
    }

    /// Returns the space that a full node must free before it accepts all writes again.
    pub(crate) fn shortfall(self, config: &EngineConfig) -> u64 {
        resume_threshold(self.mark(config)).saturating_sub(self.free_bytes)
    }

    /// Returns the space that compactions may use. The rest is for flushes.
    pub(crate) fn for_compactions(self, config: &EngineConfig) -> u64 {
        self.free_bytes.saturating_sub(
            (self.mark(config) / 4).min(FLUSHED_BYTES_MAX.max(config.log.bytes_max)),
        )
    }
}

/// Returns the free space at which all writes are accepted again.
pub(crate) const fn resume_threshold(mark: u64) -> u64 {
    mark.saturating_add(mark / 5)
}

pub(crate) fn next_admission(before: DiskAdmission, free: u64, mark: u64) -> DiskAdmission {
    if free >= resume_threshold(mark) || free >= mark && before == DiskAdmission::Everything {
        DiskAdmission::Everything
    } else if free >= mark / 4 * 3 {
        DiskAdmission::Repairs
    } else if free >= mark / 4 {
        DiskAdmission::Deletions
    } else {
        DiskAdmission::Nothing
    }
}

/// Deletes automatic snapshots and then the reserve file if space is low, because opening the engine needs some. The
/// monitor recreates the reserve file later.
pub(crate) fn free_space_for_start(config: &EngineConfig) {
    let is_low =
        || Space::of(&config.directory).is_ok_and(|space| space.free_bytes < space.mark(config));
    if is_low()
        && let Ok(snapshots) = Catalog::load(config.snapshots_directory())
    {
        while is_low() && snapshots.evict_oldest() {}
    }
    if is_low() {
        delete_reserve(config);
    }
}

/// Checks that there is space for a schema change. RocksDB cannot recover from a partly created column family.
pub(crate) fn check_space_for_schema_change(config: &EngineConfig) -> Result<(), EngineError> {
    if Space::of(&config.directory).is_ok_and(|space| space.free_bytes < TABLE_CHANGE_BYTES) {
        return Err(EngineError::DiskFull(
            "schema changes cannot be applied on this node".to_owned(),
        ));
    }
    Ok(())
}

pub(crate) fn delete_reserve(config: &EngineConfig) {
    if fs::remove_file(config.reserve_file()).is_ok() {
        tracing::warn!(
            "the disk is full: deleted the reserve file so that tables can still be dropped or truncated"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stop_at_the_threshold_and_resume_20_percent_above_it() {
        let mut admission = DiskAdmission::Everything;
        for (free, expected) in [
            (100, DiskAdmission::Everything),
            (99, DiskAdmission::Repairs),
            (74, DiskAdmission::Deletions),
            (24, DiskAdmission::Nothing),
            (119, DiskAdmission::Repairs),
            (120, DiskAdmission::Everything),
            (101, DiskAdmission::Everything),
        ] {
            admission = next_admission(admission, free, 100);
            assert_eq!(admission, expected, "{free}");
        }
    }

    #[test]
    fn default_threshold_is_5_percent_within_limits() {
        let mark = |size_bytes| {
            Space {
                free_bytes: 0,
                size_bytes,
            }
            .mark(&EngineConfig::new(""))
        };
        assert_eq!(
            [400 << 20, 2 << 30, 100 << 30, 4 << 40].map(mark),
            [100 << 20, 256 << 20, 5 << 30, 20 << 30]
        );
    }
}
