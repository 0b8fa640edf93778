//! Stops writes before RocksDB meets a full disk, and lets them in again.
//!
//! ```text
//!   free:  0 ──────── ¼ ─────────── ¾ ───────── mark ──── 1⅕ ────▶
//!           nothing    deletions     repairs     as it was  everything
//! ```
//!
//! Flushes and compactions have what is left; a compaction begins only when its files fit. A spare file is given up when somebody
//! else has taken the rest, so that tables can still be dropped and the node be started.

use crate::EngineConfig;
use crate::corruption;
use crate::state::State;
use crate::stats::figures;
use crate::stats::note_stall;
use nix::fcntl::FallocateFlags;
use nix::fcntl::fallocate;
use nix::sys::statvfs::statvfs;
use quorate_engine::EngineError;
use quorate_engine::Room;
use std::fs;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::thread;
use std::thread::JoinHandle;
use std::time::Duration;

/// Between two looks at the disk.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// What memtables may come to.
const FLUSHED_BYTES_MAX: u64 = 256 << 20;
/// What one compaction may need.
const COMPACTED_BYTES_MAX: u64 = 2 << 30;
const MARK_BYTES_MAX: u64 = 20 << 30;
/// What RocksDB may write when a table is made or dropped.
const TABLE_CHANGE_BYTES: u64 = 1 << 20;
/// With a few more files that are not compacted RocksDB makes writers wait, and DROP behind them.
const CHOKING_FILES: u64 = 12;

/// A disk, as `df` shows it: without what is kept for others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// What this process could still write.
    pub free_bytes: u64,
    /// That and what is taken.
    pub size_bytes: u64,
}

impl Space {
    /// Of the disk that a directory is on.
    ///
    /// # Errors
    /// What the disk says; `Unsupported` when it tells no size.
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

    /// With less than this free, new rows are refused: a twentieth, and more of a small disk.
    pub(crate) fn mark(self, config: &EngineConfig) -> u64 {
        let least = FLUSHED_BYTES_MAX.min(self.size_bytes / 4);
        let usual = (self.size_bytes / 20).clamp(least, MARK_BYTES_MAX);
        config.disk_free_bytes_min.unwrap_or(usual)
    }
}

/// From here on all writes are taken again.
const fn upper(mark: u64) -> u64 {
    mark.saturating_add(mark / 5)
}

fn room_after(before: Room, free: u64, mark: u64) -> Room {
    if free >= upper(mark) || free >= mark && before == Room::Everything {
        Room::Everything
    } else if free >= mark / 4 * 3 {
        Room::Repairs
    } else if free >= mark / 4 {
        Room::Deletions
    } else {
        Room::Nothing
    }
}

/// Before an engine is opened, which needs room: the spare file is made again if there is enough.
pub(crate) fn make_room_for_start(config: &EngineConfig) {
    if Space::of(&config.directory).is_ok_and(|space| space.free_bytes < space.mark(config)) {
        give_up_spare(config);
    }
}

/// RocksDB does not get over a table that was half made.
pub(crate) fn check_room_for_tables(config: &EngineConfig) -> Result<(), EngineError> {
    if Space::of(&config.directory).is_ok_and(|space| space.free_bytes < TABLE_CHANGE_BYTES) {
        return Err(EngineError::DiskFull(
            "schema changes cannot be applied on this node".to_owned(),
        ));
    }
    Ok(())
}

fn give_up_spare(config: &EngineConfig) {
    if fs::remove_file(config.spare_file()).is_ok() {
        tracing::warn!(
            "the disk is full: deleted the reserve file so that tables can still be dropped or truncated"
        );
    }
}

fn make_spare(config: &EngineConfig, bytes: u64) -> io::Result<()> {
    let file = File::create(config.spare_file())?;
    Ok(fallocate(
        file,
        FallocateFlags::empty(),
        0,
        bytes.cast_signed(),
    )?)
}

/// Looks at the disk now, and again and again until it is told to `stop`.
pub(crate) fn spawn_watcher(
    state: Arc<State>,
    stop: mpsc::Receiver<()>,
) -> io::Result<JoinHandle<()>> {
    let mut has_spare = false;
    look(&state, &mut has_spare);
    thread::Builder::new()
        .name("space".to_owned())
        .spawn(move || {
            while stop.recv_timeout(LOOK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                look(&state, &mut has_spare);
                note_stall(&state, LOOK_INTERVAL);
                corruption::isolate(&state);
            }
        })
}

fn look(state: &State, has_spare: &mut bool) {
    let config = &state.config;
    // A disk that does not answer shows in the next write.
    let Ok(space) = Space::of(&config.directory) else {
        return;
    };
    let (free, mark) = (space.free_bytes, space.mark(config));
    let for_compactions = free.saturating_sub((mark / 4).min(FLUSHED_BYTES_MAX));
    state.shared.allow_compactions(for_compactions);
    let before = state.health.room();
    let room = if is_choked(state, for_compactions) {
        Room::Nothing
    } else {
        room_after(before, free, mark)
    };
    state.health.set_room(room);
    if room == Room::Everything && before != room {
        tracing::info!(
            free_bytes = free,
            "disk space is available again; accepting writes"
        );
    } else if room < before {
        let still_accepted = match room {
            Room::Nothing => "no writes",
            Room::Deletions => "deletions",
            Room::Repairs => "deletions and repairs",
            Room::Everything => "all writes",
        };
        tracing::error!(
            free_bytes = free,
            required_bytes = upper(mark),
            still_accepted,
            "the disk is nearly full: rejecting writes until space is freed"
        );
    }
    let spare = (mark / 2).min(FLUSHED_BYTES_MAX);
    if room == Room::Nothing {
        give_up_spare(config);
        *has_spare = false;
    } else if !*has_spare
        && free >= upper(mark).saturating_add(spare)
        && !is_choked(state, for_compactions.saturating_sub(spare))
    {
        *has_spare = true;
        if let Err(error) = make_spare(config, spare) {
            tracing::warn!(%error, "failed to create the reserve file; if the disk fills up, dropping or truncating tables may fail");
        }
    }
}

/// Whether files pile up for which there may be no room to compact them.
fn is_choked(state: &State, for_compactions: u64) -> bool {
    for_compactions < COMPACTED_BYTES_MAX && {
        let figures = figures(state);
        figures.level0_files_max >= CHOKING_FILES
            && figures.compaction_pending_bytes > for_compactions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stop_at_the_mark_and_go_on_a_fifth_above_it() {
        let mut room = Room::Everything;
        for (free, expected) in [
            (100, Room::Everything),
            (99, Room::Repairs),
            (74, Room::Deletions),
            (24, Room::Nothing),
            (119, Room::Repairs),
            (120, Room::Everything),
            (101, Room::Everything),
        ] {
            room = room_after(room, free, 100);
            assert_eq!(room, expected, "{free}");
        }
    }

    #[test]
    fn the_mark_is_a_twentieth_of_all_but_the_smallest_and_the_largest_disks() {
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
