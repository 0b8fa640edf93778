//! Sets counters to loaded values.
//!
//! A load adjusts one reserved shard so that the sum of all shards is the loaded value. The shard holds a total, so
//! repeating the load changes nothing. An increment that is concurrent with the load goes to another shard and is kept.

use super::{Fragments, Key, LoadCell, LoadClock, LoadElement, LoadPlan, LoadRow, in_column};
use crate::budget::Budget;
use crate::error::invalid;
use crate::write::Found;
use crate::write::prefetch::row_read;
use bytes::Bytes;
use quorate_data::counter::{Increments, Shard, total};
use quorate_data::key::static_suffix;
use quorate_data::{Cell, ColumnId, Mutation, ReadCommand, Row, Slice};
use quorate_types::{NowInSeconds, RequestError};

/// The ID of the reserved shard. The IDs of leaders are random.
const SHARD_ID: &[u8] = &[0; 16];

impl LoadPlan {
    /// Returns the read that must precede compiling a row of a counter table. An invalid row needs none.
    pub fn counter_read(&self, row: &LoadRow, now: NowInSeconds) -> Option<ReadCommand> {
        let key = self.key(row, &Budget::default()).ok()?;
        let slice = key.clustering.as_deref().map(Slice::point);
        Some(row_read(&self.table, &key.partition, slice.as_slice(), now))
    }

    /// Returns `None` if a counter has neither its expected value nor its new value.
    pub(super) fn counter_mutation(
        &self,
        key: &Key,
        row: &LoadRow,
        clock: LoadClock,
        found: &Found,
    ) -> Result<Option<Mutation>, RequestError> {
        let table = self.table.id;
        let stored = |is_static: bool| {
            if is_static {
                found.static_row(table, &key.partition)
            } else {
                found.row(table, &key.partition, key.clustering.as_ref()?)
            }
        };
        let clock = LoadClock {
            timestamp_max: clock.timestamp,
            ..clock
        };
        let stamp = clock.stamp(clock.timestamp.micros(), None)?;
        let (mut deltas, mut deletions) = (Fragments::default(), Fragments::default());
        for cell in &row.cells {
            let column = self.column(cell)?;
            let wanted = loaded_value(cell).map_err(|error| in_column(column, &error))?;
            let current = stored(column.is_static()).and_then(|row| current_value(row, column.id));
            if current != wanted
                && matches!(cell.element, LoadElement::CounterIf(expected) if expected != current)
            {
                return Ok(None);
            }
            if let Some(wanted) = wanted {
                let delta = Bytes::copy_from_slice(
                    &wanted.wrapping_sub(current.unwrap_or(0)).to_be_bytes(),
                );
                deltas
                    .of(column)
                    .cells
                    .push(stamp.cell(column.id, None, Some(delta)));
            } else {
                deletions
                    .of(column)
                    .column_deletions
                    .push((column.id, stamp.tombstone()));
            }
        }
        let increments = Increments::of(&self.mutation(key, deltas, None)?)
            .map_err(|corrupt| RequestError::Server(corrupt.to_string()))?;
        let id = Bytes::from_static(SHARD_ID);
        let shards = increments.shards_after(
            |suffix, column| Shard::of_leader(stored(*suffix == static_suffix())?, column, &id),
            creation_time(row, stamp.timestamp),
        );
        let shards = shards.to_mutation((table, self.table.epoch, key.partition.clone()), &id);
        let deletions = self.mutation(key, deletions, row.deleted_at.and(Some(stamp)))?;
        Ok(Some(shards.merge(deletions)))
    }
}

/// Returns the timestamp of new shards. If all counters are expected to be absent, the cells' timestamps are used, so
/// that a later deletion still applies.
fn creation_time(row: &LoadRow, now: i64) -> i64 {
    let times = row.cells.iter().map(|cell| match cell.element {
        // A shard's clock starts at this time, and is compared as an unsigned number.
        LoadElement::CounterIf(None) => cell.timestamp.max(0).min(now),
        _ => now,
    });
    times.max().unwrap_or(now)
}

fn loaded_value(cell: &LoadCell) -> Result<Option<i64>, RequestError> {
    if cell.expires_at.is_some()
        || matches!(cell.element, LoadElement::Key(_) | LoadElement::Index(_))
    {
        return Err(invalid("a counter has no elements and cannot expire"));
    }
    let Some(wire) = cell.value.as_deref() else {
        return Ok(None);
    };
    let bytes = <[u8; 8]>::try_from(wire)
        .map_err(|_| invalid(format!("a counter has 8 bytes, not {}", wire.len())))?;
    Ok(Some(i64::from_be_bytes(bytes)))
}

fn current_value(row: &Row, column: ColumnId) -> Option<i64> {
    let shards = row.cells.iter().filter(|cell| cell.column == column);
    total(shards.map(Cell::as_ref)).map(|(value, _)| value)
}
