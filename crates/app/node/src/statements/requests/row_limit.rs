//! Applies the limit on the size of a row to the writes of clients.

use super::{Executor, Request};
use crate::World;
use crate::services::prepared::CachedStatement;
use quorate_cluster::Setting;
use quorate_coordinator::row_limit::Sampling;
use quorate_data::Mutation;
use quorate_query::{BoundValue, Transaction};
use quorate_types::{RequestError, TableId};
use std::sync::Arc;

/// A statement with its values, and their names if they have some.
pub(super) type StatementInput<'a> = (Arc<CachedStatement>, &'a [BoundValue], Option<&'a [String]>);

/// Counts an LWT or a transaction that writes to `tables`. Returns the argument for [`check_rows`] if it must be checked.
#[inline]
pub(super) fn sample_statements<W: World>(
    executor: &Executor<W>,
    request: &Request<'_>,
    statements: &[StatementInput<'_>],
    tables: impl Iterator<Item = TableId>,
) -> Option<Sampling> {
    if is_repeated(request) {
        return None;
    }
    let sizes = statements.iter().map(|(cached, values, _)| {
        cached.text.len() + values.iter().map(BoundValue::bytes).sum::<usize>()
    });
    executor
        .writer
        .row_limit
        .sample_request(sizes.sum(), tables)
}

/// The first attempt was checked, and may itself have filled the row. A refusal would deny that it was applied.
fn is_repeated(request: &Request<'_>) -> bool {
    request.options.operation.is_some_and(|key| key.is_repeated)
}

/// Refuses a transaction that copies stored values into a full row. Their size is not known yet, so it is always measured.
pub(super) async fn check_copies<W: World>(
    executor: &Executor<W>,
    request: &Request<'_>,
    transaction: &Transaction<'_>,
) -> Result<(), RequestError> {
    if is_repeated(request) {
        return Ok(());
    }
    let copies = executor.with_context(request, &[], None, |context| {
        transaction.preview_copies(context)
    });
    check_rows(executor, request, &copies, Sampling::Unsized).await
}

/// Refuses mutations that would grow a row beyond the limit.
pub(super) async fn check_rows<W: World>(
    executor: &Executor<W>,
    request: &Request<'_>,
    mutations: &[Mutation],
    sampling: Sampling,
) -> Result<(), RequestError> {
    let deadline = request.deadline(executor.context.live.duration(Setting::WriteTimeout));
    let limit = &executor.writer.row_limit;
    limit
        .check(&request.metadata, mutations, sampling, deadline)
        .await
}
