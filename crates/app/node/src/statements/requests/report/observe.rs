//! Describes slow and sampled requests for the request monitor.

use super::{RequestReporter, RequestSummary, UNPLANNED};
use crate::World;
use crate::coordinator::recorder::{PartitionWait, ReplicaWait};
use crate::metrics::Operation;
use crate::services::prepared::CachedStatement;
use crate::services::reports::keys::describe_partition;
use crate::services::request_monitor::{first_table, redacted_text, table_names};
use crate::statements::requests::Request;
use bytes::Bytes;
use quorate_cluster::Setting;
use quorate_data::{ReadCommand, ReadTarget, ScanCounts};
use quorate_diagnostics::Partition;
use quorate_diagnostics::requests::{
    ClientClock, ClientClocks, ContendedPartition, PartitionSample, ReplicaTime, SlowQuery,
    StatementSample, waiting_micros,
};
use quorate_query::{Plan, RowPlan};
use quorate_request::{Options, Outcome};
use quorate_types::{RequestError, TableId, Token};
use std::cmp::Reverse;
use std::time::Duration;

/// A request that examines this many rows or tombstones always counts in the statement statistics.
const LARGE_SCAN: u32 = 1_000;
/// The number of partitions that are sampled from one batch, or from one round of reads.
const PARTITIONS_MAX: usize = 128;

impl<W: World> RequestReporter<W> {
    /// Passes a finished request to the monitor if it was slow, large or sampled.
    #[inline]
    pub(super) fn observe(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        micros: u64,
        result: Result<&Outcome, &RequestError>,
    ) {
        let scanned = summary.recorder.scanned();
        if summary.sample_weight > 0 || summary.recorder.is_slow(micros) || is_large(scanned) {
            self.record_request(summary, options, micros, result);
        }
    }

    #[cold]
    fn record_request(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        micros: u64,
        result: Result<&Outcome, &RequestError>,
    ) {
        let took = Duration::from_micros(micros);
        let (now, scanned) = (summary.started.after(took), summary.recorder.scanned());
        if summary.operation == Operation::Write && result.is_ok() {
            self.check_clock(summary, options, took);
        }
        let wait = summary.recorder.take_contention();
        let contended = wait.as_ref().and_then(|wait| self.partition_of(wait));
        let describe = || {
            let query = SlowQuery {
                contended: contended.clone(),
                ..self.slow_query(summary, options, took, result)
            };
            // Schema changes, password hashes and bulk loads are slow by design. A read of a feed's log waits for the
            // end of its window.
            let first = summary.statement.as_ref();
            let plan = first.and_then(|first| first.prepared.plan.rows());
            if plan.is_some() && !summary.table.is_some_and(TableId::is_feed_log) {
                self.monitor.record_steps(now, &query);
            }
            query
        };
        let is_kept =
            summary.recorder.is_slow(micros) && self.monitor.record_slow_query(now, describe);
        if let Some((wait, partition)) = wait.zip(contended) {
            let requests = if is_kept {
                1
            } else {
                summary.sample_weight.into()
            };
            let waits =
                contended_partition(summary, &wait, partition, requests, micros, result.is_err());
            if requests > 0 {
                self.monitor.record_contention(now, waits);
            }
        }
        // These requests represent only themselves, whether or not they were sampled, so the totals stay unbiased.
        let weight = if is_kept || is_large(scanned) {
            self.context.live.get(Setting::StatementSampleRate).min(1)
        } else {
            summary.sample_weight.into()
        };
        let Some(statement) = summary.statement.as_deref().filter(|_| weight > 0) else {
            return;
        };
        let sample = StatementSample {
            statement: redacted_text(statement, summary.is_batch),
            table: first_table(statement)
                .map(|table| (table.id, table.keyspace.as_str(), table.name.as_str())),
            weight,
            micros,
            waiting_micros: estimate_waiting(statement, micros, scanned),
            rows_scanned: scanned.rows.into(),
            rows_returned: rows_returned(result),
            tombstones: scanned.tombstones.into(),
            failed: result.is_err(),
            filtering: is_filtering(statement),
            unprepared: !statement.is_kept && matches!(statement.prepared.plan, Plan::Rows(_)),
            not_token_aware: summary.recorder.is_misrouted(),
        };
        self.monitor.record_statement(now, sample);
    }

    /// Records the timestamp that a driver has given to a write, if it is far from the time of the write.
    fn check_clock(&self, summary: &RequestSummary<'_>, options: &Options, took: Duration) {
        let (Some(timestamp), Some(client)) = (options.timestamp, options.client) else {
            return;
        };
        let arrived_millis = self.context.clock.unix_millis() as i64 - took.as_millis() as i64;
        let offset_ms = timestamp.micros() / 1_000 - arrived_millis;
        if ClientClocks::is_wrong(offset_ms)
            && let Some(table) = summary.statement.as_deref().and_then(first_table)
        {
            let clock = ClientClock {
                client: client.to_string(),
                role: options.login.as_ref().map(|login| login.role.to_string()),
                table: format!("{}.{}", table.keyspace, table.name),
                offset_ms,
            };
            self.monitor
                .record_clock(summary.started.after(took), client, clock);
        }
    }

    fn slow_query(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        took: Duration,
        result: Result<&Outcome, &RequestError>,
    ) -> SlowQuery {
        let (mut timeline, mut replicas) = summary.recorder.take_times();
        timeline.end_step(
            if replicas.is_empty() {
                "execute"
            } else {
                "finish"
            },
            took,
        );
        replicas.sort_by_key(|replica| Reverse(replica.waited));
        let (statement, scanned) = (summary.statement.as_deref(), summary.recorder.scanned());
        let (keyspace, table) = statement.map_or_default(table_names);
        SlowQuery {
            node: self.context.identity().internode.to_string(),
            started_millis: self
                .context
                .clock
                .unix_millis()
                .saturating_sub(took.as_millis() as u64),
            duration_micros: took.as_micros() as u64,
            waiting_micros: statement.map_or(0, |statement| {
                estimate_waiting(statement, took.as_micros() as u64, scanned)
            }),
            statement: summary
                .redacted_text()
                .as_deref()
                .unwrap_or(UNPLANNED)
                .to_owned(),
            keyspace,
            table,
            role: options
                .login
                .as_ref()
                .map(|login| String::from(&*login.role)),
            client: options.client.map(|address| address.to_string()),
            consistency: summary.level.to_string(),
            // The message of an error may quote values.
            outcome: result.err().map_or("ok", RequestError::name).to_owned(),
            filtering: statement.is_some_and(is_filtering),
            rows_scanned: scanned.rows.into(),
            rows_returned: rows_returned(result),
            tombstones: scanned.tombstones.into(),
            steps: timeline.steps(),
            replicas: replicas
                .into_iter()
                .map(|wait| self.replica_time(wait))
                .collect(),
            trace_id: options.traceparent.as_ref().map(|parent| parent.trace_id()),
            contended: None,
            service_level: summary.recorder.take_service_level(),
        }
    }

    fn partition_of(&self, wait: &PartitionWait) -> Option<Partition> {
        let metadata = self.context.peek();
        let table = metadata.table_by_id(wait.table)?;
        Some(describe_partition(table, wait.token, wait.key.as_deref()))
    }

    fn replica_time(&self, wait: ReplicaWait) -> ReplicaTime {
        let (metadata, trailer) = (self.context.peek(), wait.trailer);
        let node = metadata.nodes.get(&wait.host);
        let has_counts = trailer.scanned != ScanCounts::NONE;
        ReplicaTime {
            node: node.map_or_else(|| wait.host.to_string(), |node| node.internode.to_string()),
            answer: wait.answer,
            micros: wait.waited.as_micros() as u64,
            service_micros: (trailer.service_micros > 0).then_some(trailer.service_micros.into()),
            rows_scanned: has_counts.then_some(trailer.scanned.rows.into()),
            tombstones: has_counts.then_some(trailer.scanned.tombstones.into()),
        }
    }

    /// Counts the partitions that a sampled request reads. A partition counts once for each page.
    #[cold]
    pub(in crate::statements::requests) fn sample_reads(
        &self,
        request: &Request<'_>,
        commands: &[ReadCommand],
    ) {
        let is_first_round = !request.recorder.has_read();
        let partitions = commands.iter().filter_map(|command| match &command.target {
            ReadTarget::Partition(key) if is_first_round || command.after.is_none() => {
                Some((command.table, key))
            }
            _ => None,
        });
        self.sample_partitions(request, false, partitions);
    }

    /// Counts the partitions of a sampled request.
    #[cold]
    pub(in crate::statements::requests) fn sample_partitions<'k>(
        &self,
        request: &Request<'_>,
        is_write: bool,
        partitions: impl IntoIterator<Item = (TableId, &'k Bytes)>,
    ) {
        for (table, key) in partitions.into_iter().take(PARTITIONS_MAX) {
            let (token, weight) = (Token::of_key(key), request.sample_weight.into());
            self.monitor.record_partition(
                request.started,
                &PartitionSample {
                    table,
                    token,
                    key,
                    is_write,
                    weight,
                },
            );
            request.recorder.note_partition(|| {
                let replicas = request.metadata.replicas_in(table, token);
                replicas.is_none_or(|replicas| replicas.is_natural(self.context.me()))
            });
        }
    }
}

/// Describes the wait of a request that took `micros`, and that represents this many `requests`.
fn contended_partition(
    summary: &RequestSummary<'_>,
    wait: &PartitionWait,
    partition: Partition,
    requests: u64,
    micros: u64,
    has_failed: bool,
) -> ContendedPartition {
    let lock_micros = wait.for_lock.as_micros() as u64;
    let queue_micros = wait.in_queue.as_micros() as u64;
    ContendedPartition {
        partition,
        window_secs: 0,
        requests,
        slow_or_failed: requests * u64::from(has_failed || summary.recorder.is_slow(micros)),
        errors: requests * u64::from(has_failed),
        lock_micros: requests * lock_micros,
        queue_micros: requests * queue_micros,
        max_micros: lock_micros + queue_micros,
        statement: summary
            .redacted_text()
            .as_deref()
            .unwrap_or(UNPLANNED)
            .to_owned(),
    }
}

const fn is_large(scanned: ScanCounts) -> bool {
    scanned.rows >= LARGE_SCAN || scanned.tombstones >= LARGE_SCAN
}

/// Returns the part of a request's duration that its own work does not explain.
fn estimate_waiting(statement: &CachedStatement, micros: u64, scanned: ScanCounts) -> u64 {
    // The counts say nothing about the work of a user-defined function, a bulk load or a password hash.
    let prepared = &statement.prepared;
    if prepared.computes_values() || matches!(prepared.plan, Plan::Load { .. } | Plan::Roles(_)) {
        return 0;
    }
    waiting_micros(
        micros,
        u64::from(scanned.rows) + u64::from(scanned.tombstones),
    )
}

fn is_filtering(statement: &CachedStatement) -> bool {
    matches!(statement.prepared.plan.rows(), Some(RowPlan::Select(select)) if select.filters_rows())
}

fn rows_returned(result: Result<&Outcome, &RequestError>) -> u64 {
    match result {
        Ok(Outcome::Rows(rows)) => (rows.encoded_rows.count + rows.rows.len()) as u64,
        _ => 0,
    }
}
