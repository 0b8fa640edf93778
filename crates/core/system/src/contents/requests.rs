//! Rows of `system_views` about requests and the partitions that they use.
//!
//! A ranked table has a single partition, so that `LIMIT` returns the first entries of the ranking. Its key
//! reveals nothing about the partitions that it lists.

use crate::rows::{
    TableBuilder, WireValue, bigint, boolean, count, double, millis, or_null, text, text_list,
    text_or_null,
};
use quorate_diagnostics::requests::ReplicaTime;
use quorate_diagnostics::{Partition, Report};

type Values = Vec<(&'static str, WireValue)>;

fn ranked<T>(
    rows: &mut TableBuilder<'_>,
    node: &str,
    entries: &[T],
    columns: impl Fn(&T) -> Values,
) {
    for (index, entry) in entries.iter().enumerate() {
        let mut values = columns(entry);
        values.extend([("node", text(node)), ("rank", count(index + 1))]);
        rows.put(&values);
    }
}

pub(super) fn queries(rows: &mut TableBuilder<'_>, report: &Report) {
    for query in &report.running_queries {
        rows.put(&[
            ("thread_id", text(&format!("Request-{}", query.id))),
            ("running_micros", bigint(query.running_micros)),
            ("task", text(&query.statement)),
        ]);
    }
}

pub(super) fn slow_queries(rows: &mut TableBuilder<'_>, report: &Report) {
    ranked(rows, &report.node, &report.slow_queries, |query| {
        let steps = query.steps.iter();
        let steps = steps.map(|step| format!("{} {}", step.name, duration(step.micros)));
        vec![
            ("started_at", bigint(query.started_millis)),
            ("duration_ms", millis(query.duration_micros)),
            ("statement", text(&query.statement)),
            ("keyspace_name", text(&query.keyspace)),
            ("table_name", text(&query.table)),
            ("role", text_or_null(query.role.as_ref())),
            ("client", text_or_null(query.client.as_ref())),
            ("consistency", text(&query.consistency)),
            ("outcome", text(&query.outcome)),
            ("filtering", boolean(query.filtering)),
            ("rows_scanned", bigint(query.rows_scanned)),
            ("rows_returned", bigint(query.rows_returned)),
            ("tombstones", bigint(query.tombstones)),
            ("steps", text_list(steps)),
            ("replicas", text_list(query.replicas.iter().map(replica))),
            ("trace_id", text_or_null(query.trace_id.as_ref())),
        ]
    });
}

fn duration(micros: u64) -> String {
    format!("{:.1} ms", micros as f64 / 1_000.0)
}

fn replica(one: &ReplicaTime) -> String {
    let service = one
        .service_micros
        .map(|micros| format!(" ({} on the replica)", duration(micros)));
    format!(
        "{}: {} after {}{}",
        one.node,
        one.answer,
        duration(one.micros),
        service.unwrap_or_default()
    )
}

pub(super) fn statements(rows: &mut TableBuilder<'_>, report: &Report) {
    ranked(rows, &report.node, &report.statements, |stats| {
        vec![
            ("statement", text(&stats.statement)),
            ("keyspace_name", text(&stats.keyspace)),
            ("table_name", text(&stats.table)),
            ("calls", bigint(stats.calls.count)),
            ("per_second", double(stats.calls.per_second)),
            ("p50th_ms", millis(stats.calls.p50_micros)),
            ("p99th_ms", millis(stats.calls.p99_micros)),
            ("total_ms", millis(stats.total_micros)),
            ("errors", bigint(stats.errors)),
            ("rows_scanned", bigint(stats.rows_scanned)),
            ("rows_returned", bigint(stats.rows_returned)),
            ("tombstones", bigint(stats.tombstones)),
            ("notes", text_list(stats.notes())),
            ("window_seconds", bigint(stats.window_secs)),
        ]
    });
}

fn token(partition: &Partition) -> WireValue {
    let text = partition.token.as_ref();
    or_null(text.and_then(|text| text.parse::<i64>().ok()), bigint)
}

fn identity(partition: &Partition) -> Values {
    vec![
        ("keyspace_name", text(&partition.keyspace)),
        ("table_name", text(&partition.table)),
        ("partition_key", text_or_null(partition.key.as_ref())),
        ("partition_token", token(partition)),
    ]
}

pub(super) fn hot_partitions(rows: &mut TableBuilder<'_>, report: &Report) {
    ranked(rows, &report.node, &report.hot_partitions, |hot| {
        let mut values = identity(&hot.partition);
        values.extend([
            ("reads_per_second", double(hot.reads_per_second)),
            ("writes_per_second", double(hot.writes_per_second)),
            ("window_seconds", bigint(hot.window_secs)),
        ]);
        values
    });
}

pub(super) fn large_partitions(rows: &mut TableBuilder<'_>, report: &Report) {
    ranked(rows, &report.node, &report.large_partitions, |large| {
        let mut values = identity(&large.partition);
        values.extend([
            ("size_bytes", bigint(large.bytes)),
            ("rows", bigint(large.rows)),
            ("tombstones", bigint(large.tombstones)),
            ("measured_at", bigint(large.measured_millis)),
        ]);
        values
    });
}

pub(super) fn transaction_locks(rows: &mut TableBuilder<'_>, report: &Report) {
    ranked(rows, &report.node, &report.locks, |held| {
        let mut values = identity(&held.partition);
        values.extend([
            ("age_ms", millis(held.age_micros)),
            ("commit_records", bigint(held.commit_records)),
        ]);
        if let Some(lock) = &held.lock {
            values.extend([
                ("mode", text(&lock.mode)),
                ("attempt", text(&lock.attempt)),
                ("coordinator", text(&lock.coordinator)),
                ("primary_keyspace", text(&lock.primary.keyspace)),
                ("primary_table", text(&lock.primary.table)),
                ("primary_key", text_or_null(lock.primary.key.as_ref())),
                ("primary_token", token(&lock.primary)),
            ]);
        }
        values
    });
}
