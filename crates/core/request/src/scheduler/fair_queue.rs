//! Start-time fair queueing of the requests of service levels.
//!
//! Each request advances the *tag* of its level by its expected duration, divided by the level's shares. The waiting
//! level with the lowest tag starts next, and its tag becomes the *virtual time*. A level whose tag is behind the virtual
//! time has used less than its share. It has *credit*, and its requests start without waiting for the window.

use super::window::Window;
use super::{Admission, Grant, Priority, Stage, Ticket};
use quorate_cluster::{ServiceLevel, ServiceLevelId, WorkloadType};
use quorate_types::Monotonic;
use std::collections::{BTreeMap, VecDeque};

/// The expected duration of a level's first request.
const INITIAL_MICROS: u64 = 1_000;
/// The number of requests over which durations are averaged.
const AVERAGED_REQUESTS: u64 = 16;

/// The requests of one stage.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    stage: Stage,
    levels: BTreeMap<ServiceLevelId, LevelQueue<T>>,
    virtual_time: i128,
    window: Window,
    /// The number of waiting requests of all levels.
    waiting: usize,
    /// The limit for one level.
    waiting_max: usize,
    is_abandoned: fn(&T) -> bool,
}

#[derive(Debug)]
struct LevelQueue<T> {
    priority: Priority,
    waiting: VecDeque<T>,
    running: u32,
    tag: i128,
    mean_micros: u64,
}

impl<T> LevelQueue<T> {
    const fn new(priority: Priority) -> Self {
        Self {
            priority,
            waiting: VecDeque::new(),
            running: 0,
            tag: i128::MIN,
            mean_micros: INITIAL_MICROS,
        }
    }

    /// Returns the number of requests for which the level may save credit.
    const fn burst(&self) -> u32 {
        match self.priority.workload_type {
            Some(WorkloadType::Interactive) => 256,
            None => 32,
            Some(WorkloadType::Batch) => 0,
        }
    }

    fn cost(&self) -> i128 {
        i128::from(self.mean_micros) * i128::from(ServiceLevel::DEFAULT_SHARES)
            / i128::from(self.priority.shares)
    }

    /// Returns the tag of the next request. Without the lower bound, a level that was idle for long could exclude all
    /// others for as long.
    fn next_tag(&self, virtual_time: i128) -> i128 {
        self.tag
            .max(virtual_time - i128::from(self.burst()) * self.cost())
    }

    /// Charges the level for a request, and advances the virtual time.
    fn start(&mut self, virtual_time: &mut i128) {
        let tag = self.next_tag(*virtual_time);
        *virtual_time = tag.max(*virtual_time);
        self.tag = tag + self.cost();
        self.running += 1;
    }
}

impl<T> FairQueue<T> {
    pub(super) fn new(stage: Stage, waiting_max: usize, is_abandoned: fn(&T) -> bool) -> Self {
        Self {
            stage,
            levels: BTreeMap::new(),
            virtual_time: 0,
            window: Window::default(),
            waiting: 0,
            waiting_max,
            is_abandoned,
        }
    }

    pub(super) fn restart_window(&mut self, now: Monotonic) {
        self.window.restart(now);
    }

    pub(super) fn waiting(&self, level: ServiceLevelId) -> usize {
        self.levels
            .get(&level)
            .map_or(0, |queue| queue.waiting.len())
    }

    pub(super) fn enter(
        &mut self,
        priority: Priority,
        now: Monotonic,
        waiter: impl FnOnce() -> T,
    ) -> Admission {
        let queue = self
            .levels
            .entry(priority.level)
            .or_insert_with(|| LevelQueue::new(priority));
        queue.priority = priority;
        while queue.waiting.front().is_some_and(self.is_abandoned) {
            queue.waiting.pop_front();
            self.waiting -= 1;
        }
        let has_credit = queue.next_tag(self.virtual_time) < self.virtual_time;
        let grant = if has_credit && queue.waiting.is_empty() {
            Grant::Credit
        } else if self.waiting == 0 && queue.running < queue.burst() {
            Grant::Burst
        } else if self.waiting == 0 && self.window.has_room(now) {
            self.window.start(now);
            Grant::Window
        } else if queue.waiting.len() >= self.waiting_max
            // A level with an empty queue always gets a place, so that others cannot keep it out.
            || (self.waiting >= 2 * self.waiting_max && !queue.waiting.is_empty())
        {
            return Admission::Refuse;
        } else {
            queue.waiting.push_back(waiter());
            self.waiting += 1;
            return Admission::Wait;
        };
        queue.start(&mut self.virtual_time);
        Admission::Start(Ticket {
            stage: self.stage,
            level: priority.level,
            started: now,
            grant,
        })
    }

    pub(super) fn finish(&mut self, ticket: Ticket, now: Monotonic) {
        if ticket.grant == Grant::Window {
            self.window.finish(ticket.started, now);
        }
        if let Some(queue) = self.levels.get_mut(&ticket.level) {
            let micros = now.0.saturating_sub(ticket.started.0);
            let sum = queue.mean_micros * (AVERAGED_REQUESTS - 1) + micros;
            queue.mean_micros = sum.div_ceil(AVERAGED_REQUESTS);
            queue.running -= 1;
        }
    }

    pub(super) fn start_next(&mut self, is_contended: bool, now: Monotonic) -> Option<(T, Ticket)> {
        while self.waiting > 0 && (!is_contended || self.window.has_room(now)) {
            let virtual_time = self.virtual_time;
            let queue = self
                .levels
                .values_mut()
                .filter(|queue| !queue.waiting.is_empty())
                .min_by_key(|queue| queue.next_tag(virtual_time))?;
            let waiter = queue.waiting.pop_front()?;
            self.waiting -= 1;
            if (self.is_abandoned)(&waiter) {
                continue;
            }
            let grant = if is_contended {
                queue.start(&mut self.virtual_time);
                self.window.start(now);
                Grant::Window
            } else {
                Grant::Uncontended
            };
            let ticket = Ticket {
                stage: self.stage,
                level: queue.priority.level,
                started: now,
                grant,
            };
            return Some((waiter, ticket));
        }
        None
    }
}
