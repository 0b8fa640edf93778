//! Enforces column constraints. It examines finished mutations, so it sees every value however that was computed.
//!
//! Replicas do not check again: hints, repairs and restores carry writes that may be older than a constraint.

use crate::budget::Budget;
use crate::error::{invalid, refused};
use crate::pattern;
use quorate_cluster::{Column, ColumnKind, Comparison, Constraint, Subject, TableSchema};
use quorate_data::{CellState, EntryKind, Mutation, Row};
use quorate_types::RequestError;
use quorate_value::ordered::decode_component;
use quorate_value::text::is_json;
use quorate_value::{Scalar, partition_key_components};
use std::fmt::Display;

/// The meaning of a cell tombstone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nulls {
    /// An INSERT or UPDATE assigns null. As in Cassandra, that violates every constraint.
    Assigned,
    /// The value is deleted, which violates only NOT NULL.
    Deleted,
}

/// Checks a mutation. Keys are not checked in a deletion, so that rows from before a constraint can be removed.
pub(super) fn check(
    table: &TableSchema,
    mutation: &Mutation,
    nulls: Nulls,
    budget: &Budget<'_>,
) -> Result<(), RequestError> {
    let (mut statics, mut writes_partition) = (Row::default(), false);
    for entry in &mutation.entries {
        let Some(kind @ (EntryKind::Row | EntryKind::Static)) = EntryKind::of_suffix(&entry.suffix)
        else {
            continue;
        };
        budget.work(entry.fragment.len())?;
        let row = Row::decode(&entry.fragment).map_err(undecodable)?;
        let is_write = nulls == Nulls::Assigned
            || row.liveness.is_some()
            || row
                .cells
                .iter()
                .any(|cell| !matches!(cell.state, CellState::Tombstone { .. }));
        writes_partition |= is_write;
        if kind == EntryKind::Static {
            statics = row;
            continue;
        }
        for column in table
            .constrained_columns()
            .filter(|column| column.kind == ColumnKind::Regular)
        {
            check_cell(column, &row, is_write, nulls, budget)?;
        }
        if is_write {
            check_clustering(table, entry.suffix.get(1..).unwrap_or_default(), budget)?;
        }
    }
    for column in table
        .constrained_columns()
        .filter(|column| column.is_static())
    {
        check_cell(column, &statics, writes_partition, nulls, budget)?;
    }
    if writes_partition {
        let values = partition_key_components(&mutation.key, table.partition_key().len())
            .map_err(undecodable)?;
        for (column, value) in table.partition_key().iter().zip(&values) {
            check_value(column, value, budget)?;
        }
    }
    Ok(())
}

fn check_clustering(
    table: &TableSchema,
    mut framed: &[u8],
    budget: &Budget<'_>,
) -> Result<(), RequestError> {
    for column in table.clustering() {
        // A row of a compact table may omit trailing columns, which leaves only the end marker.
        if framed.len() > 1 {
            let value = decode_component(&column.cql_type, column.is_descending(), &mut framed)
                .map_err(undecodable)?;
            check_value(column, &value, budget)?;
        }
    }
    Ok(())
}

fn check_cell(
    column: &Column,
    row: &Row,
    is_write: bool,
    nulls: Nulls,
    budget: &Budget<'_>,
) -> Result<(), RequestError> {
    let (name, is_required) = (
        &column.name,
        column.constraints.contains(&Constraint::NotNull),
    );
    let first = row
        .cells
        .get(row.cells.partition_point(|cell| cell.column < column.id));
    match first
        .filter(|cell| cell.column == column.id)
        .map(|cell| &cell.state)
    {
        Some(CellState::Live(value) | CellState::Expiring(value, _)) => {
            check_value(column, value, budget)
        }
        Some(_) if nulls == Nulls::Assigned && is_required => {
            Err(violation(column, " as it is null."))
        }
        Some(_) if nulls == Nulls::Assigned => Err(violation(
            column,
            " as it is null. To skip the column, leave it unset; in COPY, use SKIPNULLS = true. In a transaction, a value computed from a null column or a missing row is null.",
        )),
        Some(_) if is_required => Err(invalid(format!("Column '{name}' can not be set to null."))),
        None if is_required && is_write => Err(invalid(format!(
            "Column '{name}' has to be specified as part of this query."
        ))),
        _ => Ok(()),
    }
}

/// The errors never quote the value, which may be secret.
fn check_value(column: &Column, value: &[u8], budget: &Budget<'_>) -> Result<(), RequestError> {
    let (name, scalar) = (&column.name, column.cql_type.scalar());
    for constraint in &column.constraints {
        budget.work(value.len())?;
        if value.is_empty() && !matches!(scalar, Some(Scalar::Text | Scalar::Ascii | Scalar::Blob))
        {
            return Err(violation(column, " as it is empty."));
        }
        let Constraint::Compare {
            subject,
            comparison,
            bound,
            ..
        } = constraint
        else {
            if *constraint == Constraint::Json && !is_json(value) {
                return Err(invalid(format!(
                    "Value for column '{name}' violated JSON constraint as it is not a valid JSON."
                )));
            }
            continue;
        };
        let holds_for = |measured: &[u8]| {
            budget.work(bound.len() * bound.len())?;
            let (cql_type, bound) = subject.parse(column, bound).map_err(refused)?;
            Ok::<_, RequestError>(comparison.holds(cql_type.compare(measured, &bound)))
        };
        match subject {
            Subject::Value if holds_for(value)? => {}
            Subject::Value => {
                return Err(violation(
                    column,
                    &format!(". It should be {}", constraint.cql(name)),
                ));
            }
            Subject::Length | Subject::OctetLength => {
                let length = if *subject == Subject::Length && scalar == Some(Scalar::Text) {
                    String::from_utf8_lossy(value).encode_utf16().count()
                } else {
                    value.len()
                };
                if !holds_for(&i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes())? {
                    return Err(violation(
                        column,
                        &format!(
                            ". It has a length of {length} and it should be {comparison} {bound}"
                        ),
                    ));
                }
            }
            Subject::Regexp => {
                let is_match = pattern::matches(bound, value, budget)?;
                if is_match != (*comparison == Comparison::Equal) {
                    let verb = if is_match { "does" } else { "does not" };
                    return Err(invalid(format!(
                        "Value {verb} match regular expression '{bound}' of column '{name}'"
                    )));
                }
            }
        }
    }
    Ok(())
}

fn violation(column: &Column, detail: &str) -> RequestError {
    invalid(format!(
        "Column value does not satisfy value constraint for column '{}'{detail}",
        column.name
    ))
}

fn undecodable(error: impl Display) -> RequestError {
    RequestError::Server(format!(
        "internal error: a new mutation does not decode: {error}"
    ))
}
