//! Tests of extracts: they show what the whole rows would, whatever the size of the pages.

use super::*;
use crate::fragment::samples::{any_row, at_path, dead, deleted, expiring, live, update};
use crate::key::row_suffix;
use crate::memory::MemoryTable;
use crate::read::{ColumnFilter, is_changed_by_expiry, live_rows};
use crate::{Cell, ColumnId, Mutation, ReadTarget, Row, Slice, partition, spelling};
use proptest::prelude::*;
use quorate_types::{Epoch, NowInSeconds, TableId};
use uuid::Uuid;

const KEY: Bytes = Bytes::from_static(b"k");
const TABLE: TableId = TableId(Uuid::nil());
const SELECTED: u16 = 2;
const OMITTED: u16 = 3;
const DROPPED: u16 = 4;

fn table_of(rows: &[Row]) -> MemoryTable {
    let mut mutation = Mutation::new(TABLE, Epoch::NONE, KEY);
    for (number, row) in (1_u8..).zip(rows).filter(|(_, row)| !row.is_empty()) {
        mutation.insert(row_suffix(&[0x40, number, 0x38]), row);
    }
    let mut table = MemoryTable::default();
    table.apply(&mutation);
    table
}

fn filter() -> ColumnFilter {
    ColumnFilter::omitting([ColumnId(OMITTED)], [ColumnId(DROPPED)])
}

fn read_of(filter: ColumnFilter, rows: u32) -> RoundRead {
    let target = ReadTarget::Partition(KEY);
    let mut command = ReadCommand::all_of((TABLE, Epoch::NONE), target, NowInSeconds(2), u32::MAX);
    command.slices = vec![Slice::everything()];
    command.purge_before_secs = 0;
    command.limits.rows = rows;
    RoundRead {
        command,
        selection: Selection::Columns(filter),
    }
}

/// Builds an extract from pages of one row each.
fn extract(table: &MemoryTable, read: &RoundRead) -> DataReply {
    let mut extractor = Extractor::new(read);
    while let Some(mut command) = extractor.next_page().cloned() {
        command.limits.reply_bytes = ReadBudget::new(1);
        let page = partition::read(table, &command).unwrap();
        extractor.add(&page).unwrap();
    }
    extractor.finish()
}

/// Returns the rows that are live at a time, with the cells for which `is_shown` holds.
fn shown(reply: &DataReply, now: u32, is_shown: impl Fn(&Cell) -> bool) -> Vec<(Bytes, Vec<Cell>)> {
    let partitions = reply.partitions.iter();
    partitions
        .flat_map(|data| live_rows(data, NowInSeconds(now)).unwrap().rows)
        .map(|(clustering, mut row)| {
            row.cells.retain(&is_shown);
            (clustering, row.cells)
        })
        .collect()
}

#[test]
fn extract_omits_tombstones_and_other_columns_but_not_their_timestamps() {
    let removed = (0..200_u8).map(|path| at_path(&[path], dead(OMITTED, 90, 1)));
    let table = table_of(&[
        deleted(70, 1),
        update([live(DROPPED, 5, b"dropped")]),
        update(removed.chain([live(SELECTED, 5, b"v")])),
        update([live(OMITTED, 5, &[7; 5_000])]),
        update([live(SELECTED, 99, b"beyond the limit")]),
    ]);
    let reply = extract(&table, &read_of(filter(), 3));
    let cells: Vec<_> = shown(&reply, 2, |_| true)
        .into_iter()
        .map(|(_, cells)| cells)
        .collect();
    assert_eq!(cells, [vec![live(SELECTED, 5, b"v")], Vec::new()]);
    assert!(reply.bytes() < 50 && reply.stopped_at.is_some());
    let summary = ExtractSummary::of(&reply).unwrap();
    assert_eq!((summary.newest, summary.live_rows), (90, 3));
    assert_eq!(DataReply::decode(reply.encode()).unwrap(), reply);

    let probe = extract(&table, &RoundRead::probe(read_of(filter(), 9).command));
    assert_eq!(probe, ExtractSummary::probe_reply(99));
}

#[test]
fn digests_of_equal_extracts_differ_if_a_replica_lacks_a_tombstone() {
    let digest = |rows: &[Row]| {
        let reply = extract(&table_of(rows), &read_of(filter(), 1));
        assert!(reply.partitions.is_empty());
        ExtractSummary::of(&reply).unwrap().digest
    };
    assert_eq!(digest(&[deleted(7, 1)]), digest(&[deleted(7, 2)]));
    assert_ne!(digest(&[deleted(7, 1)]), digest(&[]));
}

#[test]
fn only_unpurgeable_tombstones_of_rows_and_selected_columns_count() {
    let cells = [dead(SELECTED, 5, 9), dead(OMITTED, 5, 9)];
    let table = table_of(&[deleted(5, 1), deleted(5, 9), update(cells)]);
    let page = partition::read(&table, &read_of(filter(), 1).command).unwrap();
    assert_eq!(filter().tombstones_in(&page, NowInSeconds(10), 5), Ok(2));
}

#[test]
fn expiry_matters_only_if_it_changes_the_outcome() {
    let cells = [live(SELECTED, 5, b"v"), expiring(OMITTED, 5, 1, 4, b"o")];
    let rows = [update(cells), update([expiring(OMITTED, 5, 1, 6, b"o")])];
    let reply = partition::read(&table_of(&rows), &read_of(filter(), 9).command).unwrap();
    let rows = [vec![reply.clone()]];
    for (now, is_changed) in [(3, false), (5, false), (6, true)] {
        let times = (NowInSeconds(2), NowInSeconds(now));
        let count = |rows: &[Vec<DataReply>]| Some(shown(&rows[0][0], 2, |_| false).len());
        assert_eq!(is_changed_by_expiry(&rows, times, count), is_changed);
        assert_eq!(filter().sees_expiry(&reply, times), is_changed);
    }
}

#[test]
fn round_reads_round_trip() {
    let columns = read_of(filter(), 3);
    let whole = RoundRead::whole(columns.command.clone());
    assert_eq!(whole.encode(), whole.command.encode());
    for read in [RoundRead::probe(whole.command.clone()), whole, columns] {
        let bytes = read.encode();
        assert_eq!(RoundRead::decode(bytes.clone()), Ok(read));
        assert!((0..bytes.len()).all(|end| RoundRead::decode(bytes.slice(..end)).is_err()));
    }
}

proptest! {
    #[test]
    fn extract_shows_the_same_rows_and_values_now_and_later(
        mut rows in prop::collection::vec(any_row(), 0..5),
        limit in 1..6_u32,
    ) {
        for row in &mut rows {
            row.has_range_tombstones = false;
        }
        let table = table_of(&rows);
        let read = read_of(ColumnFilter::omitting((0..9).step_by(2).map(ColumnId), []), limit);
        let whole = partition::read(&table, &read.command).unwrap();
        let reply = extract(&table, &read);
        let is_selected = |cell: &Cell| cell.column.0 % 2 == 1 && cell.column != spelling::COLUMN;
        for now in [2, 95, 100, 105, u32::MAX] {
            prop_assert_eq!(shown(&reply, now, is_selected), shown(&whole, now, is_selected));
        }
    }
}
