//! Evaluates the values that an LWT or a transaction would write, before any row has been read.

use super::change::{Change, ListOrder};
use super::{Assigned, Found, ModifyPlan, Stamp};
use crate::expr::Expr;
use crate::term::{Bound, Context};
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_value::{CqlType, Scalar, encode_elements};

/// Stands for a value that is copied from a stored row. It is the smallest value that counts against a row's limit.
static PLACEHOLDER: [u8; 257] = [0; 257];

impl ModifyPlan {
    /// Returns whether the statement can grow a row by a value that depends on stored rows.
    pub(super) fn copies_values(&self) -> bool {
        let mut assignments = self.statics.iter().chain(&self.regulars);
        assignments.any(|assigned| self.placeholder_for(assigned, 0).is_some())
    }

    /// Returns mutations with a placeholder for each such value, or none if the statement is invalid.
    pub(super) fn preview_copies(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Vec<Mutation> {
        if !self.copies_values() {
            return Vec::new();
        }
        let mut plan = self.clone();
        for assignments in [&mut plan.statics, &mut plan.regulars] {
            let replaced = assignments.iter().zip((0..1 << 15).cycle());
            let replaced = replaced.filter_map(|(assigned, path)| {
                Some(Assigned {
                    column: assigned.column,
                    change: self.placeholder_for(assigned, path)?,
                })
            });
            *assignments = replaced.collect();
        }
        let stamp = Stamp {
            timestamp: context.timestamp.micros(),
            expiring: None,
            now: context.now,
            list_order: ListOrder::default(),
            keeps_spelling: false,
        };
        // Constraints are not checked, because a placeholder has no type.
        let written = plan.in_scope(markers, context, |scope| {
            plan.mutations(stamp, scope, &Found::default())
        });
        written.unwrap_or_default()
    }

    /// Returns a change that writes a placeholder instead of a copied value. An unknown element gets the given `path`.
    fn placeholder_for(&self, assigned: &Assigned, path: usize) -> Option<Change> {
        let has_copied_key =
            matches!(&assigned.change, Change::Element { key, .. } if key.reads_row());
        let value = assigned.change.value()?;
        if matches!(value, Expr::Constant(None)) || !(has_copied_key || value.reads_row()) {
            return None;
        }
        let value = Expr::Constant(Some(Bytes::from_static(&PLACEHOLDER)));
        match &assigned.change {
            Change::Value(_) => {
                let mut columns = self.table.columns().iter();
                let column = columns.find(|column| column.id == assigned.column)?;
                let can_be_large = column.cql_type.can_be_large();
                can_be_large.then_some(Change::Value(value))
            }
            Change::Elements(..) => Some(Change::Elements(
                CqlType::list(Scalar::Blob),
                Expr::Constant(Some(encode_elements(&[PLACEHOLDER.as_slice()]))),
            )),
            Change::Element { key_type, key, .. } if !has_copied_key => Some(Change::Element {
                key_type: key_type.clone(),
                key: key.clone(),
                value,
            }),
            Change::Field(index, _) => Some(Change::Field(*index, value)),
            Change::Element { .. }
            | Change::Added(..)
            | Change::Prepended(..)
            | Change::At { .. } => Some(Change::Field(path, value)),
            Change::Deleted
            | Change::Removed(..)
            | Change::Discarded(..)
            | Change::Counted { .. }
            | Change::Adjusted { .. } => None,
        }
    }

    /// Returns mutations with the values that do not depend on stored rows, or none if the statement is invalid.
    pub(super) fn preview(&self, markers: &[Bound], context: &mut Context<'_>) -> Vec<Mutation> {
        let mut plan = self.clone();
        plan.timestamp = None;
        for assignments in [&mut plan.statics, &mut plan.regulars] {
            // The path of an element may depend on a stored row, so substitute an arbitrary one.
            for (assigned, path) in assignments.iter_mut().zip((0..1 << 15).cycle()) {
                match &assigned.change {
                    Change::Element { key, .. } if !key.reads_row() => {}
                    Change::At { value, .. } | Change::Element { value, .. } => {
                        assigned.change = Change::Field(path, value.clone());
                    }
                    _ => {}
                }
            }
            assignments.retain(|assigned| {
                let change = &assigned.change;
                !change.needs_row() && !change.value().is_some_and(Expr::reads_row)
            });
        }
        let bound = plan.bind_values(markers, context, &Found::default(), ListOrder::default());
        bound.map_or_default(|(mutations, _)| mutations)
    }
}
