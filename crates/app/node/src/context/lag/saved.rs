//! Saves gaps and losses at a clean stop, so that a rolling restart needs no repair.

use super::Lag;
use crate::World;
use crate::context::in_progress::Requests;
use crate::context::runs::Runs;
use crate::context::state_files;
use crate::context::world::BlobError;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_engine::prelude::*;
use quorate_lag::{GapCause, HintLedger, SavedState, Wire};
use quorate_types::{ProtocolBug, Token, TokenRange};
use std::sync::atomic::Ordering;

impl<W: World> Lag<W> {
    /// Returns whether the previous run stopped cleanly. Must precede [`Self::open`].
    pub(crate) fn was_saved(&self) -> bool {
        matches!(state_files::LAG.load(&self.world, Some), Ok(Some(bytes)) if !bytes.is_empty())
    }

    /// Restores and erases the saved state. This must precede all reads and writes.
    pub(crate) async fn open(&self, runs: &Runs) -> Result<(), BlobError> {
        let stored = state_files::LAG.load(&self.world, |bytes| {
            if bytes.is_empty() {
                return Some(None);
            }
            SavedState::decode(&bytes).map(Some)
        });
        let stored = stored.map(Option::flatten);
        if !matches!(stored, Ok(None)) {
            self.world
                .persist_blob(state_files::LAG.name, Bytes::new())
                .await?;
        }
        self.restore(stored.ok().flatten());
        if let Ok(Some(clocks)) =
            state_files::RUN_CLOCKS.load(&self.world, |bytes| Wire::decode(&bytes))
        {
            runs.import(clocks, self.world.monotonic());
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
            && let Err(error) = self
                .world
                .persist_blob(state_files::LAG.name, saved.encode())
                .await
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
            if let Err(error) = self
                .world
                .persist_blob(state_files::RUN_CLOCKS.name, clocks)
                .await
            {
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
                .keyspaces
                .directory()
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
