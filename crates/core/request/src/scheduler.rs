//! Divides a node's capacity among the service levels that use it, in proportion to their shares.
//!
//! Threads, peer connections and the commit log serve requests in order of arrival. A level that fills those queues
//! would delay all others, so its excess waits here instead. `window.rs` decides how many such requests may run, and
//! `fair_queue.rs` which one is next. Nothing waits while only one level is active.
//!
//! Coordinators and replicas have separate queues. A coordinator keeps its place until its replicas answer, so two nodes
//! with one queue each could wait for each other.

mod fair_queue;
mod window;

use fair_queue::FairQueue;
use quorate_cluster::{ServiceLevel, ServiceLevelId, ServiceLevels, WorkloadType};
use quorate_types::Monotonic;
use std::time::Duration;

/// The time for which a level counts as active after a request.
const ACTIVE_TIME: Duration = Duration::from_secs(5);
/// The requests of one level that may wait on a replica. Those of all levels then leave room on a peer connection,
/// which is not read while it has 4,096 in progress.
const REPLICA_WAITING_MAX: usize = 1_024;

/// The part of a request that a node executes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// A client's request, including the work of the local replica.
    Coordinator,
    /// A read or write for another coordinator.
    Replica,
}

impl Stage {
    /// Both stages.
    pub const ALL: [Self; 2] = [Self::Coordinator, Self::Replica];

    /// Returns the name in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Replica => "replica",
        }
    }
}

/// The options of a service level that determine when its requests start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Priority {
    /// The level.
    pub level: ServiceLevelId,
    /// Its shares, at least 1.
    pub shares: u32,
    /// Its workload type.
    pub workload_type: Option<WorkloadType>,
}

impl Priority {
    /// Returns the priority of a level. One that this node does not know counts as the default level.
    pub fn of(levels: &ServiceLevels, id: ServiceLevelId) -> Self {
        match levels.by_id(id) {
            Some(level) => Self {
                level: id,
                shares: level.shares(),
                workload_type: level.workload_type(),
            },
            None => Self {
                level: ServiceLevelId::DEFAULT,
                shares: ServiceLevel::DEFAULT_SHARES,
                workload_type: None,
            },
        }
    }
}

/// The reason why a request may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grant {
    /// No other level is active.
    Uncontended,
    /// Its level has used less than its share.
    Credit,
    /// Its level has few requests in progress, and no other waits.
    Burst,
    /// It has a place in the window.
    Window,
}

/// The permission to run one request. It must be returned to [`Scheduler::finish`] exactly once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    /// The stage.
    pub stage: Stage,
    /// The request's level.
    pub level: ServiceLevelId,
    /// The time at which the request was allowed to start.
    pub started: Monotonic,
    grant: Grant,
}

impl Ticket {
    /// Returns whether the request must first let its thread run other tasks. Reads from memory never wait, so a run of
    /// them would otherwise keep the thread without ever filling the window.
    pub const fn must_yield(&self) -> bool {
        matches!(self.grant, Grant::Burst | Grant::Window)
    }
}

/// The decision about a request that arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// It starts now.
    Start(Ticket),
    /// It waits until [`Scheduler::start_next`] returns it.
    Wait,
    /// Too many requests are waiting.
    Refuse,
}

/// The queues of one node. `T` stands for a waiting request.
#[derive(Debug)]
pub struct Scheduler<T> {
    coordinator: FairQueue<T>,
    replica: FairQueue<T>,
    /// The level and the time of the latest request, in either stage.
    latest: Option<(ServiceLevelId, Monotonic)>,
    /// The time at which all other levels become inactive.
    contended_until: Monotonic,
}

impl<T> Scheduler<T> {
    /// Creates a scheduler in which `waiting_max` client requests of one level may wait, and twice as many in total.
    /// `is_abandoned` tells whether a request has stopped waiting.
    pub fn new(waiting_max: usize, is_abandoned: fn(&T) -> bool) -> Self {
        Self {
            coordinator: FairQueue::new(Stage::Coordinator, waiting_max, is_abandoned),
            replica: FairQueue::new(Stage::Replica, REPLICA_WAITING_MAX, is_abandoned),
            latest: None,
            contended_until: Monotonic(0),
        }
    }

    fn queue(&mut self, stage: Stage) -> &mut FairQueue<T> {
        match stage {
            Stage::Coordinator => &mut self.coordinator,
            Stage::Replica => &mut self.replica,
        }
    }

    /// Decides about a request. `waiter` is called if the request must wait.
    pub fn enter(
        &mut self,
        stage: Stage,
        priority: Priority,
        now: Monotonic,
        waiter: impl FnOnce() -> T,
    ) -> Admission {
        if let Some((level, arrived)) = self.latest.replace((priority.level, now))
            && level != priority.level
        {
            if now >= self.contended_until {
                // The workload may have changed since the windows were last measured.
                self.coordinator.restart_window(now);
                self.replica.restart_window(now);
            }
            self.contended_until = arrived.after(ACTIVE_TIME);
        }
        if now < self.contended_until {
            return self.queue(stage).enter(priority, now, waiter);
        }
        Admission::Start(Ticket {
            stage,
            level: priority.level,
            started: now,
            grant: Grant::Uncontended,
        })
    }

    /// Notes that a request has ended. The caller must then call [`Self::start_next`].
    pub fn finish(&mut self, ticket: Ticket, now: Monotonic) {
        if ticket.grant != Grant::Uncontended {
            self.queue(ticket.stage).finish(ticket, now);
        }
    }

    /// Returns a waiting request that may start. Time alone can allow that, so the caller must also ask periodically.
    pub fn start_next(&mut self, stage: Stage, now: Monotonic) -> Option<(T, Ticket)> {
        let is_contended = now < self.contended_until;
        self.queue(stage).start_next(is_contended, now)
    }

    /// Returns the number of waiting requests of a level.
    pub fn waiting(&self, stage: Stage, level: ServiceLevelId) -> usize {
        match stage {
            Stage::Coordinator => self.coordinator.waiting(level),
            Stage::Replica => self.replica.waiting(level),
        }
    }
}

#[cfg(test)]
mod tests;
