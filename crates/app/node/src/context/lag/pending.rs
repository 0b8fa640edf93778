//! Accounts for the writes that this node has yet to deliver, so that it can answer barriers.
//!
//! ```text
//!   pending change ──▶ write in progress ──▶ hint ──▶ acknowledged
//!         └───────────────────┴───────────────┴─────▶ recorded loss
//! ```
//!
//! Only LWTs and counter updates begin as a [`PendingChange`]. Writes in progress are in `context/in_progress.rs`.
//!
//! # Invariants
//!
//! * **DW5** A write enters its next stage before it leaves the previous one, and a barrier inspects the stages in
//!   order. The barrier therefore finds the write in at least one of them.

use super::{Lag, LagState};
use crate::World;
use arc_swap::ArcSwap;
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{HostId, TableId, Token};
use std::sync::{Arc, Mutex, Weak};

/// The changes that began between two barriers. Each holds a reference, so the group is freed when all have ended.
#[derive(Debug, Clone)]
pub(crate) struct ChangeGroup(Arc<Mutex<LagState>>);

/// All pending changes of a node.
#[derive(Debug)]
pub(crate) struct PendingChanges {
    current: ArcSwap<ChangeGroup>,
    earlier: Mutex<Vec<Weak<ChangeGroup>>>,
}

impl PendingChanges {
    pub(super) fn new(state: Arc<Mutex<LagState>>) -> Self {
        Self {
            current: ArcSwap::from_pointee(ChangeGroup(state)),
            earlier: Mutex::default(),
        }
    }
}

/// A change that may become visible on a replica before its write begins. Dropping it records a loss for all replicas.
#[derive(Debug)]
#[must_use]
pub(crate) struct PendingChange {
    group: Option<Arc<ChangeGroup>>,
    partition: (TableId, Token),
}

impl PendingChange {
    /// Ends the change because its write has begun, or because it certainly had no effect.
    #[inline]
    pub(crate) fn finish(mut self) {
        self.group = None;
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        if let Some(group) = &self.group {
            lock(&group.0).losses.record(None, Some(self.partition));
        }
    }
}

/// A change of the stored hints for one replica, which lasts until this value is dropped.
pub(crate) struct HintChange<'a, W: World> {
    lag: &'a Lag<W>,
    replica: HostId,
    deleted: u64,
}

impl<W: World> HintChange<'_, W> {
    /// Ends a change that has deleted this number of hints.
    pub(crate) fn finish(mut self, deleted: u64) {
        self.deleted = deleted;
        drop(self);
    }
}

impl<W: World> Drop for HintChange<'_, W> {
    fn drop(&mut self) {
        if let Some(ledger) = self.lag.state().0.hints.get_mut(&self.replica) {
            ledger.end_change(self.deleted);
        }
    }
}

impl<W: World> Lag<W> {
    /// Begins a change of a partition. Barriers that arrive from now on wait for it.
    #[inline]
    pub(crate) fn pending_change(&self, table: TableId, token: Token) -> PendingChange {
        PendingChange {
            group: Some(self.changes.current.load_full()),
            partition: (table, token),
        }
    }

    /// Returns the groups of all pending changes. Later changes join a new group.
    pub(crate) fn changes_in_progress(&self) -> Vec<Weak<ChangeGroup>> {
        let changes = &self.changes;
        let mut earlier = lock(&changes.earlier);
        if Arc::strong_count(&changes.current.load()) > 1 {
            let next = Arc::new(ChangeGroup::clone(&changes.current.load()));
            earlier.push(Arc::downgrade(&changes.current.swap(next)));
        }
        earlier.retain(|group| group.strong_count() > 0);
        earlier.clone()
    }

    /// Records that an encoded mutation will never be delivered to a replica.
    pub(crate) fn record_lost_write(&self, replica: HostId, mutation: &Bytes) {
        let partition = Mutation::peek(mutation)
            .ok()
            .map(|(table, _, token)| (table, token));
        self.state().0.losses.record(Some(replica), partition);
    }

    /// Begins to store `added` hints for a replica, or to delete some.
    pub(crate) fn change_hints(&self, replica: HostId, added: u64) -> HintChange<'_, W> {
        if let Some(ledger) = self.state().0.hints.get_mut(&replica) {
            ledger.begin_change(added);
        }
        HintChange {
            lag: self,
            replica,
            deleted: 0,
        }
    }

    /// Returns the number of hints for a replica, or `None` while it is changing. Records a loss if any are missing.
    pub(super) fn audit_hints(&self, state: &mut LagState, replica: HostId) -> Option<u64> {
        let summary = self
            .world
            .engine()
            .hint_summary()
            .into_iter()
            .find(|stored| stored.target == replica);
        let stored = summary.map_or(0, |stored| stored.hints);
        if let Some(ledger) = state.hints.get_mut(&replica)
            && ledger.audit(stored)?
        {
            state.losses.record(Some(replica), None);
        }
        Some(stored)
    }
}
