//! Converts the result of checking a history.

use crate::v1::verify_response::{History, Operation, Violation};
use quorate_types::history::Report;

impl History {
    /// Converts a report. `operation` describes the operation with an ID, if it is still known.
    pub fn from_report(report: &Report, operation: impl Fn(u64) -> Option<Operation>) -> Self {
        let examples = report.examples.iter().map(|violation| Violation {
            guarantee: violation.guarantee.to_owned(),
            earlier: operation(violation.earlier),
            read: operation(violation.read),
            expected_timestamp: violation.expected,
            found_timestamp: violation.found,
        });
        Self {
            operations: report.operations,
            writes: report.writes,
            ok: report.ok,
            stale: report.stale,
            violations: report.violations,
            unchecked: report.unchecked(),
            examples: examples.collect(),
        }
    }
}
