//! The tables of `system_views` that present sections of the node's report.

use super::{requests, statistics, tasks, views};
use crate::Snapshot;
use crate::rows::TableBuilder;
use quorate_cluster::TableSchema;
use quorate_diagnostics::{Report, Section};

type Fill = fn(&mut TableBuilder<'_>, &Report);

/// The name of each table, the sections that it needs, and the function that generates its rows.
#[rustfmt::skip]
const TABLES: &[(&str, &[Section], Fill)] = &[
    ("caches", &[Section::Nodes], statistics::caches),
    ("coordinator_read_latency", &[Section::Tables], statistics::coordinator_reads),
    ("coordinator_scan_latency", &[Section::Tables], statistics::unmeasured),
    ("coordinator_write_latency", &[Section::Tables], statistics::coordinator_writes),
    ("disk_usage", &[Section::Tables], statistics::disk_usage),
    ("hot_partitions", &[Section::HotPartitions], requests::hot_partitions),
    ("large_partitions", &[Section::LargePartitions], requests::large_partitions),
    ("local_read_latency", &[Section::Tables], statistics::local_reads),
    ("local_write_latency", &[Section::Tables], statistics::local_writes),
    ("max_partition_size", &[Section::Tables], statistics::max_partition_size),
    ("queries", &[Section::RunningQueries], requests::queries),
    ("slow_queries", &[Section::SlowQueries], requests::slow_queries),
    ("sstable_tasks", &[Section::Tasks], tasks::sstable_tasks),
    ("statement_statistics", &[Section::Statements], requests::statements),
    ("streaming", &[Section::Tasks], tasks::streaming),
    ("system_logs", &[Section::Logs], views::system_logs),
    ("tasks", &[Section::Tasks], tasks::tasks),
    ("thread_pools", &[Section::Nodes, Section::Tables, Section::Tasks], statistics::thread_pools),
    ("tombstones_per_read", &[Section::Tables], statistics::local_reads),
    ("transaction_locks", &[Section::Locks], requests::transaction_locks),
];

/// Returns the sections that [`Snapshot::report`] must have for this table. Most tables need none.
pub fn report_sections(table: &TableSchema) -> &'static [Section] {
    match (table.keyspace.as_str(), table.name.as_str()) {
        ("system_views", "pending_hints") => &[Section::Nodes],
        ("system_views", name) => {
            let found = TABLES.iter().find(|(known, ..)| *known == name);
            found.map_or_default(|(_, sections, _)| *sections)
        }
        _ => &[],
    }
}

pub(super) fn fill(rows: &mut TableBuilder<'_>, name: &str, snapshot: &Snapshot<'_>) {
    if let Some(report) = snapshot.report
        && let Some((.., fill)) = TABLES.iter().find(|(known, ..)| *known == name)
    {
        fill(rows, report);
    }
}

/// Returns whether this system table has one row for each of the report's tables, and needs nothing else of it.
pub fn shows_table_statistics(table: &TableSchema) -> bool {
    report_sections(table) == [Section::Tables]
}
