//! Calls of users' functions and aggregates, once it is known which one is meant.

use super::Compiler;
use super::Receiver;
use super::infer::Judged;
use crate::error::invalid;
use crate::expr::Expr;
use crate::expr::Gathering;
use crate::expr::Typed;
use crate::function::Signature;
use crate::function::UserAggregate;
use quorate_cluster::Routine;
use quorate_cql::ast::BindMarker;
use quorate_types::RequestError;
use std::sync::Arc;

/// Calls in one selection: all are made for each row, and no page ends between them.
const SELECTED_CALLS_MAX: usize = 32;

impl Compiler<'_> {
    pub(super) fn user_call(
        &mut self,
        routine: &Arc<Routine>,
        signature: &Signature,
        arguments: &[Judged<'_>],
        receiver: Option<Receiver<'_>>,
    ) -> Result<Typed, RequestError> {
        self.names
            .calls
            .borrow_mut()
            .note(routine, self.names.metadata)?;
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
            let cql_type = aggregate.gathered.clone();
            let tuple = Typed {
                cql_type: cql_type.clone(),
                expr: Expr::Composite { cql_type, parts },
            };
            let gathering = Gathering::User(Arc::new(aggregate));
            return self.aggregate(gathering, Some(tuple), routine.returns.clone());
        }
        let call = self.call_with(&routine.name, signature, arguments)?;
        if self.selection.is_some() {
            return Ok(call);
        }
        let marker = BindMarker {
            index: self.names.calls.borrow_mut().compute_first(call.expr),
            name: None,
        };
        let name = receiver.map_or(&*routine.name, |receiver| receiver.name);
        Ok(Typed {
            expr: self.marker(&marker, name, &call.cql_type),
            cql_type: call.cql_type,
        })
    }
}
