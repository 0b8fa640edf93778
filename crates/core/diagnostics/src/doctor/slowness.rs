//! The check that starts from slow requests, and names the step that dominates them and its cause.
//!
//! It runs last. If another finding has already named the cause, that finding gains the effect on requests, so that one
//! fault stays one finding.

use super::text::{latency, partition_name, period, quoted, shortened, size};
use super::{Findings, measured};
use crate::requests::{LOCK_WAIT, LWT_QUEUE, SERVICE_LEVEL_QUEUE, SlowStep, involves_replicas};
use crate::{NodeReport, NodeStats, Report};
use std::collections::BTreeMap;

/// The number of different seconds in which slow requests must have ended. One stall is not a lasting fault.
const ACTIVE_SECS_MIN: u64 = 10;
/// The share of all requests that must be slow.
const SLOW_SHARE: f64 = 0.01;
/// The rate of slow requests that suffices at any share, because a node counts at most 100 a second.
const SLOW_PER_SECOND: f64 = 50.0;
/// The shortest mean time in the step, so that lowering `slow_query_ms` to study a healthy cluster causes no finding.
const MEAN_MICROS_MIN: u64 = 100_000;
/// The rows or tombstones in a request from which its own work explains its time.
const SCANNED_MIN: u64 = 1_000;
/// The shares of a minute from which write stalls, or waits for a core, explain slow requests.
const STALL_SHARE: f64 = 0.05;
const CPU_WAIT_SHARE: f64 = 0.3;

/// The checks whose subject is a node, and whose fault slows the requests that wait for it, the most harmful first.
const NODE_CHECKS: &[&str] = &[
    "disk_stalled",
    "node_down",
    "node_silent",
    "node_paused",
    "peer_unreachable",
    "slow_link",
    "slow_disk",
    "cpu_starved",
];
const SHOW_SLOW: &str = "quorate admin top slow --once";
const SHOW_DISKS: &str = "iostat -x 1 5";

/// The step in which slow requests spent the most time.
struct Dominant<'a> {
    /// The sum over all tables and nodes.
    total: SlowStep,
    /// The largest of the sums.
    largest: &'a SlowStep,
    /// The node that accounts for two thirds of the time, if there is one.
    node: Option<&'a str>,
}

/// A cause and its remedy.
struct Cause {
    subject: String,
    /// The checks that report the same cause, if their finding has this subject.
    checks: &'static [&'static str],
    text: String,
    advice: &'static str,
    command: String,
}

pub(super) fn check(report: &Report, findings: &mut Findings) {
    let Some(dominant) = dominant_step(&report.slow_steps) else {
        return;
    };
    let total = &dominant.total;
    let all_per_second: f64 = measured(report)
        .map(|(_, stats)| stats.last_minute.per_second(stats.last_minute.requests))
        .sum();
    let per_second = total.requests as f64 / total.window_secs.max(1) as f64;
    if total.active_secs < ACTIVE_SECS_MIN
        || per_second < SLOW_PER_SECOND.min(all_per_second * SLOW_SHARE)
        || dominant.mean_micros() < MEAN_MICROS_MIN
    {
        return;
    }
    let all_micros: u64 = report.slow_steps.iter().map(|sum| sum.micros).sum();
    let symptom = format!(
        "In the last {}, at least {} requests were slow, above all those of {}. The step \"{}\" took {} each, {:.0}% of the time of all slow requests.",
        period(total.window_secs),
        total.requests,
        dominant.table(),
        total.step,
        latency(dominant.mean_micros()),
        100.0 * total.micros as f64 / all_micros as f64
    );
    let cause = request_cause(&dominant, report)
        .or_else(|| reported_node(&dominant, findings))
        .or_else(|| resource_cause(&dominant, report))
        .unwrap_or_else(|| remaining_cause(&dominant));
    let reported = findings.0.iter_mut().find(|finding| {
        finding.subject == cause.subject && cause.checks.contains(&finding.check.as_str())
    });
    match reported {
        Some(finding) => finding.message = format!("{symptom} {}", finding.message),
        None => findings
            .warning(
                "slow_requests",
                &cause.subject,
                format!("{symptom} {}", cause.text),
            )
            .fix(cause.advice, cause.command),
    }
}

fn dominant_step(sums: &[SlowStep]) -> Option<Dominant<'_>> {
    let (step, _) = largest_group(sums.iter(), |sum| &sum.step)?;
    let of_step = sums.iter().filter(|sum| sum.step == step);
    let mut total = SlowStep {
        step: step.to_owned(),
        ..SlowStep::default()
    };
    for sum in of_step.clone() {
        total.merge(sum);
    }
    let (node, micros) = largest_group(of_step.clone(), |sum| &sum.node)?;
    Some(Dominant {
        node: (micros >= total.micros / 3 * 2).then_some(node),
        largest: of_step.max_by_key(|sum| sum.micros)?,
        total,
    })
}

/// Returns the value of a field that has the most time, and that time.
fn largest_group<'a>(
    sums: impl Iterator<Item = &'a SlowStep>,
    field: fn(&SlowStep) -> &str,
) -> Option<(&'a str, u64)> {
    let mut groups = BTreeMap::<&str, u64>::new();
    for sum in sums {
        *groups.entry(field(sum)).or_default() += sum.micros;
    }
    groups.into_iter().max_by_key(|(_, micros)| *micros)
}

impl Dominant<'_> {
    fn mean_micros(&self) -> u64 {
        self.total.micros / self.total.requests.max(1)
    }

    fn table(&self) -> String {
        format!("{}.{}", self.largest.keyspace, self.largest.table)
    }

    fn cause_in_table(
        &self,
        checks: &'static [&'static str],
        text: &str,
        advice: &'static str,
    ) -> Cause {
        Cause {
            subject: self.table(),
            checks,
            text: format!(
                "{text} The slowest was: {}",
                shortened(&self.largest.statement)
            ),
            advice,
            command: SHOW_SLOW.to_owned(),
        }
    }
}

/// Returns a cause that lies in the requests themselves: their locks, their service level, or the rows that they read.
fn request_cause(dominant: &Dominant<'_>, report: &Report) -> Option<Cause> {
    let sum = dominant.largest;
    if sum.step == SERVICE_LEVEL_QUEUE {
        let text = format!(
            "They waited in the queue of the service level {}, which has more requests than its share can serve.",
            quoted(sum.service_level.as_deref().unwrap_or_default())
        );
        let advice = "Raise the level's shares, send fewer requests at once, or add nodes. To see the requests:";
        return Some(dominant.cause_in_table(&[], &text, advice));
    }
    let contended = report
        .contention
        .iter()
        .max_by_key(|waits| waits.wait_micros());
    // A slow replica also lengthens the prepare phase, but of all partitions alike, and without a queue.
    let has_queue = contended.is_some_and(|waits| {
        waits.queue_micros >= dominant.total.micros / 2 && waits.mean_waiting() > 1.0
    });
    if sum.step == LOCK_WAIT || sum.step == LWT_QUEUE && has_queue {
        let text = contended.map_or_else(
            || "They waited for other transactions.".to_owned(),
            |waits| {
                let name = partition_name(&waits.partition);
                format!("They waited for other requests, most of all at {name}.")
            },
        );
        let advice = "Spread the value over several partitions, or send fewer conflicting requests at once. To see the waits:";
        let mut cause = dominant.cause_in_table(&["contention", "lock_stuck"], &text, advice);
        if let Some(waits) = contended {
            cause.subject = format!("{}.{}", waits.partition.keyspace, waits.partition.table);
        }
        return Some(cause);
    }
    scan_cause(dominant, report)
}

fn scan_cause(dominant: &Dominant<'_>, report: &Report) -> Option<Cause> {
    // Requests that wait behind a scan can have more time in all than the scan itself.
    let scanned = |sum: &SlowStep| (sum.rows_scanned + sum.tombstones) / sum.requests.max(1);
    let scan = report
        .slow_steps
        .iter()
        .filter(|sum| scanned(sum) >= SCANNED_MIN && sum.micros >= dominant.largest.micros / 10)
        .max_by_key(|sum| sum.micros)?;
    let rows = scan.rows_scanned / scan.requests.max(1);
    let tombstones = scan.tombstones / scan.requests.max(1);
    let table = format!("{}.{}", scan.keyspace, scan.table);
    let partition = report
        .large_partitions
        .iter()
        .find(|large| {
            large.partition.keyspace == scan.keyspace && large.partition.table == scan.table
        })
        .map(|large| {
            format!(
                " The largest is {}, with {} and {} tombstones.",
                partition_name(&large.partition),
                size(large.bytes),
                large.tombstones
            )
        });
    Some(Cause {
        text: format!(
            "Each slow read of {table} scanned {rows} rows and {tombstones} tombstones.{} The slowest was: {}",
            partition.unwrap_or_default(),
            shortened(&scan.statement)
        ),
        subject: table,
        checks: &["tombstone_scan", "filtering_scan", "large_partition"],
        advice: if tombstones > rows {
            "Start the read after the deleted rows, or delete ranges or whole partitions instead of single rows. To see the requests:"
        } else {
            "Read smaller pages or ranges, split the partition, or create an index. To see the requests:"
        },
        command: SHOW_SLOW.to_owned(),
    })
}

/// Returns a fault of a node that another check has found, preferably of the node that the requests waited for.
/// Another node's fault can be the cause too, because a leader in turn waits for the replicas.
fn reported_node(dominant: &Dominant<'_>, findings: &Findings) -> Option<Cause> {
    let is_led = dominant.total.step.starts_with("LWT") || dominant.total.step == "counter update";
    let (rank, finding) = findings
        .0
        .iter()
        .filter(|finding| {
            // A slow link is reported at only one of its ends.
            is_led
                || finding.check == "slow_link"
                || dominant.node.is_none_or(|node| node == finding.subject)
        })
        .filter_map(|finding| {
            let rank = NODE_CHECKS
                .iter()
                .position(|check| *check == finding.check)?;
            Some((rank, finding))
        })
        .min_by_key(|(rank, finding)| (dominant.node != Some(finding.subject.as_str()), *rank))?;
    Some(Cause {
        subject: finding.subject.clone(),
        checks: NODE_CHECKS.get(rank..=rank)?,
        text: String::new(),
        advice: "",
        command: String::new(),
    })
}

/// Returns a resource that is short on the node that the requests waited for or, without such a node, on any.
fn resource_cause(dominant: &Dominant<'_>, report: &Report) -> Option<Cause> {
    measured(report)
        .filter(|(node, _)| dominant.node.is_none_or(|address| address == node.address))
        .find_map(|(node, stats)| shortage(node, stats, dominant))
}

fn shortage(node: &NodeReport, stats: &NodeStats, dominant: &Dominant<'_>) -> Option<Cause> {
    let minute = &stats.last_minute;
    let step = dominant.total.step.as_str();
    let is_read = matches!(step, "read" | "vector search");
    let is_write = involves_replicas(step) && !is_read;
    // A request waits for the sync in progress and then for its own, and an LWT does so in several steps.
    let is_comparable = |micros: u64| micros >= dominant.mean_micros() / 4;
    let (text, advice, command) = if is_write && minute.write_stall_secs > minute.secs * STALL_SHARE
    {
        (
            format!(
                "compaction is {} behind, and held back writes for {:.0} s of the last minute",
                size(stats.storage.compaction_pending_bytes),
                minute.write_stall_secs
            ),
            "Write less, or add disk bandwidth or nodes. To watch the backlog:",
            "quorate admin tasks",
        )
    } else if is_write && is_comparable(minute.log_syncs.p99_micros) {
        (
            format!(
                "a commit log sync takes up to {}",
                latency(minute.log_syncs.p99_micros)
            ),
            "On that machine, look for a failing or throttled disk, or another process that uses it.",
            SHOW_DISKS,
        )
    } else if let Some(share) = minute.cpu_wait_share
        && share >= CPU_WAIT_SHARE
    {
        (
            format!(
                "the worker threads waited for a processor core for {:.0}% of the last minute",
                100.0 * share
            ),
            "On that machine, look for other busy processes or a CPU limit, or add cores or nodes.",
            "top -b -n 1",
        )
    } else if is_read && minute.cache_misses > 0 && is_comparable(minute.replica_reads.p99_micros) {
        (
            format!(
                "{} of {} reads needed the disk, and took up to {}",
                minute.cache_misses,
                minute.cache_misses + minute.cache_hits,
                latency(minute.replica_reads.p99_micros)
            ),
            "Raise memory_bytes, or look for a failing or throttled disk on that machine.",
            SHOW_DISKS,
        )
    } else {
        return None;
    };
    Some(Cause {
        subject: node.address.clone(),
        checks: &[],
        text: format!("On {}, {text}.", node.address),
        advice,
        command: command.to_owned(),
    })
}

/// Says where the time went if no measurement says why.
fn remaining_cause(dominant: &Dominant<'_>) -> Cause {
    let total = &dominant.total;
    if !involves_replicas(&total.step) {
        let advice = "Prepare the statement, and make it or its functions do less in each request. To see the requests:";
        return dominant.cause_in_table(&[], "That is work on the coordinator.", advice);
    }
    let Some(node) = dominant.node else {
        let advice = "Send fewer or smaller requests at once, use a LOCAL level across datacenters, or add nodes. To see the requests:";
        return dominant.cause_in_table(&["hot_partition"], "No replica stands out.", advice);
    };
    let text = if total.service_micros >= total.micros / 2 {
        format!("They waited for {node}, which spent most of that time on them.")
    } else {
        format!("They waited for {node}, or for the network to it.")
    };
    let advice = "Compare that node's load, disk and network with those of the others:";
    Cause {
        subject: node.to_owned(),
        command: "quorate admin top nodes --once".to_owned(),
        ..dominant.cause_in_table(&[], &text, advice)
    }
}
