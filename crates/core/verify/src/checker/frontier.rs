//! The cells that a read must include at one point of a timeline.

use super::timeline::Event;
use crate::Cells;
use std::collections::{BTreeMap, BTreeSet};

/// The versions of each cell of a row, by column.
#[derive(Default)]
pub(super) struct Frontier<'a>(BTreeMap<i32, Column<'a>>);

#[derive(Default)]
struct Column<'a> {
    /// The versions of each element, by ascending timestamp.
    versions: BTreeMap<u32, Vec<Version<'a>>>,
    /// The elements by their newest timestamp, so that a read skips those that a tombstone covers.
    by_timestamp: BTreeSet<(i64, u32)>,
}

struct Version<'a> {
    timestamp: i64,
    ended: i64,
    source: &'a Event,
}

/// A cell that a read lacks.
pub(super) struct Miss<'a> {
    /// The operation with the newest version.
    pub(super) source: &'a Event,
    pub(super) expected: i64,
    pub(super) found: Option<i64>,
    /// The end of the operation with the first missed version.
    pub(super) since: i64,
    pub(super) versions: u64,
}

impl<'a> Frontier<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the cells of an operation that has ended.
    pub(super) fn add(&mut self, source: &'a Event, ended: i64) {
        for &(column, element, timestamp) in source.record.cells.all() {
            let column = self.0.entry(column).or_default();
            let versions = column.versions.entry(element).or_default();
            let newest = versions.last().map_or(i64::MIN, |it| it.timestamp);
            if timestamp > newest {
                column.by_timestamp.remove(&(newest, element));
                column.by_timestamp.insert((timestamp, element));
                versions.push(Version {
                    timestamp,
                    ended,
                    source,
                });
            }
        }
    }

    /// Returns the newest missing cell of each column. The work grows with the size of the read, not with the number of
    /// elements that a collection ever had.
    pub(super) fn missed_by(&self, read: &Cells) -> Vec<Miss<'a>> {
        let misses = self.0.iter().filter_map(|(&number, column)| {
            let covered = read.of_column(number);
            let &(expected, element) = column
                .by_timestamp
                .iter()
                .rev()
                .take_while(|it| it.0 > covered)
                .find(|it| it.0 > read.of_element(number, it.1))?;
            let found = read.of_element(number, element);
            let versions = column.versions.get(&element)?;
            let missed = versions.get(versions.partition_point(|it| it.timestamp <= found)..)?;
            Some(Miss {
                source: missed.last()?.source,
                expected,
                found: (found > i64::MIN).then_some(found),
                since: missed.first()?.ended,
                versions: missed.len() as u64,
            })
        });
        misses.collect()
    }
}
