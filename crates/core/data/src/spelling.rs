//! Spelling cells, which keep the written bytes of a value that is stored in a key.
//!
//! Keys and cell paths encode equal values with equal bytes, so 20.00 is decoded as 20. The *spelling* of such a value
//! is stored in the same row, in a cell of the reserved [`COLUMN`]. That cell is merged, repaired and backed up like any
//! other. A *key spelling* describes the row's clustering key, and an *element spelling* describes the map key of
//! another cell, its *owner*. See `docs/decisions/0057-spellings-of-keys.md`.
//!
//! # Invariants
//!
//! * **SPL1** A spelling never keeps a row live or stored.
//! * **SPL2** An element spelling applies only to an owner with the same timestamp.
//! * **SPL3** Reads and tombstone GC keep at most [`KEY_FORMS_MAX`] key spellings of statements.

use crate::fragment::reader::{ByteReader, put_sized, put_varint};
use crate::{Cell, CellRef, CellState, CellStateRef, ColumnId, Row, Tombstone};
use bytes::Bytes;

/// The column of spelling cells. No table has a column with this ID, and it sorts last in a row.
pub const COLUMN: ColumnId = ColumnId(u16::MAX);

/// The number of key spellings that a row keeps from statements. They never expire, so a row would otherwise grow with
/// each new form.
pub const KEY_FORMS_MAX: usize = 16;

/// Begins the path of a key spelling. Column 0 is part of the partition key, so it never owns an element spelling.
const KEY_PREFIX: [u8; 2] = [0, 0];

/// The kind of write that a key spelling comes from, in order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Origin {
    /// A copy of a row from another table, as in a bulk load. It replaces the spelling of an older copy.
    Copy = 0,
    /// An INSERT.
    Insert = 1,
    /// An UPDATE, which only refers to the key.
    Update = 2,
}

/// The written values of some key columns of a row, in encoded form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySpelling(Vec<u8>);

impl KeySpelling {
    /// Adds the written value of a column.
    pub fn push(&mut self, column: ColumnId, wire: &[u8]) {
        put_varint(column.0.into(), &mut self.0);
        put_sized(wire, &mut self.0);
    }

    /// Adds the spelling to a row, unless the row only deletes. It gets the newest timestamp of the row's data, so
    /// that a deletion that covers the spelling also covers the data.
    pub fn add_to(&self, row: &mut Row, origin: Origin) {
        let newest = row
            .cells
            .iter()
            .filter(|cell| !matches!(cell.state, CellState::Tombstone { .. }))
            .map(|cell| cell.timestamp)
            .chain(row.liveness.map(|liveness| liveness.timestamp))
            .max();
        // Each form that statements write has a cell of its own, so that a second form does not replace the first.
        let (path, value) = if origin == Origin::Copy {
            (None, Bytes::copy_from_slice(&self.0))
        } else {
            let path = [&KEY_PREFIX[..], &[origin as u8], &self.0].concat();
            (Some(Bytes::from(path)), Bytes::new())
        };
        row.cells.extend(newest.map(|timestamp| Cell {
            column: COLUMN,
            path,
            timestamp,
            state: CellState::Live(value),
        }));
    }
}

/// Returns the key spelling that applies, given the spelling cells of a row: the oldest one of the first [`Origin`].
#[inline]
pub fn of_key<'a>(spellings: impl Iterator<Item = CellRef<'a>>) -> Option<&'a [u8]> {
    let ranked = spellings.map_while(|cell| match (cell.path, cell.state) {
        (None, CellStateRef::Live(form)) => Some((Origin::Copy as u8, cell.timestamp, form)),
        (path, _) => {
            let (origin, form) = path?.strip_prefix(&KEY_PREFIX)?.split_first()?;
            Some((*origin, cell.timestamp, form))
        }
    });
    ranked.min().map(|(_, _, form)| form)
}

/// Returns the rank of a statement's key spelling, or `None` for any other cell. The highest ranks are kept. No merge
/// or deletion can bring a lower one back among them, so replicas agree whether or not they have dropped it (**SPL3**).
pub(crate) fn rank<'a>(cell: &CellRef<'a>) -> Option<(i64, &'a [u8])> {
    let form = cell.path?.strip_prefix(&KEY_PREFIX)?;
    (cell.column == COLUMN).then_some((cell.timestamp, form))
}

/// Returns the written value of a key column, given the result of [`of_key`].
pub fn of_key_column(key_spelling: &[u8], column: ColumnId) -> Option<&[u8]> {
    let mut input = ByteReader::new(key_spelling);
    loop {
        let id = input.varint_u16("a column").ok()?;
        let wire = input.sized("a value").ok()?;
        if id == column.0 {
            return Some(wire);
        }
    }
}

/// Returns the cell that records `key` as the written map key of `owner`.
pub fn element_cell(owner: &Cell, key: Bytes) -> Cell {
    let path = owner.path.as_deref().unwrap_or_default();
    Cell {
        column: COLUMN,
        path: Some([&owner.column.0.to_be_bytes()[..], path].concat().into()),
        timestamp: owner.timestamp,
        state: CellState::Live(key),
    }
}

/// Returns the written map key of `element`, given the spelling cells of its row (**SPL2**).
pub fn of_element<'a>(spellings: &[CellRef<'a>], element: &CellRef<'a>) -> Option<&'a [u8]> {
    let position = Some((element.column, element.path?));
    let cell = spellings.get(spellings.binary_search_by_key(&position, owner).ok()?)?;
    match cell.state {
        CellStateRef::Live(key) if cell.timestamp == element.timestamp => Some(key),
        _ => None,
    }
}

/// Returns the column and path of the owner of an element spelling, or `None` for any other cell.
#[inline]
pub fn owner<'a>(cell: &CellRef<'a>) -> Option<(ColumnId, &'a [u8])> {
    if cell.column != COLUMN {
        return None;
    }
    let (column, path) = cell.path?.split_first_chunk::<2>()?;
    (*column != KEY_PREFIX).then_some((ColumnId(u16::from_be_bytes(*column)), path))
}

/// Returns whether a cell is an element spelling that the deletion of its owner's column covers. Merges drop such
/// cells; otherwise a map that is often replaced would grow until the next tombstone GC.
pub(crate) fn is_deleted(
    cell: &CellRef<'_>,
    deletion_of: impl FnOnce(ColumnId) -> Option<Tombstone>,
) -> bool {
    owner(cell)
        .and_then(|(column, _)| deletion_of(column))
        .is_some_and(|deletion| cell.timestamp <= deletion.deleted_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::samples::{at_path, dead, deleted, expiring, live, tombstone, update};
    use crate::reconcile::{Merger, SweepVerdict, merge_rows, normalize, sweep};
    use proptest::prelude::*;
    use quorate_types::NowInSeconds;

    /// Generates a write to a row with two maps.
    fn write() -> impl Strategy<Value = Row> {
        (0..6_u8, 1..3_u16, 0..2_u8, 1..6_i64, 0..3_u8).prop_map(
            |(kind, column, key, at, scale)| {
                let cell = match kind {
                    0 => return deleted(at, 1),
                    1 => return update([at_path(&[key], dead(column, at, 1))]),
                    2 => at_path(&[key], expiring(column, at, 1, 2, b"v")),
                    _ => at_path(&[key], live(column, at, b"v")),
                };
                let spelling = (scale > 0).then(|| element_cell(&cell, vec![scale].into()));
                let mut row = update([cell].into_iter().chain(spelling));
                if kind == 3 {
                    row.column_deletions
                        .push((ColumnId(column), tombstone(at - 1, 1)));
                }
                KeySpelling(vec![scale]).add_to(&mut row, Origin::Update);
                row
            },
        )
    }

    fn merged<'a>(rows: impl Iterator<Item = &'a Row>) -> Bytes {
        let mut merger = Merger::new();
        rows.for_each(|row| merger.push(&row.encode()).unwrap());
        merger.take()
    }

    #[test]
    fn element_spelling_needs_the_timestamp_of_its_owner() {
        let element = |at| at_path(&[7], live(1, at, b"v"));
        let spelling = element_cell(&element(2), Bytes::from_static(b"7.0"));
        let spellings = [spelling.as_ref()];
        for (at, expected) in [(1, None), (2, Some(&b"7.0"[..])), (3, None)] {
            let owner = element(at);
            assert_eq!(of_element(&spellings, &owner.as_ref()), expected, "SPL2");
        }
    }

    #[test]
    fn row_keeps_only_its_newest_key_spellings() {
        let writes: Vec<Row> = (0..200_u8)
            .map(|number| {
                let mut row = update([live(1, i64::from(number / 3), b"v")]);
                KeySpelling(vec![number % 70]).add_to(&mut row, Origin::Insert);
                row
            })
            .collect();
        let read = |row: Bytes| {
            let mut out = Vec::new();
            normalize(&row, None, NowInSeconds(1), 0, &mut out).unwrap();
            Row::decode(&out).unwrap()
        };
        let stored = merged(writes.iter());
        let shown = read(stored.clone());
        assert_eq!(shown.cells.len(), 1 + KEY_FORMS_MAX);
        assert_eq!(
            sweep(&stored, None, NowInSeconds(1), 0).unwrap(),
            SweepVerdict::Rewrite(shown.encode())
        );
        let swept_often = writes.iter().rev().fold(Row::default(), |row, write| {
            read(merge_rows(&row, write).encode())
        });
        assert_eq!(swept_often, shown, "SPL3");
    }

    proptest! {
        #[test]
        fn spellings_converge_and_do_not_outlive_their_data(
            writes in prop::collection::vec(write(), 1..7),
            now in 1..4_u32,
            purge_before in 0..3_u32,
        ) {
            let stored = merged(writes.iter());
            prop_assert_eq!(&stored, &merged(writes.iter().rev()));
            let mut row = writes.iter().fold(Row::default(), |row, write| merge_rows(&row, write));
            prop_assert_eq!(&stored, &row.encode());

            let now = NowInSeconds(now);
            let read = |fragment: &[u8]| {
                let mut out = Vec::new();
                let verdict = normalize(fragment, None, now, purge_before, &mut out).unwrap();
                (verdict, out)
            };
            row.cells.retain(|cell| cell.column != COLUMN);
            let (verdict, shown) = read(&stored);
            prop_assert_eq!(verdict, read(&row.encode()).0, "SPL1");
            if let SweepVerdict::Rewrite(swept) = sweep(&stored, None, now, purge_before).unwrap() {
                prop_assert!(crate::read::has_same_content(&shown, &read(&swept).1, now));
            }
            let shown = Row::decode(&shown).unwrap();
            let (spellings, elements): (Vec<_>, Vec<_>) =
                shown.cells.iter().map(Cell::as_ref).partition(|cell| cell.column == COLUMN);
            let used = elements.iter().filter_map(|cell| of_element(&spellings, cell)).count();
            prop_assert_eq!(used, spellings.iter().filter_map(owner).count());
            prop_assert!(!verdict.live || of_key(spellings.into_iter()).is_some(), "the key spelling is lost");
        }
    }
}
