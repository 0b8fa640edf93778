//! Tests of reads that return a part of a large row.

use super::*;
use crate::key::{header_suffix, row_suffix, static_suffix};
use crate::memory::MemoryTable;
use crate::partition::read;
use crate::{Cell, CellState, DataReply, Mutation, ReadTarget, Row};
use quorate_types::{Epoch, TableId, TokenRange};
use uuid::Uuid;

const TABLE: TableId = TableId(Uuid::nil());
const SMALL: ColumnId = ColumnId(1);
const MAP: ColumnId = ColumnId(2);

fn path(number: u16) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

const fn tombstone(deleted_at: i64) -> Tombstone {
    Tombstone {
        deleted_at,
        local_deletion_secs: 1,
    }
}

/// Returns a row of 100 kB without a marker: a small column at timestamp 5, and a map with spellings at 9.
fn large_row() -> Row {
    let mut cells = vec![Cell {
        column: SMALL,
        path: None,
        timestamp: 5,
        state: CellState::Live(Bytes::from_static(b"small")),
    }];
    for number in 0..100 {
        let element = Cell {
            column: MAP,
            path: Some(path(number)),
            timestamp: 9,
            state: CellState::Live(vec![7; 1_000].into()),
        };
        cells.push(spelling::element_cell(&element, path(number)));
        cells.push(element);
    }
    Row {
        cells,
        column_deletions: vec![(MAP, tombstone(3))],
        ..Row::default()
    }
}

fn table_of(entries: &[(Bytes, Row)]) -> MemoryTable {
    let mut mutation = Mutation::new(TABLE, Epoch(1), Bytes::from_static(b"key"));
    for (suffix, row) in entries {
        mutation.insert(suffix.clone(), row);
    }
    let mut table = MemoryTable::default();
    table.apply(&mutation);
    table
}

fn command(target: ReadTarget, selection: Arc<CellSelection>) -> ReadCommand {
    ReadCommand {
        purge_before_secs: 0,
        cells: Some(selection),
        ..ReadCommand::all_of((TABLE, Epoch(1)), target, NowInSeconds(2), 10_000)
    }
}

/// Reads as a peer does, with both messages encoded.
fn read_remotely(table: &MemoryTable, command: &ReadCommand) -> DataReply {
    let received = ReadCommand::decode(command.encode()).unwrap();
    assert_eq!(received.cells, command.cells);
    DataReply::decode(read(table, &received).unwrap().encode()).unwrap()
}

#[test]
fn parts_of_large_rows_add_up_to_the_table() {
    let suffix = |number| row_suffix(&[0x40, number, 0x38]);
    let small = Row {
        deletion: Some(tombstone(1)),
        ..Row::default()
    };
    let table = table_of(&[
        (static_suffix(), large_row()),
        (suffix(1), small.clone()),
        (suffix(2), large_row()),
        (suffix(3), large_row()),
        (suffix(4), small),
    ]);
    let full = TokenRange::FULL;
    for target in [ReadTarget::Copy(full), ReadTarget::Range(full)] {
        let mut copy = MemoryTable::default();
        let mut store = |page: DataReply| {
            assert!(page.bytes() < 60_000, "{}", page.bytes());
            for partition in page.partitions {
                copy.apply(&Mutation::of_copy(TABLE, Epoch(1), partition));
            }
            page.stopped_at
        };
        let mut first = command(target, CellSelection::first_part(50_000));
        loop {
            let page = read_remotely(&table, &first);
            let is_partial = page.is_partial;
            let mut parts = PageParts::new(&first, store(page));
            while is_partial && let Some(next) = parts.next_command() {
                parts.on_part(store(read_remotely(&table, &next)));
            }
            first.after = parts.end();
            if first.after.is_none() {
                break;
            }
        }
        assert!(copy == table, "CE1");
    }
}

#[test]
fn reduced_row_has_the_selected_cells_and_is_live_like_the_whole_row() {
    let reduced = |deleted_at, whole, elements| {
        let header = Row {
            deletion: Some(tombstone(deleted_at)),
            ..Row::default()
        };
        let suffix = row_suffix(&[0x38]);
        let table = table_of(&[(header_suffix(), header), (suffix.clone(), large_row())]);
        let selection = Arc::new(CellSelection::of_columns(whole, elements));
        let target = ReadTarget::Partition(Bytes::from_static(b"key"));
        let reply = read_remotely(&table, &command(target, selection));
        assert!(reply.is_partial);
        let mut entries = reply.partitions.iter().flat_map(|one| &one.entries);
        let row = entries.find(|entry| entry.suffix == suffix);
        let cells = row.map(|entry| Row::decode(&entry.fragment).unwrap().cells);
        let describe = |cell: Cell| match cell.state {
            CellState::Live(value) => (cell.column, value.len()),
            other => panic!("{other:?}"),
        };
        let cells = cells.unwrap_or_default().into_iter();
        cells.map(describe).collect::<Vec<_>>()
    };
    assert_eq!(reduced(1, vec![SMALL], vec![]), [(SMALL, 5)]);
    assert_eq!(
        reduced(1, vec![], vec![(MAP, path(42))]),
        [(MAP, 1_000), (spelling::COLUMN, 2)]
    );
    assert_eq!(reduced(1, vec![], vec![]), [(SMALL, 0), (MAP, 0)], "CE2");
    assert_eq!(reduced(6, vec![SMALL], vec![]), [(MAP, 0)], "CE2");
    assert!(reduced(9, vec![SMALL], vec![]).is_empty(), "CE2");
}
