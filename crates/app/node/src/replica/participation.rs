//! Records when this data directory last took part in a repair or a range movement. Recovery uses the time to tell an
//! old copy from a directory that has only missed a watermark.

use crate::World;
use crate::context::{NodeContext, state_files};
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_repair::{DirectoryHistory, PARTICIPATION_INTERVAL_SECS};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The record of this data directory's last repair or range movement.
pub(crate) struct Participation<W: World> {
    context: Arc<NodeContext<W>>,
    /// The time that this run has last stored. The lock is held during the write.
    recorded_at: Mutex<u32>,
}

impl<W: World> Participation<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            recorded_at: Mutex::new(0),
        }
    }

    /// Returns the recorded time, which is zero without a record, or `None` if it cannot be known.
    fn participated_at(&self) -> Option<u32> {
        if self.context.peek().level < Level::REPAIR_PARTICIPATION {
            return None;
        }
        let stored = state_files::REPAIRED.load(&self.context.world, |bytes| {
            bytes.first_chunk::<4>().copied()
        });
        Some(stored.ok()?.map_or(0, u32::from_be_bytes))
    }

    /// Records the current time, unless this directory may be an old copy.
    pub(super) async fn record(&self) {
        let context = &self.context;
        if context.peek().level < Level::REPAIR_PARTICIPATION || context.fence.may_be_outdated() {
            return;
        }
        let mut recorded_at = self.recorded_at.lock().await;
        let now = context.clock.now_in_seconds().0;
        if recorded_at.abs_diff(now) < PARTICIPATION_INTERVAL_SECS {
            return;
        }
        match context
            .world
            .persist_blob(
                state_files::REPAIRED.name,
                Bytes::copy_from_slice(&now.to_be_bytes()),
            )
            .await
        {
            Ok(()) => *recorded_at = now,
            Err(error) => {
                tracing::warn!(%error, "failed to store the time of the last repair; recovery from a fence may discard writes that only this node has");
            }
        }
    }

    /// Returns the times from which recovery decides which writes to hand over.
    pub(crate) fn directory_history(&self) -> DirectoryHistory {
        let started_secs =
            u32::try_from(self.context.clock.started_micros() / 1_000_000).unwrap_or(0);
        let generations = self.context.fence.earlier_generations().into_iter();
        DirectoryHistory {
            participated_at: self.participated_at(),
            earlier_starts: generations
                .filter_map(|generation| u32::try_from(generation.0).ok())
                .collect(),
            serving_since: self.context.status.has_served().then_some(started_secs),
        }
    }
}
