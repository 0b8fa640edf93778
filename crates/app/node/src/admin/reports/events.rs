//! Records this node's starts, stops and observations in its event history, and keeps the history on disk.

use super::ReportService;
use crate::World;
use crate::context::events::EventStore;
use futures_util::future::{join, select};
use quorate_diagnostics::events::{STARTED, STOPPED};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The shortest time between two writes, which share a thread with those of the metadata log.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The longest time for which the last writes delay a shutdown.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

impl<W: World> ReportService<W> {
    pub(super) fn events(&self) -> &EventStore {
        self.metadata_service.events()
    }

    pub(super) fn record_start(&self) {
        let local = &self.reporter;
        let build = &self.context.identity().build;
        let message = if self.events().load(&self.context.world) {
            format!("started version {build}, after a crash or a forced stop")
        } else {
            format!("started version {build}")
        };
        self.events()
            .record(local.node_event(self.context.me(), STARTED, message));
    }

    /// Records that the node begins an orderly shutdown, and writes the history of charts and statements.
    pub async fn record_stop(&self) {
        let local = &self.reporter;
        self.events().record(local.node_event(
            self.context.me(),
            STOPPED,
            "began to shut down".to_owned(),
        ));
        let write = pin!(join(
            self.events().persist(&self.context.world),
            self.write_whole_history()
        ));
        // If the write fails, the next start is merely described as following a forced stop.
        select(write, pin!(self.context.world.sleep(LAST_WRITE_TIMEOUT))).await;
    }

    pub(super) async fn watch_rounds(self: Arc<Self>) {
        loop {
            self.reporter.watch_round(self.events()).await;
        }
    }

    pub(super) async fn persist_events(self: Arc<Self>) {
        let world = &self.context.world;
        loop {
            self.events().changed().await;
            while let Err(error) = self.events().persist(world).await {
                tracing::warn!(%error, "failed to write the event history; a restart would lose its newest events");
                world.sleep(RETRY_PAUSE).await;
            }
            world.sleep(WRITE_INTERVAL).await;
        }
    }
}
