//! The thread that watches the free disk space, and applies the rules of `space`. It also updates the tables' queue shares
//! and the depth of their level 0, and isolates corrupt files.

use crate::dropping::delete_next;
use crate::large_values::DeepTables;
use crate::space::{FLUSHED_BYTES_MAX, Space, delete_reserve, next_admission, resume_threshold};
use crate::state::State;
use crate::stats::{compaction_backlog, note_stall};
use crate::stepwise::space_needed;
use crate::write_stall::update_shares;
use crate::{EngineConfig, corruption};
use nix::fcntl::{FallocateFlags, fallocate};
use quorate_engine::DiskAdmission;
use std::fs::File;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

/// The interval between checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The number of level 0 files at which RocksDB is close to stalling writes, which would also block DROP.
const LEVEL0_FILES_NEAR_STALL: u64 = 12;

/// Returns the maximum space that one compaction is assumed to need: 2 GiB with the usual sizes.
fn compacted_bytes_max(state: &State) -> u64 {
    (64 * state.shared.file_bytes()).max(state.config.base_level_bytes().saturating_mul(8))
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
    let mut deep_tables = DeepTables::at_start(&state);
    thread::Builder::new()
        .name("space".to_owned())
        .spawn(move || {
            let mut has_limited_tables = false;
            while stop.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let is_starved = check_space(&state, &mut has_reserve);
                deep_tables.update(&state);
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
