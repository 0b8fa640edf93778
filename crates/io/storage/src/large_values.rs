//! Compacts tables of large values less often, by letting more files collect in their level 0.
//!
//! Each compaction of level 0 rewrites the whole next level, so fewer and larger ones write much less. The price is that
//! reads consult more files, which matters little beside a large value, and that overwritten values stay longer. A table
//! therefore has a *deep* level 0 only while it is flushing large values and the disk has ample space.

use crate::queue_share::level0_throttle_files;
use crate::rocks::Flushed;
use crate::state::State;
use crate::stats::{available_bytes, compaction_backlog};
use crate::table::Table;
use crate::{EngineConfig, error};
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::mem;
use std::sync::TryLockError;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The number of level 0 files at which RocksDB compacts them by default.
const USUAL_FILES: u64 = 4;
/// That number for a deep level 0. RocksDB stops all writes at twice as many.
const DEEP_FILES: u64 = 18;
/// A level 0 with fewer files is far enough from the usual limit on its writes.
const DRAINED_FILES: u64 = level0_throttle_files(false) / 2;
/// The smallest average size of large values.
const VALUE_BYTES_MIN: u64 = 16 << 10;
/// The largest average size for a deep level 0. A scan holds one value of each file in memory.
const VALUE_BYTES_MAX: u64 = 2 << 20;
/// On a small node, the ratio of the memtable budget to that size.
const BUDGET_PER_VALUE: u64 = 64;
/// A flush of fewer small values says nothing about a table's writes.
const SMALL_ENTRIES_MIN: u64 = 1_000;
/// The ratio of the free space that a deep level 0 needs to its size. A compaction takes up to three times that size.
const SPACE_FACTOR: u64 = 8;
/// The time without a flush of large values after which a table is compacted as usual.
pub(crate) const IDLE_TIME: Duration = Duration::from_hours(1);

/// The tables that have a deep level 0.
#[derive(Default)]
pub(crate) struct DeepTables(BTreeMap<TableId, Deep>);

struct Deep {
    /// The table's generation when its options were set. A new column family has the usual ones.
    generation: u64,
    until: Instant,
    depth: Depth,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Deep,
    /// Compacted as usual, but still throttled late. The files that have collected would otherwise slow all tables.
    Draining,
    Usual,
}

impl DeepTables {
    /// Lets the tables drain whose level 0 was deep before a restart. RocksDB has opened them with the usual options.
    pub(crate) fn at_start(state: &State) -> Self {
        let now = Instant::now();
        let mut tables = Self::default();
        for table in state.all_tables() {
            let expired = Deep {
                generation: table.generation(),
                until: now,
                depth: Depth::Usual,
            };
            tables.0.insert(table.id, expired);
        }
        tables.apply(state, BTreeMap::new(), 0, now);
        tables
    }

    /// Follows the recent flushes and the free space.
    pub(crate) fn update(&mut self, state: &State) {
        let flushes = mem::take(&mut *lock(&state.shared.flushes));
        if !flushes.is_empty() || !self.0.is_empty() {
            self.apply(state, flushes, available_bytes(state), Instant::now());
        }
    }

    pub(crate) fn apply(
        &mut self,
        state: &State,
        flushes: BTreeMap<TableId, Flushed>,
        free_bytes: u64,
        now: Instant,
    ) {
        let has_space = free_bytes / SPACE_FACTOR >= base_level_bytes(&state.config, DEEP_FILES);
        let value_bytes_max =
            VALUE_BYTES_MAX.min(state.config.memory.write_buffer_bytes as u64 / BUDGET_PER_VALUE);
        for (id, flushed) in flushes {
            let average = flushed.value_bytes / flushed.entries.max(1);
            let is_small = average < VALUE_BYTES_MIN;
            if average > value_bytes_max || is_small && flushed.entries >= SMALL_ENTRIES_MIN {
                if let Some(deep) = self.0.get_mut(&id) {
                    deep.until = now;
                }
            } else if !is_small
                && has_space
                && flushed.value_bytes >= state.config.memtable_limit() as u64 / 4
            {
                self.deepen(state, id, now + IDLE_TIME);
            }
        }
        self.0.retain(|id, deep| {
            state.stored_table(*id).is_some_and(|table| {
                let stays = has_space && now < deep.until && deep.generation == table.generation();
                let depth = if stays {
                    Depth::Deep
                } else if compaction_backlog(state, &table).0 >= DRAINED_FILES {
                    Depth::Draining
                } else {
                    Depth::Usual
                };
                // A failed change is tried again.
                if depth != deep.depth && depth.set(state, &table) {
                    deep.depth = depth;
                }
                !table.is_dropped() && deep.depth != Depth::Usual
            })
        });
    }

    fn deepen(&mut self, state: &State, id: TableId, until: Instant) {
        if let Some(deep) = self.0.get_mut(&id) {
            deep.until = until;
        } else if let Some(table) = state.stored_table(id) {
            let deep = Deep {
                generation: table.generation(),
                until,
                depth: Depth::Deep,
            };
            if deep.depth.set(state, &table) {
                self.0.insert(id, deep);
            }
        }
    }
}

/// Returns the size of the level that level 0 is merged into. RocksDB also compacts a level 0 that exceeds it.
fn base_level_bytes(config: &EngineConfig, level0_files: u64) -> u64 {
    config.base_level_bytes() / USUAL_FILES * level0_files
}

impl Depth {
    /// Sets a table's compaction options, and returns whether it succeeded.
    fn set(self, state: &State, table: &Table) -> bool {
        // An export may have lifted the limits, and this thread must not wait for it.
        let changing = table.queue_share.changing_limits.try_lock();
        if matches!(changing, Err(TryLockError::WouldBlock)) {
            return false;
        }
        let Some(family) = table.handle(&state.db) else {
            return false;
        };
        let (files, is_deep) = match self {
            Self::Deep => (DEEP_FILES, true),
            Self::Draining => (USUAL_FILES, true),
            Self::Usual => (USUAL_FILES, false),
        };
        let [trigger, throttle, base] = [
            files,
            level0_throttle_files(is_deep),
            base_level_bytes(&state.config, files),
        ]
        .map(|number| number.to_string());
        let options = [
            ("level0_file_num_compaction_trigger", trigger.as_str()),
            ("level0_slowdown_writes_trigger", throttle.as_str()),
            ("max_bytes_for_level_base", base.as_str()),
        ];
        if let Err(error) = state.db.set_options_cf(&family, &options) {
            let error = error::rocksdb("set the compaction options", &error);
            tracing::debug!(table = %table.id, %error, "failed to change the depth of level 0; will retry");
            return false;
        }
        table.queue_share.has_deep_level0.store(is_deep, Relaxed);
        true
    }
}
