//! Applies a role's service level and `USING TIMEOUT` to a request.
//!
//! Levels do not apply to the statements that `backlog.rs` exempts, so drivers can always connect and operators can
//! always change a level.

use super::Request;
use super::backlog::kind_of;
use crate::World;
use crate::context::NodeContext;
use crate::context::service_levels::Slot;
use crate::services::prepared::CachedStatement;
use quorate_cluster::ServiceLevel;
use quorate_query::BoundValue;
use quorate_request::{Priority, Stage, start_within};
use quorate_types::{Deadline, RequestError};
use std::time::Duration;

impl Request<'_> {
    /// Sets the timeout of a statement or of a level. The client stops waiting at its own, so that still applies.
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        let of_client = self.options.timeout.unwrap_or(timeout);
        self.timeout = Some(timeout.min(of_client));
    }

    /// Gives the request the level of its role, if the cluster has service levels.
    #[inline]
    pub(super) fn assign_level<W: World>(
        &mut self,
        node: &NodeContext<W>,
    ) -> Result<(), RequestError> {
        if !self.metadata.service_levels.is_used() {
            return Ok(());
        }
        let login = self.options.login.as_ref();
        let assignment = node.service_levels.admit_request(&self.metadata, login)?;
        self.service_level = Some(assignment.level);
        if let Some(timeout) = assignment.timeout {
            self.set_timeout(timeout);
        }
        Ok(())
    }

    /// Like [`Self::assign_level`], for one statement. Its `USING TIMEOUT` replaces the timeout of the level.
    #[inline(never)]
    pub(super) fn assign_statement<W: World>(
        &mut self,
        node: &NodeContext<W>,
        cached: &CachedStatement,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<(), RequestError> {
        if kind_of(cached).is_some() {
            self.assign_level(node)?;
        }
        if let Some(timeout) = cached.prepared.timeout(values, names)? {
            self.set_timeout(timeout);
        }
        Ok(())
    }

    /// Waits until the request may start, if it has a level. It is refused while it still has a quarter of its `timeout`.
    pub(super) async fn wait_for_share<W: World>(
        &self,
        node: &NodeContext<W>,
        timeout: Duration,
    ) -> Result<Option<Box<Slot<W>>>, RequestError> {
        let Some(id) = self.service_level else {
            return Ok(None);
        };
        let levels = &self.metadata.service_levels;
        let priority = Priority::of(levels, id);
        let last_start = Deadline(self.started.after(start_within(timeout)));
        let slot = node
            .service_levels
            .enter(Stage::Coordinator, priority, last_start)
            .await;
        let name = || {
            levels
                .by_id(id)
                .map_or(ServiceLevel::DEFAULT_NAME, |level| &*level.name)
        };
        let left_queue = slot.as_deref().map_or_else(|| node.now(), Slot::started);
        let elapsed = left_queue.since(self.started);
        if self.recorder.is_delayed(elapsed) {
            self.recorder.waited_for_level(name(), elapsed);
        }
        if slot.is_some() {
            return Ok(slot);
        }
        let name = name();
        Err(RequestError::Overloaded(format!(
            "Service level {name} has more requests than its share of this node can serve; retry later"
        )))
    }
}
