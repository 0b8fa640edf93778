//! Prepares the result of a transaction: checks it before the commit, keeps its inputs for retries, and adds `[applied]`.

use super::Transaction;
use super::plan::Returning;
use crate::term::Context;
use crate::write::conditional::encode_applied;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::read::{ExpiryWindow, is_changed_by_expiry};
use quorate_data::{Cell, CellState, ColumnId, DataReply, Row};
use quorate_types::{RequestError, TableId};
use quorate_value::Meter;
use std::sync::Arc;

impl Transaction<'_> {
    /// Fails if the SELECT computes a value that overflows or is undefined. `rows` are those of [`Self::evaluate`].
    /// A query with masks is not checked, because its error could reveal a value.
    pub fn check_result(
        &self,
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<(), RequestError> {
        match self.plan.and_then(|plan| plan.returning.as_ref()) {
            Some(Returning::Rows(select)) if select.computes_from_unmasked_values() => {
                self.result(rows, metadata, context).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether values that expire in the window change the writes or the result. `rows` are those of
    /// [`Self::evaluate`].
    pub fn is_changed_by_expiry(
        &self,
        rows: &[Vec<DataReply>],
        window: ExpiryWindow,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> bool {
        let mut kept = None;
        is_changed_by_expiry(rows, window, |rows| {
            let mutations = self.evaluate(rows, metadata, context).ok()?;
            let result = self.result(rows, metadata, context).ok()?;
            // Only the first outcome stays in memory.
            let mark = *kept.get_or_insert(context.budget.used());
            context.budget.free_to(mark);
            Some((mutations, result))
        })
    }

    /// Returns encoded rows that give the same [`Self::result`] as `rows`, or `None` without a SELECT.
    pub fn rows_for_result(&self, rows: &[Vec<DataReply>]) -> Option<Vec<Vec<Bytes>>> {
        self.plan?.returning.as_ref()?;
        let partitions = self.partitions.iter().zip(rows);
        partitions
            .map(|(partition, replies)| {
                let trim = |reply| self.without_unused_values(partition.table.id, reply);
                replies.iter().map(trim).collect()
            })
            .collect()
    }

    /// Encodes a reply. A column that nothing reads keeps one live cell without a value, so that its row stays live.
    fn without_unused_values(&self, table: TableId, reply: &DataReply) -> Option<Bytes> {
        let is_used = |column: ColumnId| {
            let mut queries = self.queries().map(|(select, _)| select);
            queries.any(|select| select.table().id == table && select.reads_column(column))
                || self
                    .adjusted
                    .iter()
                    .any(|cell| (cell.table.id, cell.column) == (table, column))
        };
        let mut reply = reply.clone();
        for entry in reply.partitions.iter_mut().flat_map(|one| &mut one.entries) {
            let mut row = Row::decode_shared(&entry.fragment).ok()?;
            let mut emptied = None;
            row.cells
                .retain_mut(|Cell { column, state, .. }| match state {
                    _ if emptied == Some(*column) => false,
                    _ if is_used(*column) => true,
                    CellState::Expiring(_, expiring) if expiring.has_expired(self.now) => false,
                    CellState::Live(value) | CellState::Expiring(value, _) => {
                        (*value, emptied) = (Bytes::new(), Some(*column));
                        true
                    }
                    CellState::Tombstone { .. } => false,
                });
            entry.fragment = row.encode();
        }
        Some(reply.encode())
    }

    /// Adds the column `[applied]` to a result, if the transaction asks for it. Such a result has at least one row.
    pub fn with_applied(&self, result: Option<ResultSet>, is_applied: bool) -> Option<ResultSet> {
        let Some(columns) = self
            .plan
            .and_then(|plan| plan.columns_with_applied.as_ref())
        else {
            return result;
        };
        let (mut rows, warnings) = result.map_or_default(|result| (result.rows, result.warnings));
        if rows.is_empty() {
            rows.push(vec![None; columns.len().saturating_sub(1)]);
        }
        for row in &mut rows {
            row.insert(0, Some(encode_applied(is_applied)));
        }
        Some(ResultSet {
            columns: Arc::clone(columns),
            encoded_rows: EncodedRows::default(),
            rows,
            paging_state: None,
            warnings,
        })
    }
}
