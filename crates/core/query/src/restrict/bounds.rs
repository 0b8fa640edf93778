//! Converts clustering restrictions into slices of encoded clustering keys.
//!
//! A slice is in storage order, so a descending column swaps its bounds. A multi-column comparison over mixed
//! directions becomes several slices: `(a, b) > (1, 2)` becomes one for `a > 1` and one for `a = 1 AND b > 2`.

use super::keys::{listed_values, value_of};
use super::product::KeyProduct;
use super::{ClusteringRestriction, End, Restriction, Where, as_ref};
use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::expr::{Expr, Scope};
use crate::sizes::ENTRY_BYTES;
use crate::term::Bound as TermValue;
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_data::spelling::KeySpelling;
use quorate_data::{Bound, Slice};
use quorate_types::RequestError;
use quorate_value::ordered::{may_lose_bytes, try_encode_component};
use quorate_value::{CqlType, parts};

/// The maximum size of a clustering key, and of each component.
pub(crate) const CLUSTERING_BYTES_MAX: usize = 65_535;
/// The byte that terminates the framed clustering of a row.
pub(crate) const ROW_END: u8 = 0x38;

/// A clustering prefix: its framed components and the total size of their values.
#[derive(Debug, Clone)]
pub(crate) struct Prefix {
    framed: Vec<u8>,
    value_bytes: usize,
    /// The limit for `value_bytes`, above which no row can exist. Reads have no limit.
    value_bytes_max: usize,
    /// The written values that `framed` may not preserve. Reads have none.
    pub(crate) spelling: Option<KeySpelling>,
}

impl Prefix {
    const fn new(clause: &Where) -> Self {
        Self {
            framed: Vec::new(),
            spelling: None,
            value_bytes: 0,
            value_bytes_max: if clause.is_read {
                usize::MAX
            } else {
                CLUSTERING_BYTES_MAX
            },
        }
    }

    /// Returns the prefix of a written row, from validated values of the first clustering columns.
    pub(crate) fn of_values(
        columns: &[Column],
        values: &[Bytes],
        budget: &Budget<'_>,
    ) -> Result<Self, RequestError> {
        let empty = Self {
            framed: Vec::new(),
            spelling: None,
            value_bytes: 0,
            value_bytes_max: CLUSTERING_BYTES_MAX,
        };
        columns
            .iter()
            .zip(values)
            .try_fold(empty, |prefix, (column, value)| {
                prefix.with(column, value, budget)
            })
    }

    /// Returns this prefix extended by one component.
    fn with(
        &self,
        column: &Column,
        value: &[u8],
        budget: &Budget<'_>,
    ) -> Result<Self, RequestError> {
        let value_bytes = self.value_bytes + value.len();
        if value_bytes > self.value_bytes_max {
            return Err(invalid(format!(
                "The sum of all clustering columns is too long ({value_bytes} > {CLUSTERING_BYTES_MAX})"
            )));
        }
        let mut framed = self.framed.clone();
        try_encode_component(
            &column.cql_type,
            value,
            column.is_descending(),
            &mut framed,
            &|bytes| budget.work(bytes),
        )?;
        let mut spelling = self.spelling.clone();
        let is_write = self.value_bytes_max != usize::MAX;
        if is_write && may_lose_bytes(&column.cql_type, value) {
            spelling.get_or_insert_default().push(column.id, value);
        }
        Ok(Self {
            framed,
            spelling,
            value_bytes,
            value_bytes_max: self.value_bytes_max,
        })
    }

    /// Returns whether all component values are empty.
    pub(crate) const fn is_empty(&self) -> bool {
        self.value_bytes == 0
    }

    /// Returns the framed clustering of the row with exactly these components.
    pub(crate) fn into_row(mut self) -> Bytes {
        self.framed.push(ROW_END);
        Bytes::from(self.framed)
    }
}

/// Returns the sorted, distinct prefixes that the `=` and IN restrictions select.
pub(crate) fn clustering_prefixes(
    table: &TableSchema,
    clause: &Where,
    scope: &mut Scope<'_>,
) -> Result<Vec<Prefix>, RequestError> {
    let mut prefixes = vec![Prefix::new(clause)];
    let mut named = KeyProduct::ONE;
    let mut charged = 0;
    for restriction in &clause.clustering {
        let columns = columns_of(table, restriction);
        let tuples = match &restriction.restriction {
            Restriction::Eq(values) => vec![tuple(columns, values, scope)?],
            Restriction::In(tuples) => listed_tuples(columns, tuples, scope)?,
            Restriction::Slice { .. } => break,
        };
        let bytes_of = |tuple: &Vec<Bytes>| tuple.iter().map(Bytes::len).sum();
        named = named.times(tuples.iter().map(bytes_of))?;
        // A read makes two bounds of each prefix.
        let bytes = 2 * named.bytes(ENTRY_BYTES / 2);
        scope.budget.charge(bytes.saturating_sub(charged))?;
        charged = bytes;
        let mut longer = Vec::with_capacity(prefixes.len() * tuples.len());
        for prefix in &prefixes {
            for values in &tuples {
                let mut next = prefix.clone();
                for (column, value) in columns.iter().zip(values) {
                    next = next.with(column, value, scope.budget)?;
                }
                longer.push(next);
            }
        }
        prefixes = longer;
    }
    // Byte order is clustering order. Of equal clusterings (1.0 and 1.00), the first is kept.
    prefixes.sort_by(|a, b| a.framed.cmp(&b.framed));
    prefixes.dedup_by(|a, b| a.framed == b.framed);
    Ok(prefixes)
}

impl Where {
    /// Returns the disjoint slices that the clustering restrictions select, in storage order.
    pub(crate) fn slices(
        &self,
        table: &TableSchema,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<Slice>, RequestError> {
        if self.clustering.is_empty() {
            return Ok(vec![if table.clustering().is_empty() {
                Slice::only_row()
            } else {
                Slice::everything()
            }]);
        }
        let prefixes = clustering_prefixes(table, self, scope)?;
        let last = self.clustering.last().filter(|r| r.restriction.is_slice());
        let Some(last) = last else {
            let is_row = self.clustering_points() == table.clustering().len();
            return Ok(prefixes
                .into_iter()
                .map(|prefix| {
                    if is_row {
                        Slice::point(&prefix.into_row())
                    } else {
                        within(&prefix)
                    }
                })
                .collect());
        };
        let columns = columns_of(table, last);
        let Restriction::Slice { start, end } = &last.restriction else {
            return Ok(Vec::new());
        };
        if !last.multi && (has_null(as_ref(start), scope)? || has_null(as_ref(end), scope)?) {
            // A comparison with null matches no row.
            return Ok(Vec::new());
        }
        let start = ends(columns, as_ref(start), scope)?;
        let end = ends(columns, as_ref(end), scope)?;
        let edge_bytes: usize = start
            .iter()
            .chain(&end)
            .flat_map(|(values, _)| values)
            .map(Bytes::len)
            .sum();
        let mut slices = Vec::new();
        for prefix in &prefixes {
            // Each column can have its own slice, with two bounds.
            scope.budget.charge_each(
                columns.len(),
                ENTRY_BYTES + 2 * (prefix.framed.len() + edge_bytes),
            )?;
            slices.extend(between(
                columns,
                prefix,
                start.as_ref(),
                end.as_ref(),
                scope.budget,
            )?);
        }
        slices.retain(|slice| !slice.is_empty());
        slices.sort();
        Ok(slices)
    }
}

fn columns_of<'t>(table: &'t TableSchema, restriction: &ClusteringRestriction) -> &'t [Column] {
    let end = restriction.first + restriction.count;
    table
        .clustering()
        .get(restriction.first..end)
        .unwrap_or_default()
}

fn listed_tuples(
    columns: &[Column],
    tuples: &[Vec<Expr>],
    scope: &mut Scope<'_>,
) -> Result<Vec<Vec<Bytes>>, RequestError> {
    // `IN ?`: one marker holds the list of values or tuples.
    if let ([column, ..], [list]) = (columns, tuples)
        && let [Expr::Elements(_, list_type)] = list.as_slice()
    {
        let values = listed_values(column, list, scope)?.into_iter();
        let Some(tuple_type) = list_type.part_type(0).filter(|_| columns.len() > 1) else {
            return Ok(values.map(|value| vec![value]).collect());
        };
        let tuples = values.map(|tuple| components(columns, tuple_type, &tuple));
        return tuples.collect();
    }
    let tuples = tuples.iter().map(|values| tuple(columns, values, scope));
    tuples.collect()
}

/// Splits a tuple into its values. A null component is an error.
fn components(
    columns: &[Column],
    tuple_type: &CqlType,
    tuple: &Bytes,
) -> Result<Vec<Bytes>, RequestError> {
    let parts = parts(tuple_type, tuple).map_err(of_value)?;
    let values = columns.iter().enumerate().map(|(index, column)| {
        let part = parts.get(index).and_then(|(_, part)| *part);
        let part = part.map(|part| tuple.slice_ref(part));
        part.ok_or_else(|| {
            invalid(format!(
                "Invalid null value in condition for column {}",
                column.name
            ))
        })
    });
    values.collect()
}

fn tuple(
    columns: &[Column],
    values: &[Expr],
    scope: &mut Scope<'_>,
) -> Result<Vec<Bytes>, RequestError> {
    columns
        .iter()
        .zip(values)
        .map(|(column, value)| value_of(column, value, scope))
        .collect()
}

fn has_null(end: End<&Vec<Expr>>, scope: &mut Scope<'_>) -> Result<bool, RequestError> {
    for value in end.into_iter().flat_map(|(values, _)| values) {
        if value.term(scope)? == TermValue::Null {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The values of a slice bound, and whether it is inclusive.
type Edge = (Vec<Bytes>, bool);

fn ends(
    columns: &[Column],
    end: End<&Vec<Expr>>,
    scope: &mut Scope<'_>,
) -> Result<Option<Edge>, RequestError> {
    match end {
        None => Ok(None),
        Some((values, inclusive)) => Ok(Some((tuple(columns, values, scope)?, inclusive))),
    }
}

/// Returns the slice of all rows that start with `prefix`.
fn within(prefix: &Prefix) -> Slice {
    Slice {
        start: Bound::starting(&prefix.framed, true),
        end: Bound::ending(&prefix.framed, true),
    }
}

fn between(
    columns: &[Column],
    prefix: &Prefix,
    start: Option<&Edge>,
    end: Option<&Edge>,
    budget: &Budget<'_>,
) -> Result<Vec<Slice>, RequestError> {
    let above = match start {
        None => vec![within(prefix)],
        Some(edge) => beyond(columns, prefix, edge, Side::Above, budget)?,
    };
    let below = match end {
        None => vec![within(prefix)],
        Some(edge) => beyond(columns, prefix, edge, Side::Below, budget)?,
    };
    let mut slices = Vec::new();
    for a in &above {
        for b in &below {
            let both = Slice {
                start: a.start.clone().max(b.start.clone()),
                end: a.end.clone().min(b.end.clone()),
            };
            if !both.is_empty() {
                slices.push(both);
            }
        }
    }
    Ok(slices)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Above,
    Below,
}

/// Returns the slices of the rows whose tuple is above or below a bound: one slice if all its columns are
/// stored in the same direction, otherwise one per column.
fn beyond(
    columns: &[Column],
    prefix: &Prefix,
    (values, inclusive): &Edge,
    side: Side,
    budget: &Budget<'_>,
) -> Result<Vec<Slice>, RequestError> {
    let compared = columns.get(..values.len()).unwrap_or(columns);
    let descending = compared.first().is_some_and(Column::is_descending);
    if compared.iter().all(|c| c.is_descending() == descending) {
        let mut edge = prefix.clone();
        for (column, value) in compared.iter().zip(values) {
            edge = edge.with(column, value, budget)?;
        }
        return Ok(vec![one_side(prefix, &edge, *inclusive, side, descending)]);
    }
    let mut slices = Vec::with_capacity(values.len());
    let mut equal = prefix.clone();
    let last = values.len().saturating_sub(1);
    for (index, (column, value)) in compared.iter().zip(values).enumerate() {
        let edge = equal.with(column, value, budget)?;
        let inclusive = *inclusive && index == last;
        slices.push(one_side(
            &equal,
            &edge,
            inclusive,
            side,
            column.is_descending(),
        ));
        equal = edge;
    }
    Ok(slices)
}

/// Returns the rows of `prefix` on one side of `edge`. In a descending column, greater values come first.
fn one_side(
    prefix: &Prefix,
    edge: &Prefix,
    inclusive: bool,
    side: Side,
    descending: bool,
) -> Slice {
    let whole = within(prefix);
    if (side == Side::Above) == descending {
        Slice {
            start: whole.start,
            end: Bound::ending(&edge.framed, inclusive),
        }
    } else {
        Slice {
            start: Bound::starting(&edge.framed, inclusive),
            end: whole.end,
        }
    }
}
