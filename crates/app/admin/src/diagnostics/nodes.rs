//! Formats the state of nodes.

use super::format::{lines, number, or_dash, p99};
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal::table;
use quorate_cli::units::{Percent, Seconds, Size};
use quorate_diagnostics::{Encryption, NodeReport, NodeStats, Report, ratio};
use std::cmp::Reverse;

const NO_STATS: &str = "The node did not report its statistics";

/// Lists the nodes that need attention, and then the busiest ones.
pub(super) fn list(report: &Report, limit: usize) -> String {
    let header = [
        ("Address", Left),
        ("State", Left),
        ("Req/s", Right),
        ("Err/s", Right),
        ("Read p99", Right),
        ("Write p99", Right),
        ("Sync p99", Right),
        ("CPU", Right),
        ("CPU wait", Right),
        ("Memory", Right),
        ("Disk free", Right),
        ("Hints", Right),
    ];
    let mut nodes: Vec<_> = report.nodes.iter().collect();
    nodes.sort_by_cached_key(|node| {
        let rate = node
            .stats
            .as_ref()
            .map(|stats| stats.recent.per_second(stats.recent.requests) as u64);
        (problem(node).is_none(), Reverse(rate))
    });
    let rows = nodes.into_iter().take(limit).map(|node| {
        let cell = |text: fn(&NodeStats) -> String| or_dash(node.stats.as_ref().map(text));
        [
            node.address.clone(),
            state(node),
            cell(|stats| number(stats.recent.per_second(stats.recent.requests))),
            cell(|stats| {
                number(
                    stats
                        .recent
                        .per_second(stats.recent.errors + stats.recent.refusals),
                )
            }),
            cell(|stats| p99(&stats.recent.reads)),
            cell(|stats| p99(&stats.recent.writes)),
            cell(|stats| p99(&stats.recent.log_syncs)),
            cell(|stats| {
                Percent(ratio(stats.recent.cpu_cores, stats.process.cores as f64)).to_string()
            }),
            cell(|stats| or_dash(stats.recent.cpu_wait_share.map(Percent))),
            cell(|stats| Size(stats.process.resident_bytes).to_string()),
            cell(|stats| Size(stats.process.disk_free_bytes).to_string()),
            cell(|stats| hints(stats).to_string()),
        ]
    });
    table(header, rows)
}

fn problem(node: &NodeReport) -> Option<String> {
    if !node.up {
        Some("down".to_owned())
    } else if node.disk_full {
        Some("disk full".to_owned())
    } else if !node.conditions.is_empty() {
        Some(node.conditions.join(", "))
    } else {
        node.stats.is_none().then(|| "no report".to_owned())
    }
}

fn state(node: &NodeReport) -> String {
    problem(node).unwrap_or_else(|| node.state.to_lowercase())
}

fn hints(stats: &NodeStats) -> u64 {
    stats.hints.iter().map(|backlog| backlog.hints).sum()
}

/// Formats `info`.
pub(super) fn info(report: &Report) -> String {
    let Some(
        node @ NodeReport {
            stats: Some(stats), ..
        },
    ) = report.local_node()
    else {
        return NO_STATS.to_owned();
    };
    let (process, storage, total) = (&stats.process, &stats.storage, &stats.total);
    let part = |bytes, whole| match whole {
        0 => Size(bytes).to_string(),
        _ => format!("{} of {}", Size(bytes), Size(whole)),
    };
    let lookups = total.cache_hits + total.cache_misses;
    let hit_rate = (lookups > 0).then(|| Percent(total.cache_hits as f64 / lookups as f64));
    let not_ready = stats
        .not_ready
        .as_ref()
        .map(|reason| format!("no: {reason}"));
    let encryption = match process.encryption {
        Encryption::On => "on",
        Encryption::Pending => "off: the data directory was created without a key",
        Encryption::Off => "off",
    };
    fields([
        ("Host ID", node.host_id.clone()),
        ("Address", node.address.clone()),
        ("Datacenter", node.datacenter.clone()),
        ("Rack", node.rack.clone()),
        ("Build", node.build.clone()),
        ("State", state(node)),
        ("Ready", not_ready.unwrap_or_else(|| "yes".to_owned())),
        ("Uptime", Seconds(stats.uptime_secs).to_string()),
        ("Epoch", stats.epoch.to_string()),
        (
            "Tokens",
            format!("{} ({} of the ring)", node.tokens, Percent(node.owns)),
        ),
        ("Load", or_dash(node.data_bytes.map(Size))),
        ("Encryption at rest", encryption.to_owned()),
        ("Commit log", Size(storage.commit_log_bytes).to_string()),
        (
            "Disk free",
            part(process.disk_free_bytes, process.disk_size_bytes),
        ),
        (
            "Memory",
            part(process.resident_bytes, process.memory_limit_bytes),
        ),
        ("Memtables", Size(storage.memtable_bytes).to_string()),
        (
            "Block cache",
            part(storage.cache_bytes, storage.cache_capacity_bytes),
        ),
        ("Cache hit rate", or_dash(hit_rate)),
        (
            "Open files",
            format!("{} of {}", process.open_files, process.open_files_max),
        ),
        ("Client connections", stats.connections.to_string()),
        ("Pending hints", hints(stats).to_string()),
        ("Internal errors", process.panics.to_string()),
    ])
}

/// Formats `tpstats`. The counts are totals since the node started.
pub(super) fn threads(report: &Report) -> String {
    let Some(stats) = report.local_node().and_then(|node| node.stats.as_ref()) else {
        return NO_STATS.to_owned();
    };
    let header = [
        ("Thread", Left),
        ("Tasks", Right),
        ("Pending", Right),
        ("Busy time", Right),
    ];
    let workers = stats
        .process
        .workers
        .iter()
        .enumerate()
        .map(|(index, worker)| {
            [
                format!("worker {index}"),
                worker.tasks.to_string(),
                worker.queued.to_string(),
                format!("{:.1} s", worker.busy_secs),
            ]
        });
    let requests = fields([
        ("Requests in flight", stats.requests_in_flight.to_string()),
        ("Requests completed", stats.total.requests.to_string()),
        ("Requests failed", stats.total.errors.to_string()),
        (
            "Write stalls",
            format!("{:.1} s", stats.total.write_stall_secs),
        ),
    ]);
    let dropped = stats
        .total
        .dropped
        .iter()
        .map(|(reason, count)| [reason.clone(), count.to_string()]);
    let dropped = table([("Reason", Left), ("Dropped messages", Right)], dropped);
    [table(header, workers), requests, dropped].join("\n")
}

fn fields<const N: usize>(fields: [(&str, String); N]) -> String {
    lines(fields.map(|(label, value)| format!("{:<21}{value}", label.to_owned() + ":")))
}
