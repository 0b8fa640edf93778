//! Gives the memtables of the most written tables a Bloom filter, so that a lookup of an absent key need not search them.
//!
//! RocksDB allocates the whole filter with each memtable, even an empty one, so thousands of tables cannot all have one.
//! A change takes effect with the table's next memtable, and lasts until a restart or a truncation.

use crate::apply::{ApplySink, run_on_writer};
use crate::error;
use crate::index_set::Family;
use crate::keys::POSITION_KEY;
use crate::state::State;
use crate::table::Table;
use crate::work_queue::BUSY_WRITES;
use quorate_commitlog::LogWriter;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The ratio of the size of a memtable to that of its filter. A row of 100 bytes gets 12 bits.
const MEMTABLE_PER_FILTER: usize = 64;
/// The ratio of the memtable budget to the size of the filters of all active memtables.
const BUDGET_PER_FILTERS: usize = 16;
/// A table takes the filter of another if it has this many times as many recent writes.
const TAKEOVER_FACTOR: u64 = 4;
/// The time after which a write counts half.
const HALF_LIFE: Duration = Duration::from_mins(10);

/// The write activity of the tables, and the assignment of filters.
pub(crate) struct MemtableFilters {
    tables: BTreeMap<TableId, Activity>,
    halved_at: Instant,
}

struct Activity {
    table: Weak<Table>,
    generation: u64,
    /// The table's write counter at the last update.
    writes: u64,
    recent_writes: u64,
    has_filter: bool,
}

impl MemtableFilters {
    pub(crate) fn new() -> Self {
        Self {
            tables: BTreeMap::new(),
            halved_at: Instant::now(),
        }
    }

    /// Gives a filter to at most one table. Runs on the maintenance thread, and requests another round if needed.
    pub(crate) fn update(
        &mut self,
        state: &State,
        writer: &LogWriter<ApplySink>,
    ) -> Result<(), EngineError> {
        self.count_writes(state);
        let filter_bytes = (state.config.memtable_limit() / MEMTABLE_PER_FILTER).max(1);
        let filters_max =
            state.config.memory.write_buffer_bytes / BUDGET_PER_FILTERS / filter_bytes;
        let changes = self.next_changes(filters_max);
        if changes.is_empty() || state.health.disk_admission() < DiskAdmission::Everything {
            return Ok(());
        }
        state.backlog.signal.request();
        for id in changes {
            if let Some(activity) = self.tables.get_mut(&id) {
                activity.toggle_filter(state, writer)?;
            }
        }
        Ok(())
    }

    fn count_writes(&mut self, state: &State) {
        let halvings = (self.halved_at.elapsed().as_secs() / HALF_LIFE.as_secs()).min(63);
        if halvings > 0 {
            self.halved_at = Instant::now();
        }
        self.tables.retain(|_, activity| {
            activity
                .table
                .upgrade()
                .is_some_and(|table| !table.is_dropped())
        });
        for table in state.all_tables() {
            let generation = table.generation();
            let writes = table.counters.writes.load(Relaxed);
            let activity = self.tables.entry(table.id).or_insert_with(|| Activity {
                table: Arc::downgrade(&table),
                generation,
                writes: 0,
                recent_writes: 0,
                has_filter: false,
            });
            activity.recent_writes =
                (activity.recent_writes >> halvings) + writes.saturating_sub(activity.writes);
            activity.writes = writes;
            if activity.generation != generation {
                // A new column family has no filter, but a new generation may also have kept the old family.
                if activity.has_filter
                    && let Some(family) = table.handle(&state.db)
                    && set_filter(state, &family, false).is_err()
                {
                    continue;
                }
                activity.generation = generation;
                activity.recent_writes = 0;
                activity.has_filter = false;
            }
        }
    }

    /// Returns the table that loses its filter, if one must, and then the table that gets one.
    fn next_changes(&self, filters_max: usize) -> Vec<TableId> {
        let tables = |has_filter: bool| {
            self.tables
                .iter()
                .filter(move |(_, activity)| activity.has_filter == has_filter)
                .map(|(id, activity)| (activity.recent_writes, *id))
        };
        let Some((writes @ BUSY_WRITES.., busiest)) = tables(false).max() else {
            return Vec::new();
        };
        if tables(true).count() < filters_max {
            return vec![busiest];
        }
        match tables(true).min() {
            Some((fewest, quietest)) if fewest < writes / TAKEOVER_FACTOR => {
                vec![quietest, busiest]
            }
            _ => Vec::new(),
        }
    }
}

impl Activity {
    fn toggle_filter(
        &mut self,
        state: &State,
        writer: &LogWriter<ApplySink>,
    ) -> Result<(), EngineError> {
        let Some(table) = self.table.upgrade() else {
            return Ok(());
        };
        let Some(family) = table.handle(&state.db) else {
            return Ok(());
        };
        if table.generation() != self.generation {
            return Ok(());
        }
        set_filter(state, &family, !self.has_filter)?;
        self.has_filter = !self.has_filter;
        if self.has_filter {
            return Ok(());
        }
        // RocksDB never flushes an empty memtable, so it could not reclaim the filter of an idle table.
        run_on_writer(state, writer, move |context| {
            let db = &context.state.db;
            if let Some(family) = table.handle(db)
                && let Ok(Some(position)) = db.get_cf(&family, POSITION_KEY)
            {
                db.put_cf_opt(&family, POSITION_KEY, position, context.options)
                    .map_err(|error| context.state.health.rocksdb_failed("write", &error))?;
            }
            Ok(())
        })
    }
}

fn set_filter(state: &State, family: &Family<'_>, is_on: bool) -> Result<(), EngineError> {
    let ratio = (f64::from(is_on) / MEMTABLE_PER_FILTER as f64).to_string();
    state
        .db
        .set_options_cf(
            family,
            &[("memtable_prefix_bloom_size_ratio", ratio.as_str())],
        )
        .map_err(|error| error::rocksdb("set the memtable filter", &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::test_support::table_id;

    #[test]
    fn filters_are_limited_and_move_only_to_much_busier_tables() {
        let changes = |recent_writes: [u64; 3], filters_max| {
            let mut filters = MemtableFilters::new();
            for (number, recent_writes) in (0..).zip(recent_writes) {
                let activity = Activity {
                    table: Weak::new(),
                    generation: 0,
                    writes: 0,
                    recent_writes,
                    has_filter: number < 2,
                };
                filters.tables.insert(table_id(number), activity);
            }
            filters.next_changes(filters_max)
        };
        assert!(changes([0, 0, BUSY_WRITES - 1], 3).is_empty());
        assert_eq!(changes([0, 0, BUSY_WRITES], 3), [table_id(2)]);
        assert!(changes([9_000, 5_000, 20_000], 2).is_empty());
        assert_eq!(changes([9_000, 5_000, 30_000], 2), [1, 2].map(table_id));
    }
}
