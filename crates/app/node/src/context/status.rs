//! Records whether this node serves clients and operators, and what it waits for until it does.

use super::changes::Changes;
use crate::World;
use arc_swap::ArcSwapOption;
use quorate_types::Monotonic;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The reason for not serving until startup has a more specific one.
pub(crate) const STARTING: &str = "the node is starting";
/// The interval at which the reason for a wait is logged.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The requests that this node accepts.
pub(crate) struct Status<W: World> {
    world: W,
    changes: Arc<Changes>,
    serving: AtomicBool,
    has_served: AtomicBool,
    admits_operators: AtomicBool,
    /// The reason why a starting node does not serve clients yet, or `None` once it does.
    pub(crate) waits_for: ArcSwapOption<String>,
}

impl<W: World> Status<W> {
    pub(super) fn new(world: &W, changes: &Arc<Changes>) -> Self {
        Self {
            world: world.clone(),
            changes: changes.clone(),
            serving: AtomicBool::new(false),
            has_served: AtomicBool::new(false),
            admits_operators: AtomicBool::new(false),
            waits_for: ArcSwapOption::from_pointee(STARTING.to_owned()),
        }
    }

    /// Returns whether the node accepts client requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.load(Ordering::Acquire)
    }

    /// Returns whether this node has served clients since it started.
    pub(crate) fn has_served(&self) -> bool {
        self.has_served.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.has_served.fetch_or(serving, Ordering::AcqRel);
        self.serving.store(serving, Ordering::Release);
        self.changes.notify();
    }

    /// Stops accepting client requests. Requests in progress continue.
    pub(crate) fn stop_serving(&self) {
        self.set_serving(false);
    }

    /// Admits admin commands during a step of startup that can take hours or need an operator.
    pub(crate) fn admit_operators(&self) {
        self.admits_operators.store(true, Ordering::Release);
    }

    pub(crate) fn admits_operators(&self) -> bool {
        self.admits_operators.load(Ordering::Acquire)
    }

    /// Logs the reason for a wait, at a limited rate, and stores it for clients of a node that is still
    /// starting.
    pub(crate) fn log_wait(&self, last_logged: &mut Option<Monotonic>, what: String) {
        let now = self.world.monotonic();
        if last_logged.is_none_or(|last_logged| now.since(last_logged) >= WAIT_LOG_INTERVAL) {
            *last_logged = Some(now);
            tracing::warn!("{what}");
        }
        // A node that has served before answers operators regardless of what it waits for.
        let waits_for = &self.waits_for;
        if waits_for.load().is_some() {
            waits_for.store(Some(Arc::new(what)));
        }
    }
}
