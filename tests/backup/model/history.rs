//! The model: every state that one copy of the cluster has had.

use jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// A table of numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    /// The names of the columns, in the order of `SELECT *`.
    pub(super) columns: Vec<String>,
    /// The values that are not null, by key and column.
    pub(super) cells: BTreeMap<(u64, String), u64>,
}

/// Tables by their full names.
pub(super) type Tables = BTreeMap<String, Table>;
pub(super) type Span = RangeInclusive<Timestamp>;

/// A backup that the test has taken.
#[derive(Clone)]
pub(super) struct Taken {
    pub(super) scope: String,
    pub(super) at: Timestamp,
}

#[derive(Clone, Default)]
pub(super) struct History {
    /// The duration of each command, and the state after it.
    versions: Vec<(Span, Tables)>,
    pub(super) tables: Tables,
    /// The state of each table before its last DROP or TRUNCATE.
    pub(super) dropped: Tables,
    /// The backups that this copy has taken or inherited, and has not pruned.
    pub(super) backups: BTreeMap<String, Taken>,
}

impl History {
    /// Records `tables` as the result of a command that has just ended.
    pub(super) fn record(&mut self, sent_at: Timestamp) {
        self.versions
            .push((sent_at..=Timestamp::now(), self.tables.clone()));
    }

    /// Returns the states that a table may have had during a span. `None` means that it did not exist.
    pub(super) fn states(&self, table: &str, span: &Span) -> Vec<Option<&Table>> {
        let finished = self
            .versions
            .partition_point(|(command, _)| command.end() < span.start());
        self.versions
            .iter()
            .skip(finished.saturating_sub(1))
            .take_while(|(command, _)| command.start() <= span.end())
            .map(|(_, tables)| tables.get(table))
            .collect()
    }

    /// Returns whether a restored table is as of a span. Only a command during the span leaves any choice.
    pub(super) fn allows(&self, name: &str, span: &Span, restored: &Table) -> bool {
        let states: Vec<_> = self.states(name, span).into_iter().flatten().collect();
        let cells: BTreeSet<_> = states
            .iter()
            .chain([&restored])
            .flat_map(|table| table.cells.keys())
            .collect();
        (restored.cells.is_empty() && !states.is_empty()
            || states.iter().any(|table| table.columns == restored.columns))
            && cells.into_iter().all(|cell| {
                states
                    .iter()
                    .any(|table| table.cells.get(cell) == restored.cells.get(cell))
            })
    }
}
