//! Formats the statistics of tables and partitions.

use super::format::{age, micros, number, or_dash, p99};
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal::table;
use quorate_cli::units::{Age, Seconds, Size};
use quorate_diagnostics::{Partition, Report, TableReport};
use std::cmp::Reverse;

/// Lists the busiest tables, and then the largest ones.
pub(super) fn list(report: &Report, limit: usize) -> String {
    let header = [
        ("Table", Left),
        ("Reads/s", Right),
        ("Read p99", Right),
        ("Writes/s", Right),
        ("Write p99", Right),
        ("On disk", Right),
        ("Repaired", Left),
    ];
    let mut tables: Vec<_> = report.tables.iter().collect();
    tables.sort_by_key(|stats| Reverse((stats.reads.count + stats.writes.count, stats.disk_bytes)));
    let rows = tables.into_iter().take(limit).map(|stats| {
        [
            format!("{}.{}", stats.keyspace, stats.table),
            number(stats.reads.per_second),
            p99(&stats.reads),
            number(stats.writes.per_second),
            p99(&stats.writes),
            Size(stats.disk_bytes).to_string(),
            repaired(stats),
        ]
    });
    table(header, rows)
}

fn repaired(stats: &TableReport) -> String {
    if stats.ranges_never_repaired > 0 {
        return "not yet".to_owned();
    }
    or_dash(stats.repair_age_secs.map(|secs| Age { secs }))
}

/// Formats `tablehistograms`, with one row for the reads and one for the writes of each table.
pub(super) fn histograms(report: &Report) -> String {
    if report.tables.is_empty() {
        return "There are no tables".to_owned();
    }
    let header = [
        ("Table", Left),
        ("Request", Left),
        ("Count", Right),
        ("50%", Right),
        ("75%", Right),
        ("95%", Right),
        ("98%", Right),
        ("99%", Right),
        ("Max", Right),
    ];
    let rows = report.tables.iter().flat_map(|stats| {
        [("read", &stats.total_reads), ("write", &stats.total_writes)].map(|(kind, latency)| {
            let at = |quantile| {
                or_dash((latency.count > 0).then(|| micros(latency.quantile_micros(quantile))))
            };
            [
                format!("{}.{}", stats.keyspace, stats.table),
                kind.to_owned(),
                latency.count.to_string(),
                at(0.5),
                at(0.75),
                at(0.95),
                at(0.98),
                at(0.99),
                at(1.0),
            ]
        })
    });
    table(header, rows)
}

pub(super) fn hot_partitions(report: &Report, limit: usize) -> String {
    let header = [
        ("Table", Left),
        ("Reads/s", Right),
        ("Writes/s", Right),
        ("Window", Right),
        ("Key", Left),
    ];
    let rows = report.hot_partitions.iter().take(limit).map(|hot| {
        [
            format!("{}.{}", hot.partition.keyspace, hot.partition.table),
            number(hot.reads_per_second),
            number(hot.writes_per_second),
            Seconds(hot.window_secs).to_string(),
            key(&hot.partition),
        ]
    });
    table(header, rows)
}

pub(super) fn large_partitions(report: &Report, limit: usize) -> String {
    let header = [
        ("Table", Left),
        ("Size", Right),
        ("Rows", Right),
        ("Tombstones", Right),
        ("Replica", Left),
        ("Measured", Left),
        ("Key", Left),
    ];
    let rows = report.large_partitions.iter().take(limit).map(|large| {
        [
            format!("{}.{}", large.partition.keyspace, large.partition.table),
            Size(large.bytes).to_string(),
            large.rows.to_string(),
            large.tombstones.to_string(),
            large.node.clone(),
            age(report, large.measured_millis).to_string(),
            key(&large.partition),
        ]
    });
    table(header, rows)
}

fn key(partition: &Partition) -> String {
    match (&partition.key, &partition.token) {
        (Some(key), _) => key.clone(),
        (None, Some(token)) => format!("(token {token})"),
        (None, None) => "(hidden)".to_owned(),
    }
}
