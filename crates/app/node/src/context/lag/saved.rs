//! Saves gaps and losses at a clean stop, so that a rolling restart needs no repair.

use super::Lag;
use crate::World;
use crate::context::in_progress::Requests;
use crate::context::runs::Runs;
use crate::context::world::BlobError;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_engine::prelude::*;
use quorate_lag::{GapCause, HintLedger, SavedState, Wire};
use quorate_types::{ProtocolBug, Token, TokenRange};
use std::sync::atomic::Ordering;

/// The blob with the [`SavedState`]. It is empty while the node runs.
const BLOB: &str = "lag";
/// The blob with the clock readings that the node had at its last clean stop.
const CLOCKS_BLOB: &str = "run-clocks";

impl<W: World> Lag<W> {
    /// Returns whether the previous run stopped cleanly. Must precede [`Self::open`].
    pub(crate) fn was_saved(&self) -> bool {
        matches!(self.world.load_blob(BLOB), Ok(Some(bytes)) if !bytes.is_empty())
    }

    /// Restores and erases the saved state. This must precede all reads and writes.
    pub(crate) async fn open(&self, runs: &Runs) -> Result<(), BlobError> {
        let stored = self.world.load_blob(BLOB).map(Option::unwrap_or_default);
        if !stored.as_ref().is_ok_and(Bytes::is_empty) {
            self.world.persist_blob(BLOB, Bytes::new()).await?;
        }
        self.restore(stored.ok().and_then(|bytes| SavedState::decode(&bytes)));
        // If the file is unreadable, the peers supply the readings.
        if let Ok(Some(bytes)) = self.world.load_blob(CLOCKS_BLOB) {
            runs.import(
                Wire::decode(&bytes).unwrap_or_default(),
                self.world.monotonic(),
            );
        }
        Ok(())
    }

    fn restore(&self, saved: Option<SavedState>) {
        self.on_metadata(&self.cluster.current_metadata());
        let (mut state, now) = self.state();
        let Some(saved) = saved.filter(|saved| saved.epoch == self.cluster.epoch()) else {
            if !ProtocolBug::RestartUnnoticed.is_injected() {
                state
                    .tracker
                    .on_data_loss(self.fence.incarnation, GapCause::UncleanRestart, now);
                state.losses.record(None, None);
            }
            return;
        };
        for (table, cause) in saved.gaps {
            state.tracker.open_gap(table, TokenRange::FULL, cause, now);
        }
        state.losses.restore(saved.losses);
        for (replica, count) in saved.hints {
            state.hints.insert(replica, HintLedger::new(count));
        }
    }

    /// Saves the state, after the engine has been closed. The node then takes no further part in barriers.
    pub(crate) async fn save(&self, requests: &Requests) {
        if let Some(saved) = self.final_state(requests)
            && let Err(error) = self.world.persist_blob(BLOB, saved.encode()).await
        {
            tracing::warn!(%error, "failed to store the replica lag state; after the restart, bounded reads use more replicas until a repair");
        }
    }

    /// Saves the clocks that session tokens name, once this node issues no more tokens.
    pub(crate) async fn save_run_clocks(&self, runs: &Runs) {
        if self.cluster.peek().level >= Level::RUN_CLOCKS {
            let now = self.world.monotonic();
            runs.observe(self.cluster.me(), self.run(), now, now);
            let clocks = runs.export(now).encode();
            if let Err(error) = self.world.persist_blob(CLOCKS_BLOB, clocks).await {
                tracing::warn!(%error, "failed to store the clocks of session tokens; after the restart, older sessions may need more replicas");
            }
        }
    }

    fn final_state(&self, requests: &Requests) -> Option<SavedState> {
        let metadata = self.cluster.current_metadata();
        let members = || metadata.present_nodes().map(|node| node.host_id);
        // No hint can be stored any more, so a write that is still to be sent or acknowledged may be lost.
        let is_writing = requests.in_flight.load(Ordering::Acquire) > 0
            || metadata
                .views()
                .any(|(_, view)| view.built_through != Some(Token::MAX))
            || !self.changes_in_progress().is_empty()
            || members().any(|host| !requests.writes_pending_for(host).is_empty());
        let (mut state, _) = self.state();
        state.is_saved = true;
        for host in members() {
            if is_writing || self.audit_hints(&mut state, host).is_none() {
                state.losses.record(Some(host), None);
            }
        }
        (metadata.level >= Level::CONSISTENCY && !state.is_fenced).then(|| SavedState {
            epoch: state.tracker.epoch(),
            gaps: state.tracker.tables_with_gap(),
            losses: state.losses.unacknowledged(),
            hints: self
                .world
                .engine()
                .hint_summary()
                .iter()
                .map(|stored| (stored.target, stored.hints))
                .collect(),
        })
    }
}
