//! Decides whether the target has writes that are newer than the source's last, as it has after the cut-over.
//!
//! Only data that differs counts, because the two timestamps of a dual write can be in either order. A dual write that
//! failed in the source differs too, but the source has later ones.

use crate::compare::{Mismatch, counter_value};
use crate::convert::newest;
use crate::decode::UNKNOWN;
use crate::{Difference, DifferenceKind, Layout, Rules, compare};
use bytes::Bytes;
use quorate_query::{LoadCell, LoadRow};
use std::collections::BTreeMap;

/// The largest difference between the timestamps that the two clusters give to one dual write.
const DUAL_WRITE_MICROS: i64 = 1_000_000;

/// The data whose absence from the target counts as a deletion. CQL does not return the time of a deletion, so this
/// covers only the data that an import writes with a new timestamp. Each variant includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deletions {
    /// Nothing, because the target may never have had the data.
    Ignored,
    /// Counters.
    Counters,
    /// Lists whose write times the source cannot return.
    Lists,
    /// All data whose write times the source cannot return.
    Untimed,
}

/// A table that is checked.
#[derive(Debug)]
pub struct CheckedTable {
    /// The number by which a [`Suspect`] refers to it.
    pub index: usize,
    /// The layout of the source's rows.
    pub layout: Layout,
    /// Whether its copy is unfinished, so that the target may have only the dual-written part of a counter or list.
    pub is_unfinished: bool,
    /// The deletions to look for.
    pub deletions: Deletions,
    /// The newest timestamp that an earlier copy gave to its data, or 0. Writes up to this time may be the copy's.
    pub newest_copied: i64,
}

/// A row that seems to have been changed in the target after the source's last write.
#[derive(Debug, Clone)]
pub struct Suspect {
    /// The index of its table.
    pub table: usize,
    /// Its key.
    pub key: Vec<Bytes>,
    /// The target's version.
    pub target: Option<LoadRow>,
}

/// Collects the evidence from pairs of rows. Times are in microseconds since 1970.
#[derive(Debug)]
pub struct CutOverCheck {
    rules: Rules,
    started: i64,
    /// The newest timestamp that an earlier copy has loaded, except into counters. The source may have deleted that data since.
    newest_copied: i64,
    newest_in_source: i64,
    /// The newest write that only the target has.
    newest_in_target: Option<(i64, Suspect)>,
    /// A counter that the source has not changed since before the copy, and that the target lacks.
    missing_counter: Option<Suspect>,
    /// Data without a write time that the target lacks. The source may have gained it after the copy.
    missing_untimed: Option<Suspect>,
}

impl CutOverCheck {
    /// Creates a check that begins at the time `started`.
    pub const fn new(rules: Rules, started: i64) -> Self {
        Self {
            rules,
            started,
            newest_copied: 0,
            newest_in_source: UNKNOWN,
            newest_in_target: None,
            missing_counter: None,
            missing_untimed: None,
        }
    }

    /// Adds the newest timestamp that an earlier copy gave to a table's data.
    pub fn add_copy(&mut self, layout: &Layout, newest: i64) {
        // A counter has the time of its load, which may follow the cut-over and says nothing about the source.
        if !layout.is_counter() {
            self.newest_copied = self.newest_copied.max(newest);
        }
    }

    /// Returns whether the source has received a write during the check. No further rows are then needed.
    pub const fn is_source_live(&self) -> bool {
        self.newest_in_source >= self.started
    }

    /// Returns the time of the source's last known write.
    pub fn source_last(&self) -> i64 {
        self.newest_in_source.max(self.newest_copied)
    }

    /// Returns whether a row of the target is newer than all evidence so far.
    pub fn is_relevant(&self, table: &CheckedTable, target: &LoadRow) -> bool {
        !self.is_source_live() && newest_write(target) > self.threshold(table)
    }

    fn threshold(&self, table: &CheckedTable) -> i64 {
        let in_target = self.newest_in_target.as_ref();
        let in_target = in_target.map_or(UNKNOWN, |(time, _)| *time);
        self.source_last().max(in_target).max(table.newest_copied)
    }

    /// Adds the two versions of a row, which were read before `now`.
    pub fn observe(
        &mut self,
        table: &CheckedTable,
        source: Option<&LoadRow>,
        target: Option<&LoadRow>,
        now: i64,
    ) {
        // One timestamp in the future would otherwise excuse every write to the target.
        for cell in source.into_iter().flat_map(|row| &row.cells) {
            if cell.timestamp <= now {
                self.newest_in_source = self.newest_in_source.max(cell.timestamp);
            }
        }
        let Some(difference) = compare(&table.layout, self.rules, source, target) else {
            return;
        };
        let suspect = || Suspect {
            table: table.index,
            key: difference.row.key.clone(),
            target: target.cloned(),
        };
        let mismatches = difference.mismatches.iter();
        let written = mismatches
            .filter_map(|mismatch| self.target_only_write(table, mismatch))
            .max();
        if let Some(time) = written
            && time > self.threshold(table)
        {
            self.newest_in_target = Some((time, suspect()));
        }
        match missing_since(table, &difference) {
            Some(UNKNOWN) => self.missing_untimed = Some(suspect()),
            Some(time) if time < self.rules.boundary => self.missing_counter = Some(suspect()),
            Some(_) | None => {}
        }
    }

    /// Returns the time of the target's side of a mismatch, unless the source has received that write or a later one.
    fn target_only_write(&self, table: &CheckedTable, mismatch: &Mismatch) -> Option<i64> {
        let in_target = newest(&mismatch.target)?;
        let Some(in_source) = newest(&mismatch.source) else {
            return Some(in_target);
        };
        // A dual write leaves a counter or list different if the target lacks an earlier part of it.
        let is_behind = if table.layout.is_counter() {
            counter_value(&mismatch.target) < counter_value(&mismatch.source)
        } else {
            table.layout.is_list(mismatch.position())
                && has_all_elements(&mismatch.source, &mismatch.target)
        };
        let may_be_one_write = if in_source == UNKNOWN {
            table.is_unfinished
        } else {
            in_source >= self.rules.boundary
                && in_target.saturating_sub(in_source) <= DUAL_WRITE_MICROS
        };
        let is_in_source = in_source >= in_target || is_behind && may_be_one_write;
        (!is_in_source).then_some(in_target)
    }

    /// Returns the rows that show newer writes in the target. The result is final once the whole source has been seen.
    pub fn suspects(&self) -> Vec<Suspect> {
        let mut suspects = Vec::new();
        if self.is_source_live() {
            return suspects;
        }
        if let Some((time, suspect)) = &self.newest_in_target
            && *time > self.source_last()
        {
            suspects.push(suspect.clone());
        }
        suspects.extend(self.missing_counter.clone());
        if self.newest_in_source < self.rules.boundary {
            suspects.extend(self.missing_untimed.clone());
        }
        suspects
    }

    /// Removes and returns the suspects, so that they can be observed again. Their writes may have been in flight.
    pub fn take_suspects(&mut self) -> Vec<Suspect> {
        let suspects = self.suspects();
        self.newest_in_target = None;
        self.missing_counter = None;
        self.missing_untimed = None;
        suspects
    }
}

/// Returns the newest timestamp of a row's cells, or the smallest integer.
pub fn newest_write(row: &LoadRow) -> i64 {
    newest(&row.cells).unwrap_or(UNKNOWN)
}

/// Returns the newest timestamp up to `now` that converted rows got in the target, or 0. Their load has just ended.
pub fn newest_loaded(layout: &Layout, rules: Rules, rows: &[LoadRow], now: i64) -> i64 {
    if layout.is_counter() {
        // The target dates counters by its clock. A later copy may run after the cut-over, and keeps the target's values.
        return if rules.prefers_target || rows.is_empty() {
            0
        } else {
            now
        };
    }
    let markers = rows.iter().filter_map(|row| Some(row.marker?.timestamp));
    let cells = rows.iter().flat_map(|row| &row.cells);
    cells
        .map(|cell| cell.timestamp)
        .chain(markers)
        .filter(|timestamp| *timestamp <= now)
        .fold(0, i64::max)
}

/// Returns the oldest write time of the source's data that counts as deleted in the target.
fn missing_since(table: &CheckedTable, difference: &Difference) -> Option<i64> {
    let layout = &table.layout;
    let missing = difference.mismatches.iter().filter_map(|mismatch| {
        let time = newest(&mismatch.source)?;
        let is_deleted = if layout.is_counter() {
            table.deletions >= Deletions::Counters && mismatch.target.is_empty()
        } else if time != UNKNOWN {
            false
        } else if layout.is_list(mismatch.position()) {
            table.deletions >= Deletions::Lists
                && !has_all_elements(&mismatch.target, &mismatch.source)
        } else {
            table.deletions >= Deletions::Untimed && mismatch.target.is_empty()
        };
        is_deleted.then_some(time)
    });
    let lacks_key = table.deletions >= Deletions::Untimed
        && difference.kind == DifferenceKind::Missing
        && difference.row.cells.is_empty();
    missing.chain(lacks_key.then_some(UNKNOWN)).min()
}

/// Returns whether a list has each value at least as often as `other` has it.
fn has_all_elements(list: &[LoadCell], other: &[LoadCell]) -> bool {
    let mut surplus: BTreeMap<Option<&[u8]>, i64> = BTreeMap::new();
    for (cells, change) in [(list, 1), (other, -1)] {
        for cell in cells {
            *surplus.entry(cell.value.as_deref()).or_default() += change;
        }
    }
    surplus.values().all(|count| *count >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{RULES, decoded, table};

    /// The first run was at time 100.
    const STARTED: i64 = 9_000_000;
    const NOW: i64 = 9_500_000;

    fn checked(cql_type: &str, is_timed: bool, deletions: Deletions) -> CheckedTable {
        CheckedTable {
            index: 0,
            layout: Layout {
                has_element_times: is_timed,
                has_counter_times: is_timed,
                ..table(&[cql_type])
            },
            is_unfinished: deletions == Deletions::Ignored,
            deletions,
            newest_copied: 0,
        }
    }

    /// Returns whether pairs of a source row and a target row show a cut-over.
    fn is_cut_over(table: &CheckedTable, newest_copied: i64, rows: &[(&str, &str)]) -> bool {
        let in_target = table.layout.with_counter_times().for_target();
        let mut check = CutOverCheck::new(RULES, STARTED);
        check.add_copy(&table.layout, newest_copied);
        for (source, target) in rows {
            let source = decoded(&table.layout, source);
            let target = decoded(&in_target, target);
            check.observe(table, source.as_ref(), target.as_ref(), NOW);
        }
        !check.suspects().is_empty()
    }

    #[test]
    fn a_difference_counts_only_if_the_source_has_no_later_write() {
        let table = checked("int", true, Deletions::Counters);
        let inserted = ("", "a|1|7|200|-");
        for (rows, expected) in [
            (vec![inserted], true),
            (vec![("a|1|7|150|-", "a|1|8|200|-")], true),
            (vec![("a|1|7|150|-", "a|1|7|200|60")], true),
            (vec![("a|1|7|150|-", "a|1|7|200|-")], false),
            (vec![("a|1|7|250|-", "a|1|8|200|-")], false),
            (vec![inserted, ("b|1|7|250|-", "")], false),
            (vec![inserted, ("b|1|7|99000000|-", "")], true),
            (
                vec![("", "a|1|7|9400000|-"), ("b|1|7|9000000|-", "")],
                false,
            ),
        ] {
            assert_eq!(is_cut_over(&table, 0, &rows), expected, "{rows:?}");
        }
        assert!(!is_cut_over(&table, 200, &[inserted]));
    }

    #[test]
    fn the_load_time_of_counters_excuses_only_their_own_table() {
        let counters = CheckedTable {
            newest_copied: 500,
            ..checked("counter", true, Deletions::Counters)
        };
        assert!(!is_cut_over(&counters, 500, &[("", "a|1|7|500|-")]));
        assert!(is_cut_over(&counters, 500, &[("", "a|1|7|501|-")]));

        let other = checked("int", true, Deletions::Counters);
        let mut check = CutOverCheck::new(RULES, STARTED);
        check.add_copy(&other.layout, 50);
        check.add_copy(&counters.layout, 500);
        let inserted = decoded(
            &other.layout.with_counter_times().for_target(),
            "a|1|7|200|-",
        );
        check.observe(&other, None, inserted.as_ref(), NOW);
        assert_eq!((check.source_last(), check.suspects().len()), (50, 1));
    }

    #[test]
    fn dual_writes_to_a_counter_or_list_that_is_behind_are_no_cut_over() {
        for (cql_type, source, target, expected) in [
            ("counter", "a|1|11|200|-", "a|1|1|300|-", false),
            ("counter", "a|1|11|200|-", "a|1|12|300|-", true),
            ("counter", "a|1|11|200|-", "a|1|1|2000000|-", true),
            ("counter", "a|1|11|50|-", "a|1|1|300|-", true),
            ("list<int>", "a|1|[1,2]|50,200|-,-", "a|1|[2]|300|-", false),
            ("list<int>", "a|1|[2]|200|-", "a|1|[2,2]|200,300|-,-", true),
        ] {
            let table = checked(cql_type, true, Deletions::Counters);
            let found = is_cut_over(&table, 0, &[(source, target)]);
            assert_eq!(found, expected, "{source} {target}");
        }
        let appended = [("a|1|[1,2]", "a|1|[2]|300|-")];
        for (deletions, expected) in [(Deletions::Ignored, false), (Deletions::Counters, true)] {
            let table = checked("list<int>", false, deletions);
            assert_eq!(is_cut_over(&table, 0, &appended), expected);
        }
    }

    #[test]
    fn missing_data_counts_if_the_import_would_override_its_deletion() {
        for (cql_type, is_timed, source, deletions, expected) in [
            ("counter", true, "a|1|7|50|-", Deletions::Counters, true),
            ("counter", true, "a|1|7|50|-", Deletions::Ignored, false),
            ("counter", true, "a|1|7|150|-", Deletions::Counters, false),
            ("counter", false, "a|1|7", Deletions::Counters, true),
            ("list<int>", false, "a|1|[1]", Deletions::Counters, false),
            ("list<int>", false, "a|1|[1]", Deletions::Lists, true),
            ("set<int>", false, "a|1|{1}", Deletions::Lists, false),
            ("set<int>", false, "a|1|{1}", Deletions::Untimed, true),
            ("int", true, "a|1|-|-|-", Deletions::Untimed, true),
            ("int", true, "a|1|7|50|-", Deletions::Untimed, false),
        ] {
            let table = checked(cql_type, is_timed, deletions);
            let found = is_cut_over(&table, 0, &[(source, "")]);
            assert_eq!(found, expected, "{cql_type} {source} {deletions:?}");
        }
    }
}
