//! Compiles ORDER BY into a read direction and, for several partitions, a sort order.

use super::SortColumn;
use crate::error::invalid;
use crate::expr::Slots;
use crate::restrict::Where;
use crate::typing::undefined_column;
use bytes::Bytes;
use quorate_cluster::{ColumnKind, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::Direction;
use quorate_types::RequestError;
use std::cmp::Ordering;

/// A compiled ORDER BY.
pub(super) struct Compiled {
    pub(super) reversed: bool,
    pub(super) sort: Vec<SortColumn>,
}

pub(super) fn compile(
    table: &TableSchema,
    select: &ast::Select,
    clause: &Where,
    slots: &mut Slots,
) -> Result<Compiled, RequestError> {
    let mut compiled = Compiled {
        reversed: false,
        sort: Vec::new(),
    };
    if select.order_by.iter().all(|one| one.ann_of.is_some()) {
        return Ok(compiled);
    }
    for ordering in &select.order_by {
        if table.column(&ordering.column).is_none() {
            return Err(undefined_column(&ordering.column, table));
        }
    }
    if clause.relies_on_indexes {
        return Err(invalid(
            "ORDER BY with 2ndary indexes is not supported, except for ANN queries.",
        ));
    }
    if clause.partitions.is_scan() {
        return Err(invalid(
            "ORDER BY is only supported when the partition key is restricted by an EQ or an IN.",
        ));
    }
    let mut next = 0;
    let mut directions = Vec::new();
    let orderings = distinct(&select.order_by);
    for ordering in &orderings {
        let reversed = one(table, clause, ordering, &mut next)?;
        directions.push(reversed);
    }
    let reversed = directions.first().copied().unwrap_or_default();
    if directions.iter().any(|other| *other != reversed) {
        return Err(invalid("Unsupported order by relation"));
    }
    compiled.reversed = reversed;
    if clause.partitions.has_in() {
        compiled.sort = sort_columns(table, &orderings, slots);
    }
    Ok(compiled)
}

/// Returns whether an ordering reverses the storage order. It must name the clustering column `next`, but may
/// skip columns that are restricted to one value.
fn one(
    table: &TableSchema,
    clause: &Where,
    ordering: &ast::Ordering,
    next: &mut usize,
) -> Result<bool, RequestError> {
    let found = table.column(&ordering.column).map(|column| column.kind);
    let Some(ColumnKind::Clustering { index, descending }) = found else {
        return Err(invalid(format!(
            "Order by is currently only supported on the clustered columns of the PRIMARY KEY, got {}",
            ordering.column
        )));
    };
    let skipped = *next..index;
    if index < *next
        || !skipped
            .into_iter()
            .all(|index| clause.is_clustering_eq(index))
    {
        return Err(invalid(
            "Order by currently only supports the ordering of columns following their declared order in the PRIMARY KEY",
        ));
    }
    *next = index + 1;
    Ok((ordering.direction == Direction::Descending) != descending)
}

/// Returns each column once, at its first position and with the last direction given for it.
fn distinct(written: &[ast::Ordering]) -> Vec<&ast::Ordering> {
    let mut orderings: Vec<&ast::Ordering> = Vec::new();
    for ordering in written {
        match orderings
            .iter_mut()
            .find(|known| known.column == ordering.column)
        {
            Some(known) => *known = ordering,
            None => orderings.push(ordering),
        }
    }
    orderings
}

fn sort_columns(
    table: &TableSchema,
    orderings: &[&ast::Ordering],
    slots: &mut Slots,
) -> Vec<SortColumn> {
    let mut sort = Vec::new();
    for ordering in orderings {
        let name = &ordering.column;
        if let Some((position, column)) = table.position(name).zip(table.column(name)) {
            sort.push(SortColumn {
                slot: slots.add(position),
                cql_type: column.cql_type.clone(),
                descending: ordering.direction == Direction::Descending,
            });
        }
    }
    sort
}

/// Compares the sort keys of two rows; null is less than any value.
pub(super) fn compare(
    columns: &[SortColumn],
    a: &[Option<Bytes>],
    b: &[Option<Bytes>],
) -> Ordering {
    columns
        .iter()
        .zip(a.iter().zip(b))
        .map(|(column, pair)| {
            let order = match pair {
                (Some(a), Some(b)) => column.cql_type.compare(a, b),
                (a, b) => a.is_some().cmp(&b.is_some()),
            };
            if column.descending {
                order.reverse()
            } else {
                order
            }
        })
        .fold(Ordering::Equal, Ordering::then)
}
