//! Reports this node's statistics of each table, and its hot and large partitions.

use super::activity::latency_between;
use super::keys::describe_partition;
use super::{LocalReporter, schema};
use crate::World;
use crate::metrics::RequestLatencies;
use quorate_cluster::TableSchema;
use quorate_diagnostics::requests::HotPartition;
use quorate_diagnostics::{LargePartition, PartRequest, Report, ReportQuery, Section, TableReport};
use quorate_engine::prelude::*;
use quorate_types::RequestError;
use std::cmp::Reverse;
use std::sync::Arc;

impl<W: World> LocalReporter<W> {
    fn selected_tables(&self, query: &ReportQuery) -> Vec<Arc<TableSchema>> {
        let mut tables = self.context.cluster.tables("", "");
        tables.retain(|table| query.selects(&table.keyspace, &table.name));
        tables
    }

    /// Adds the selected tables or, if they exceed this node's share, the busiest and then the largest.
    pub(super) fn add_tables(&self, request: &PartRequest, report: &mut Report) {
        let latencies = self.context.metrics.table_latencies();
        let (unused, mut tables) = (RequestLatencies::default(), Vec::new());
        for table in self.selected_tables(&request.query) {
            let counted = self.table_counts(&table, latencies.get(&table.id).unwrap_or(&unused));
            tables.push((table, counted));
        }
        if tables.len() > request.tables_max() {
            tables.sort_by_key(|(_, one)| {
                Reverse((one.reads.count + one.writes.count, one.disk_bytes))
            });
            tables.truncate(request.tables_max());
            report.mark_truncated(Section::Tables);
        }
        // The repair status walks the ring, so it is computed only for the tables that are sent.
        for (table, counted) in tables {
            let status = self.repairer.status(&table);
            report.tables.push(TableReport {
                ranges: status.ranges,
                ranges_never_repaired: status.unproved,
                repair_age_secs: status.oldest_secs.map(u64::from),
                ranges_with_gap: self.context.lag.ranges_with_gap(table.id) as u64,
                schema: match request.query.table {
                    Some(_) => schema::of_table(&self.context.current_metadata(), &table),
                    None => Vec::new(),
                },
                ..counted
            });
        }
    }

    /// Returns a report with only the counters of these tables.
    pub(crate) async fn for_tables(
        self: &Arc<Self>,
        tables: Vec<Arc<TableSchema>>,
    ) -> Result<Report, RequestError> {
        let reporter = self.clone();
        let build = move || {
            let latencies = reporter.context.metrics.table_latencies();
            let unused = RequestLatencies::default();
            let mut report = reporter.empty_report();
            for table in tables {
                let of_table = latencies.get(&table.id).unwrap_or(&unused);
                report.tables.push(reporter.table_counts(&table, of_table));
            }
            report
        };
        let timeout = self.context.world.sleep(self.context.config.range_timeout);
        self.virtual_tables.run_until(timeout, build).await
    }

    fn table_counts(&self, table: &TableSchema, latencies: &RequestLatencies) -> TableReport {
        let context = &self.context;
        let stats = context.table_stats(table);
        let max_partition_bytes = if table.id.is_feed_log() {
            None
        } else {
            context.engine().max_partition_bytes(table.id)
        };
        let (now, zero, sampled) = (context.now(), RequestLatencies::default(), self.sampled());
        let (start, tables) = &sampled.tables;
        let before = tables.get(&table.id).unwrap_or(&zero);
        let (secs, uptime) = (
            now.since(*start).as_secs_f64(),
            now.since(self.opened).as_secs_f64(),
        );
        TableReport {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            age_secs: sampled
                .first_seen
                .get(&table.id)
                .map_or(0, |seen| now.since(*seen).as_secs()),
            disk_bytes: stats.bytes_on_disk,
            memtable_bytes: stats.memtable_bytes,
            files: stats.files,
            rows_estimated: stats.entries_estimated,
            max_partition_bytes,
            reads: latency_between(&before.reads, &latencies.reads, secs),
            writes: latency_between(&before.writes, &latencies.writes, secs),
            total_reads: latency_between(&zero.reads, &latencies.reads, uptime),
            total_writes: latency_between(&zero.writes, &latencies.writes, uptime),
            local_reads: stats.reads,
            local_writes: stats.writes,
            tombstones_read: stats.tombstones_read,
            ..TableReport::default()
        }
    }

    pub(super) fn hot_partitions(&self, query: &ReportQuery) -> Vec<HotPartition> {
        let metadata = self.context.current_metadata();
        let partitions = self
            .request_monitor
            .hot_partitions()
            .into_iter()
            .filter_map(|hot| {
                let table = metadata
                    .table_by_id(hot.table)
                    .filter(|table| query.selects(&table.keyspace, &table.name))?;
                Some(HotPartition {
                    partition: describe_partition(table, hot.token, hot.key.as_deref()),
                    ..hot.rates
                })
            });
        partitions.collect()
    }

    pub(super) fn large_partitions(&self, query: &ReportQuery) -> Vec<LargePartition> {
        let (node, mut partitions) = (self.shown_address(self.context.me()), Vec::new());
        for table in self.selected_tables(query) {
            // The partition of a stream is large by design, and users cannot divide it.
            if table.id.is_feed_log() {
                continue;
            }
            for large in self.context.engine().large_partitions(table.id) {
                partitions.push(LargePartition {
                    partition: describe_partition(&table, large.token, large.key.as_deref()),
                    node: node.clone(),
                    bytes: large.bytes,
                    rows: large.rows,
                    tombstones: large.tombstones,
                    measured_millis: large.measured_millis,
                });
            }
        }
        partitions
    }
}
