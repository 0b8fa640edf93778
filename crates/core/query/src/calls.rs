//! Tracks the user-defined functions (UDFs) that a statement calls. `prepared_calls` authorizes and
//! evaluates them.
//!
//! A call in a term reads no row. It is planned as an extra bind marker after the client's markers (a computed
//! marker), and the coordinator evaluates it once. Later steps, including binding on the leader of an LWT, see
//! only values and run no module.

use crate::error::invalid;
use crate::expr::Expr;
use quorate_cluster::{Metadata, Routine, RoutineName};
use quorate_types::RequestError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The UDF calls of a statement, collected during planning.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The number of markers that the client binds; `None` if this kind of statement cannot call UDFs.
    client_markers: Option<usize>,
    /// The expressions of the computed markers. Each may refer to earlier markers.
    pub(crate) computed: Vec<Expr>,
    /// The routines that are called, each with the size of its body.
    pub(crate) used: BTreeMap<RoutineName, usize>,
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
