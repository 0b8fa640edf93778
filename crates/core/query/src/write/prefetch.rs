//! Read-before-write for list operations that address elements by index or by value.
//!
//! The rows are read at the statement's consistency level. The write then targets the cell paths that were
//! found, so a concurrent change to the list cannot make it hit a different element.

use super::ModifyPlan;
use crate::expr::Scope;
use crate::term::{Bound, Context, bind_markers};
use bytes::Bytes;
use quorate_cluster::{Level, TableSchema};
use quorate_data::read::{CellSelection, live_rows};
use quorate_data::{
    Cell, ColumnId, DataReply, Limits, ReadBudget, ReadCommand, ReadPurpose, ReadTarget, Row, Slice,
};
use quorate_types::{NowInSeconds, RequestError, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tombstones after which a replica refuses to read one row.
const TOMBSTONES_MAX: u32 = 100_000;

/// The rows read before a write, by table, partition key and framed clustering (`None` for the static row).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Found(BTreeMap<(TableId, Bytes), BTreeMap<Option<Bytes>, Row>>);

impl Found {
    /// Adds the reply to one of the reads from [`ModifyPlan::reads`].
    pub fn add(&mut self, command: &ReadCommand, reply: &DataReply) -> Result<(), RequestError> {
        for data in &reply.partitions {
            let live = live_rows(data, command.now).map_err(|error| {
                RequestError::Server(format!("cannot decode a replica's response: {error}"))
            })?;
            let partition = self.0.entry((command.table, live.key)).or_default();
            partition.extend(live.static_row.map(|row| (None, row)));
            let rows = live.rows.into_iter();
            partition.extend(rows.map(|(clustering, row)| (Some(clustering), row)));
        }
        Ok(())
    }

    /// Returns the cells of these columns in all rows.
    pub(super) fn cells_of(self, columns: &BTreeSet<ColumnId>) -> Vec<Cell> {
        let rows = self.0.into_values().flat_map(BTreeMap::into_values);
        rows.flat_map(|row| row.cells)
            .filter(|cell| columns.contains(&cell.column))
            .collect()
    }

    pub(super) fn static_row(&self, table: TableId, key: &Bytes) -> Option<&Row> {
        self.0.get(&(table, key.clone()))?.get(&None)
    }

    pub(super) fn row(&self, table: TableId, key: &Bytes, clustering: &Bytes) -> Option<&Row> {
        let partition = self.0.get(&(table, key.clone()))?;
        partition.get(&Some(clustering.clone()))
    }
}

/// Returns the read of a partition's static row and the one row that `slices` selects, if any.
pub(super) fn row_read(
    table: &TableSchema,
    key: &Bytes,
    slices: &[Slice],
    now: NowInSeconds,
) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: table.id,
        epoch: table.epoch,
        now,
        purge_before_secs: u32::MAX,
        target: ReadTarget::Partition(key.clone()),
        slices: slices.to_vec(),
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows: 1,
            rows_per_partition: 1,
            reply_bytes: ReadBudget::MAX,
            tombstones: TOMBSTONES_MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// Gives the reads of a batch the same columns, because [`Found`] keeps only the last reply for each row.
pub(super) fn select_same_columns(reads: &mut [ReadCommand]) {
    let mut columns = BTreeSet::new();
    for read in &*reads {
        if let Some(CellSelection::Columns { whole, .. }) = read.cells.as_deref() {
            columns.extend(whole.iter().copied());
        }
    }
    if columns.is_empty() {
        return;
    }
    let columns = columns.into_iter().collect();
    let cells = Arc::new(CellSelection::of_columns(columns, Vec::new()));
    for read in reads {
        read.cells = Some(Arc::clone(&cells));
    }
}

impl ModifyPlan {
    /// Returns whether the statement must read existing rows before it writes.
    #[inline]
    pub fn needs_rows(&self) -> bool {
        let mut assigned = self.statics.iter().chain(&self.regulars);
        self.template.is_none() && assigned.any(|assigned| assigned.change.needs_row())
    }

    /// Returns the columns whose stored values the statement needs.
    pub(super) fn stored_inputs(&self) -> impl Iterator<Item = ColumnId> {
        let assigned = self.statics.iter().chain(&self.regulars);
        assigned
            .filter(|assigned| assigned.change.needs_row())
            .map(|assigned| assigned.column)
    }

    /// Returns the reads that must precede binding, one per row. Most statements need none. The caller
    /// collects the replies in a [`Found`].
    pub fn reads(&self, context: &mut Context<'_>) -> Result<Vec<ReadCommand>, RequestError> {
        if !self.needs_rows() {
            return Ok(Vec::new());
        }
        let markers = bind_markers(&self.markers, context)?;
        self.reads_with(&markers, context)
    }

    /// As [`Self::reads`], with the markers converted already.
    pub(super) fn reads_with(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Result<Vec<ReadCommand>, RequestError> {
        if !self.needs_rows() {
            return Ok(Vec::new());
        }
        let now = context.now;
        let cells = (context.format_level >= Level::LARGE_ROWS).then(|| {
            let columns = self.stored_inputs().collect();
            Arc::new(CellSelection::of_columns(columns, Vec::new()))
        });
        let mut scope = Scope {
            markers,
            json: &[],
            now_millis: context.now_millis,
            budget: context.budget,
            ids: context,
            runner: None,
        };
        let keys = self.clause.partitions.keys(&self.table, &mut scope)?;
        let rows = self.written_clusterings(&mut scope)?;
        let mut slices: Vec<Vec<Slice>> = rows.iter().map(|row| vec![Slice::point(row)]).collect();
        if slices.is_empty() {
            // Only the static row.
            slices.push(Vec::new());
        }
        scope.budget.charge_each(
            keys.len() * slices.len(),
            size_of::<ReadCommand>() + size_of::<Slice>(),
        )?;
        let each = keys
            .iter()
            .flat_map(|key| slices.iter().map(move |slices| (key, slices)));
        Ok(each
            .map(|(key, slices)| {
                let mut command = row_read(&self.table, key, slices, now);
                // Tombstones must not prevent the write.
                command.limits.tombstones = u32::MAX;
                command.cells.clone_from(&cells);
                command
            })
            .collect())
    }
}
