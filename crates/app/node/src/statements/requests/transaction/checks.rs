//! Applies the guardrails and the limit on the size of a row to a transaction.

use super::TransactionRunner;
use crate::World;
use crate::statements::requests::Request;
use crate::statements::requests::guardrails::Access;
use crate::statements::requests::row_limit::is_repeated;
use quorate_cluster::Guardrail;
use quorate_coordinator::row_limit::Sampling;
use quorate_query::{BatchKind, Transaction};
use quorate_types::RequestError;

impl<W: World> TransactionRunner<W> {
    /// Checks a transaction before it locks anything, and returns its warnings. `is_batch` says that it is a plain batch.
    pub(super) fn check_guardrails(
        &self,
        request: &Request<'_>,
        transaction: &Transaction<'_>,
        is_batch: bool,
    ) -> Result<Vec<String>, RequestError> {
        let (live, partitions, mut warnings) =
            (&self.context.live, transaction.partitions(), Vec::new());
        let mut checks = self.guardrails.checks(request, &mut warnings);
        let has_batch_limits = is_batch && partitions.len() > 1;
        if has_batch_limits || live.is_configured(Guardrail::ColumnValueSize) {
            let mutations = request.with_context(&self.context, &[], None, |context| {
                transaction.preview(context)
            });
            if has_batch_limits {
                checks.batch(BatchKind::Logged, &mutations)?;
            }
            checks.value_sizes(&mutations)?;
        }
        if live.has_guardrails() {
            let writes = partitions.iter().any(|partition| partition.is_written);
            checks.level(
                if writes {
                    Guardrail::WriteLevels
                } else {
                    Guardrail::ReadLevels
                },
                request.level,
            )?;
            for (query, keys) in transaction.queries() {
                let of_table = partitions
                    .iter()
                    .filter(|partition| partition.table.id == query.table().id);
                let slices = of_table
                    .flat_map(|partition| &partition.reads)
                    .map(|read| read.slices.len());
                checks.filtering(query)?;
                checks.key_counts(query.table(), keys, slices.max().unwrap_or(0))?;
            }
            for partition in partitions {
                let access = if partition.is_written {
                    Access::Write
                } else {
                    Access::Read
                };
                checks.rate(&partition.table, &partition.key, access)?;
            }
        }
        Ok(warnings)
    }

    /// Refuses a transaction that copies stored values into a full row. Their size is not known yet, so it is always measured.
    pub(super) async fn check_copies(
        &self,
        request: &Request<'_>,
        transaction: &Transaction<'_>,
    ) -> Result<(), RequestError> {
        if is_repeated(request) {
            return Ok(());
        }
        let copies = request.with_context(&self.context, &[], None, |context| {
            transaction.preview_copies(context)
        });
        self.row_sizes
            .check_rows(request, &copies, Sampling::Unsized)
            .await
    }
}
