//! This node's part of the event history, and its durable copy.

use super::world::BlobError;
use crate::World;
use crate::context::state_files;
use quorate_diagnostics::events::{Event, EventLog};
use quorate_types::sync::lock;
use std::sync::Mutex;
use tokio::sync::Notify;

/// The events that this node has recorded. Recording one does no I/O.
#[derive(Debug, Default)]
pub(crate) struct EventStore {
    log: Mutex<EventLog>,
    changed: Notify,
    /// Orders the writes, so that an older copy cannot replace a newer one.
    writing: tokio::sync::Mutex<()>,
}

impl EventStore {
    pub(crate) fn record(&self, event: Event) {
        lock(&self.log).push(event);
        self.changed.notify_one();
    }

    /// Returns the events, newest first. `address` is that of this node.
    pub(crate) fn report(&self, address: &str) -> Vec<Event> {
        lock(&self.log).report(address)
    }

    /// Adds the events of earlier runs. Returns whether the last of them ended without an orderly shutdown.
    pub(crate) fn load(&self, world: &impl World) -> bool {
        let stored = state_files::EVENTS.load(world, |json| EventLog::from_json(&json).ok());
        let stored = stored.ok().flatten().unwrap_or_default();
        let is_unfinished = stored.has_unfinished_run();
        lock(&self.log).prepend(stored);
        is_unfinished
    }

    /// Waits until an event has been recorded since the previous call.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) async fn persist(&self, world: &impl World) -> Result<(), BlobError> {
        let _writing = self.writing.lock().await;
        let json = lock(&self.log).to_json();
        world
            .persist_blob(state_files::EVENTS.name, json.into())
            .await
    }
}
