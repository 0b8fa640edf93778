//! Applies guardrails and per-partition rate limits to client requests, before anything is written.
//!
//! Internal reads and writes do not pass through the executor, so they are never affected. Reads of system tables are
//! exempt, because drivers need them to connect. No message contains a key or a value.

mod batch;
mod schema;

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::context::live_settings::violation_message;
use crate::context::value_sizes::largest_value;
use bytes::Bytes;
use quorate_cluster::{Guardrail, Setting, TableSchema, Violation, is_system_keyspace, level_bit};
use quorate_data::Mutation;
use quorate_query::{BatchKind, Conditional, SelectExecution, SelectPlan};
use quorate_types::{ConsistencyLevel, RequestError, murmur3_h1};
use std::sync::Arc;

/// The checks of one request, which add to its warnings.
pub(super) struct Checks<'a, W: World> {
    context: &'a Arc<NodeContext<W>>,
    request: &'a Request<'a>,
    warnings: &'a mut Vec<String>,
}

#[derive(Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
}

/// Checks client requests against the guardrails in the live settings.
pub(super) struct Guardrails<W: World> {
    context: Arc<NodeContext<W>>,
}

impl<W: World> Guardrails<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
        })
    }

    #[inline]
    pub(super) fn checks<'a>(
        &'a self,
        request: &'a Request<'a>,
        warnings: &'a mut Vec<String>,
    ) -> Checks<'a, W> {
        Checks {
            context: &self.context,
            request,
            warnings,
        }
    }

    /// Checks one page of a SELECT, and sets its tombstone limit.
    #[inline]
    pub(super) fn check_select(
        &self,
        request: &Request<'_>,
        plan: &SelectPlan,
        execution: &mut SelectExecution,
    ) -> Result<(), RequestError> {
        execution.set_tombstones_max(self.context.live.get(Setting::TombstoneFail) as u32);
        if self.context.live.has_guardrails() && !is_system_keyspace(&plan.table().keyspace) {
            let mut warnings = Vec::new();
            self.checks(request, &mut warnings)
                .select(plan, execution)?;
            execution.warnings_mut().append(&mut warnings);
        }
        Ok(())
    }

    /// Adds a warning if the reads of a page have scanned too many tombstones.
    #[inline]
    pub(super) fn warn_of_tombstones(
        &self,
        table: &TableSchema,
        tombstones: u64,
        warnings: &mut Vec<String>,
    ) {
        let context = &self.context;
        if tombstones > 0
            && let Some(violation) = context.live.violation(Guardrail::Tombstones, tombstones)
        {
            context.live.count_violation(Guardrail::Tombstones, false);
            let detail = format!(
                "the query on {} scanned {tombstones} tombstones",
                table.full_name()
            );
            warnings.push(violation_message(Guardrail::Tombstones, violation, &detail));
        }
    }

    /// Checks the mutations and counter increments of a statement or batch without conditions.
    #[inline]
    pub(super) fn check_writes(
        &self,
        request: &Request<'_>,
        batch: Option<BatchKind>,
        mutations: &[Mutation],
        increments: &[Mutation],
        warnings: &mut Vec<String>,
    ) -> Result<(), RequestError> {
        if let Some(kind) = batch
            && mutations.len() > 1
        {
            self.checks(request, warnings).batch(kind, mutations)?;
        }
        if self.context.live.has_guardrails() {
            self.checks(request, warnings)
                .writes(mutations, increments)?;
        }
        Ok(())
    }

    /// Checks the level of a bulk load, and counts it as one write to each of its partitions.
    pub(super) fn check_load<'k>(
        &self,
        request: &Request<'_>,
        table: &TableSchema,
        keys: impl IntoIterator<Item = &'k Bytes>,
        warnings: &mut Vec<String>,
    ) -> Result<(), RequestError> {
        let mut checks = self.checks(request, warnings);
        checks.level(Guardrail::WriteLevels, request.level)?;
        keys.into_iter()
            .try_for_each(|key| checks.rate(table, key, Access::Write))
    }

    /// Checks the values of one row of a bulk load.
    pub(super) fn check_value_sizes(
        &self,
        request: &Request<'_>,
        mutations: &[Mutation],
        warnings: &mut Vec<String>,
    ) -> Result<(), RequestError> {
        self.checks(request, warnings).value_sizes(mutations)
    }

    /// Checks an LWT, and returns its warnings.
    #[inline]
    pub(super) fn check_conditional(
        &self,
        request: &Request<'_>,
        conditional: &Conditional<'_>,
        serial_level: ConsistencyLevel,
    ) -> Result<Vec<String>, RequestError> {
        let mut warnings = Vec::new();
        if self.context.live.has_guardrails() {
            self.checks(request, &mut warnings)
                .conditional(conditional, serial_level)?;
        }
        Ok(warnings)
    }
}

impl<W: World> Checks<'_, W> {
    /// Warns or fails if `observed` violates a guardrail. `detail` describes the request.
    #[inline]
    fn check(
        &mut self,
        guardrail: Guardrail,
        observed: u64,
        detail: impl FnOnce() -> String,
    ) -> Result<(), RequestError> {
        match self.context.live.violation(guardrail, observed) {
            None => Ok(()),
            Some(violation) => self.report(guardrail, violation, &detail()),
        }
    }

    #[cold]
    fn report(
        &mut self,
        guardrail: Guardrail,
        violation: Violation,
        detail: &str,
    ) -> Result<(), RequestError> {
        let mut message = violation_message(guardrail, violation, detail);
        let login = self.request.options.login.as_ref();
        let is_rejected = violation.fails
            && !login.is_some_and(|login| self.request.metadata.roles.is_superuser(&login.role));
        self.context.live.count_violation(guardrail, is_rejected);
        if is_rejected {
            return Err(RequestError::Invalid(message));
        }
        if violation.fails {
            message.push_str(" (not enforced for superusers)");
        }
        self.warnings.push(message);
        Ok(())
    }

    pub(super) fn level(
        &mut self,
        guardrail: Guardrail,
        level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        self.check(guardrail, level_bit(level), || {
            format!("the request uses consistency level {level}")
        })
    }

    #[inline(never)]
    fn select(
        &mut self,
        plan: &SelectPlan,
        execution: &SelectExecution,
    ) -> Result<(), RequestError> {
        let (table, options) = (plan.table(), self.request.options);
        self.level(Guardrail::ReadLevels, self.request.level)?;
        self.filtering(plan)?;
        // The maximum page size disables paging.
        if let Some(rows) = options.page_size.filter(|rows| *rows != u32::MAX) {
            self.check(Guardrail::PageSize, rows.into(), || {
                format!(
                    "the query on {} requests pages of {rows} rows",
                    table.full_name()
                )
            })?;
        }
        self.key_counts(
            table,
            execution.partition_keys().count(),
            execution.slice_count(),
        )?;
        // Later pages are not counted: each would be charged for all partitions of the query.
        if options.paging_state.as_deref().is_none_or(<[u8]>::is_empty) {
            for key in execution.partition_keys() {
                self.rate(table, key, Access::Read)?;
            }
        }
        Ok(())
    }

    pub(super) fn filtering(&mut self, plan: &SelectPlan) -> Result<(), RequestError> {
        if !plan.filters_rows() {
            return Ok(());
        }
        self.check(Guardrail::AllowFiltering, 0, || {
            format!(
                "the query on {} needs ALLOW FILTERING",
                plan.table().full_name()
            )
        })
    }

    /// Checks the numbers of partitions and of clustering slices that a query names.
    pub(super) fn key_counts(
        &mut self,
        table: &TableSchema,
        partitions: usize,
        slices: usize,
    ) -> Result<(), RequestError> {
        let keys = partitions as u64;
        self.check(Guardrail::PartitionKeys, keys, || {
            format!(
                "the query on {} names {keys} partition keys",
                table.full_name()
            )
        })?;
        let product = keys.max(slices as u64);
        self.check(Guardrail::CartesianProduct, product, || {
            format!(
                "the IN restrictions on {} combine to {product} keys",
                table.full_name()
            )
        })
    }

    #[inline(never)]
    fn writes(
        &mut self,
        mutations: &[Mutation],
        increments: &[Mutation],
    ) -> Result<(), RequestError> {
        self.level(Guardrail::WriteLevels, self.request.level)?;
        self.value_sizes(mutations)?;
        for mutation in mutations.iter().chain(increments) {
            if let Some(table) = self.request.metadata.table_by_id(mutation.table) {
                self.rate(table, &mutation.key, Access::Write)?;
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn conditional(
        &mut self,
        conditional: &Conditional<'_>,
        serial_level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        self.level(Guardrail::WriteLevels, self.request.level)?;
        self.level(Guardrail::WriteLevels, serial_level)?;
        if self.context.live.is_configured(Guardrail::ColumnValueSize) {
            let mutations = self
                .request
                .with_context(self.context, &[], None, |context| {
                    conditional.preview(context)
                });
            self.value_sizes(&mutations)?;
        }
        self.rate(conditional.table(), conditional.key(), Access::Write)
    }

    /// Checks the largest written value.
    pub(super) fn value_sizes(&mut self, mutations: &[Mutation]) -> Result<(), RequestError> {
        match largest_value(&self.context.live, &self.request.metadata, mutations) {
            Some((bytes, detail)) => self.check(Guardrail::ColumnValueSize, bytes, || detail),
            None => Ok(()),
        }
    }

    /// Counts a request against the rate limit of its partition.
    pub(super) fn rate(
        &self,
        table: &TableSchema,
        key: &[u8],
        access: Access,
    ) -> Result<(), RequestError> {
        let limits = &table.options.per_partition_rate_limit;
        let (limit, noun) = match access {
            Access::Read => (limits.reads, "reads"),
            Access::Write => (limits.writes, "writes"),
        };
        let Some(limit) = limit else {
            return Ok(());
        };
        let hash = (murmur3_h1(key) ^ murmur3_h1(table.id.0.as_bytes())) as u64 ^ access as u64;
        let live = &self.context.live;
        if live
            .rate_limiter()
            .admit(hash, limit, self.context.now().0 / 1_000_000)
        {
            return Ok(());
        }
        live.count_violation(Guardrail::RateLimit, true);
        Err(RequestError::Overloaded(format!(
            "a partition of {} has reached its per_partition_rate_limit of {limit} {noun} per second; retry later",
            table.full_name()
        )))
    }
}

#[cfg(test)]
mod tests;
