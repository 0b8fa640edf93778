//! Tracks the user-defined functions (UDFs) that a statement calls, authorizes them, and evaluates the calls
//! in terms before the statement is bound.
//!
//! A call in a term reads no row. It is planned as an extra bind marker after the client's markers (a computed
//! marker), and the coordinator evaluates it once. Later steps, including binding on the leader of an LWT, see
//! only values and run no module.

use crate::authorize::require;
use crate::error::invalid;
use crate::expr::{Expr, Scope};
use crate::function::{Runner, Sandbox};
use crate::plan::Prepared;
use crate::term::{Bound, BoundValue, Context, bind_markers};
use quorate_cluster::{Metadata, Resource, Routine, RoutineName};
use quorate_types::{Permission, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum total size of the computed marker values of one statement.
const COMPUTED_BYTES_MAX: usize = 16 << 20;

/// The UDF calls of a statement, collected during planning.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The number of markers that the client binds; `None` if this kind of statement cannot call UDFs.
    client_markers: Option<usize>,
    /// The expressions of the computed markers. Each may refer to earlier markers.
    computed: Vec<Expr>,
    /// The routines that are called, each with the size of its body.
    used: BTreeMap<RoutineName, usize>,
}

impl Calls {
    /// Creates the collector for a DML statement with this many client markers.
    pub(crate) fn with_client_markers(markers: usize) -> Self {
        Self {
            client_markers: Some(markers),
            ..Self::default()
        }
    }

    /// Records a call of `routine`, and of the routines that it calls.
    pub(crate) fn record(
        &mut self,
        routine: &Routine,
        metadata: &Metadata,
    ) -> Result<(), RequestError> {
        if self.client_markers.is_none() {
            return Err(invalid(format!(
                "User functions can be called by SELECT, INSERT, UPDATE and DELETE only, got {}",
                routine.full_name()
            )));
        }
        self.used.insert(routine.full_name(), routine.body_bytes());
        for name in routine.called() {
            let called = metadata.routines.get(&name);
            self.used
                .insert(name, called.map_or(0, |called| called.body_bytes()));
        }
        Ok(())
    }

    /// Adds a computed marker for `call` and returns its index.
    pub(crate) fn add_computed_marker(&mut self, call: Expr) -> usize {
        self.computed.push(call);
        self.client_markers.unwrap_or(0) + self.computed.len() - 1
    }

    /// Returns the number of computed markers.
    pub(crate) const fn computed(&self) -> usize {
        self.computed.len()
    }

    /// Returns whether the computed markers depend only on the client's values.
    pub(crate) fn is_pure(&self) -> bool {
        self.computed.iter().all(Expr::is_pure)
    }

    /// Returns the collected calls, or `None` if the statement calls no UDF.
    pub(crate) fn finish(self) -> Option<Arc<Self>> {
        (!self.used.is_empty()).then(|| Arc::new(self))
    }
}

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
            .is_some_and(|calls| calls.computed() > 0)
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
