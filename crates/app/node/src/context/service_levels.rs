//! Makes requests wait for their service level's share of this node, and enforces the limits of roles.
//!
//! [`Scheduler`] and [`RoleLimits`] make the decisions. No request calls this module while the cluster has no service
//! level.

mod usage;

use crate::World;
use crate::metrics::Samples;
use futures_util::future::{Either, select};
use quorate_cluster::{Login, Metadata, ServiceLevel, ServiceLevelId};
use quorate_diagnostics::ServiceLevelReport;
use quorate_request::{
    Admission, Assignment, Priority, RoleConnection, RoleLimits, Scheduler, Stage, Ticket,
};
use quorate_types::sync::lock;
use quorate_types::{Deadline, Monotonic, RequestError};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;
use usage::{Cause, Usage};

/// The interval at which a waiting request asks the scheduler again, in case no running request ends.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The service levels' use of this node.
pub(crate) struct ServiceLevelGate<W: World> {
    world: W,
    roles: Mutex<RoleLimits>,
    state: Mutex<State<W>>,
}

struct State<W: World> {
    /// A waiting request receives a whole slot, so the place is freed even if the request is dropped at that moment.
    scheduler: Scheduler<oneshot::Sender<Box<Slot<W>>>>,
    usage: BTreeMap<ServiceLevelId, Usage>,
}

/// Counts a request as running until it is dropped.
pub(crate) struct Slot<W: World> {
    gate: Arc<ServiceLevelGate<W>>,
    ticket: Ticket,
    arrived: Monotonic,
}

impl<W: World> Slot<W> {
    /// Returns the time at which the request left the queue.
    pub(crate) const fn started(&self) -> Monotonic {
        self.ticket.started
    }
}

impl<W: World> Drop for Slot<W> {
    fn drop(&mut self) {
        let ticket = self.ticket;
        let mut state = lock(&self.gate.state);
        let now = self.gate.world.monotonic();
        state.scheduler.finish(ticket, now);
        let usage = state.usage.entry(ticket.level).or_default();
        usage.add_request(ticket, self.arrived, now);
        self.gate.start_waiting(state, ticket.stage, now);
    }
}

impl<W: World> ServiceLevelGate<W> {
    /// Creates the gate. Waiting requests count towards `requests_in_flight_max`, so they get only half of it.
    pub(super) fn new(world: &W, requests_in_flight_max: usize) -> Arc<Self> {
        let waiting_max = requests_in_flight_max.div_ceil(4);
        Arc::new(Self {
            world: world.clone(),
            roles: Mutex::default(),
            state: Mutex::new(State {
                scheduler: Scheduler::new(waiting_max, oneshot::Sender::is_closed),
                usage: BTreeMap::new(),
            }),
        })
    }

    /// Counts a connection that has logged in, unless its role has too many.
    pub(crate) fn admit_connection(
        &self,
        metadata: &Metadata,
        login: &Login,
    ) -> Result<RoleConnection, RequestError> {
        let admitted = lock(&self.roles).admit_connection(metadata, login);
        admitted.map_err(|refusal| {
            self.count_refusal(refusal.level, Cause::Connections);
            refusal.into()
        })
    }

    /// Returns the level and the timeout of a request, unless its role sends too many.
    pub(crate) fn admit_request(
        &self,
        metadata: &Metadata,
        login: Option<&Login>,
    ) -> Result<Assignment, RequestError> {
        let Some(login) = login else {
            return Ok(Assignment::DEFAULT);
        };
        let admitted = lock(&self.roles).admit_request(metadata, login, self.world.monotonic());
        admitted.map_err(|refusal| {
            self.count_refusal(refusal.level, Cause::Rate);
            refusal.into()
        })
    }

    fn count_refusal(&self, level: ServiceLevelId, cause: Cause) {
        let now = self.world.monotonic();
        let mut state = lock(&self.state);
        let usage = state.usage.entry(level).or_default();
        usage.add_refusal(cause, now);
    }

    /// Waits until a request may start. Returns `None` if its queue is full, or if it has not started by `last_start`.
    pub(crate) async fn enter(
        self: &Arc<Self>,
        stage: Stage,
        priority: Priority,
        last_start: Deadline,
    ) -> Option<Box<Slot<W>>> {
        let arrived = self.world.monotonic();
        let mut receiver = None;
        let waiter = || {
            let (sender, granted) = oneshot::channel();
            receiver = Some(granted);
            sender
        };
        let admission = lock(&self.state)
            .scheduler
            .enter(stage, priority, arrived, waiter);
        let slot = match (admission, receiver) {
            (Admission::Start(ticket), _) => Some(Box::new(self.slot(ticket))),
            (Admission::Wait, Some(granted)) => self.wait(stage, granted, last_start).await,
            (Admission::Wait | Admission::Refuse, _) => None,
        };
        let Some(mut slot) = slot else {
            self.count_refusal(priority.level, Cause::Queue);
            return None;
        };
        slot.arrived = arrived;
        if slot.ticket.must_yield() {
            self.world.yield_now().await;
        }
        Some(slot)
    }

    async fn wait(
        self: &Arc<Self>,
        stage: Stage,
        mut granted: oneshot::Receiver<Box<Slot<W>>>,
        last_start: Deadline,
    ) -> Option<Box<Slot<W>>> {
        loop {
            let remaining = last_start.remaining(self.world.monotonic());
            if remaining.is_zero() {
                return None;
            }
            let timer = pin!(self.world.sleep(remaining.min(RECHECK_INTERVAL)));
            if let Either::Left((slot, _)) = select(&mut granted, timer).await {
                return slot.ok();
            }
            self.start_waiting(lock(&self.state), stage, self.world.monotonic());
        }
    }

    fn slot(self: &Arc<Self>, ticket: Ticket) -> Slot<W> {
        Slot {
            gate: Arc::clone(self),
            ticket,
            arrived: ticket.started,
        }
    }

    /// Wakes the waiting requests that may start.
    fn start_waiting(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State<W>>,
        stage: Stage,
        now: Monotonic,
    ) {
        let started: SmallVec<_, 2> =
            std::iter::from_fn(|| state.scheduler.start_next(stage, now)).collect();
        // Unlock first, because a slot that is not received is dropped here.
        drop(state);
        for (sender, ticket) in started {
            drop(sender.send(Box::new(self.slot(ticket))));
        }
    }

    /// Adds the series of each level to `samples`.
    pub(crate) fn write_metrics(&self, metadata: &Metadata, samples: &mut Samples) {
        self.for_each_level(metadata, |name, _, usage, waiting| {
            usage.write_metrics(name, waiting, samples);
        });
    }

    /// Returns the recent use of each level.
    pub(crate) fn reports(&self, metadata: &Metadata) -> Vec<ServiceLevelReport> {
        let now = self.world.monotonic();
        let mut reports = Vec::new();
        self.for_each_level(metadata, |name, priority, usage, waiting| {
            reports.push(ServiceLevelReport {
                name: name.to_owned(),
                shares: priority.shares,
                waiting: waiting as u64,
                ..usage.report(now)
            });
        });
        reports
    }

    /// Calls `visit` with the name, priority, usage and waiting requests of each level, if any level has been created.
    fn for_each_level(
        &self,
        metadata: &Metadata,
        mut visit: impl FnMut(&str, Priority, &mut Usage, usize),
    ) {
        let all = &metadata.service_levels;
        if !all.is_used() {
            return;
        }
        let created = all.levels.values().map(|level| (&*level.name, level.id));
        let mut state = lock(&self.state);
        for (name, id) in created.chain([(ServiceLevel::DEFAULT_NAME, ServiceLevelId::DEFAULT)]) {
            let waiting = Stage::ALL.map(|stage| state.scheduler.waiting(stage, id));
            let usage = state.usage.entry(id).or_default();
            visit(name, Priority::of(all, id), usage, waiting.iter().sum());
        }
    }
}
