//! Applies the limit on the size of a row to the writes of clients.

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::write_path::Writer;
use crate::services::prepared::CachedStatement;
use quorate_cluster::Setting;
use quorate_coordinator::row_limit::Sampling;
use quorate_data::Mutation;
use quorate_query::BoundValue;
use quorate_types::{RequestError, TableId};
use std::sync::Arc;

/// A statement with its values, and their names if they have some.
pub(super) type StatementInput<'a> = (Arc<CachedStatement>, &'a [BoundValue], Option<&'a [String]>);

/// Refuses the writes of clients that would grow a row beyond `row_bytes_max`.
pub(super) struct RowSizeCheck<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
}

impl<W: World> RowSizeCheck<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>, writer: &Arc<Writer<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
        })
    }

    /// Counts statements that write to `tables` through Paxos. Returns the argument for [`Self::check_rows`] if it must be checked.
    #[inline]
    pub(super) fn sample_statements(
        &self,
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
        self.writer.row_limit.sample_request(sizes.sum(), tables)
    }

    /// Refuses mutations that would grow a row beyond the limit.
    pub(super) async fn check_rows(
        &self,
        request: &Request<'_>,
        mutations: &[Mutation],
        sampling: Sampling,
    ) -> Result<(), RequestError> {
        let deadline = request.deadline(self.context.live.duration(Setting::WriteTimeout));
        let limit = &self.writer.row_limit;
        limit
            .check(&request.metadata, mutations, sampling, deadline)
            .await
    }
}

/// The first attempt was checked, and may itself have filled the row. A refusal would deny that it was applied.
pub(super) fn is_repeated(request: &Request<'_>) -> bool {
    request.options.operation.is_some_and(|key| key.is_repeated)
}
