//! A deterministic single-threaded executor with virtual time. The seed chooses which ready task runs next.
//! When no task is ready, the clock jumps to the next timer.
//!
//! Every task belongs to a [`Group`]: one incarnation of a node, or the simulation around the nodes. Killing
//! a group drops its tasks at their current await points. A paused group does not run, and handles everything
//! that became due when it resumes.
//!
//! # Invariants
//!
//! * **V1** Time passes only when no task is ready.
//! * **V2** No lock is held while foreign code runs: a poll, an action, a drop.

use crate::rng::Rng;
use crate::trace::Trace;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use std::{fmt, mem};

/// The number of polls without progress of time after which the run counts as livelocked.
const POLLS_PER_INSTANT_MAX: u64 = 200_000;

/// A set of tasks that are paused and killed together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group(u64);

impl Group {
    /// The tasks outside the nodes. This group is never killed.
    pub const WORLD: Self = Self(0);
}

/// The reason why a run ended without a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    /// No task is ready and no timer is set.
    #[error("every task waits, and no timer is set")]
    Deadlock,
    /// Tasks keep waking one another without time passing.
    #[error("tasks run without end at {0:?}")]
    Livelock(Duration),
    /// The limit of virtual time was reached.
    #[error("not done after {0:?} of virtual time")]
    OutOfTime(Duration),
}

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
type Action = Box<dyn FnOnce() + Send>;
type TaskId = u64;

/// The executor. Clones share the same state.
#[derive(Clone)]
pub struct Executor(Arc<Shared>);

struct Shared {
    now_micros: AtomicU64,
    core: Mutex<Core>,
    ready: Arc<Mutex<Vec<TaskId>>>,
    trace: Mutex<Trace>,
}

struct Core {
    sequence: u64,
    timers: BTreeMap<(u64, u64), Timer>,
    tasks: BTreeMap<TaskId, Slot>,
    groups: BTreeMap<Group, GroupState>,
    order: Rng,
}

enum Timer {
    Wake(Waker),
    Run(Group, Action),
}

struct Slot {
    group: Group,
    waker: Arc<TaskWaker>,
    /// `None` while it is being polled.
    task: Option<Task>,
}

#[derive(Default)]
struct GroupState {
    paused: bool,
    held_tasks: Vec<TaskId>,
    held_actions: Vec<Action>,
}

struct TaskWaker {
    id: TaskId,
    queued: AtomicBool,
    ready: Arc<Mutex<Vec<TaskId>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            lock(&self.ready).push(self.id);
        }
    }
}

impl Core {
    const fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}

impl Executor {
    /// Returns an executor with no tasks, at time zero.
    pub fn new(order: Rng, trace: Trace) -> Self {
        let groups = BTreeMap::from([(Group::WORLD, GroupState::default())]);
        Self(Arc::new(Shared {
            now_micros: AtomicU64::new(0),
            core: Mutex::new(Core {
                sequence: 0,
                timers: BTreeMap::new(),
                tasks: BTreeMap::new(),
                groups,
                order,
            }),
            ready: Arc::default(),
            trace: Mutex::new(trace),
        }))
    }

    /// Returns the virtual time, in microseconds since the start of the run.
    pub fn now_micros(&self) -> u64 {
        self.0.now_micros.load(Ordering::Relaxed)
    }

    /// Records an event in the trace.
    pub fn note(&self, event: fmt::Arguments<'_>) {
        let now_micros = self.now_micros();
        lock(&self.0.trace).note(now_micros, event);
    }

    /// Returns the trace's hash and its number of events.
    pub fn trace_hash(&self) -> (u64, u64) {
        let trace = lock(&self.0.trace);
        (trace.hash(), trace.events())
    }

    /// Creates a group.
    pub fn new_group(&self) -> Group {
        let mut core = lock(&self.0.core);
        let group = Group(core.next_sequence());
        core.groups.insert(group, GroupState::default());
        group
    }

    /// Returns true if a group has not been killed.
    pub fn is_alive(&self, group: Group) -> bool {
        lock(&self.0.core).groups.contains_key(&group)
    }

    /// Spawns a task in a group. If the group has been killed, the task is dropped.
    pub fn spawn(&self, group: Group, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(group, Box::pin(task));
    }

    fn spawn_boxed(&self, group: Group, task: Task) {
        let mut core = lock(&self.0.core);
        if !core.groups.contains_key(&group) {
            drop(core);
            drop(task);
            return;
        }
        let id = core.next_sequence();
        let waker = Arc::new(TaskWaker {
            id,
            queued: AtomicBool::new(false),
            ready: self.0.ready.clone(),
        });
        let slot = Slot {
            group,
            waker: waker.clone(),
            task: Some(task),
        };
        core.tasks.insert(id, slot);
        drop(core);
        waker.wake();
    }

    /// Runs an action after a delay, unless the group has been killed by then.
    pub fn after(&self, delay: Duration, group: Group, action: impl FnOnce() + Send + 'static) {
        let mut core = lock(&self.0.core);
        let due = self.now_micros().saturating_add(delay.as_micros() as u64);
        let sequence = core.next_sequence();
        let timer = Timer::Run(group, Box::new(action));
        core.timers.insert((due, sequence), timer);
    }

    /// Returns a future that completes after `duration` of virtual time.
    pub fn sleep(&self, duration: Duration) -> Sleep {
        let now = self.now_micros();
        Sleep {
            executor: self.clone(),
            due: now.saturating_add(duration.as_micros() as u64),
            key: None,
        }
    }

    /// Suspends a group. Its tasks and timers that become due wait until it resumes.
    pub fn pause(&self, group: Group) {
        if let Some(state) = lock(&self.0.core).groups.get_mut(&group) {
            state.paused = true;
        }
    }

    /// Resumes a paused group.
    pub fn resume(&self, group: Group) {
        let (tasks, actions) = {
            let mut core = lock(&self.0.core);
            let Some(state) = core.groups.get_mut(&group).filter(|state| state.paused) else {
                return;
            };
            state.paused = false;
            (
                mem::take(&mut state.held_tasks),
                mem::take(&mut state.held_actions),
            )
        };
        lock(&self.0.ready).extend(tasks);
        for action in actions {
            action();
        }
    }

    /// Kills a group and drops its tasks.
    pub fn kill(&self, group: Group) {
        let dead = {
            let mut core = lock(&self.0.core);
            let state = core.groups.remove(&group);
            let ids: Vec<TaskId> = core
                .tasks
                .iter()
                .filter(|(_, slot)| slot.group == group)
                .map(|(id, _)| *id)
                .collect();
            let tasks: Vec<Option<Slot>> = ids.iter().map(|id| core.tasks.remove(id)).collect();
            (state, tasks)
        };
        drop(dead);
    }

    /// Drops all tasks and timers, to break the reference cycles between them.
    pub fn shut_down(&self) {
        loop {
            let (tasks, timers, groups) = {
                let mut core = lock(&self.0.core);
                (
                    mem::take(&mut core.tasks),
                    mem::take(&mut core.timers),
                    mem::take(&mut core.groups),
                )
            };
            lock(&self.0.ready).clear();
            if tasks.is_empty() && timers.is_empty() && groups.is_empty() {
                return;
            }
            drop((tasks, timers, groups));
        }
    }

    /// Runs tasks until `main` completes.
    ///
    /// # Errors
    /// [`RunError`].
    pub fn run<T: Send + 'static>(
        &self,
        main: impl Future<Output = T> + Send + 'static,
        limit: Duration,
    ) -> Result<T, RunError> {
        let result = Arc::new(Mutex::new(None));
        let slot = result.clone();
        self.spawn(Group::WORLD, async move {
            let outcome = main.await;
            *lock(&slot) = Some(outcome);
        });
        let mut polls = 0;
        loop {
            if let Some(id) = self.next_ready() {
                polls += 1;
                if polls > POLLS_PER_INSTANT_MAX {
                    let now = Duration::from_micros(self.now_micros());
                    return Err(RunError::Livelock(now));
                }
                self.poll(id);
                if let Some(outcome) = lock(&result).take() {
                    return Ok(outcome);
                }
            } else {
                polls = 0;
                self.pass_time(limit)?;
            }
        }
    }

    fn next_ready(&self) -> Option<TaskId> {
        let mut ready = lock(&self.0.ready);
        match ready.len() {
            0 => None,
            1 => ready.pop(),
            length => {
                let index = lock(&self.0.core).order.index(length);
                Some(ready.swap_remove(index))
            }
        }
    }

    fn poll(&self, id: TaskId) {
        let (mut task, waker) = {
            let mut core = lock(&self.0.core);
            let core = &mut *core;
            let Some(slot) = core.tasks.get_mut(&id) else {
                return;
            };
            if let Some(group) = core
                .groups
                .get_mut(&slot.group)
                .filter(|group| group.paused)
            {
                group.held_tasks.push(id);
                return;
            }
            slot.waker.queued.store(false, Ordering::Relaxed);
            let Some(task) = slot.task.take() else { return };
            lock(&self.0.trace).mix(self.now_micros().wrapping_mul(31).wrapping_add(id));
            (task, Waker::from(slot.waker.clone()))
        };
        let polled = task.as_mut().poll(&mut Context::from_waker(&waker));
        let mut core = lock(&self.0.core);
        if polled.is_ready() {
            core.tasks.remove(&id);
        } else if let Some(slot) = core.tasks.get_mut(&id) {
            slot.task = Some(task);
            return;
        }
        drop(core);
        drop(task);
    }

    /// Advances the clock to the next timer and fires it.
    fn pass_time(&self, limit: Duration) -> Result<(), RunError> {
        debug_assert!(lock(&self.0.ready).is_empty(), "V1: a task is ready");
        let mut core = lock(&self.0.core);
        let Some(((due, _), timer)) = core.timers.pop_first() else {
            return Err(RunError::Deadlock);
        };
        if u128::from(due) > limit.as_micros() {
            return Err(RunError::OutOfTime(limit));
        }
        self.0.now_micros.fetch_max(due, Ordering::Relaxed);
        match timer {
            Timer::Wake(waker) => {
                drop(core);
                waker.wake();
            }
            Timer::Run(group, action) => match core.groups.get_mut(&group) {
                Some(state) if state.paused => state.held_actions.push(action),
                Some(_) => {
                    drop(core);
                    action();
                }
                None => {
                    drop(core);
                    drop(action);
                }
            },
        }
        Ok(())
    }
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Executor(at {} us)", self.now_micros())
    }
}

/// A future that completes at a given virtual time.
#[derive(Debug)]
pub struct Sleep {
    executor: Executor,
    due: u64,
    key: Option<(u64, u64)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.executor.now_micros() >= self.due {
            return Poll::Ready(());
        }
        let Self { executor, due, key } = &mut *self;
        let mut core = lock(&executor.0.core);
        let key = *key.get_or_insert_with(|| (*due, core.next_sequence()));
        core.timers
            .insert(key, Timer::Wake(context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let timer = lock(&self.executor.0.core).timers.remove(&key);
            drop(timer);
        }
    }
}

#[cfg(test)]
mod tests;
