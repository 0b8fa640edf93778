//! Tests of reads that return a part of a large row.

use super::*;
use crate::fragment::samples::{any_row, any_tombstone, at_path, dead, expiring, live, update};
use crate::key::{header_suffix, row_suffix, static_suffix};
use crate::memory::MemoryTable;
use crate::partition::read;
use crate::{Cell, CellState, DataReply, Mutation, ReadTarget, Row};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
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

#[test]
fn only_the_first_and_the_selected_elements_of_a_collection_are_decoded() {
    let element = |number: u16| {
        let at = 1_000 * i64::from(number);
        let cell = match number % 3 {
            0 => live(MAP.0, at, b"v"),
            1 => expiring(MAP.0, at, 100, u32::from(number) + 100, b"v"),
            _ => dead(MAP.0, at, number.into()),
        };
        at_path(&path(number), cell)
    };
    let fragment = update((0..1_000).map(element)).encode();
    let selection = CellSelection::of_columns(vec![SMALL], vec![(MAP, path(600))]);
    let decoded = std::cell::Cell::new(0);
    let reduced = selection.apply_with(&fragment, None, NowInSeconds(2), |item, items| {
        decoded.set(decoded.get() + 1);
        selection.skip_unselected(item, items);
    });
    assert_eq!(reduced.unwrap(), update([element(600)]).encode().to_vec());
    // Both passes decode the first element of each kind. Only the second goes on after the selected one.
    assert_eq!(decoded.get(), 7);
}

/// Generates rows with several elements in each of a few collections.
fn any_row_with_collections() -> impl Strategy<Value = Row> {
    let timestamp = prop_oneof![1_i64..9, any::<i64>()];
    let element = (0_u16..4, 0_u16..12, timestamp, 0_u8..5, 98_u32..103).prop_map(
        |(column, number, at, kind, secs)| {
            let cell = match kind {
                0 => dead(column, at, secs),
                1 => expiring(column, at, 5, secs, b"expiring"),
                2 => live(column, at, &[7; 200]),
                _ => live(column, at, b"v"),
            };
            at_path(&path(number), cell)
        },
    );
    (any_row(), vec(element, 0..40)).prop_map(|(mut row, elements)| {
        row.cells.extend(elements);
        row
    })
}

proptest! {
    #[test]
    fn skipping_elements_does_not_change_a_reduced_row(
        row in any_row_with_collections(),
        whole in vec((0_u16..4).prop_map(ColumnId), 0..2),
        elements in vec(((0_u16..4).prop_map(ColumnId), (0_u16..12).prop_map(path)), 0..5),
        covering in option::weighted(0.3, any_tombstone()),
    ) {
        let (selection, fragment) = (CellSelection::of_columns(whole, elements), row.encode());
        let now = NowInSeconds(100);
        let plain = selection.apply_with(&fragment, covering, now, |_, _| {});
        prop_assert_eq!(selection.apply(&fragment, covering, now).unwrap(), plain.unwrap());
    }
}
