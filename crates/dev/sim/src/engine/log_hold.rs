//! The simulated engine's support for the commit log archive.

use super::SimEngine;
use super::write_queues::{Effect, QueueKind};
use crate::bugs::InjectedBug;
use bytes::Bytes;
use quorate_engine::{EngineError, LogPage, LogRecord};
use quorate_types::sync::lock;

impl SimEngine {
    /// Logs the current second. Called before a sync's writes reach the disk.
    pub(super) fn log_clock(&self) {
        let secs = (self.0.clock.read(self.0.executor.now_micros()) / 1_000_000) as u32;
        let error = u32::from(self.0.injected == Some(InjectedBug::DateWritesEarly));
        lock(&self.0.disk).held_log.set_clock(secs - error);
    }

    pub(super) async fn append_catalog(&self, catalog: Bytes) -> Result<u64, EngineError> {
        self.submit(QueueKind::Log, Effect::Sync).await?;
        Ok(lock(&self.0.disk).held_log.append_catalog(catalog))
    }

    pub(super) async fn read_held_log(&self, from: u64) -> Result<Option<LogPage>, EngineError> {
        self.submit(QueueKind::Log, Effect::Sync).await?;
        let mut page = lock(&self.0.disk).held_log.read(from);
        if let Some(page) = page
            .as_mut()
            .filter(|_| self.0.injected == Some(InjectedBug::ArchiveNoWrites))
        {
            page.records
                .retain(|(record, _)| !matches!(record, LogRecord::Mutation(_)));
        }
        Ok(page)
    }
}
