//! Protects other tables from one whose compactions are behind.
//!
//! RocksDB throttles the whole database when one column family has 20 level 0 files or 64 GiB to compact, and stops it
//! at 36 files or 256 GiB. All writes share one queue, so such a table may hold only a small part of that queue, and
//! its writes are rejected before they would stop the database. `large_values` raises the first limit for some tables.

use crate::apply::{Ack, Completion};
use crate::error;
use crate::index_set::Family;
use crate::state::State;
use crate::stats::compaction_backlog;
use crate::table::Table;
use quorate_engine::EngineError;
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The queued bytes of a throttled table. RocksDB starts to throttle at 16 MiB per second.
const THROTTLED_BYTES_MAX: usize = 1 << 20;

/// Returns RocksDB's limits on the compaction backlog: the option, its usual value, and one that is never reached.
const fn stall_limits(throttle_files: &str) -> [(&'static str, &str, &'static str); 4] {
    [
        ("level0_slowdown_writes_trigger", throttle_files, "1000000"),
        ("level0_stop_writes_trigger", "36", "1000000"),
        ("soft_pending_compaction_bytes_limit", "64G", "1000000G"),
        ("hard_pending_compaction_bytes_limit", "256G", "1000000G"),
    ]
}

/// Counts a write against its table's share until it is answered.
#[cold]
pub(crate) fn charge(state: &State, table: Arc<Table>, bytes: usize, ack: Ack) -> Ack {
    table.queue_share.bytes.fetch_add(bytes, Relaxed);
    Ack::One(Completion::new(&state.health, move |result| {
        table.queue_share.bytes.fetch_sub(bytes, Relaxed);
        ack.answer(result);
    }))
}

/// Sets each table's share from its compaction backlog. Returns whether any is limited.
pub(crate) fn update_shares(state: &State) -> bool {
    let mut is_any_limited = false;
    for table in state.all_tables() {
        let (level0_files, pending_bytes) = compaction_backlog(state, &table);
        let bytes_max = match (level0_files, pending_bytes >> 30) {
            // A corrupt table is not compacted, and so causes no stall.
            _ if table.corrupt_file().is_some() => usize::MAX,
            _ if table.queue_share.is_starved.load(Relaxed) => 0,
            // Four memtables may still be waiting for their flush.
            (31.., _) | (_, 192..) => 0,
            (_, 64..) => THROTTLED_BYTES_MAX,
            _ if level0_files >= table.queue_share.throttle_files() => THROTTLED_BYTES_MAX,
            _ => usize::MAX,
        };
        table.queue_share.bytes_max.store(bytes_max, Relaxed);
        is_any_limited |= table.queue_share.is_limited();
    }
    let health = &state.health;
    health.has_limited_tables.store(is_any_limited, Relaxed);
    is_any_limited
}

/// Returns whether a write to the table would be refused because flushes or compactions are behind.
#[inline]
pub(crate) fn is_behind(state: &State, table: TableId) -> bool {
    let is_refusing = |table: Arc<Table>| {
        let checked = table.queue_share.check();
        checked.is_err_and(|refusal| refusal.is_overloaded())
    };
    state.health.memtables_full.load(Relaxed)
        || (state.health.has_limited_tables.load(Relaxed)
            && state.stored_table(table).is_some_and(is_refusing))
}

/// Runs `work` while the table's backlog cannot stall RocksDB. The flush of an export would otherwise wait for
/// compactions without a time limit. The table's queue share still limits its writes. Calls for one table must not
/// overlap.
pub(crate) fn without_stalls<T>(
    state: &State,
    table: &Table,
    family: &Family<'_>,
    work: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let (level0_files, pending_bytes) = compaction_backlog(state, table);
    // Each change rewrites the options of all tables, so it is avoided below half of the limits.
    if level0_files < 10 && pending_bytes < 32 << 30 {
        return work();
    }
    let _changing = lock(&table.queue_share.changing_limits);
    let throttle_files = table.queue_share.throttle_files().to_string();
    let limits = stall_limits(&throttle_files);
    let result = state
        .db
        .set_options_cf(family, &limits.map(|(name, _, lifted)| (name, lifted)))
        .map_err(|error| error::rocksdb("lift the write stall limits", &error))
        .and_then(|()| work());
    let defaults = limits.map(|(name, default, _)| (name, default));
    if let Err(error) = state.db.set_options_cf(family, &defaults) {
        tracing::warn!(table = %table.id, %error, "failed to reset the write stall limits; they may stay lifted until a restart");
    }
    result
}
