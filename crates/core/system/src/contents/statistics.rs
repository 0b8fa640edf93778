//! Rows of `system_views` with Cassandra's statistics of tables and of the node. A column that Quorate does not
//! measure is null.

use crate::rows::{
    TableBuilder, WireValue, bigint, count, double, millis, or_null, table_key, text,
};
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::ReadCommand;
use quorate_diagnostics::{Latency, NodeStats, Report, TableReport};
use std::sync::Arc;

/// Returns the tables whose statistics `commands` need from the system table `shown`, or all if there are no commands.
pub fn measured_tables(
    shown: &TableSchema,
    metadata: &Metadata,
    commands: Option<&[ReadCommand]>,
) -> Vec<Arc<TableSchema>> {
    let all = metadata
        .keyspaces
        .values()
        .flat_map(|keyspace| keyspace.tables.values())
        .map(|table| (table_key(&table.keyspace, &table.name), table));
    let mut tables = Vec::new();
    TableBuilder::of(shown, commands).partitions(all, |rows, &table| {
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
        ]);
        tables.push(Arc::clone(table));
    });
    tables
}

pub(super) fn local_stats(report: &Report) -> Option<&NodeStats> {
    report.local_node()?.stats.as_ref()
}

fn per_table<const N: usize>(
    rows: &mut TableBuilder<'_>,
    report: &Report,
    columns: impl Fn(&TableReport) -> [(&'static str, WireValue); N],
) {
    for table in &report.tables {
        let mut values = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.table)),
        ];
        values.extend(columns(table));
        rows.put(&values);
    }
}

fn latency(total: &Latency, recent: &Latency) -> [(&'static str, WireValue); 5] {
    [
        ("count", bigint(total.count)),
        ("max_ms", millis(recent.max_micros)),
        ("p50th_ms", millis(recent.p50_micros)),
        ("p99th_ms", millis(recent.p99_micros)),
        ("per_second", double(recent.per_second)),
    ]
}

/// Rounds up, as Cassandra does.
fn mebibytes(bytes: u64) -> WireValue {
    bigint(bytes.div_ceil(1 << 20))
}

pub(super) fn coordinator_reads(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| latency(&it.total_reads, &it.reads));
}

pub(super) fn coordinator_writes(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| latency(&it.total_writes, &it.writes));
}

pub(super) fn unmeasured(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |_| []);
}

pub(super) fn local_reads(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| [("count", bigint(it.local_reads))]);
}

pub(super) fn local_writes(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| [("count", bigint(it.local_writes))]);
}

pub(super) fn disk_usage(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| [("mebibytes", mebibytes(it.disk_bytes))]);
}

pub(super) fn max_partition_size(rows: &mut TableBuilder<'_>, report: &Report) {
    per_table(rows, report, |it| {
        [("mebibytes", or_null(it.max_partition_bytes, mebibytes))]
    });
}

pub(super) fn caches(rows: &mut TableBuilder<'_>, report: &Report) {
    let Some(stats) = local_stats(report) else {
        return;
    };
    let (total, recent) = (&stats.total, &stats.last_minute);
    let requests = total.cache_hits + total.cache_misses;
    let ratio = (requests > 0).then(|| total.cache_hits as f64 / requests as f64);
    let rate = |events| bigint(recent.per_second(events) as u64);
    rows.put(&[
        // Cassandra's name for its cache of file blocks.
        ("name", text("chunks")),
        ("capacity_bytes", bigint(stats.storage.cache_capacity_bytes)),
        ("size_bytes", bigint(stats.storage.cache_bytes)),
        ("request_count", bigint(requests)),
        ("hit_count", bigint(total.cache_hits)),
        ("hit_ratio", or_null(ratio, double)),
        ("recent_hit_rate_per_second", rate(recent.cache_hits)),
        (
            "recent_request_rate_per_second",
            rate(recent.cache_hits + recent.cache_misses),
        ),
    ]);
}

/// Cassandra's pools for background work, with the kinds of task that correspond to them.
const TASK_POOLS: [(&str, &[&str]); 5] = [
    ("CompactionExecutor", &["compaction", "tombstone_gc"]),
    ("HintsDispatcher", &["hints"]),
    ("SecondaryIndexExecutor", &["index_build"]),
    ("ValidationExecutor", &["repair", "background_repair"]),
    ("ViewBuildExecutor", &["view_build"]),
];

/// Shows each kind of work under the name of the pool that does it in Cassandra, and then the worker threads.
pub(super) fn thread_pools(rows: &mut TableBuilder<'_>, report: &Report) {
    let Some(stats) = local_stats(report) else {
        return;
    };
    rows.put(&[
        ("name", text("Native-Transport-Requests")),
        ("active_tasks", count(stats.requests_in_flight)),
        ("completed_tasks", bigint(stats.total.requests)),
    ]);
    let reads: u64 = report.tables.iter().map(|it| it.local_reads).sum();
    let writes: u64 = report.tables.iter().map(|it| it.local_writes).sum();
    for (name, completed) in [("ReadStage", reads), ("MutationStage", writes)] {
        rows.put(&[("name", text(name)), ("completed_tasks", bigint(completed))]);
    }
    for (name, kinds) in TASK_POOLS {
        let tasks = report
            .tasks
            .iter()
            .filter(|task| kinds.contains(&task.kind.as_str()));
        let active = tasks.clone().filter(|task| task.state == "running").count();
        rows.put(&[
            ("name", text(name)),
            ("active_tasks", count(active)),
            ("pending_tasks", count(tasks.count() - active)),
        ]);
    }
    for (number, worker) in stats.process.workers.iter().enumerate() {
        rows.put(&[
            ("name", text(&format!("Worker-{number}"))),
            ("active_tasks", count(worker.tasks)),
            ("pending_tasks", count(worker.queued)),
        ]);
    }
}
