//! Merges relations on the same columns into one restriction, and rejects incompatible combinations.

use super::{Clause, ClusteringRestriction, End, Relations, Restriction};
use crate::error::invalid;
use crate::expr::Expr;
use quorate_cluster::{Column, ColumnKind, TableSchema};
use quorate_types::RequestError;
use std::collections::BTreeMap;

impl Relations {
    /// Adds a single-column restriction. On a clustering column, it is stored as a tuple of one value.
    pub(super) fn add_column(
        &mut self,
        table: &TableSchema,
        column: &Column,
        restriction: Restriction<Expr>,
        clause: Clause,
    ) -> Result<(), RequestError> {
        match column.kind {
            ColumnKind::PartitionKey(index) => {
                merge_into(&mut self.partition_key, index, restriction, &column.name)
            }
            ColumnKind::Clustering { .. } => {
                let restriction = match restriction {
                    Restriction::Eq(value) => Restriction::Eq(vec![value]),
                    Restriction::In(values) => {
                        Restriction::In(values.into_iter().map(|value| vec![value]).collect())
                    }
                    Restriction::Slice { start, end } => {
                        let one = |end: End<Expr>| end.map(|(value, inside)| (vec![value], inside));
                        Restriction::Slice {
                            start: one(start),
                            end: one(end),
                        }
                    }
                };
                self.add_clustering(table, &[column], false, restriction, clause)
            }
            ColumnKind::Static | ColumnKind::Regular => {
                let position = table.position(&column.name).unwrap_or_default();
                merge_into(&mut self.others, position, restriction, &column.name)
            }
        }
    }

    /// Adds a restriction on consecutive clustering columns, and merges it with an overlapping one.
    pub(super) fn add_clustering(
        &mut self,
        table: &TableSchema,
        columns: &[&Column],
        multi: bool,
        restriction: Restriction<Vec<Expr>>,
        clause: Clause,
    ) -> Result<(), RequestError> {
        let first = columns.first().map_or(0, |column| clustering_index(column));
        let added = ClusteringRestriction {
            first,
            count: columns.len(),
            multi,
            restriction,
        };
        if let Some(known) = self.take_overlapping(&added) {
            let merged = merge_clustering(table, known, added)?;
            self.clustering.insert(merged.first, merged);
            return Ok(());
        }
        if !clause.allow_filtering {
            self.check_order(table, &added)?;
        }
        self.clustering.insert(added.first, added);
        Ok(())
    }

    /// Removes and returns the first restriction that shares a column with `added`.
    fn take_overlapping(&mut self, added: &ClusteringRestriction) -> Option<ClusteringRestriction> {
        let before = self.clustering.range(..=added.first).next_back();
        let reaches = |known: &ClusteringRestriction| added.first < known.first + known.count;
        let first = before
            .filter(|(_, known)| reaches(known))
            .or_else(|| {
                self.clustering
                    .range(added.first..added.first + added.count)
                    .next()
            })
            .map(|(first, _)| *first)?;
        self.clustering.remove(&first)
    }

    /// Checks that no clustering restriction follows a slice.
    fn check_order(
        &self,
        table: &TableSchema,
        added: &ClusteringRestriction,
    ) -> Result<(), RequestError> {
        let Some((_, last)) = self.clustering.last_key_value() else {
            return Ok(());
        };
        let name = |index| clustering_name(table, index);
        if last.restriction.is_slice() && added.first > last.first {
            return Err(follows_slice(table, added.first, last.first));
        }
        if added.restriction.is_slice() && added.first < last.first {
            let next = self.clustering.range(added.first + 1..).next();
            return Err(invalid(format!(
                "PRIMARY KEY column \"{}\" cannot be restricted (preceding column \"{}\" is restricted by a non-EQ relation)",
                name(next.map_or(last.first, |(first, _)| *first)),
                name(added.first)
            )));
        }
        Ok(())
    }

    /// Adds a token restriction. `names` lists the partition key columns for error messages.
    pub(super) fn merge_token(
        &mut self,
        added: Restriction<Expr>,
        names: &str,
    ) -> Result<(), RequestError> {
        let merged = match self.token.take() {
            None => added,
            Some(Restriction::Slice { .. }) if !added.is_slice() => {
                return Err(invalid(format!(
                    "Columns \"{names}\" cannot be restricted by both an equality and an inequality relation"
                )));
            }
            Some(known) => merge(known, added, names)?,
        };
        self.token = Some(merged);
        Ok(())
    }
}

pub(super) const fn clustering_index(column: &Column) -> usize {
    match column.kind {
        ColumnKind::Clustering { index, .. } => index,
        ColumnKind::PartitionKey(_) | ColumnKind::Static | ColumnKind::Regular => 0,
    }
}

fn merge_into(
    known: &mut BTreeMap<usize, Restriction<Expr>>,
    position: usize,
    restriction: Restriction<Expr>,
    name: &str,
) -> Result<(), RequestError> {
    let restriction = match known.remove(&position) {
        None => restriction,
        Some(before) => merge(before, restriction, name)?,
    };
    known.insert(position, restriction);
    Ok(())
}

/// Merges two restrictions on the same columns. Only slices can be merged, with one bound from each.
fn merge<V>(
    known: Restriction<V>,
    added: Restriction<V>,
    names: &str,
) -> Result<Restriction<V>, RequestError> {
    let (known_start, known_end) = match known {
        Restriction::Eq(_) => {
            return Err(invalid(format!(
                "{names} cannot be restricted by more than one relation if it includes an Equal"
            )));
        }
        Restriction::In(_) if matches!(added, Restriction::Eq(_)) => {
            return Err(invalid(format!(
                "{names} cannot be restricted by more than one relation if it includes an Equal"
            )));
        }
        Restriction::In(_) => {
            return Err(invalid(format!(
                "{names} cannot be restricted by more than one relation if it includes a IN"
            )));
        }
        Restriction::Slice { start, end } => (start, end),
    };
    let Restriction::Slice { start, end } = added else {
        return Err(invalid(format!(
            "Column \"{names}\" cannot be restricted by both an equality and an inequality relation"
        )));
    };
    if known_start.is_some() && start.is_some() {
        return Err(invalid(format!(
            "More than one restriction was found for the start bound on {names}"
        )));
    }
    if known_end.is_some() && end.is_some() {
        return Err(invalid(format!(
            "More than one restriction was found for the end bound on {names}"
        )));
    }
    Ok(Restriction::Slice {
        start: known_start.or(start),
        end: known_end.or(end),
    })
}

fn merge_clustering(
    table: &TableSchema,
    known: ClusteringRestriction,
    added: ClusteringRestriction,
) -> Result<ClusteringRestriction, RequestError> {
    let from = known.first.max(added.first);
    let to = (known.first + known.count).min(added.first + added.count);
    let common: Vec<&str> = table
        .clustering()
        .get(from..to)
        .unwrap_or_default()
        .iter()
        .map(|column| column.name.as_str())
        .collect();
    let names = common.join(" ,");
    if known.first != added.first && known.restriction.is_slice() && added.restriction.is_slice() {
        return Err(invalid(format!(
            "Column \"{names}\" cannot be restricted by two inequalities not starting with the same column"
        )));
    }
    Ok(ClusteringRestriction {
        first: known.first,
        count: known.count.max(added.count),
        multi: known.multi || added.multi,
        restriction: merge(known.restriction, added.restriction, &names)?,
    })
}

fn clustering_name(table: &TableSchema, index: usize) -> &str {
    let column = table.clustering().get(index);
    column.map_or("", |column| column.name.as_str())
}

/// Returns the error for a restricted clustering column that follows a sliced one.
pub(super) fn follows_slice(table: &TableSchema, column: usize, slice: usize) -> RequestError {
    invalid(format!(
        "Clustering column \"{}\" cannot be restricted (preceding column \"{}\" is restricted by a non-EQ relation)",
        clustering_name(table, column),
        clustering_name(table, slice)
    ))
}
