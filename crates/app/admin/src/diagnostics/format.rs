//! The formats that several views share.

use quorate_cli::terminal::printable;
use quorate_cli::units::Age;
use quorate_diagnostics::{Latency, Report};
use std::fmt::Display;

/// The number of missing nodes that a warning names.
const MISSING_MAX: usize = 3;

/// Returns the reasons why a report does not cover the whole cluster.
pub(super) fn warnings(report: &Report) -> Vec<String> {
    let named = report.missing.iter().take(MISSING_MAX);
    let mut warnings: Vec<_> = named
        .map(|missing| {
            format!(
                "Warning: {} is not included: {}",
                missing.node, missing.reason
            )
        })
        .collect();
    if report.missing.len() > MISSING_MAX {
        warnings.push(format!(
            "Warning: {} nodes in all are not included",
            report.missing.len()
        ));
    }
    if report.local_only {
        warnings.push(format!(
            "Warning: only {} is included until `quorate admin finalize` completes the upgrade",
            report.node
        ));
    }
    warnings
}

/// Escapes and joins lines.
pub(super) fn lines(lines: impl IntoIterator<Item = String>) -> String {
    lines
        .into_iter()
        .map(|line| printable(line.trim_end()) + "\n")
        .collect()
}

pub(super) fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a duration with at least two significant digits above 0.1 ms.
pub(super) fn micros(micros: u64) -> String {
    let millis = micros as f64 / 1e3;
    match micros {
        ..1_000 => format!("{millis:.2} ms"),
        1_000..10_000 => format!("{millis:.1} ms"),
        10_000..1_000_000 => format!("{millis:.0} ms"),
        _ => format!("{:.1} s", millis / 1e3),
    }
}

pub(super) fn p99(latency: &Latency) -> String {
    or_dash((latency.count > 0).then(|| micros(latency.p99_micros)))
}

/// Formats a rate or an average. A rare event does not appear as zero.
pub(super) fn number(value: f64) -> String {
    if value <= 0.0 || value >= 10.0 {
        format!("{value:.0}")
    } else if value < 0.05 {
        "<0.1".to_owned()
    } else {
        format!("{value:.1}")
    }
}

pub(super) fn timestamp(millis: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(millis as i64).unwrap_or_default()
}

/// Formats a time in UTC, to the second.
pub(super) fn time(millis: u64) -> String {
    format!("{:.0}", timestamp(millis))
}

/// Returns the age of an event by the reporting node's clock.
pub(super) fn age(report: &Report, millis: u64) -> Age {
    Age {
        secs: report.collected_millis.saturating_sub(millis) / 1_000,
    }
}
