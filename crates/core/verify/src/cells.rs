//! The timestamps of one row, without its values, and the rule by which one version of a row includes another.

use quorate_data::key::split_range_tombstone;
use quorate_data::{CellStateRef, DataReply, Entry, EntryKind, FragmentView, spelling};
use quorate_types::murmur3_h1;
use serde::{Deserialize, Serialize};

/// The pseudo-column of the newest row, range or partition tombstone that covers the row.
const DELETION: i32 = -2;
/// The pseudo-column of the row marker that `INSERT` writes.
const MARKER: i32 = -1;
/// The element number of a simple cell, and of the deletion of a whole collection.
const WHOLE: u32 = 0;

/// A timestamp that is more than this far ahead of the time of its write is postdated.
pub(crate) const SKEW_MICROS: i64 = 60_000_000;

/// A column, an element of the column, and the element's timestamp.
///
/// Elements are hashes. A collision can hide a missing element, but cannot make a present one look missing.
pub(crate) type Cell = (i32, u32, i64);

/// The newest timestamp of each cell and tombstone of a row, sorted by column and element.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Cell>")]
pub struct Cells(Box<[Cell]>);

impl From<Vec<Cell>> for Cells {
    fn from(mut cells: Vec<Cell>) -> Self {
        cells.sort_unstable_by(|a, b| (a.0, a.1, b.2).cmp(&(b.0, b.1, a.2)));
        cells.dedup_by_key(|cell| (cell.0, cell.1));
        Self(cells.into())
    }
}

impl Cells {
    /// Extracts the row or static row with this suffix, and the tombstones that cover it, from the entries of a
    /// partition. Returns `None` if an entry is corrupt.
    pub fn of(entries: &[Entry], suffix: &[u8]) -> Option<Self> {
        let clustering = suffix.strip_prefix(&[EntryKind::Row.byte()]);
        let mut cells = Vec::new();
        for entry in entries {
            let applies = match (EntryKind::of_suffix(&entry.suffix)?, clustering) {
                (EntryKind::Header, _) => true,
                (EntryKind::RangeTombstone, Some(row)) => {
                    split_range_tombstone(&entry.suffix).ok()?.contains(row)
                }
                _ => entry.suffix == suffix,
            };
            if !applies {
                continue;
            }
            let view = FragmentView::parse(&entry.fragment).ok()?;
            cells.extend(view.deletion().map(|it| (DELETION, WHOLE, it.deleted_at)));
            cells.extend(view.liveness().map(|it| (MARKER, WHOLE, it.timestamp)));
            for (column, deletion) in view.column_deletions() {
                cells.push((i32::from(column.0), WHOLE, deletion.deleted_at));
            }
            // Reads omit a spelling once its data is gone, which would look like a lost write.
            for cell in view.cells().filter(|cell| cell.column != spelling::COLUMN) {
                let element = cell
                    .path
                    .map_or(WHOLE, |path| (murmur3_h1(path) as u32) | 1);
                cells.push((i32::from(cell.column.0), element, cell.timestamp));
            }
        }
        Some(cells.into())
    }

    /// Like [`Cells::of`], for the reply to a read of one partition. Returns `None` if the reply was filtered, or may
    /// have ended before the row.
    pub fn of_reply(reply: &DataReply, suffix: &[u8]) -> Option<Self> {
        let entries = entries_of(reply);
        let reached_row =
            reply.stopped_at.is_none() || entries.iter().any(|entry| entry.suffix == suffix);
        Self::of(entries, suffix).filter(|_| reached_row && reply.chosen.is_none())
    }

    /// Returns whether a reply has a tombstone or expiring data with a postdated timestamp. Such data can be purged
    /// while its timestamp still looks recent.
    pub fn has_postdated_deletion(reply: &DataReply) -> bool {
        entries_of(reply).iter().any(|entry| {
            let Ok(view) = FragmentView::parse(&entry.fragment) else {
                return true;
            };
            let deletions = view
                .column_deletions()
                .map(|(_, it)| it)
                .chain(view.deletion());
            let marker = view
                .liveness()
                .and_then(|it| Some((it.timestamp, it.expiring?.written_secs())));
            let cells = view.cells().filter_map(|cell| match cell.state {
                CellStateRef::Live(_) => None,
                CellStateRef::Expiring(_, ttl) => Some((cell.timestamp, ttl.written_secs())),
                CellStateRef::Tombstone {
                    local_deletion_secs,
                } => Some((cell.timestamp, local_deletion_secs)),
            });
            deletions
                .map(|it| (it.deleted_at, it.local_deletion_secs))
                .chain(marker)
                .chain(cells)
                .any(|(timestamp, secs)| timestamp > i64::from(secs) * 1_000_000 + SKEW_MICROS)
        })
    }

    /// Returns the number of cells and tombstones.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn all(&self) -> &[Cell] {
        &self.0
    }

    /// Returns the cells other than the row marker, or the marker if there is nothing else.
    pub(crate) fn values(&self) -> impl Iterator<Item = Cell> {
        self.0
            .iter()
            .copied()
            .filter(|cell| cell.0 != MARKER || self.0.len() == 1)
    }

    /// Returns the timestamp up to which this row includes the writes of every element of a column.
    pub(crate) fn of_column(&self, column: i32) -> i64 {
        self.get(DELETION, WHOLE).max(self.get(column, WHOLE))
    }

    /// Returns the timestamp up to which this row includes the writes of one element, or `i64::MIN`.
    pub(crate) fn of_element(&self, column: i32, element: u32) -> i64 {
        self.of_column(column).max(self.get(column, element))
    }

    /// Returns the newest timestamp that competes with a write of this element. A deletion competes with everything
    /// that it is meant to delete.
    pub(crate) fn newest_rival(&self, column: i32, element: u32) -> i64 {
        let covering = self.of_element(column, element);
        if element != WHOLE {
            return covering;
        }
        let covered = self
            .0
            .iter()
            .filter(|cell| column == DELETION || cell.0 == column);
        covered.map(|cell| cell.2).fold(covering, i64::max)
    }

    fn get(&self, column: i32, element: u32) -> i64 {
        let found = self
            .0
            .binary_search_by_key(&(column, element), |cell| (cell.0, cell.1));
        found
            .ok()
            .and_then(|index| self.0.get(index))
            .map_or(i64::MIN, |cell| cell.2)
    }
}

fn entries_of(reply: &DataReply) -> &[Entry] {
    reply
        .partitions
        .first()
        .map_or_default(|partition| partition.entries.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{Change, change, mutation, stored, suffix};
    use proptest::prelude::*;
    use quorate_data::Position;
    use quorate_types::Token;

    proptest! {
        /// The oracle is the real merge: a read includes a write if applying the write does not change the row.
        #[test]
        fn inclusion_agrees_with_the_merge(
            changes in prop::collection::vec((change(), 1..20_i64), 0..8),
            column in 0..2_u16,
            timestamp in 1..20_i64,
        ) {
            let seen = |changes: &[(Change, i64)]| Cells::of_reply(&stored(changes), &suffix()).unwrap();
            let read = seen(&changes);
            for applied in &changes {
                let written = Cells::of(&mutation(&[*applied]).entries, &suffix()).unwrap();
                for &(column, element, timestamp) in written.all() {
                    prop_assert!(read.of_element(column, element) >= timestamp);
                }
            }
            let mut more = changes.clone();
            more.push((Change::Set(column), timestamp));
            prop_assert_eq!(read.of_element(column.into(), WHOLE) >= timestamp, seen(&more) == read);
        }
    }

    #[test]
    fn reply_that_stopped_before_the_row_proves_nothing() {
        for (change, is_known) in [(Change::Set(0), true), (Change::SetStatic, false)] {
            let mut reply = stored(&[(change, 5)]);
            reply.stopped_at = Some(Position::after_partition(Token::new(1), "k".into(), 1));
            assert_eq!(Cells::of_reply(&reply, &suffix()).is_some(), is_known);
        }
    }

    #[test]
    fn only_deletions_count_as_postdated() {
        let is_postdated =
            |change, timestamp| Cells::has_postdated_deletion(&stored(&[(change, timestamp)]));
        assert!(is_postdated(Change::DeleteRow, 1 << 40));
        assert!(!is_postdated(Change::DeleteRow, 5));
        assert!(!is_postdated(Change::Set(0), 1 << 40));
    }

    #[test]
    fn parsing_sorts_cells_and_keeps_the_newest_duplicate() {
        let cells: Cells = serde_json::from_str("[[2,0,5],[1,0,3],[2,0,9]]").unwrap();
        assert_eq!(serde_json::to_string(&cells).unwrap(), "[[1,0,3],[2,0,9]]");
    }
}
