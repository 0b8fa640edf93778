//! Formats the list of background tasks.

use super::format::{age, or_dash};
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal::table;
use quorate_cli::units::{Percent, Seconds, Size};
use quorate_diagnostics::{Report, Task};

pub(super) fn list(report: &Report) -> String {
    [tasks(report), compaction_backlog(report)].join("\n")
}

/// Lists the nodes that have automatic compactions pending. The storage engine reports no progress for them.
fn compaction_backlog(report: &Report) -> String {
    let rows = report.nodes.iter().filter_map(|node| {
        let bytes = node.stats.as_ref()?.storage.compaction_pending_bytes;
        (bytes > 0).then(|| [node.address.clone(), Size(bytes).to_string()])
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return "No automatic compactions are pending".to_owned();
    }
    table([("Node", Left), ("Pending compaction", Right)], rows)
}

fn tasks(report: &Report) -> String {
    if report.tasks.is_empty() {
        return "No background tasks are running".to_owned();
    }
    let header = [
        "ID",
        "Kind",
        "Node",
        "Subject",
        "State",
        "Started",
        "Cancellable",
        "Progress",
    ];
    let rows = report.tasks.iter().map(|task| {
        [
            task.id.clone(),
            task.kind.clone(),
            task.node.as_deref().unwrap_or("all").to_owned(),
            task.subject.clone(),
            task.state.clone(),
            or_dash(task.started_millis.map(|started| age(report, started))),
            if task.cancellable { "yes" } else { "no" }.to_owned(),
            progress(task),
        ]
    });
    let text = table(header.map(|title| (title, Left)), rows);
    if report.truncated.is_empty() {
        text
    } else {
        text + "Further tasks are not shown\n"
    }
}

fn progress(task: &Task) -> String {
    let parts = [
        task.step.clone(),
        task.fraction.map(|done| Percent(done).to_string()),
        task.bytes_left
            .map(|left| format!("{} pending", Size(left))),
        task.bytes_per_second
            .map(|rate| format!("{}/s", Size(rate))),
        task.secs_left.map(|left| format!("{} left", Seconds(left))),
        task.message.clone(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
