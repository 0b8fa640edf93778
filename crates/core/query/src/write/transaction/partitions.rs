//! Collects the partitions of a transaction with their reads, and refuses two writes of the same column.

use crate::budget::Budget;
use crate::error::invalid;
use crate::expr::{Expr, Scope};
use crate::read::{PartitionRead, SelectPlan, no_columns};
use crate::restrict::StatementKind;
use crate::sizes::{ENTRY_BYTES, VALUE_BYTES};
use crate::term::Bound;
use crate::write::change::Change;
use crate::write::prefetch::row_read;
use crate::write::{Assigned, ModifyPlan};
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::read::ColumnFilter;
use quorate_data::{ColumnId, ReadCommand, Slice};
use quorate_types::{NowInSeconds, RequestError, TableId, Token};
use quorate_value::CqlType;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of partitions that a transaction reads or writes.
const PARTITIONS_MAX: usize = 100;

/// A partition that a transaction reads or writes.
#[derive(Debug, Clone)]
pub struct TransactionPartition {
    /// Its table.
    pub table: Arc<TableSchema>,
    /// Its key.
    pub key: Bytes,
    /// The reads that the evaluation and the result need. They purge no tombstones.
    pub reads: Vec<ReadCommand>,
    /// The columns that are needed from each of `reads`.
    pub columns: Vec<ColumnFilter>,
    /// The reads of the other rows that are written, so that the write can be made newer than their existing data.
    pub probes: Vec<ReadCommand>,
    /// The ranges that are deleted, for the same purpose. They are not read.
    pub deletions: Vec<ReadCommand>,
    /// Whether a statement writes to it if the conditions hold.
    pub is_written: bool,
}

/// The partitions that the statements so far have named, in locking order.
#[derive(Debug)]
pub(super) struct Collector {
    now: NowInSeconds,
    /// Whether two statements may write the same column, as those of a batch may.
    allows_conflicts: bool,
    partitions: BTreeMap<(Token, TableId, Bytes), Collected>,
    pub(super) adjusted: Vec<AdjustedCell>,
}

/// A cell to which a statement adds, or from which it subtracts.
#[derive(Debug)]
pub(super) struct AdjustedCell {
    pub(super) table: Arc<TableSchema>,
    pub(super) key: Bytes,
    /// The framed clustering, or `None` for the static row.
    pub(super) row: Option<Bytes>,
    pub(super) column: ColumnId,
}

#[derive(Debug)]
struct Collected {
    partition: TransactionPartition,
    /// The framed clusterings of the written rows, each with whether its write depends on the stored row.
    rows: BTreeMap<Bytes, bool>,
    /// Whether any write depends on stored values.
    needs_rows: bool,
    /// The columns of those values.
    inputs: BTreeSet<ColumnId>,
    /// The written columns of each row, or of the static row.
    columns: BTreeSet<(Option<Bytes>, ColumnId)>,
}

impl Collector {
    pub(super) const fn new(now: NowInSeconds, allows_conflicts: bool) -> Self {
        Self {
            now,
            allows_conflicts,
            partitions: BTreeMap::new(),
            adjusted: Vec::new(),
        }
    }

    /// Adds the reads of a query. Returns, for each key, the index of the read among those of its partition.
    pub(super) fn add_query(
        &mut self,
        select: &SelectPlan,
        read: &PartitionRead,
        budget: &Budget<'_>,
    ) -> Result<Vec<(Bytes, usize)>, RequestError> {
        let table = select.table();
        let filter = select.column_filter();
        let slices = &read.slices;
        // Without a limit that cannot be reached, equal reads are shared.
        let is_within_limit = slices.len() <= read.rows as usize
            && (table.clustering().is_empty() || slices.iter().all(Slice::is_point));
        let rows = if is_within_limit { u32::MAX } else { read.rows };
        let bytes = command_bytes(slices);
        let mut indexes = Vec::with_capacity(read.keys.len());
        for key in &read.keys {
            budget.charge(bytes + filter.bytes())?;
            let command = command(table, key, slices, rows, self.now);
            let TransactionPartition { reads, columns, .. } =
                &mut self.partition(table, key)?.partition;
            budget.work(reads.len().saturating_mul(bytes))?;
            let known = reads.iter().position(|known| *known == command);
            indexes.push((key.clone(), known.unwrap_or(reads.len())));
            if let Some(shared) = known.and_then(|known| columns.get_mut(known)) {
                shared.select(select.read_columns());
            } else {
                reads.push(command);
                columns.push(filter.clone());
            }
        }
        Ok(indexes)
    }

    /// Adds the partitions and the rows that a statement writes.
    pub(super) fn add_write(
        &mut self,
        plan: &ModifyPlan,
        scope: &mut Scope<'_>,
    ) -> Result<(), RequestError> {
        let keys = plan.clause.partitions.keys(&plan.table, scope)?;
        let is_range = plan.kind == StatementKind::Delete
            && plan.clause.clustering_points() != plan.table.clustering().len();
        let rows = if is_range {
            Vec::new()
        } else {
            plan.written_clusterings(scope)?
        };
        let (statics, regulars) = if self.allows_conflicts {
            (Vec::new(), Vec::new())
        } else {
            (
                columns(&plan.statics, scope)?,
                columns(&plan.regulars, scope)?,
            )
        };
        let needs_rows = plan.needs_rows();
        let (ranges, now) = (plan.deleted_ranges(scope)?, self.now);
        for key in &keys {
            let collected = self.partition(&plan.table, key)?;
            if !ranges.is_empty() {
                scope.budget.charge(2 * command_bytes(&ranges))?;
                collected.partition.deletions.push(command(
                    &plan.table,
                    key,
                    &ranges,
                    u32::MAX,
                    now,
                ));
            }
            collected.partition.is_written = true;
            collected.needs_rows |= needs_rows;
            collected.inputs.extend(plan.stored_inputs());
            scope.budget.charge_each(statics.len(), VALUE_BYTES)?;
            collected.claim(None, &statics)?;
            for row in &rows {
                let bytes = 2 * (ENTRY_BYTES + row.len()) + VALUE_BYTES * regulars.len();
                scope.budget.charge(bytes)?;
                *collected.rows.entry(row.clone()).or_default() |= needs_rows;
                collected.claim(Some(row), &regulars)?;
            }
            if needs_rows {
                self.add_adjusted(plan, key, None, scope)?;
                for row in &rows {
                    self.add_adjusted(plan, key, Some(row), scope)?;
                }
            }
        }
        Ok(())
    }

    fn add_adjusted(
        &mut self,
        plan: &ModifyPlan,
        key: &Bytes,
        row: Option<&Bytes>,
        scope: &mut Scope<'_>,
    ) -> Result<(), RequestError> {
        let assignments = if row.is_some() {
            &plan.regulars
        } else {
            &plan.statics
        };
        for Assigned { column, change } in assignments {
            if matches!(change, Change::Adjusted { .. }) && !writes_nothing(change, scope)? {
                scope.budget.charge(2 * size_of::<AdjustedCell>())?;
                self.adjusted.push(AdjustedCell {
                    table: Arc::clone(&plan.table),
                    key: key.clone(),
                    row: row.cloned(),
                    column: *column,
                });
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Vec<TransactionPartition> {
        let partitions = self.partitions.into_values();
        partitions.map(|one| one.finish(self.now)).collect()
    }

    fn partition(
        &mut self,
        table: &Arc<TableSchema>,
        key: &Bytes,
    ) -> Result<&mut Collected, RequestError> {
        let id = (Token::of_key(key), table.id, key.clone());
        if self.partitions.len() == PARTITIONS_MAX && !self.partitions.contains_key(&id) {
            return Err(invalid(format!(
                "A transaction, or a write to transactional tables, may use at most {PARTITIONS_MAX} partitions"
            )));
        }
        Ok(self.partitions.entry(id).or_insert_with(|| Collected {
            partition: TransactionPartition {
                table: Arc::clone(table),
                key: key.clone(),
                reads: Vec::new(),
                columns: Vec::new(),
                probes: Vec::new(),
                deletions: Vec::new(),
                is_written: false,
            },
            rows: BTreeMap::new(),
            needs_rows: false,
            inputs: BTreeSet::new(),
            columns: BTreeSet::new(),
        }))
    }
}

impl Collected {
    /// Records the columns that a statement writes in a row. All cells get one timestamp, so a later statement could
    /// not override an earlier one. It can only extend a list.
    fn claim(
        &mut self,
        row: Option<&Bytes>,
        columns: &[(ColumnId, bool)],
    ) -> Result<(), RequestError> {
        for (column, only_extends) in columns {
            if !self.columns.insert((row.cloned(), *column)) && !only_extends {
                let table = &self.partition.table;
                let name = table
                    .column_by_id(*column)
                    .map_or("?", |column| &column.name);
                return Err(invalid(format!(
                    "Transaction contains multiple updates to the same key and fields: two statements write column {name} of one row of {}",
                    table.full_name()
                )));
            }
        }
        Ok(())
    }

    /// Adds the reads of the written rows that no query has read. Every read includes the static row.
    fn finish(self, now: NowInSeconds) -> TransactionPartition {
        let mut partition = self.partition;
        let unlimited = partition.reads.iter();
        let unlimited = unlimited.filter(|read| read.limits.rows == u32::MAX);
        let slices = unlimited.flat_map(|read| &read.slices);
        let known: BTreeSet<_> = slices.map(|one| (&one.start, &one.end)).collect();
        let (mut needed, mut others) = (Vec::new(), Vec::new());
        for (row, is_needed) in &self.rows {
            let point = Slice::point(row);
            if !known.contains(&(&point.start, &point.end)) {
                let slices = if *is_needed { &mut needed } else { &mut others };
                slices.push(point);
            }
        }
        let read =
            |slices: &[Slice]| command(&partition.table, &partition.key, slices, u32::MAX, now);
        if !needed.is_empty() || self.needs_rows && partition.reads.is_empty() {
            partition.reads.push(read(&needed));
            partition.columns.push(no_columns(&partition.table));
        }
        // The writes take a row from whichever reply has it.
        for filter in &mut partition.columns {
            filter.select(self.inputs.iter().copied());
        }
        if !others.is_empty() || partition.reads.is_empty() {
            partition.probes.push(read(&others));
        }
        partition
    }
}

/// Returns the columns that sorted assignments write, each with whether they only add elements to a list.
fn columns(
    assignments: &[Assigned],
    scope: &mut Scope<'_>,
) -> Result<Vec<(ColumnId, bool)>, RequestError> {
    let mut columns: Vec<(ColumnId, bool)> = Vec::with_capacity(assignments.len());
    for Assigned { column, change } in assignments {
        if writes_nothing(change, scope)? {
            continue;
        }
        let extends = matches!(
            change,
            Change::Added(CqlType::List(_), _) | Change::Prepended(..)
        );
        match columns.last_mut() {
            Some((last, only_extends)) if last == column => *only_extends &= extends,
            _ => columns.push((*column, extends)),
        }
    }
    Ok(columns)
}

/// Returns whether a change has an unset value, or adds or removes no element.
fn writes_nothing(change: &Change, scope: &mut Scope<'_>) -> Result<bool, RequestError> {
    let Some(given @ (Expr::Constant(_) | Expr::Marker(_) | Expr::Json(_))) = change.value() else {
        return Ok(false);
    };
    let is_relative = matches!(
        change,
        Change::Added(..) | Change::Prepended(..) | Change::Removed(..) | Change::Discarded(..)
    );
    Ok(match given.term(scope)? {
        Bound::Unset => true,
        Bound::Null => is_relative,
        // A collection begins with the number of its elements.
        Bound::Value(collection) => is_relative && collection.starts_with(&0_i32.to_be_bytes()),
    })
}

/// Returns the memory of a command with these slices.
fn command_bytes(slices: &[Slice]) -> usize {
    let bounds = slices.iter().map(|one| one.start.0.len() + one.end.0.len());
    size_of::<ReadCommand>() + ENTRY_BYTES * slices.len() + bounds.sum::<usize>()
}

fn command(
    table: &TableSchema,
    key: &Bytes,
    slices: &[Slice],
    rows: u32,
    now: NowInSeconds,
) -> ReadCommand {
    let mut command = row_read(table, key, slices, now);
    command.purge_before_secs = 0;
    command.limits.rows = rows;
    // A reply that reaches this limit counts as complete, but the leader must know whether further rows may follow.
    command.limits.rows_per_partition = u32::MAX;
    command
}
