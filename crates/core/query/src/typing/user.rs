//! Compiles calls of user-defined functions and aggregates after overload resolution.

use super::inference::InferredExpr;
use super::{Compiler, Receiver};
use crate::error::invalid;
use crate::expr::{AggregateFunction, Expr, Typed};
use crate::function::{Signature, UserAggregate};
use quorate_cluster::Routine;
use quorate_cql::ast::BindMarker;
use quorate_types::RequestError;
use std::sync::Arc;

/// The maximum number of calls in one selection. All run for each row, and a page cannot end between them.
const SELECTED_CALLS_MAX: usize = 32;

impl Compiler<'_> {
    pub(super) fn user_call(
        &mut self,
        routine: &Arc<Routine>,
        signature: &Signature,
        arguments: &[InferredExpr<'_>],
        receiver: Option<Receiver<'_>>,
    ) -> Result<Typed, RequestError> {
        self.names
            .calls
            .borrow_mut()
            .record(routine, self.names.metadata)?;
        if let Some(selected) = &mut self.selection {
            selected.user_calls += 1;
            if selected.user_calls > SELECTED_CALLS_MAX {
                return Err(invalid(format!(
                    "A selection may call user functions at most {SELECTED_CALLS_MAX} times"
                )));
            }
        }
        if let Some(aggregate) = UserAggregate::new(routine, self.names.metadata) {
            let parts = self.inside_aggregate(|compiler| {
                compiler.arguments(&routine.name, signature, arguments)
            })?;
            let cql_type = aggregate.argument_tuple.clone();
            let tuple = Typed {
                cql_type: cql_type.clone(),
                expr: Expr::Composite {
                    cql_type,
                    parts,
                    is_selected: false,
                },
            };
            let function = AggregateFunction::User(Arc::new(aggregate));
            return self.aggregate(function, Some(tuple), routine.returns.clone());
        }
        let call = self.call_with(&routine.name, signature, arguments)?;
        if self.selection.is_some() {
            return Ok(call);
        }
        if call.expr.reads_row() {
            return Err(invalid(format!(
                "The arguments of the user-defined function {} cannot contain references to a LET",
                routine.full_name()
            )));
        }
        let marker = BindMarker {
            index: self.names.calls.borrow_mut().add_computed_marker(call.expr),
            name: None,
        };
        let name = receiver.map_or(&*routine.name, |receiver| receiver.name);
        Ok(Typed {
            expr: self.marker(&marker, name, &call.cql_type),
            cql_type: call.cql_type,
        })
    }
}
