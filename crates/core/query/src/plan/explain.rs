//! The plan of EXPLAIN, which describes another plan without executing it.

use super::RowPlan;
use crate::explanation::Description;
use crate::term::{Bound, Context, bind_markers};
use crate::write::{Conditional, Transaction};
use quorate_cluster::Metadata;
use quorate_data::read::ReplicaFilter;
use quorate_types::RequestError;

/// A planned EXPLAIN.
#[derive(Debug, Clone)]
pub struct ExplainPlan {
    pub(super) rows: RowPlan,
    /// Whether a term calls a user-defined function, which EXPLAIN does not run.
    pub(super) has_computed_values: bool,
}

impl ExplainPlan {
    /// Returns the plan that is described.
    pub const fn rows(&self) -> &RowPlan {
        &self.rows
    }

    /// Returns the filters of a SELECT if several indexes could serve it. The caller moves the most selective
    /// one to the front and passes them to [`Self::describe`].
    pub fn index_choice(
        &self,
        context: &mut Context<'_>,
    ) -> Result<Option<ReplicaFilter>, RequestError> {
        match (&self.rows, self.markers(context)?) {
            (RowPlan::Select(select), Some(markers)) => select.index_choice(&markers, context),
            _ => Ok(None),
        }
    }

    /// Describes the plan. If the statement has bind markers and `context` has no values, the description
    /// omits everything that depends on values, so that a redacted statement can be explained as it is.
    pub fn describe(
        &self,
        metadata: &Metadata,
        context: &mut Context<'_>,
        choice: Option<&ReplicaFilter>,
    ) -> Result<Description, RequestError> {
        let markers = self.markers(context)?;
        let markers = markers.as_deref();
        let statement = (&self.rows, context.values, context.names);
        let mut transaction = None;
        if markers.is_some() && self.rows.is_conditional() {
            // Refuse statements that cannot form one lightweight transaction.
            Conditional::bind(
                &[statement],
                matches!(self.rows, RowPlan::Batch(_)),
                context,
            )?;
        } else if markers.is_some() && self.rows.runs_as_transaction() {
            let seed = (context.time_uuids)();
            transaction = Some(Transaction::bind(&[statement], seed, metadata, context)?);
        }
        match &self.rows {
            RowPlan::Select(select) => select.describe(metadata, markers, context, choice),
            RowPlan::Modify(modify) => modify.describe(metadata, markers, context),
            RowPlan::Batch(batch) => batch.describe(metadata, markers, context),
            RowPlan::Transaction(plan) => {
                Ok(plan.describe(transaction.as_ref().map(Transaction::partitions)))
            }
        }
    }

    /// Returns the values of the markers, or `None` if they are unknown.
    fn markers(&self, context: &Context<'_>) -> Result<Option<Vec<Bound>>, RequestError> {
        let markers = match &self.rows {
            RowPlan::Select(select) => select.markers(),
            RowPlan::Modify(modify) => &modify.markers,
            RowPlan::Batch(batch) => &batch.markers,
            RowPlan::Transaction(transaction) => &transaction.markers,
        };
        if self.has_computed_values || context.values.is_empty() && !markers.is_empty() {
            return Ok(None);
        }
        bind_markers(markers, context).map(Some)
    }
}
