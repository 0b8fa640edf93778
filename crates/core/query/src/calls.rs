//! The user functions of one statement: who must be allowed to call what, and the calls that come before all else.
//!
//! A call in a term reads no row. It is planned as one more bind marker, behind those of the client, and its value is
//! computed once, where the statement arrives. Whatever binds the statement after that, also on the home of a
//! conditional one, sees values only and runs no module.

use crate::authorize::require;
use crate::error::invalid;
use crate::expr::Expr;
use crate::expr::Scope;
use crate::function::Runner;
use crate::function::Sandbox;
use crate::plan::Prepared;
use crate::term::Bound;
use crate::term::BoundValue;
use crate::term::Context;
use crate::term::bind_markers;
use quorate_cluster::Metadata;
use quorate_cluster::Resource;
use quorate_cluster::Routine;
use quorate_cluster::RoutineName;
use quorate_types::Permission;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the calls in the terms of one statement may give together.
const COMPUTED_BYTES_MAX: usize = 16 << 20;

/// Filled while a statement is planned.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// How many markers the client gives values for; `None`: the statement is of a kind that calls nothing.
    given: Option<usize>,
    /// What the markers behind those stand for. Each may read those before it.
    computed: Vec<Expr>,
    /// With the bytes of each.
    used: BTreeMap<RoutineName, usize>,
}

impl Calls {
    /// Of a statement about rows that has so many markers.
    pub(crate) fn behind(markers: usize) -> Self {
        Self {
            given: Some(markers),
            ..Self::default()
        }
    }

    /// Takes note that a routine is called, with all that it calls.
    pub(crate) fn note(
        &mut self,
        routine: &Routine,
        metadata: &Metadata,
    ) -> Result<(), RequestError> {
        if self.given.is_none() {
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

    /// The index of a new marker that stands for a call.
    pub(crate) fn compute_first(&mut self, call: Expr) -> usize {
        self.computed.push(call);
        self.given.unwrap_or(0) + self.computed.len() - 1
    }

    /// How many markers stand for calls.
    pub(crate) const fn computed(&self) -> usize {
        self.computed.len()
    }

    /// Whether the same values of the client always lead to the same calls.
    pub(crate) fn is_pure(&self) -> bool {
        self.computed.iter().all(Expr::is_pure)
    }

    /// `None`: nothing is called.
    pub(crate) fn finish(self) -> Option<Arc<Self>> {
        (!self.used.is_empty()).then(|| Arc::new(self))
    }
}

impl Prepared {
    /// Whether `actor`, a role that somebody logged in as, may run its plan and call its functions.
    pub fn authorize(&self, metadata: &Metadata, actor: &str) -> Result<(), RequestError> {
        self.plan.authorize(metadata, actor)?;
        let mut used = self.calls.iter().flat_map(|calls| calls.used.keys());
        used.try_for_each(|name| {
            let function = Resource::Function(name.clone());
            require(metadata, actor, Permission::Execute, &function)
        })
    }

    /// What the functions that it calls take: it keeps them, also when they have been replaced.
    pub fn routine_bytes(&self) -> usize {
        self.calls
            .iter()
            .flat_map(|calls| calls.used.values())
            .sum()
    }

    /// Whether its plan must be bound with what [`Self::compute_values`] makes of the client's values.
    pub fn computes_values(&self) -> bool {
        self.calls
            .as_ref()
            .is_some_and(|calls| calls.computed() > 0)
    }

    /// The values of the context by position, then what the user functions in terms give. Takes as long as those do.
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
