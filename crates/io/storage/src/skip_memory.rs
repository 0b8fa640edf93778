//! Limits the memory of the skip indexes of all tables together.

use crate::config::MemorySettings;
use crate::table::Table;
use quorate_data::skip_index::SkipIndex;
use quorate_types::TableId;
use quorate_types::sync::IgnorePoison;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, RwLock};

/// The ratio of the memtables' memory to the limit.
const WRITE_BUFFER_RATIO: usize = 3;
/// The number of times that the sizes are added up while the indexes grow by the limit.
const SURVEYS: usize = 16;

/// The tables of an engine.
pub(crate) type AllTables = RwLock<BTreeMap<TableId, Arc<Table>>>;

/// The memory of one engine's skip indexes.
pub(crate) struct SkipMemory {
    limit: usize,
    /// The growth since the sizes were last added up.
    growth: AtomicUsize,
}

impl SkipMemory {
    pub(crate) const fn new(memory: &MemorySettings) -> Self {
        Self {
            limit: memory.write_buffer_bytes / WRITE_BUFFER_RATIO,
            growth: AtomicUsize::new(0),
        }
    }

    /// Changes the skip index of a table, and accounts for its growth since the previous call.
    pub(crate) fn change<R>(
        &self,
        table: &Table,
        all_tables: &AllTables,
        change: impl FnOnce(&mut SkipIndex) -> R,
    ) -> R {
        let mut index = table.skip_index();
        let result = change(&mut index);
        let growth = index.take_growth();
        drop(index);
        if growth > 0 && self.growth.fetch_add(growth, Relaxed) + growth > self.limit / SURVEYS {
            self.growth.store(0, Relaxed);
            let tables = all_tables
                .read()
                .ignore_poison()
                .values()
                .cloned()
                .collect();
            self.clear_largest(tables);
        }
        result
    }

    /// Clears the largest indexes until the others fit the limit.
    fn clear_largest(&self, mut tables: Vec<Arc<Table>>) {
        tables.sort_by_cached_key(|table| table.skip_index().size());
        let mut total = 0;
        for table in tables {
            let mut index = table.skip_index();
            total += index.size();
            if total > self.limit {
                index.clear();
            }
        }
    }
}
