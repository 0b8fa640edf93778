//! Formats statement statistics, slow and running queries, and client connections.

use super::format::{lines, micros, number, or_dash, p99, time};
use crate::text::counted;
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal::table;
use quorate_cli::units::Percent;
use quorate_diagnostics::requests::{ReplicaTime, SlowQuery};
use quorate_diagnostics::{Report, ratio};
use std::cmp::Reverse;

pub(super) fn statements(report: &Report, limit: usize) -> String {
    let header = [
        ("Work", Right),
        ("Waiting", Right),
        ("Calls/s", Right),
        ("p99", Right),
        ("Rows", Right),
        ("Tombstones", Right),
        ("Errors", Right),
        ("Notes", Left),
        ("Statement", Left),
    ];
    table(header, statement_rows(report).take(limit))
}

/// Like [`statements`], with fewer columns before the text, so that it fits a narrow screen.
pub(super) fn brief_statements(report: &Report, limit: usize) -> String {
    let header = [
        ("Work", Right),
        ("Calls/s", Right),
        ("p99", Right),
        ("Rows", Right),
        ("Tombstones", Right),
        ("Statement", Left),
    ];
    let rows = statement_rows(report).take(limit).map(
        |[share, _, rate, latency, rows, tombstones, .., text]| {
            [share, rate, latency, rows, tombstones, text]
        },
    );
    table(header, rows)
}

/// Ranks by work, because the statements that wait the longest are usually delayed by another one.
fn statement_rows(report: &Report) -> impl Iterator<Item = [String; 9]> {
    let mut statements: Vec<_> = report.statements.iter().collect();
    statements.sort_by_key(|stats| Reverse(stats.work_micros()));
    let total: u64 = statements.iter().map(|stats| stats.work_micros()).sum();
    statements.into_iter().map(move |stats| {
        let per_call = |count: u64| ratio(count as f64, stats.calls.count as f64);
        [
            Percent(ratio(stats.work_micros() as f64, total as f64)).to_string(),
            Percent(ratio(
                stats.waiting_micros as f64,
                stats.total_micros as f64,
            ))
            .to_string(),
            number(stats.calls.per_second),
            p99(&stats.calls),
            format!(
                "{:.0}/{:.0}",
                per_call(stats.rows_scanned),
                per_call(stats.rows_returned)
            ),
            number(per_call(stats.tombstones)),
            stats.errors.to_string(),
            stats.notes().join(", "),
            statement(&stats.statement, &stats.keyspace),
        ]
    })
}

/// Adds the keyspace to a statement that does not name it.
fn statement(text: &str, keyspace: &str) -> String {
    if keyspace.is_empty() || text.contains(&format!(" {keyspace}.")) {
        text.to_owned()
    } else {
        format!("{text} -- in {keyspace}")
    }
}

pub(super) fn slow_queries(report: &Report, limit: usize) -> String {
    let entries: Vec<_> = report
        .slow_queries
        .iter()
        .take(limit)
        .map(slow_query)
        .collect();
    entries.join("\n")
}

fn slow_query(query: &SlowQuery) -> String {
    let mut origin = vec![format!("{} on {}", query.consistency, query.node)];
    for (label, value) in [
        ("role", &query.role),
        ("client", &query.client),
        ("trace", &query.trace_id),
    ] {
        origin.extend(value.as_ref().map(|value| format!("{label} {value}")));
    }
    let steps: Vec<_> = query
        .steps
        .iter()
        .map(|step| format!("{} {}", step.name, micros(step.micros)))
        .collect();
    let mut entry = vec![
        format!(
            "{}  {}  {}  {}",
            time(query.started_millis),
            micros(query.duration_micros),
            query.outcome,
            origin.join(", ")
        ),
        format!("  {}", statement(&query.statement, &query.keyspace)),
        format!("  steps:   {}", steps.join(", ")),
    ];
    if let Some(partition) = &query.contended {
        entry.push(format!(
            "  waited:  for {}.{} {}",
            partition.keyspace,
            partition.table,
            partition.key.as_deref().unwrap_or("(key not shown)")
        ));
    }
    if let Some(level) = &query.service_level {
        entry.push(format!("  waited:  in service level {level}"));
    }
    if query.waiting_micros > 0 {
        entry.push(format!(
            "  time:    about {} of waiting and {} of work",
            micros(query.waiting_micros),
            micros(query.duration_micros.saturating_sub(query.waiting_micros))
        ));
    }
    if query.rows_scanned > 0 || query.tombstones > 0 {
        entry.push(format!(
            "  rows:    {} scanned, {} returned, {}",
            query.rows_scanned,
            query.rows_returned,
            counted(query.tombstones, "tombstone")
        ));
    }
    entry.extend(query.replicas.iter().map(replica));
    lines(entry)
}

fn replica(replica: &ReplicaTime) -> String {
    let details = [
        Some(replica.answer.clone()),
        replica
            .service_micros
            .map(|service| format!("{} on the replica", micros(service))),
        replica.rows_scanned.map(|count| counted(count, "row")),
        replica.tombstones.map(|count| counted(count, "tombstone")),
    ];
    let details: Vec<_> = details.into_iter().flatten().collect();
    format!(
        "  replica: {} {} ({})",
        replica.node,
        micros(replica.micros),
        details.join(", ")
    )
}

pub(super) fn running_queries(report: &Report, limit: usize) -> String {
    let header = [
        ("Time", Right),
        ("Coordinator", Left),
        ("Rows", Right),
        ("Tombstones", Right),
        ("Statement", Left),
    ];
    let rows = report.running_queries.iter().take(limit).map(|query| {
        [
            micros(query.running_micros),
            query.node.clone(),
            query.rows_scanned.to_string(),
            query.tombstones.to_string(),
            statement(&query.statement, &query.keyspace),
        ]
    });
    table(header, rows)
}

pub(super) fn clients(report: &Report, limit: usize) -> String {
    let header = [
        ("Address", Left),
        ("Node", Left),
        ("Protocol", Left),
        ("Requests", Right),
        ("Role", Left),
        ("Driver", Left),
    ];
    let rows = report.clients.iter().take(limit).map(|client| {
        [
            client.address.clone(),
            client.node.clone(),
            client.protocol.clone() + if client.tls { ", TLS" } else { "" },
            client.requests.to_string(),
            or_dash(client.role.as_ref()),
            or_dash(client.driver.as_ref()),
        ]
    });
    table(header, rows)
}
