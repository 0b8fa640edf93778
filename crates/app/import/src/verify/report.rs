//! The result of a verification. It names keys and columns, but contains no other values.

use super::recheck::Outcome;
use bytes::Bytes;
use quorate_cli::terminal::printable;
use quorate_import_rules::{DifferenceKind, Layout};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The number of rows of a table that are listed as different, and the number that are listed as fixed.
const EXAMPLES_MAX: u64 = 100;

/// The result for all tables.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    counts: Counts,
    tables: Vec<TableReport>,
}

/// Numbers of rows. The static columns of a partition count as one row.
#[derive(Debug, Default, Serialize)]
pub(super) struct Counts {
    pub(super) rows: u64,
    /// The rows that still differ.
    pub(super) differences: u64,
    fixed: u64,
    /// The rows that differ or were fixed, by kind.
    kinds: BTreeMap<DifferenceKind, u64>,
}

/// The result for one table.
#[derive(Debug, Default, Serialize)]
pub(super) struct TableReport {
    table: String,
    #[serde(flatten)]
    pub(super) counts: Counts,
    /// Whether `--max-differences` was reached.
    pub(super) stopped: bool,
    examples: Vec<Example>,
    /// A description of each partition that the source could not read completely.
    pub(super) unreadable: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Example {
    key: String,
    kind: DifferenceKind,
    columns: Vec<String>,
    fixed: bool,
    note: Option<String>,
}

impl Report {
    /// Returns whether all rows were compared, and no difference remains.
    pub(crate) fn is_clean(&self) -> bool {
        self.counts.differences == 0 && self.tables.iter().all(|table| table.unreadable.is_empty())
    }

    pub(super) fn add(&mut self, table: TableReport) {
        self.counts.rows += table.counts.rows;
        self.counts.differences += table.counts.differences;
        self.counts.fixed += table.counts.fixed;
        for (kind, count) in &table.counts.kinds {
            *self.counts.kinds.entry(*kind).or_default() += count;
        }
        self.tables.push(table);
    }
}

impl TableReport {
    pub(super) fn new(table: String) -> Self {
        Self {
            table,
            ..Self::default()
        }
    }

    pub(super) fn record(&mut self, layout: &Layout, key: &[Bytes], outcome: Outcome) {
        let (difference, fixed, note, count) = match outcome {
            Outcome::Equal => return,
            Outcome::Fixed(difference) => (difference, true, None, &mut self.counts.fixed),
            Outcome::Different(difference, note) => {
                (difference, false, note, &mut self.counts.differences)
            }
        };
        *count += 1;
        *self.counts.kinds.entry(difference.kind).or_default() += 1;
        if *count <= EXAMPLES_MAX {
            self.examples.push(Example {
                key: layout.describe_key(key),
                kind: difference.kind,
                columns: difference.columns(layout),
                fixed,
                note,
            });
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for table in &self.tables {
            let Counts {
                rows,
                differences,
                fixed,
                ..
            } = table.counts;
            writeln!(
                f,
                "Verified {}: {rows} compared, {differences} different, {fixed} fixed",
                printable(&table.table)
            )?;
            for example in &table.examples {
                writeln!(f, "  {}", printable(&example.to_string()))?;
            }
            let unlisted = differences + fixed - table.examples.len() as u64;
            if unlisted > 0 {
                writeln!(f, "  and {unlisted} more")?;
            }
            for reason in &table.unreadable {
                writeln!(f, "  not compared: {}", printable(reason))?;
            }
            if table.stopped {
                writeln!(
                    f,
                    "  stopped at --max-differences; other rows may differ too"
                )?;
            }
        }
        if self.is_clean() {
            writeln!(f, "The target matches the source.")
        } else if self.counts.differences == 0 {
            writeln!(f, "The rows that the source could read match the target.")
        } else {
            writeln!(
                f,
                "The target differs from the source. If the source still receives every write, run --verify --fix. It discards changes made only in the target."
            )
        }
    }
}

impl fmt::Display for Example {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.kind)?;
        if !matches!(self.kind, DifferenceKind::Missing | DifferenceKind::Extra) {
            write!(f, " in {}", self.columns.join(", "))?;
        }
        match self.note.as_deref().or(self.fixed.then_some("fixed")) {
            Some(note) => write!(f, " ({note})"),
            None => Ok(()),
        }
    }
}
