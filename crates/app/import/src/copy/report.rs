//! The result of the copy.

use crate::output::Status;
use indicatif::HumanCount;
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal::{printable, table};
use quorate_cli::units::{Seconds, Size};
use quorate_import_rules::Estimates;
use serde::Serialize;
use std::fmt;
use std::path::Path;

/// The result for one table. `rows`, `bytes` and `seconds` describe this run; `rejected` and `estimates` describe all runs.
#[derive(Debug, Serialize)]
pub(crate) struct TableReport {
    pub(crate) table: String,
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) seconds: f64,
    pub(crate) earlier_rows: u64,
    pub(crate) rejected: u64,
    /// The rows of this run in which the target kept counters or lists that differ from the source.
    pub(crate) kept: u64,
    pub(crate) estimates: Estimates,
}

/// The results for all tables, and their sums.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    rows: u64,
    bytes: u64,
    seconds: f64,
    earlier_rows: u64,
    rejected: u64,
    rejected_file: Option<String>,
    tables: Vec<TableReport>,
}

impl Report {
    pub(crate) fn new(tables: Vec<TableReport>, rejected_file: &Path) -> Self {
        let sum = |field: fn(&TableReport) -> u64| tables.iter().map(field).sum::<u64>();
        let rejected = sum(|table| table.rejected);
        Self {
            rows: sum(|table| table.rows),
            bytes: sum(|table| table.bytes),
            seconds: tables
                .iter()
                .fold(0.0, |seconds, table| seconds + table.seconds),
            earlier_rows: sum(|table| table.earlier_rows),
            rejected,
            rejected_file: (rejected > 0).then(|| rejected_file.display().to_string()),
            tables,
        }
    }

    pub(crate) fn status(&self) -> Status {
        if self.rejected > 0 {
            Status::Rejected
        } else if self.tables.iter().any(|table| table.kept > 0) {
            Status::Different
        } else {
            Status::Ok
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |number| HumanCount(number).to_string();
        let header = [
            ("Table", Left),
            ("Rows read", Right),
            ("Bytes read", Right),
            ("Time", Right),
            ("Rejected", Right),
        ];
        let rows = self.tables.iter().map(|one| {
            let time = Seconds(one.seconds.round() as u64);
            [
                one.table.clone(),
                count(one.rows),
                Size(one.bytes).to_string(),
                time.to_string(),
                count(one.rejected),
            ]
        });
        f.write_str(&table(header, rows))?;
        for one in &self.tables {
            for (number, kind) in [
                (
                    one.estimates.timestamps,
                    "cells with an estimated write time",
                ),
                (one.estimates.ttls, "cells and rows with an estimated TTL"),
                (one.estimates.lists, "lists with a later write time"),
                (
                    one.kept,
                    "rows whose counters or lists differ in the target and were not replaced",
                ),
            ] {
                if number > 0 {
                    writeln!(f, "{}: {kind}: {}", printable(&one.table), count(number))?;
                }
            }
        }
        if self.earlier_rows > 0 {
            writeln!(
                f,
                "Rows read by earlier runs: {}. --restart copies them again, and can undo changes made only in the target.",
                count(self.earlier_rows)
            )?;
        }
        if let Some(file) = &self.rejected_file {
            writeln!(
                f,
                "The rejected rows are listed in {file}. Correct the causes, then run the command again."
            )?;
        }
        Ok(())
    }
}
