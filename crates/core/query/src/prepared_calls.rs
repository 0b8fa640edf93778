//! Authorizes the user-defined functions (UDFs) that a prepared statement calls, and evaluates its computed
//! markers before the statement is bound.

use crate::authorize::require;
use crate::error::invalid;
use crate::expr::Scope;
use crate::function::{Runner, Sandbox};
use crate::plan::{Plan, Prepared};
use crate::term::{Bound, BoundValue, Context, bind_markers};
use quorate_cluster::{Metadata, Resource};
use quorate_types::{Permission, RequestError};
use std::sync::Arc;

/// The maximum total size of the computed marker values of one statement.
const COMPUTED_BYTES_MAX: usize = 16 << 20;

impl Prepared {
    /// Checks that the logged-in role `actor` may execute the plan and call its functions.
    pub fn authorize(&self, metadata: &Metadata, actor: &str) -> Result<(), RequestError> {
        self.plan.authorize(metadata, actor)?;
        let mut used = self.calls.iter().flat_map(|calls| calls.used.keys());
        used.try_for_each(|name| {
            let function = Resource::Function(name.clone());
            require(metadata, actor, Permission::Execute, &function)
        })
    }

    /// Returns the size of the functions that the statement calls. It keeps them in memory even after they are
    /// replaced.
    pub fn routine_bytes(&self) -> usize {
        self.calls
            .iter()
            .flat_map(|calls| calls.used.values())
            .sum()
    }

    /// Returns whether the plan must be bound with the result of [`Self::compute_values`] instead of the
    /// client's values.
    pub fn computes_values(&self) -> bool {
        self.calls
            .as_ref()
            .is_some_and(|calls| calls.computed() > 0 && !matches!(self.plan, Plan::Explain(_)))
    }

    /// Returns the context's values in marker order, followed by the values of the computed markers. Blocks
    /// while the functions run.
    pub fn compute_values(
        &self,
        context: &mut Context<'_>,
        sandbox: Arc<dyn Sandbox>,
    ) -> Result<Vec<BoundValue>, RequestError> {
        let mut markers = bind_markers(&self.markers, context)?;
        let (mut runner, mut bytes) = (Runner::new(sandbox), 0);
        for call in self.calls.iter().flat_map(|calls| &calls.computed) {
            let value = call.term(&mut Scope {
                markers: &markers,
                json: &[],
                now_millis: context.now_millis,
                budget: context.budget,
                ids: context,
                runner: Some(&mut runner),
            })?;
            if let Bound::Value(value) = &value {
                bytes += value.len();
            }
            if bytes > COMPUTED_BYTES_MAX {
                return Err(invalid(format!(
                    "The results of the user-defined functions in one statement may take at most {COMPUTED_BYTES_MAX} bytes"
                )));
            }
            markers.push(value);
        }
        Ok(markers.iter().map(BoundValue::from).collect())
    }
}
