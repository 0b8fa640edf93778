//! Encodes and decodes the records of the batch log.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_cluster::{BATCHES_VALUE, batches_table_id};
use quorate_data::key::{header_suffix, row_suffix};
use quorate_data::{Cell, CellState, Mutation, Row, Tombstone};
use quorate_types::{Epoch, TableId};

pub(crate) fn batch_record<'a>(
    key: &Bytes,
    created_millis: u64,
    timestamp: i64,
    mutations: impl Iterator<Item = &'a Bytes>,
) -> Mutation {
    let mut value = BytesMut::new();
    value.put_u64(created_millis);
    for encoded in mutations {
        value.put_u32(encoded.len() as u32);
        value.put_slice(encoded);
    }
    let row = Row {
        cells: vec![Cell {
            column: BATCHES_VALUE,
            path: None,
            timestamp,
            state: CellState::Live(value.freeze()),
        }],
        ..Row::default()
    };
    record_of(key, &row)
}

/// Returns the mutation that stores a row in the batch log.
pub(crate) fn record_of(key: &Bytes, row: &Row) -> Mutation {
    let mut record = Mutation::new(batches_table_id(), Epoch::NONE, key.clone());
    record.insert(row_suffix(&[0x38]), row);
    record
}

/// Returns the mutation that removes the result of [`batch_record`]. It has the record's storage key, so a flush
/// merges the two and never writes the batch to a table file.
pub(crate) fn batch_removal(key: &Bytes, timestamp: i64, now_secs: u32) -> Mutation {
    record_of(key, &deletion(timestamp, now_secs))
}

/// Returns the mutation that deletes a whole partition of the batch log.
pub(crate) fn batch_tombstone(key: &Bytes, timestamp: i64, now_secs: u32) -> Mutation {
    let mut gone = Mutation::new(batches_table_id(), Epoch::NONE, key.clone());
    gone.insert(header_suffix(), &deletion(timestamp, now_secs));
    gone
}

fn deletion(timestamp: i64, now_secs: u32) -> Row {
    let deletion = Tombstone {
        deleted_at: timestamp,
        local_deletion_secs: now_secs,
    };
    Row {
        deletion: Some(deletion),
        ..Row::default()
    }
}

pub(crate) fn read_batch(cell: &Cell) -> Option<(u64, Vec<Mutation>)> {
    read_selected(cell, |_, _| true)
}

/// Like [`read_batch`], but decodes only the mutations whose table and epoch satisfy `is_wanted`.
fn read_selected(
    cell: &Cell,
    is_wanted: impl Fn(TableId, Epoch) -> bool,
) -> Option<(u64, Vec<Mutation>)> {
    let CellState::Live(value) = &cell.state else {
        return None;
    };
    let mut value = value.clone();
    let created_millis = value.try_get_u64().ok()?;
    let mut mutations = Vec::new();
    while value.has_remaining() {
        let length = value.try_get_u32().ok()? as usize;
        let (table, epoch) = Mutation::peek_head(value.get(..length)?).ok()?;
        if is_wanted(table, epoch) {
            mutations.push(Mutation::decode(value.slice(..length)).ok()?);
        }
        value.advance(length);
    }
    Some((created_millis, mutations))
}

/// Returns whether a logged batch has a plain write whose table and epoch satisfy `is_wanted`.
pub(crate) fn has_write(row: &Row, is_wanted: impl Fn(TableId, Epoch) -> bool) -> bool {
    row.cells
        .first()
        .and_then(|cell| read_selected(cell, is_wanted))
        .is_some_and(|(_, mutations)| !mutations.iter().all(Mutation::has_paxos_state))
}
