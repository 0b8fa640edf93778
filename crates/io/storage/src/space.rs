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

use crate::dropping::delete_next;
use crate::snapshot_catalog::Catalog;
use crate::state::State;
use crate::stats::{compaction_backlog, note_stall};
use crate::stepwise::space_needed;
use crate::write_stall::update_shares;
use crate::{EngineConfig, corruption};
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use quorate_engine::{DiskAdmission, EngineError};
use std::fs::File;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io, thread};

/// The interval between checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum space that flushing the memtables is assumed to need, unless the commit log may hold more.
const FLUSHED_BYTES_MAX: u64 = 256 << 20;
const MARK_BYTES_MAX: u64 = 20 << 30;
/// The space that RocksDB may need to create or drop a table.
const TABLE_CHANGE_BYTES: u64 = 1 << 20;
/// The number of level 0 files at which RocksDB is close to stalling writes, which would also block DROP.
const LEVEL0_FILES_NEAR_STALL: u64 = 12;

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

/// Returns the maximum space that one compaction is assumed to need: 2 GiB with the usual sizes.
fn compacted_bytes_max(state: &State) -> u64 {
    (64 * state.shared.file_bytes()).max(state.config.base_level_bytes().saturating_mul(8))
}

/// Returns the free space at which all writes are accepted again.
const fn resume_threshold(mark: u64) -> u64 {
    mark.saturating_add(mark / 5)
}

fn next_admission(before: DiskAdmission, free: u64, mark: u64) -> DiskAdmission {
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

fn delete_reserve(config: &EngineConfig) {
    if fs::remove_file(config.reserve_file()).is_ok() {
        tracing::warn!(
            "the disk is full: deleted the reserve file so that tables can still be dropped or truncated"
        );
    }
}

fn create_reserve(config: &EngineConfig, bytes: u64) -> io::Result<()> {
    let file = File::create(config.reserve_file())?;
    Ok(fallocate(
        file,
        FallocateFlags::empty(),
        0,
        bytes.cast_signed(),
    )?)
}

/// Checks the free space now, and starts a thread that repeats the check until it receives `stop`.
pub(crate) fn spawn_watcher(
    state: Arc<State>,
    stop: mpsc::Receiver<()>,
) -> io::Result<JoinHandle<()>> {
    let mut has_reserve = false;
    check_space(&state, &mut has_reserve);
    thread::Builder::new()
        .name("space".to_owned())
        .spawn(move || {
            let mut has_limited_tables = false;
            while stop.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let is_starved = check_space(&state, &mut has_reserve);
                if note_stall(&state, CHECK_INTERVAL) || is_starved || has_limited_tables {
                    has_limited_tables = update_shares(&state);
                }
                corruption::isolate(&state);
            }
        })
}

/// Sets the admission level. Returns whether a table is starved of space for its compactions.
fn check_space(state: &State, has_reserve: &mut bool) -> bool {
    let config = &state.config;
    let before = state.health.disk_admission();
    let (free, mark, is_starved, admission) = loop {
        // If the disk is failing, the next write reports it.
        let Ok(space) = Space::of(&config.directory) else {
            return false;
        };
        let (free, mark) = (space.free_bytes, space.mark(config));
        let for_compactions = space.for_compactions(config);
        state.shared.allow_compactions(for_compactions);
        if for_compactions < compacted_bytes_max(state) || before < DiskAdmission::Everything {
            state.stepwise.signal.request();
        }
        let is_starved = mark_starved_tables(state, for_compactions);
        let admission = next_admission(before, free, mark);
        if admission == DiskAdmission::Everything && !is_starved
            || !(delete_next(state) || state.snapshots.evict_oldest())
        {
            break (free, mark, is_starved, admission);
        }
    };
    state.health.set_admission(admission);
    if admission == DiskAdmission::Everything && before != admission {
        tracing::info!(
            free_bytes = free,
            "disk space is available again; accepting writes"
        );
    } else if admission < before {
        let still_accepted = match admission {
            DiskAdmission::Nothing => "no writes",
            DiskAdmission::Deletions => "deletions",
            DiskAdmission::Repairs => "deletions and repairs",
            DiskAdmission::Everything => "all writes",
        };
        tracing::error!(
            free_bytes = free,
            required_bytes = resume_threshold(mark),
            still_accepted,
            "the disk is nearly full: rejecting writes until space is freed"
        );
    }
    let reserve = (mark / 2).min(FLUSHED_BYTES_MAX);
    if admission == DiskAdmission::Nothing || is_starved {
        delete_reserve(config);
        *has_reserve = false;
    } else if config.preallocates
        && !*has_reserve
        && free >= resume_threshold(mark).saturating_add(reserve)
    {
        *has_reserve = true;
        if let Err(error) = create_reserve(config, reserve) {
            tracing::warn!(%error, "failed to create the reserve file; if the disk fills up, dropping or truncating tables may fail");
        }
    }
    is_starved
}

/// Marks the tables whose level 0 files accumulate while there is too little space to compact them at once. Returns
/// whether there are any.
fn mark_starved_tables(state: &State, for_compactions: u64) -> bool {
    let is_tight = for_compactions < compacted_bytes_max(state);
    let mut is_any_starved = false;
    for table in state.all_tables() {
        // A corrupt table is not compacted, and so causes no stall.
        let is_starved = is_tight && table.corrupt_file().is_none() && {
            let (level0_files, pending_bytes) = compaction_backlog(state, &table);
            level0_files >= LEVEL0_FILES_NEAR_STALL
                && space_needed(state, &table, pending_bytes) > for_compactions
        };
        if !table.queue_share.is_starved.swap(is_starved, Relaxed) && is_starved {
            let table = table.schema().map(|schema| schema.full_name());
            tracing::warn!(
                table,
                "compactions are short of disk space: rejecting writes to the table until they catch up"
            );
        }
        is_any_starved |= is_starved;
    }
    is_any_starved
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
