//! The registry of this node's running background work, through which operators see and cancel it.

use futures_util::future::{Either, select};
use quorate_cluster::TableSchema;
use quorate_diagnostics::Task;
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::fmt::Display;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

/// The tasks that are running on this node.
#[derive(Debug)]
pub(crate) struct TaskRegistry {
    host: HostId,
    begun: AtomicU64,
    running: Mutex<Vec<Weak<RunningTask>>>,
}

/// A task, which is listed until it is dropped.
#[derive(Debug)]
pub(crate) struct RunningTask {
    task: Mutex<Task>,
    cancellation: Notify,
}

/// Returns the last eight digits of a host id.
pub(crate) fn short_id(host: HostId) -> String {
    format!("{:08x}", host.0.as_u128() as u32)
}

/// Returns the id of a task that runs on `host`. Its last part routes a cancellation to that node.
pub(crate) fn task_id(kind: &str, number: impl Display, host: HostId) -> String {
    format!("{kind}-{number}-{}", short_id(host))
}

/// Describes a running task, which may concern one table.
pub(crate) fn running_task(id: String, kind: &str, table: Option<&TableSchema>) -> Task {
    Task {
        id,
        kind: kind.to_owned(),
        subject: table.map_or_default(TableSchema::full_name),
        keyspace: table.map(|table| table.keyspace.clone()),
        table: table.map(|table| table.name.clone()),
        state: "running".to_owned(),
        ..Task::default()
    }
}

impl TaskRegistry {
    pub(super) fn new(host: HostId) -> Self {
        Self {
            host,
            begun: AtomicU64::new(0),
            running: Mutex::default(),
        }
    }

    /// Registers a task that starts at `now_millis`.
    pub(crate) fn begin(
        &self,
        kind: &str,
        table: Option<&TableSchema>,
        now_millis: u64,
    ) -> Arc<RunningTask> {
        let id = task_id(kind, self.begun.fetch_add(1, Relaxed) + 1, self.host);
        let task = Arc::new(RunningTask {
            task: Mutex::new(Task {
                started_millis: Some(now_millis),
                ..running_task(id, kind, table)
            }),
            cancellation: Notify::new(),
        });
        let mut running = lock(&self.running);
        running.retain(|task| task.strong_count() > 0);
        running.push(Arc::downgrade(&task));
        task
    }

    /// Returns the tasks, oldest first.
    pub(crate) fn list(&self) -> Vec<Task> {
        let running = lock(&self.running);
        running
            .iter()
            .filter_map(Weak::upgrade)
            .map(|one| lock(&one.task).clone())
            .collect()
    }

    /// Cancels a task. Returns false if no cancellable task has this id.
    pub(crate) fn cancel(&self, id: &str) -> bool {
        let found = lock(&self.running)
            .iter()
            .filter_map(Weak::upgrade)
            .find(|one| {
                let task = lock(&one.task);
                task.id == id && task.cancellable
            });
        if let Some(task) = &found {
            task.cancellation.notify_one();
        }
        found.is_some()
    }
}

impl RunningTask {
    /// Changes the description of the task.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Task)) {
        change(&mut lock(&self.task));
    }

    /// Records the finished part of the work, from 0 to 1.
    pub(crate) fn set_fraction(&self, fraction: f64) {
        self.update(|task| task.fraction = Some(fraction));
    }

    /// Makes the task cancellable, and completes when it is cancelled.
    pub(crate) async fn cancelled(&self) {
        self.update(|task| task.cancellable = true);
        self.cancellation.notified().await;
    }

    /// Runs `work`, or drops it and returns `None` when the task is cancelled.
    pub(crate) async fn unless_cancelled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let outcome = match select(pin!(self.cancelled()), pin!(work)).await {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        };
        self.update(|task| task.cancellable = false);
        outcome
    }
}
