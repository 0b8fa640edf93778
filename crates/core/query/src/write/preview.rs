//! Evaluates the values that an LWT or a transaction would write, before any row has been read.

use super::change::{Change, ListOrder};
use super::{Found, ModifyPlan};
use crate::expr::Expr;
use crate::term::{Bound, Context};
use quorate_data::Mutation;

impl ModifyPlan {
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
        bound.map(|(mutations, _)| mutations).unwrap_or_default()
    }
}
