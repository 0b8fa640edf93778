//! Plans and runs the SELECTs of a transaction. All their reads are known before the first reply, and they are evaluated
//! on complete replies, without pages and without filters on the replicas.

use super::{SelectExecution, SelectPlan, planner};
use crate::ResultSet;
use crate::error::invalid;
use crate::names::Names;
use crate::sizes::ENTRY_BYTES;
use crate::spec::Markers;
use crate::term::{Bound, Context};
use bytes::Bytes;
use quorate_cluster::{Column, Metadata, TableSchema};
use quorate_cql::ast;
use quorate_data::read::ColumnFilter;
use quorate_data::{ColumnId, DataReply, ReadTarget, Slice};
use quorate_types::RequestError;
use std::sync::Arc;

/// The number of rows with values only in dropped columns that a SELECT with a limit can skip in one partition.
pub(super) const DROPPED_ROWS_MAX: u64 = 1_000;

/// The rows that a SELECT needs from each of its partitions.
#[derive(Debug)]
pub(crate) struct PartitionRead {
    pub(crate) keys: Vec<Bytes>,
    pub(crate) slices: Vec<Slice>,
    /// The number of live rows after which a read may stop.
    pub(crate) rows: u32,
    /// The value of LIMIT.
    pub(crate) limit: Option<u64>,
}

/// Returns the filter that selects no value of a table.
pub(crate) fn no_columns(table: &TableSchema) -> ColumnFilter {
    ColumnFilter::omitting(
        table.columns().iter().map(|column| column.id),
        table.dropped_columns.iter().map(|column| column.id),
    )
}

impl SelectPlan {
    /// Compiles a SELECT of a transaction. The plan can be run only by the methods of this module.
    pub(crate) fn in_transaction(
        names: &Names<'_>,
        table: &Arc<TableSchema>,
        select: &ast::Select,
        markers: &mut Markers,
    ) -> Result<Self, RequestError> {
        let refuse = |what: &str| {
            Err(invalid(format!(
                "No {what} allowed within a transaction; SELECT statement"
            )))
        };
        if !select.order_by.is_empty() {
            return refuse("ORDER BY clause");
        }
        if !select.group_by.is_empty() {
            return refuse("GROUP BY clause");
        }
        if select.max_staleness.is_some() {
            return refuse("USING MAX_STALENESS clause");
        }
        if select.selection == ast::Selection::All {
            let bytes = |column: &Column| 4 * ENTRY_BYTES + table.name.len() + column.name.len();
            names
                .budget
                .charge(table.columns().iter().map(bytes).sum())?;
        }
        let shape = planner::shape(names, table, select, markers)?;
        if !shape.selected.aggregates.is_empty() {
            return refuse("aggregation functions");
        }
        if shape.selected.user_calls > 0 {
            return refuse("user-defined functions in the selection");
        }
        Ok(Self {
            shape: Arc::new(shape),
        })
    }

    /// Returns whether every column of the primary key is restricted by `=` or IN.
    pub(crate) fn names_rows(&self) -> bool {
        self.names_partitions()
            && self.shape.clause.clustering_points() == self.table().clustering().len()
    }

    /// Returns the columns that the query selects or filters by.
    pub(crate) fn read_columns(&self) -> impl Iterator<Item = ColumnId> {
        let columns = self.table().columns();
        let positions = self.shape.selected.slots.positions().iter();
        positions.filter_map(move |position| Some(columns.get(*position)?.id))
    }

    /// Returns whether the query selects or filters by a column.
    pub(crate) fn reads_column(&self, id: ColumnId) -> bool {
        self.read_columns().any(|column| column == id)
    }

    /// Returns the filter for the columns on which the result depends.
    pub fn column_filter(&self) -> ColumnFilter {
        let mut filter = no_columns(self.table());
        filter.select(self.read_columns());
        filter
    }

    /// Returns whether the query computes values, and reads no masked column.
    pub(crate) fn computes_from_unmasked_values(&self) -> bool {
        self.shape.projection.is_none() && self.shape.masks.is_empty()
    }

    /// Returns whether the query may name several partitions.
    pub(crate) fn has_partition_list(&self) -> bool {
        self.shape.clause.partitions.has_in()
    }

    /// Returns what must be read for [`Self::evaluate`].
    pub(crate) fn partition_read(
        &self,
        markers: &[Bound],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<PartitionRead, RequestError> {
        Ok(self.start(markers, metadata, context)?.partition_read())
    }

    /// Returns the whole result. `reply_of` supplies the reply for a key of [`Self::partition_read`].
    pub(crate) fn evaluate<'r>(
        &self,
        markers: &[Bound],
        reply_of: impl Fn(&Bytes) -> Option<&'r DataReply>,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<ResultSet, RequestError> {
        let mut execution = self.start(markers, metadata, context)?;
        loop {
            let reads = execution.next_reads();
            if reads.is_empty() {
                return execution.finish();
            }
            let mut replies = Vec::with_capacity(reads.len());
            for read in &reads {
                let reply = match (&read.target, &read.after) {
                    (ReadTarget::Partition(key), None) => reply_of(key),
                    (_, Some(_)) if !self.table().dropped_columns.is_empty() => {
                        return Err(invalid(format!(
                            "A SELECT with a limit in a transaction may skip at most {DROPPED_ROWS_MAX} rows of {} that have values only in dropped columns; delete those rows, or restrict the clustering columns",
                            self.table().full_name()
                        )));
                    }
                    _ => None,
                };
                let reply = reply.ok_or_else(|| {
                    let message = "internal error: a read of a transaction has no complete reply";
                    RequestError::Server(message.to_owned())
                })?;
                context.budget.work(reply.bytes())?;
                replies.push(reply.clone());
            }
            execution.feed(replies)?;
        }
    }

    fn start(
        &self,
        markers: &[Bound],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Box<SelectExecution>, RequestError> {
        context.budget.work(size_of_val(markers))?;
        let (shape, markers) = (Arc::clone(&self.shape), markers.to_vec());
        SelectExecution::start(shape, markers, metadata, context, None, None)
    }
}
