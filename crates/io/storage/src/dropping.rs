//! Drops tables.
//!
//! One record in the truncations file makes the drop of any number of tables durable. Deleting a column family takes
//! milliseconds, so only the first few are deleted at once, and the maintenance thread deletes the rest. Those that
//! remain at a restart are recognized by the record.

use crate::apply::{ApplySink, run_on_writer};
use crate::dirty::mark_clean;
use crate::error;
use crate::space::check_space_for_schema_change;
use crate::state::State;
use crate::table::{Table, family_name};
use quorate_commitlog::LogWriter;
use quorate_engine::{EngineError, SnapshotRequest};
use quorate_types::sync::{IgnorePoison, lock};
use quorate_types::{Epoch, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The number of column families that a schema change deletes before it returns.
const DELETED_AT_ONCE: usize = 8;
/// The time after which the maintenance thread turns to its other work.
const ROUND: Duration = Duration::from_millis(200);

/// Drops tables durably.
pub(crate) fn drop_tables(
    state: &State,
    writer: &LogWriter<ApplySink>,
    tables: &[Arc<Table>],
) -> Result<(), EngineError> {
    let ids: Vec<TableId> = tables.iter().map(|table| table.id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    // Reject new writes first, so that they are not logged after the record.
    for id in &ids {
        state.tables.write().ignore_poison().remove(id);
    }
    let dropping = tables.to_vec();
    let recorded = run_on_writer(state, writer, move |context| {
        let state = context.state;
        let oldest_segment = state.log.oldest_segment.load(Relaxed);
        state.truncations.record_drops(
            dropping.iter().map(|table| table.id),
            context.position,
            |id, position| {
                position.segment < oldest_segment && state.db.cf_handle(&family_name(id)).is_none()
            },
        )?;
        for table in dropping {
            table.mark_dropped();
            mark_clean(context.dirty, &table);
        }
        Ok(())
    });
    if recorded.is_err() {
        // Restore the tables, so that the drop can be retried.
        state
            .tables
            .write()
            .ignore_poison()
            .extend(ids.into_iter().zip(tables.iter().cloned()));
        return recorded;
    }
    lock(&state.dropped).extend(&ids);
    state.backlog.signal.request();
    ids.into_iter()
        .take(DELETED_AT_ONCE)
        .try_for_each(|id| delete_family(state, id))
}

/// Deletes the column family of a dropped table, if it still exists.
pub(crate) fn delete_family(state: &State, id: TableId) -> Result<(), EngineError> {
    let (mut dropped, name) = (lock(&state.dropped), family_name(id));
    if dropped.contains(&id) && state.db.cf_handle(&name).is_some() {
        state
            .db
            .drop_cf(&name)
            .map_err(|error| error::rocksdb("drop column family", &error))?;
    }
    dropped.remove(&id);
    Ok(())
}

/// Deletes one of the remaining column families of dropped tables. Returns whether it did.
pub(crate) fn delete_next(state: &State) -> bool {
    let next = lock(&state.dropped).first().copied();
    next.is_some_and(|id| {
check_space_for_schema_change(&state.config).is_ok()
&& delete_family(state, id).inspect_err(|error| tracing::warn!(table = %id, %error, "failed to delete the files of a dropped table")).is_ok()
})
}

/// Deletes remaining column families for a short time, and asks to be called again if some are left.
pub(crate) fn delete_some(state: &State) {
    let (signal, begun) = (&state.backlog.signal, Instant::now());
    let mut last = begun;
    // Pause for as long as each deletion took, because RocksDB blocks all writes during one.
    while begun.elapsed() < ROUND && delete_next(state) && signal.pause(last.elapsed()) {
        last = Instant::now();
    }
    if !lock(&state.dropped).is_empty() {
        signal.request();
    }
}

/// Queues the column families that an earlier run left behind. Must be called before the commit log is replayed.
pub(crate) fn resume_drops(
    state: &State,
    snapshots: &[SnapshotRequest],
) -> Result<(), EngineError> {
    // Emptying a corrupt table writes the same record, and its later rows may still have to be exported.
    let new = snapshots
        .iter()
        .filter(|snapshot| !state.snapshots.is_handled(snapshot.epoch));
    let exported: BTreeSet<TableId> = new
        .flat_map(|snapshot| &snapshot.tables)
        .map(|(id, _)| *id)
        .collect();
    for table in state.all_tables() {
        if let Some(record) = state.truncations.of(table.id)
            && record.epoch == Epoch::NONE
            && !table.is_known()
            && !exported.contains(&table.id)
            && state.durable_position(&table)? <= Some(record.position)
        {
            state.tables.write().ignore_poison().remove(&table.id);
            lock(&state.dropped).insert(table.id);
            state.backlog.signal.request();
        }
    }
    Ok(())
}
