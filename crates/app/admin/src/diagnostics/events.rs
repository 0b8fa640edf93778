//! Formats the event history.

use super::format::time;
use quorate_cli::table::Alignment::Left;
use quorate_cli::terminal::table;
use quorate_diagnostics::Report;

/// Lists the events with the newest last, as in a log.
pub(super) fn list(report: &Report) -> String {
    if report.events.is_empty() {
        return "No events have been recorded".to_owned();
    }
    let header = ["Time", "Kind", "Subject", "Event"].map(|title| (title, Left));
    let rows = report.events.iter().rev().map(|event| {
        [
            time(event.time_millis),
            event.kind.clone(),
            event.subject.clone(),
            match &event.role {
                Some(role) => format!("{} (by {role})", event.message),
                None => event.message.clone(),
            },
        ]
    });
    let text = table(header, rows);
    if report.truncated.is_empty() {
        text
    } else {
        text + "Earlier events are not shown; raise --limit to see more\n"
    }
}
