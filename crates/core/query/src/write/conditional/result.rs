//! The result of a conditional request. If a condition did not hold, it has the rows and columns that Cassandra's has.

use super::{Conditional, applied, encode_applied, verdict};
use crate::spec::ColumnSpec;
use crate::term::Context;
use crate::write::condition::Predicate;
use crate::{EncodedRows, ResultSet};
use quorate_cluster::{Column, Metadata};
use quorate_data::{ColumnId, DataReply, EntryKind, Row, spelling};
use quorate_types::RequestError;
use std::collections::BTreeSet;

impl Conditional<'_> {
    /// Returns the result for the client. `refused_by` holds the rows that were read if a condition failed.
    pub fn result(
        &self,
        refused_by: Option<&DataReply>,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<ResultSet, RequestError> {
        let alone = |is_applied| verdict(self.table, is_applied);
        let (Some(rows), Some(condition)) = (refused_by, self.conditions().next()) else {
            return Ok(alone(true));
        };
        let tested = self.tested_rows();
        let only = (!tested.is_empty()).then_some(&tested);
        let rows = self.without_unread_statics(rows)?;
        let shown = Self::shown(condition, &rows, only, metadata, context)?;
        if shown.rows.is_empty() {
            return Ok(alone(false));
        }
        let positions = self.shown_columns(&shown.columns);
        let columns = positions
            .iter()
            .filter_map(|position| shown.columns.get(*position));
        let columns = std::iter::once(applied(self.table)).chain(columns.cloned());
        let read = positions.iter().map(|position| {
            let column = self.table.column(&shown.columns.get(*position)?.name)?;
            self.is_read(column).then_some(*position)
        });
        let read: Vec<Option<usize>> = read.collect();
        let rows = shown.rows.iter().map(|row| {
            let values = read.iter().map(|position| row.get((*position)?)?.clone());
            std::iter::once(Some(encode_applied(false)))
                .chain(values)
                .collect()
        });
        Ok(ResultSet {
            encoded_rows: EncodedRows::default(),
            columns: columns.collect(),
            rows: rows.collect(),
            paging_state: None,
            warnings: Vec::new(),
        })
    }

    /// Returns the positions of the columns to show when a condition fails. These are the primary key (for a
    /// batch), then each statement's tested columns, regular before static. With IF EXISTS or IF NOT EXISTS,
    /// all columns are shown.
    fn shown_columns(&self, all: &[ColumnSpec]) -> Vec<usize> {
        let mut named = Vec::new();
        for condition in self.conditions() {
            match &condition.predicate {
                Predicate::Absence | Predicate::Existence => return (0..all.len()).collect(),
                Predicate::Conditions(conditions) => {
                    for is_static in [false, true] {
                        let own = conditions.iter().filter(|one| one.is_static == is_static);
                        named.extend(own.map(|one| one.column));
                    }
                }
            }
        }
        let keys = all.iter().enumerate().filter_map(|(position, shown)| {
            let column = self.table.column(&shown.name)?;
            (self.is_batch && column.is_primary_key()).then_some(position)
        });
        let mut seen = BTreeSet::new();
        let positions = keys.chain(named);
        positions
            .filter(|position| seen.insert(*position))
            .collect()
    }

    /// Returns whether Cassandra reads a column for this request. It reads all static columns only if a conditional
    /// statement writes one, and all regular columns only if a statement restricts the clustering key.
    fn is_read(&self, column: &Column) -> bool {
        let plans = || self.parts.iter().map(|part| part.plan);
        let conditional = || plans().filter(|plan| plan.is_conditional());
        let reads_all = if column.is_static() {
            conditional().any(|plan| !plan.statics.is_empty())
        } else {
            column.is_primary_key()
                || self.table.clustering().is_empty()
                || plans().any(|plan| !plan.clause.clustering.is_empty())
        };
        let mut tested = self.conditions().flat_map(|one| one.predicate.conditions());
        let mut assigned = conditional().flat_map(|plan| plan.statics.iter().chain(&plan.regulars));
        reads_all
            || tested.any(|one| one.id == column.id)
            || assigned.any(|one| one.column == column.id && one.change.needs_row())
    }

    /// Removes the static cells that Cassandra does not read. Without any, a partition that has no rows is not shown.
    fn without_unread_statics(&self, rows: &DataReply) -> Result<DataReply, RequestError> {
        let columns = self.table.columns().iter();
        let read = columns.filter(|column| column.is_static() && self.is_read(column));
        let read: BTreeSet<ColumnId> = read.map(|column| column.id).collect();
        let mut columns = self.table.columns().iter();
        let has_unread = columns.any(|column| column.is_static() && !read.contains(&column.id));
        let mut rows = rows.clone();
        let partitions = rows.partitions.iter_mut();
        for entry in partitions.flat_map(|partition| &mut partition.entries) {
            if EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Static) {
                let mut row = Row::decode_shared(&entry.fragment)
                    .map_err(|error| RequestError::Server(error.to_string()))?;
                row.cells
                    .retain(|cell| read.contains(&cell.column) || cell.column == spelling::COLUMN);
                if has_unread {
                    // In an extract, the marker stands for the omitted cells.
                    row.liveness = None;
                }
                entry.fragment = row.encode();
            }
        }
        Ok(rows)
    }
}
