//! Records this node's starts, stops and observations in its event history, and keeps the history on disk.

use super::ReportService;
use crate::World;
use crate::context::events::EventStore;
use futures_util::future::select;
use quorate_diagnostics::events::{STARTED, STOPPED};
use std::pin::pin;
use std::time::Duration;

/// The shortest time between two writes, which share a thread with those of the metadata log.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The longest time for which the last write delays a shutdown.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

impl<W: World> ReportService<W> {
    pub(super) fn events(&self) -> &EventStore {
        self.0.metadata_service.events()
    }

    pub(super) fn record_start(&self) {
        let local = self.local();
        let build = &local.identity().build;
        let message = if self.events().load(local.world()) {
            format!("started version {build}, after a crash or a forced stop")
        } else {
            format!("started version {build}")
        };
        self.events()
            .record(local.node_event(local.me(), STARTED, message));
    }

    /// Records that the node begins an orderly shutdown.
    pub async fn record_stop(&self) {
        let local = self.local();
        self.events().record(local.node_event(
            local.me(),
            STOPPED,
            "began to shut down".to_owned(),
        ));
        let write = pin!(self.events().persist(local.world()));
        // If the write fails, the next start is merely described as following a forced stop.
        select(write, pin!(local.world().sleep(LAST_WRITE_TIMEOUT))).await;
    }

    pub(super) async fn watch_rounds(self) {
        loop {
            self.local().watch_round(self.events()).await;
        }
    }

    pub(super) async fn persist_events(self) {
        let world = self.local().world();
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
