//! Formats the verification of a cluster.

use super::{Outcome, history};
use quorate_cli::table::Alignment::{Left, Right};
use quorate_client::proto::VerifyResponse;
use quorate_client::proto::verify_response::{History, Table};
use quorate_verify::Cause;
use serde_json::{Value, json};

/// The number of spans that the text lists for each obstacle.
const SPANS_SHOWN_MAX: usize = 5;

pub(super) fn outcome(response: &VerifyResponse, accepts_loss: bool) -> Outcome {
    let history = response.history.clone().unwrap_or_default();
    let failure = failure(response, &history);
    let mut lines = ranges(response);
    lines.extend(history::violations(&history));
    for lost in &response.lost_examples {
        lines.push(format!("Lost write ({}): {}", lost.location, lost.receipt));
    }
    if history.operations > 0 {
        lines.extend(history::counts("Sampled requests", &history));
        lines.push(history::count(
            "Sampled partitions read from all replicas",
            response.partitions_read,
        ));
        lines.push(history::count("  lost writes", response.lost_writes));
        lines.push(String::new());
    }
    let success = if accepts_loss {
        "Losses accepted: the remaining writes were delivered to all replicas."
    } else if response.tables.iter().any(|table| table.replica_lost_data) {
        "Verified for quorum writes only: a replica has lost data, so writes at ONE or ANY may be gone. \
         --output json names the tables, and --accept-loss removes this remark."
    } else {
        "Verified: the acknowledged writes were delivered to all replicas."
    };
    lines.push(failure.map_or_else(
        || success.to_owned(),
        |reason| format!("NOT VERIFIED: {reason}."),
    ));
    // The rule of three: without a case in n samples, the rate is below 3/n at 95% confidence.
    let share = (response.lost_writes == 0 && response.partitions_read > 3)
        .then(|| 3.0 / response.partitions_read as f64);
    if let Some(share) = share {
        lines.push(format!(
            "Less than {:.2}% of the recently written partitions lost a write (95% confidence).",
            share * 100.0
        ));
    } else if failure.is_none() {
        lines.push("Not checked: writes that every replica lost afterwards (too few samples; history_sample_rate = 1 samples every partition).".to_owned());
    }
    let tables: Value = response
        .tables
        .iter()
        .map(|table| table_json(table, response))
        .collect();
    let lost: Value = response
        .lost_examples
        .iter()
        .map(history::operation_json)
        .collect();
    let json = json!({
        "verified": failure.is_none(),
        "tables": tables,
        "history": history::to_json(&history),
        "partitions_read": response.partitions_read,
        "lost_writes": response.lost_writes,
        "lost_examples": lost,
        "lost_share_max": share,
    });
    Outcome {
        is_verified: failure.is_none(),
        lines,
        json,
    }
}

/// Returns the most serious reason why the cluster is not verified.
fn failure(response: &VerifyResponse, history: &History) -> Option<&'static str> {
    let has = |cause: Cause| {
        response
            .obstacles
            .iter()
            .any(|obstacle| obstacle.reason == cause.name())
    };
    if has(Cause::Forked) {
        Some("the cluster metadata has forked")
    } else if response.lost_writes > 0 {
        Some("acknowledged writes were lost")
    } else if has(Cause::DataLost) {
        Some("acknowledged writes may have been lost on all replicas")
    } else if history.violations > 0 {
        Some("a read broke the guarantee of its receipt")
    } else if response
        .tables
        .iter()
        .any(|table| count(table, "unverified") > 0)
    {
        Some("some replicas may lack acknowledged writes")
    } else {
        response
            .tables
            .is_empty()
            .then_some("the cluster has no tables")
    }
}

fn count(table: &Table, status: &str) -> u64 {
    table
        .spans
        .iter()
        .filter(|span| span.status == status)
        .map(|span| span.ranges)
        .sum()
}

fn name(table: &Table) -> String {
    format!("{}.{}", table.keyspace, table.table)
}

/// Returns the numbers of ranges by table, and then each obstacle with its tokens.
fn ranges(response: &VerifyResponse) -> Vec<String> {
    let header = [
        ("Table", Left),
        ("Ranges delivered", Right),
        ("Repaired", Right),
        ("Unverified", Right),
    ];
    let rows = response.tables.iter().map(|table| {
        let of = |status| count(table, status).to_string();
        [
            name(table),
            of("delivered"),
            of("repaired"),
            of("unverified"),
        ]
    });
    let mut lines: Vec<_> = quorate_cli::table::plain(header, rows)
        .lines()
        .map(str::to_owned)
        .collect();
    lines.push(String::new());
    for (index, obstacle) in (0..).zip(&response.obstacles) {
        lines.push(format!("{}: {}", obstacle.reason, obstacle.message));
        let mut spans = response
            .tables
            .iter()
            .flat_map(|table| table.spans.iter().map(move |span| (table, span)))
            .filter(|(_, span)| span.obstacle == Some(index));
        for (table, span) in spans.by_ref().take(SPANS_SHOWN_MAX) {
            lines.push(if table.spans.len() == 1 {
                format!("  {}: all ranges", name(table))
            } else {
                format!("  {}: tokens ({}, {}]", name(table), span.start, span.end)
            });
        }
        let omitted = spans.count();
        if omitted > 0 {
            lines.push(format!("  and {omitted} more, which --output json lists"));
        }
        lines.push(String::new());
    }
    lines
}

fn table_json(table: &Table, response: &VerifyResponse) -> Value {
    let spans = table.spans.iter().map(|span| {
        let obstacle = span
            .obstacle
            .and_then(|index| response.obstacles.get(index as usize));
        json!({
            "start": span.start.to_string(),
            "end": span.end.to_string(),
            "ranges": span.ranges,
            "status": span.status,
            "reason": obstacle.map(|it| &it.reason),
            "node": obstacle.map(|it| &it.node),
        })
    });
    json!({
        "keyspace": table.keyspace,
        "table": table.table,
        "delivered": count(table, "delivered"),
        "repaired": count(table, "repaired"),
        "unverified": count(table, "unverified"),
        "replica_lost_data": table.replica_lost_data,
        "spans": spans.collect::<Value>(),
    })
}
