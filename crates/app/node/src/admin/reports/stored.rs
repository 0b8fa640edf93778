//! Writes the time series and the statement history to disk.

use super::ReportService;
use crate::World;
use crate::services::reports::stored::{EncodedFile, HistoryFiles};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the newest samples are written.
const RECENT_INTERVAL: Duration = Duration::from_mins(1);
/// The number of those intervals between two writes of everything. The newest samples span more than that.
const INTERVALS_PER_FULL_WRITE: u64 = 10;

impl<W: World> ReportService<W> {
    pub(super) async fn persist_history(self: Arc<Self>) {
        // The first write is a full one, so that a node that keeps crashing still extends its history.
        for round in 0_u64..=u64::MAX {
            self.context.world.sleep(RECENT_INTERVAL).await;
            if round.is_multiple_of(INTERVALS_PER_FULL_WRITE) {
                self.write_whole_history().await;
            } else {
                self.write_history(HistoryFiles::encode_recent).await;
            }
        }
    }

    pub(super) async fn write_whole_history(&self) {
        self.write_history(HistoryFiles::encode_all).await;
    }

    async fn write_history(&self, encode: fn(&HistoryFiles<W>) -> Vec<EncodedFile>) {
        // The last free space is for the metadata and for compactions.
        if self.context.health.is_full(self.context.me()) {
            return;
        }
        let history = HistoryFiles(self.reporter.clone());
        // The panic hook has logged a failure.
        let Ok(files) = self.table_queue.run(move || encode(&history)).await else {
            return;
        };
        for (name, json) in files {
            if let Err(error) = self.context.world.persist_blob(name, json.into()).await {
                tracing::warn!(%error, "failed to write the history of charts and statements; a restart would lose its newest part");
                return;
            }
        }
    }
}
