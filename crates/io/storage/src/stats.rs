//! Statistics of the engine and its tables.

use crate::Space;
use crate::pairs::{ReadStop, StoredPairs, Tier};
use crate::read::refused;
use crate::state::State;
use crate::table::Table;
use quorate_data::partition;
use quorate_data::partition::PartitionEstimate;
use quorate_engine::{EngineError, TableStats};
use quorate_types::TokenRange;
use rocksdb::properties;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Returns whether RocksDB is stalling writes. If so, adds `since`, the time since the last check, to the stall time.
pub(crate) fn note_stall(state: &State, since: Duration) -> bool {
    let is_set = |name| matches!(state.db.property_int_value(name), Ok(Some(1..)));
    let is_stalling =
        is_set(properties::IS_WRITE_STOPPED) || is_set(properties::ACTUAL_DELAYED_WRITE_RATE);
    if is_stalling {
        let millis = since.as_millis() as u64;
        state.counts.stalled_millis.fetch_add(millis, Relaxed);
    }
    is_stalling
}

/// Returns a table's number of level 0 files, and the estimated bytes that it has to compact.
pub(crate) fn compaction_backlog(state: &State, table: &Table) -> (u64, u64) {
    let Some(family) = table.handle(&state.db) else {
        return (0, 0);
    };
    // RocksDB provides the number of files only as a string.
    let number = |name: &properties::PropName| {
        let text = state.db.property_value_cf(&family, name).ok().flatten();
        text.and_then(|text| text.parse().ok()).unwrap_or(0)
    };
    (
        number(&properties::num_files_at_level(0)),
        number(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
    )
}

/// Statistics of the whole engine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Bytes of the commit log's files.
    pub log_bytes: u64,
    /// The memory used by the block cache, in bytes.
    pub cache_bytes: u64,
    /// Bytes of memtables.
    pub memtable_bytes: u64,
    /// The largest number of level 0 files (flushed but not compacted) in any table.
    pub level0_files_max: u64,
    /// The estimated compaction backlog, in bytes.
    pub compaction_pending_bytes: u64,
}

pub(crate) fn engine_stats(state: &State) -> EngineStats {
    let mut stats = EngineStats {
        log_bytes: state.log.bytes.load(Relaxed),
        cache_bytes: state.shared.cache_bytes() as u64,
        ..EngineStats::default()
    };
    for table in state.all_tables() {
        let Some(family) = table.handle(&state.db) else {
            continue;
        };
        let memtables = state
            .db
            .property_int_value_cf(&family, properties::CUR_SIZE_ALL_MEM_TABLES);
        stats.memtable_bytes += memtables.ok().flatten().unwrap_or(0);
        let (level0_files, pending_bytes) = compaction_backlog(state, &table);
        stats.compaction_pending_bytes += pending_bytes;
        stats.level0_files_max = stats.level0_files_max.max(level0_files);
    }
    stats
}

pub(crate) fn table_stats(state: &State, table: &Table) -> TableStats {
    let counters = &table.counters;
    let mut stats = TableStats {
        reads: counters.reads.load(Relaxed),
        tombstones_read: counters.tombstones_read.load(Relaxed),
        writes: counters.writes.load(Relaxed),
        sweeps: counters.sweeps.load(Relaxed),
        swept_entries: counters.swept_entries.load(Relaxed),
        ..TableStats::default()
    };
    if let Some(family) = table.handle(&state.db) {
        let property = |name| {
            let value = state.db.property_int_value_cf(&family, name);
            value.ok().flatten().unwrap_or(0)
        };
        let files = state.db.get_column_family_metadata_cf(&family);
        let entries_a_row = table.indexes().map_or(0, |it| it.generation_count()) as u64;
        stats.entries_estimated = property(properties::ESTIMATE_NUM_KEYS) / (1 + entries_a_row);
        stats.memtable_bytes = property(properties::CUR_SIZE_ALL_MEM_TABLES);
        stats.bytes_on_disk = files.size;
        stats.files = u64::try_from(files.file_count).unwrap_or(u64::MAX);
    }
    stats
}

/// Samples the partitions of a table in `ranges`. Blocks on the disk.
pub(crate) fn estimate_partitions(
    state: &State,
    table: &Table,
    ranges: &[TokenRange],
) -> Result<PartitionEstimate, EngineError> {
    let entries = table_stats(state, table).entries_estimated;
    let family = table
        .handle(&state.db)
        .ok_or(EngineError::UnknownTable(table.id))?;
    let tier = Tier::Disk { fill_cache: false };
    let pairs = StoredPairs::new(&state.db, table.id, family, tier, None);
    let estimate = partition::estimate_partitions(&pairs, ranges, entries);
    estimate.map_err(|error| match refused(table.id, error) {
        ReadStop::Failed(error) => error,
        ReadStop::WouldBlock => EngineError::Io("the partition sample is incomplete".to_owned()),
    })
}

/// Returns the disk space that compactions may use.
pub(crate) fn available_bytes(state: &State) -> u64 {
    Space::of(&state.config.directory)
        .map_or(u64::MAX, |space| space.for_compactions(&state.config))
}
