//! Formats the result of checking a history.

use quorate_client::proto::verify_response::{History, Operation};
use serde_json::{Value, json};

/// Returns each violation with both of its receipts.
pub(super) fn violations(history: &History) -> Vec<String> {
    let mut lines = Vec::new();
    for violation in &history.examples {
        let found = violation.found_timestamp.map_or_else(
            || "nothing".to_owned(),
            |found| format!("timestamp {found}"),
        );
        lines.push(format!(
            "Violation of {}: a read had to include a cell with timestamp {}, but found {found}",
            violation.guarantee, violation.expected_timestamp
        ));
        for (role, operation) in [
            ("earlier request", &violation.earlier),
            ("read", &violation.read),
        ] {
            if let Some(Operation { location, receipt }) = operation {
                lines.push(format!("  {role} ({location}): {receipt}"));
            }
        }
        lines.push(String::new());
    }
    let omitted = history
        .violations
        .saturating_sub(history.examples.len() as u64);
    if omitted > 0 {
        lines.push(format!("Further violations, not shown: {omitted}"));
    }
    lines
}

/// Returns the counts, under a title.
pub(super) fn counts(title: &str, history: &History) -> [String; 6] {
    [
        count(title, history.operations),
        count("  writes", history.writes),
        count("  reads, ok", history.ok),
        count("  reads, stale but allowed", history.stale),
        count("  reads, violations", history.violations),
        count("  unchecked", history.unchecked),
    ]
}

pub(super) fn count(label: &str, number: u64) -> String {
    format!("{label:<44}{number:>10}")
}

pub(super) fn to_json(history: &History) -> Value {
    let examples = history.examples.iter().map(|violation| {
        json!({
            "guarantee": violation.guarantee,
            "expected_timestamp": violation.expected_timestamp,
            "found_timestamp": violation.found_timestamp,
            "earlier": violation.earlier.as_ref().map(operation_json),
            "read": violation.read.as_ref().map(operation_json),
        })
    });
    json!({
        "operations": history.operations,
        "writes": history.writes,
        "ok": history.ok,
        "stale": history.stale,
        "violations": history.violations,
        "unchecked": history.unchecked,
        "examples": examples.collect::<Value>(),
    })
}

pub(super) fn operation_json(operation: &Operation) -> Value {
    let receipt: Value = operation.receipt.parse().unwrap_or_default();
    json!({"location": operation.location, "receipt": receipt})
}
