//! Replaces long chains of merge operands with their result, which is called *collapsing* a row.
//!
//! A write only appends an operand, so its cost depends neither on the size of the row nor on its history. A read that
//! had to merge many operands queues the key, and the next commit batch stores the merged row. `maintenance` reads a
//! sample of the written rows, so that a row which no client reads is collapsed too.

use crate::merge_watch::FOUND;
use crate::state::State;
use crate::work_queue::WorkQueue;
use quorate_types::TableId;
use rocksdb::{ReadOptions, ReadTier, WriteOptions};

/// The bytes after which a commit batch stops collapsing.
const BATCH_BYTES: usize = 64 << 10;

/// Runs a read of a table, and queues the rows that it finds worth collapsing.
pub(crate) fn watching<R>(state: &State, table: TableId, read: impl FnOnce() -> R) -> R {
    FOUND.set(Some(Vec::new()));
    let result = read();
    for key in FOUND.take().into_iter().flatten() {
        state.backlog.collapse(table, key);
    }
    result
}

/// Collapses some of the queued rows. Must run in a commit batch, with no write staged (**E4**). Rows that would need
/// the disk are left to the next read.
pub(crate) fn collapse_queued(state: &State, write_options: &WriteOptions) {
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && let Some((table, key)) = state.backlog.collapses.pop()
    {
        // Count failed reads too, because readers may refill the queue.
        bytes += BATCH_BYTES / WorkQueue::KEYS_MAX;
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        if state.health.check_writable().is_ok()
            && let Some(family) = state
                .stored_table(table)
                .and_then(|table| table.handle(&state.db))
            && let Ok(Some(row)) = state.db.get_pinned_cf_opt(&family, &key, &options)
        {
            bytes += row.len();
            // After a failure the operands remain, and the next write reports the cause.
            drop(state.db.put_cf_opt(&family, &key, &row, write_options));
        }
    }
}
