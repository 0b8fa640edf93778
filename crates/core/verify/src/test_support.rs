//! Mutations of one row, and the replies of a real store that has applied them.

use crate::RowKey;
use bytes::Bytes;
use proptest::prelude::*;
use quorate_data::key::{header_suffix, row_suffix, static_suffix};
use quorate_data::memory::MemoryTable;
use quorate_data::{
    Cell, CellState, ColumnId, DataReply, Mutation, Row, Slice, Tombstone, partition,
};
use quorate_types::{Epoch, NowInSeconds, TableId};
use uuid::Uuid;

const COLLECTION: u16 = 2;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    Set(u16),
    SetStatic,
    Add(u8),
    DeleteCollection,
    DeleteRow,
    DeleteRange,
    DeletePartition,
}

pub(crate) fn change() -> impl Strategy<Value = Change> {
    prop::sample::select(vec![
        Change::Set(0),
        Change::Set(1),
        Change::SetStatic,
        Change::Add(0),
        Change::Add(1),
        Change::DeleteCollection,
        Change::DeleteRow,
        Change::DeleteRange,
        Change::DeletePartition,
    ])
}

pub(crate) fn suffix() -> Bytes {
    row_suffix(&[0x40, 1, 0x38])
}

pub(crate) fn mutation(changes: &[(Change, i64)]) -> Mutation {
    let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch(1), "k".into());
    for &(change, timestamp) in changes {
        let tombstone = Tombstone {
            deleted_at: timestamp,
            local_deletion_secs: 1,
        };
        let deletion = Row {
            deletion: Some(tombstone),
            ..Row::default()
        };
        let cell = |column, path| Row {
            cells: vec![Cell {
                column: ColumnId(column),
                path,
                timestamp,
                state: CellState::Live("v".into()),
            }],
            ..Row::default()
        };
        match change {
            Change::Set(column) => mutation.insert(suffix(), &cell(column, None)),
            Change::SetStatic => mutation.insert(static_suffix(), &cell(3, None)),
            Change::Add(path) => {
                mutation.insert(suffix(), &cell(COLLECTION, Some(vec![path].into())));
            }
            Change::DeleteCollection => {
                let column_deletions = vec![(ColumnId(COLLECTION), tombstone)];
                mutation.insert(
                    suffix(),
                    &Row {
                        column_deletions,
                        ..Row::default()
                    },
                );
            }
            Change::DeleteRow => mutation.insert(suffix(), &deletion),
            Change::DeleteRange => mutation.insert_range_tombstone(&Slice::everything(), tombstone),
            Change::DeletePartition => mutation.insert(header_suffix(), &deletion),
        }
    }
    mutation
}

pub(crate) fn stored(changes: &[(Change, i64)]) -> DataReply {
    let mutation = mutation(changes);
    let mut table = MemoryTable::default();
    table.apply(&mutation);
    let row = RowKey {
        partition: mutation.key,
        suffix: suffix(),
    };
    partition::read(
        &table,
        &row.read((mutation.table, mutation.epoch), NowInSeconds(2)),
    )
    .unwrap()
}
