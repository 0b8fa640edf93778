//! Keeps the slow-query log, statement statistics, error counts, hot partitions and running queries of this coordinator.
//!
//! The executor feeds it (`statements/requests/report/observe.rs`), and reports read it. Only slow, sampled and failed requests
//! take its locks.

mod errors;
mod slots;
mod trends;

pub(crate) use errors::{FailedRequest, FailedStatement};
pub(crate) use slots::SlotGuard;

use crate::World;
use crate::context::NodeContext;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use errors::ErrorShards;
use quorate_cluster::{Setting, TableSchema};
use quorate_diagnostics::requests::{
    HotKey, HotPartitions, PartitionSample, RequestSampler, RunningQuery, SlowQuery, SlowQueryLog,
    StatementSample, StatementStats, Statements,
};
use quorate_query::Plan;
use quorate_types::sync::lock;
use quorate_types::{Monotonic, TableId};
use quorate_verify::RateLimit;
use slots::Slots;
use std::sync::{Arc, Mutex};
use trends::Trends;

/// The rate at which slow queries are kept. On an overloaded node, every request is slow.
const KEPT_PER_SECOND: u64 = 100;
/// The rate at which slow queries are also logged.
const LOGGED_PER_SECOND: u64 = 10;
/// The number of running queries in a report.
const RUNNING_MAX: usize = 200;
/// A longer statement is shown only by its kind, because redaction parses it again.
const REDACTED_TEXT_BYTES_MAX: usize = 64 << 10;

/// Collects diagnostics of the requests that this node coordinates.
pub(crate) struct RequestMonitor<W: World> {
    context: Arc<NodeContext<W>>,
    prepared: Arc<PreparedStatements>,
    slots: Slots,
    sampler: RequestSampler,
    statements: Mutex<Statements>,
    errors: ErrorShards,
    hot_partitions: Mutex<HotPartitions>,
    slow_queries: Mutex<SlowQueryLog>,
    trends: Trends,
    kept: RateLimit<KEPT_PER_SECOND>,
    logged: RateLimit<LOGGED_PER_SECOND>,
}

impl<W: World> RequestMonitor<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        prepared: Arc<PreparedStatements>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            prepared,
            slots: Slots::new(),
            sampler: RequestSampler::default(),
            statements: Mutex::default(),
            errors: ErrorShards::default(),
            hot_partitions: Mutex::default(),
            slow_queries: Mutex::default(),
            trends: Trends::default(),
            kept: RateLimit::default(),
            logged: RateLimit::default(),
        })
    }

    /// Claims a slot in the table of running queries.
    #[inline]
    pub(crate) fn claim_slot(&self) -> Option<SlotGuard<'_>> {
        self.slots.claim()
    }

    /// Returns the number of requests that this one represents, or zero if it is not sampled.
    #[inline]
    pub(crate) fn sample_weight(
        &self,
        statement: &CachedStatement,
        table: Option<TableId>,
        started: Monotonic,
    ) -> u32 {
        // The id of an unprepared statement depends on its literals, which would make every execution look rare.
        let hash = if statement.is_kept {
            u128::from_le_bytes(statement.prepared.id)
        } else {
            table.map_or(0, |table| table.0.as_u128())
        };
        let one_in = self.context.live.get(Setting::StatementSampleRate) as u32;
        self.sampler.weight(hash as u64, started, one_in)
    }

    pub(crate) fn record_statement(&self, now: Monotonic, sample: StatementSample<'_>) {
        lock(&self.statements).record(now, sample);
    }

    pub(crate) fn record_partition(&self, now: Monotonic, sample: &PartitionSample<'_>) {
        lock(&self.hot_partitions).record(now, sample);
    }

    /// Keeps and logs a slow query, as far as the rate limits allow. Returns whether it was kept.
    pub(crate) fn record_slow_query(
        &self,
        now: Monotonic,
        describe: impl FnOnce() -> SlowQuery,
    ) -> bool {
        if !self.kept.admit(now) {
            return false;
        }
        let query = describe();
        if self.logged.admit(now) {
            tracing::info!(
                duration_ms = query.duration_micros / 1_000,
                statement = query.statement.as_str(),
                keyspace = query.keyspace.as_str(),
                outcome = query.outcome.as_str(),
                consistency = query.consistency.as_str(),
                slowest_step = query.slowest_step().map(|step| step.name.as_str()),
                slowest_replica = query
                    .slowest_step()
                    .and_then(|step| query.replica_of(step))
                    .map(|replica| replica.node.as_str()),
                rows_scanned = query.rows_scanned,
                rows_returned = query.rows_returned,
                tombstones = query.tombstones,
                role = query.role.as_deref(),
                client = query.client.as_deref(),
                trace_id = query.trace_id.as_deref(),
                "slow query"
            );
        }
        lock(&self.slow_queries).push(query);
        true
    }

    /// Returns the slow-query log, newest first.
    pub(crate) fn slow_queries(&self) -> Vec<SlowQuery> {
        let snapshot = lock(&self.slow_queries).clone();
        snapshot.entries()
    }

    /// Returns the statement statistics, most time-consuming first.
    pub(crate) fn statements(&self) -> Vec<StatementStats> {
        let snapshot = lock(&self.statements).clone();
        snapshot.into_report(self.context.now())
    }

    /// Returns the hot partitions, busiest first.
    pub(crate) fn hot_partitions(&self) -> Vec<HotKey> {
        lock(&self.hot_partitions).report(self.context.now())
    }

    /// Returns the requests in progress, oldest first.
    pub(crate) fn running_queries(&self) -> Vec<RunningQuery> {
        let (mut running, now) = (self.slots.running(), self.context.now());
        running.sort_unstable_by_key(|(started, id, _)| (*started, *id));
        let queries = running.into_iter().filter_map(|(started, id, slot)| {
            let (statement, is_batch) = slot.statement(&self.prepared)?;
            let scanned = slot.recorder.scanned();
            let (keyspace, table) = table_names(&statement);
            (slot.started() == Some(started)).then(|| RunningQuery {
                node: self.context.identity().internode.to_string(),
                id,
                running_micros: now.since(started).as_micros() as u64,
                statement: redacted_text(&statement, is_batch).to_string(),
                keyspace,
                table,
                rows_scanned: scanned.rows.into(),
                tombstones: scanned.tombstones.into(),
            })
        });
        queries.take(RUNNING_MAX).collect()
    }
}

/// Returns the text of a statement without its literals, or that of a batch request that begins with the statement.
pub(crate) fn redacted_text(statement: &CachedStatement, is_batch: bool) -> Arc<str> {
    let text: Arc<str> = if statement.text.len() > REDACTED_TEXT_BYTES_MAX {
        format!("{} ...", statement.prepared.kind).into()
    } else {
        Arc::clone(statement.prepared.redacted(&statement.text))
    };
    if is_batch {
        format!("BEGIN BATCH {text}; ... APPLY BATCH").into()
    } else {
        text
    }
}

/// Returns the first table that a statement reads or writes.
#[inline]
pub(crate) fn first_table(statement: &CachedStatement) -> Option<&Arc<TableSchema>> {
    if let Plan::Load { table, .. } = &statement.prepared.plan {
        return Some(table);
    }
    statement.prepared.plan.rows()?.first_table()
}

/// Returns the keyspace and name of [`first_table`], or empty strings.
pub(crate) fn table_names(statement: &CachedStatement) -> (String, String) {
    first_table(statement).map_or_default(|table| (table.keyspace.clone(), table.name.clone()))
}
