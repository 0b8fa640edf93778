//! Checks of the requests and of the partitions that they create.

use super::text::{latency, period, quoted, shortened, size};
use super::{
    ERROR_SHARE, Findings, LARGE_PARTITION_BYTES, LARGE_PARTITION_TOMBSTONES, measured, setting,
};
use crate::requests::HotPartition;
use crate::{NodeStats, Partition, Report};

/// Fewer failures in a minute are not reported, whatever their share.
const ERRORS_MIN: u64 = 10;
/// A hot partition has at least this rate, this share of the cluster's requests, and this many samples.
const HOT_PER_SECOND: f64 = 250.0;
const HOT_SHARE: f64 = 0.25;
const HOT_SAMPLES: u64 = 50;
/// A wasteful filter scans at least this many rows in all, for each call, and for each row that it returns.
const SCANNED_MIN: u64 = 100_000;
const SCANNED_PER_CALL: u64 = 1_000;
const SCANNED_PER_RETURNED: u64 = 100;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    errors(report, findings);
    hot_partitions(report, findings);
    large_partitions(report, findings);
    filtering(report, findings);
    tombstones(report, findings);
}

fn errors(report: &Report, findings: &mut Findings) {
    let is_failing = |stats: &NodeStats| {
        let (errors, requests) = (stats.last_minute.errors, stats.last_minute.requests);
        errors >= ERRORS_MIN && errors as f64 > requests as f64 * ERROR_SHARE
    };
    // Beside a finding that names the errors, this one would only show which nodes return them.
    let is_named = findings
        .0
        .iter()
        .any(|one| one.check == "failing_statement");
    if is_named && measured(report).all(|(_, stats)| is_failing(stats)) {
        return;
    }
    for (node, stats) in measured(report) {
        let (errors, requests) = (stats.last_minute.errors, stats.last_minute.requests);
        if is_failing(stats) {
            let message = format!(
                "In the last minute, {errors} of {requests} requests failed, timed out, or were rejected as unavailable or overloaded."
            );
            let advice = "Fix any other fault first. Then see which statements fail.";
            findings
                .warning("failing_requests", &node.address, message)
                .fix(advice, "quorate admin top statements --once");
        }
    }
}

/// Returns the names of a partition's table and of the partition, and the command that lists it.
fn locate(partition: &Partition) -> (String, String, String) {
    let table = format!("{}.{}", partition.keyspace, partition.table);
    let command = format!("quorate admin toppartitions {}", quoted(&table));
    let name = match &partition.key {
        Some(key) => format!("The partition {}", shortened(key)),
        None => "One partition".to_owned(),
    };
    (table, name, command)
}

fn hot_partitions(report: &Report, findings: &mut Findings) {
    let current: f64 = measured(report)
        .map(|(_, stats)| stats.recent.per_second(stats.recent.requests))
        .sum();
    // The partitions' rates cover a longer period, so they can exceed the current rate when the load falls.
    let total = current.max(
        report
            .hot_partitions
            .iter()
            .map(HotPartition::per_second)
            .sum(),
    );
    for hot in &report.hot_partitions {
        let rate = hot.per_second();
        if hot.samples >= HOT_SAMPLES
            && rate.min(current) >= HOT_PER_SECOND
            && rate >= total * HOT_SHARE
        {
            let (table, name, command) = locate(&hot.partition);
            let percent = 100.0 * rate / total;
            let message = format!(
                "{name} receives {rate:.0} requests a second, {percent:.0}% of all requests."
            );
            let advice = "Cache or split the partition, or set the table's per_partition_rate_limit. To watch its rate:";
            findings
                .warning("hot_partition", &table, message)
                .fix(advice, command);
        }
    }
}

fn large_partitions(report: &Report, findings: &mut Findings) {
    for large in &report.large_partitions {
        let (contents, advice) = if large.bytes >= LARGE_PARTITION_BYTES {
            let advice = "Split the partition by adding a column, such as the day, to the partition key. To list the largest:";
            (
                format!("{} in {} rows", size(large.bytes), large.rows),
                advice,
            )
        } else if large.tombstones >= LARGE_PARTITION_TOMBSTONES {
            let advice = "Delete ranges or whole partitions instead of single rows, and avoid writing nulls. To list such partitions:";
            (
                format!(
                    "{} tombstones and {} live rows",
                    large.tombstones, large.rows
                ),
                advice,
            )
        } else {
            continue;
        };
        let (table, name, command) = locate(&large.partition);
        let age = period(
            report
                .collected_millis
                .saturating_sub(large.measured_millis)
                / 1_000,
        );
        let message = format!(
            "{name} holds {contents}, as measured on {} {age} ago.",
            large.node
        );
        findings
            .warning("large_partition", &table, message)
            .fix(advice, command);
    }
}

fn filtering(report: &Report, findings: &mut Findings) {
    for stats in report.statements.iter().filter(|stats| stats.filtering) {
        let (scanned, returned) = (stats.rows_scanned, stats.rows_returned);
        if scanned >= SCANNED_MIN
            && scanned / SCANNED_PER_CALL >= stats.calls.count
            && scanned / SCANNED_PER_RETURNED >= returned
        {
            let [scanned, returned] =
                [scanned, returned].map(|rows| rows / stats.calls.count.max(1));
            let table = format!("{}.{}", stats.keyspace, stats.table);
            let (time, text) = (
                latency(stats.calls.mean_micros),
                shortened(&stats.statement),
            );
            let message = format!(
                "On average, this statement scans {scanned} rows to return {returned}, and takes {time}: {text}"
            );
            let advice = "Restrict the partition key, or create an index on the filtered column. To watch the statement:";
            findings
                .warning("filtering_scan", &table, message)
                .fix(advice, "quorate admin top statements --once");
        }
    }
}

fn tombstones(report: &Report, findings: &mut Findings) {
    // The value -1 turns the warning off.
    let Some(Ok(threshold)) = setting(report, "tombstone_warn_threshold").map(str::parse::<u64>)
    else {
        return;
    };
    for stats in &report.statements {
        let calls = stats.calls.count.max(1);
        // Release 0.4.0 reports only the total.
        let most = stats.tombstones_max.max(stats.tombstones / calls);
        if most > threshold {
            let message = format!(
                "This statement scans up to {most} tombstones in a call, above tombstone_warn_threshold ({threshold}), and takes {} on average: {}",
                latency(stats.calls.mean_micros),
                shortened(&stats.statement)
            );
            let advice = "Reads fail above tombstone_failure_threshold. Start them after the deleted rows, or delete ranges or whole partitions instead of single rows or elements. To list the partitions:";
            let table = format!("{}.{}", stats.keyspace, stats.table);
            let command = format!("quorate admin toppartitions {}", quoted(&table));
            findings
                .warning("tombstone_scan", &table, message)
                .fix(advice, command);
        }
    }
}
