//! Finds the cells on which the result of a SELECT depends, so that replicas can leave out the rest of a large row.

use super::Shape;
use crate::expr::{Expr, Scope};
use crate::term::Bound;
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_data::read::CellSelection;
use quorate_types::RequestError;
use quorate_value::CqlType;
use quorate_value::ordered::try_encode_component;
use std::sync::Arc;

/// The cells that a plan needs.
#[derive(Debug)]
pub(super) enum NeededCells {
    /// Whole rows, or so much of them that the rest is always small.
    All,
    /// Some whole columns.
    Columns(Arc<CellSelection>),
    /// Some whole columns, and elements whose keys are known when the plan is bound.
    Elements {
        whole: Vec<ColumnId>,
        elements: Vec<NeededElement>,
    },
}

/// An element of a set or map.
#[derive(Debug)]
pub(super) struct NeededElement {
    column: ColumnId,
    key_type: Arc<CqlType>,
    key: Expr,
}

impl NeededCells {
    pub(super) fn of(shape: &Shape) -> Self {
        let table = &shape.table;
        let is_computed = table.view.is_some()
            || table.id.is_feed_log()
            || quorate_system::is_system_keyspace(&table.keyspace);
        if is_computed || shape.search.is_some() {
            return Self::All;
        }
        let slots = &shape.selected.slots;
        let lookups: Vec<(usize, &Expr)> = shape
            .outputs
            .iter()
            .filter_map(|output| element_lookup(&output.expr))
            .collect();
        let mut whole = Vec::new();
        let mut elements = Vec::new();
        for (slot, position) in slots.positions().iter().enumerate() {
            let Some(column) = table.columns().get(*position) else {
                return Self::All;
            };
            let keys = || lookups.iter().filter(|(of, _)| *of == slot);
            match &column.cql_type {
                _ if column.is_primary_key() => {}
                // A mask, and any other use of the column, needs its whole value.
                CqlType::Set(key_type) | CqlType::Map(key_type, _)
                    if column.mask.is_none() && keys().count() == slots.uses(slot) =>
                {
                    elements.extend(keys().map(|&(_, key)| NeededElement {
                        column: column.id,
                        key_type: Arc::clone(key_type),
                        key: key.clone(),
                    }));
                }
                _ => whole.push(column.id),
            }
        }
        if !elements.is_empty() {
            return Self::Elements { whole, elements };
        }
        let mut columns = table.columns().iter().enumerate();
        let omits_large_column = columns.any(|(position, column)| {
            !column.is_primary_key() && column.cql_type.can_be_large() && !slots.contains(position)
        });
        if !omits_large_column && table.dropped_columns.is_empty() {
            return Self::All;
        }
        Self::Columns(Arc::new(CellSelection::of_columns(whole, Vec::new())))
    }

    /// Returns the selection for the reads of one execution.
    #[inline]
    pub(super) fn bind(
        &self,
        scope: &Scope<'_>,
    ) -> Result<Option<Arc<CellSelection>>, RequestError> {
        let (whole, elements) = match self {
            Self::All => return Ok(None),
            Self::Columns(selection) => return Ok(Some(Arc::clone(selection))),
            Self::Elements { whole, elements } => (whole, elements),
        };
        let mut paths = Vec::with_capacity(elements.len());
        for element in elements {
            // A null or unset key selects nothing.
            let key = match &element.key {
                Expr::Constant(Some(key)) => key,
                Expr::Marker(index) => match scope.markers.get(*index) {
                    Some(Bound::Value(key)) => key,
                    _ => continue,
                },
                _ => continue,
            };
            scope.budget.charge(2 * key.len())?;
            let mut path = Vec::new();
            try_encode_component(&element.key_type, key, false, &mut path, &|bytes| {
                scope.budget.work(bytes)
            })?;
            paths.push((element.column, Bytes::from(path)));
        }
        let selection = CellSelection::of_columns(whole.clone(), paths);
        Ok(Some(Arc::new(selection)))
    }
}

/// Returns the slot and the key of an expression `column[key]` whose key needs no evaluation.
fn element_lookup(expr: &Expr) -> Option<(usize, &Expr)> {
    let Expr::Element(of, key) = expr else {
        return None;
    };
    match (&of.expr, &**key) {
        (Expr::Column(slot), Expr::Constant(_) | Expr::Marker(_)) => Some((*slot, &**key)),
        _ => None,
    }
}
