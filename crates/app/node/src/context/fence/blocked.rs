//! The rules for a recovery that waits for data that may never return.
//!
//! With periodic sync, one power failure can fence every node, and one dead machine then blocks them all. That mode
//! allows the loss of recent writes, so such nodes still serve level ONE. Quorums need the operator's consent.

use super::{Fence, Fencing, PARTIAL_FENCES};
use crate::World;
use crate::context::world::BlobError;
use quorate_engine::prelude::*;
use quorate_gossip::{ApplicationState, EndpointState};
use quorate_types::sync::lock;
use quorate_types::{HostId, RequestError, TableId};
use std::collections::BTreeSet;

/// The word among a fenced node's gossiped conditions that offers requests at level ONE.
pub(super) const SERVES_ONE: &str = "serves_one";

/// The obstacles of the current recovery, and the losses that the operator has accepted.
#[derive(Debug, Default)]
pub(super) struct Blocked {
    reason: Option<String>,
    has_lacked_sources: bool,
    pub(super) has_deleted_rows: bool,
    pub(super) lost_hosts: BTreeSet<HostId>,
    lossy_tables: Vec<TableId>,
}

impl Blocked {
    /// Returns the state after a restart.
    pub(super) fn restore(has_deleted_rows: bool) -> Self {
        Self {
            has_deleted_rows,
            ..Self::default()
        }
    }

    /// Resets the state, except for the operator's consent, which also covers the tables that are rebuilt next.
    pub(super) fn end_recovery(&mut self) {
        *self = Self {
            lost_hosts: std::mem::take(&mut self.lost_hosts),
            lossy_tables: std::mem::take(&mut self.lossy_tables),
            ..Self::default()
        };
    }
}

impl Fence {
    /// Returns the reason for the latest wait of the current recovery.
    pub(crate) fn blocked_by(&self) -> Option<String> {
        lock(&self.state).blocked.reason.clone()
    }

    pub(crate) fn set_blocked_by(&self, reason: Option<String>) {
        lock(&self.state).blocked.reason = reason;
    }

    pub(crate) fn note_missing_sources(&self) {
        lock(&self.state).blocked.has_lacked_sources = true;
    }

    /// Durably ends requests at level ONE, because the node is about to delete rows that it will fetch again.
    pub(crate) async fn prepare_to_delete_rows<W: World>(
        &self,
        world: &W,
    ) -> Result<(), BlobError> {
        lock(&self.state).blocked.has_deleted_rows = true;
        self.persist(world).await
    }

    /// Returns whether the current recovery may have deleted rows of a table.
    #[inline]
    pub(crate) fn has_emptied(&self, table: TableId) -> bool {
        self.times_raised() > 0 && self.covers(table) && self.has_deleted_rows()
    }

    #[cold]
    fn has_deleted_rows(&self) -> bool {
        lock(&self.state).blocked.has_deleted_rows
    }

    pub(crate) fn accepts_loss_of(&self, host: HostId) -> bool {
        lock(&self.state).blocked.lost_hosts.contains(&host)
    }

    pub(crate) fn accepts_loss_in(&self, table: TableId) -> bool {
        lock(&self.state).blocked.lossy_tables.contains(&table)
    }

    /// Withdraws the consent for tables that have healed, so that it does not apply to a later fault.
    pub(crate) fn limit_accepted_loss_to(&self, corrupt: &[TableId]) {
        let mut state = lock(&self.state);
        state
            .blocked
            .lossy_tables
            .retain(|table| corrupt.contains(table));
        if corrupt.is_empty() && state.cause.is_none() {
            state.blocked.lost_hosts.clear();
        }
    }
}

impl<W: World> Fencing<W> {
    /// Returns whether a node is fenced, but serves requests at level ONE that no other replica can.
    pub(crate) fn serves_level_one(&self, host: HostId) -> bool {
        let gossip = self.cluster.gossip();
        if host != self.cluster.me() {
            return gossip.is_up(host)
                && gossip
                    .endpoint(host)
                    .is_some_and(|state| words_of(state).any(|word| word == SERVES_ONE));
        }
        let state = lock(&self.fence.state);
        state.blocked.has_lacked_sources
            && !state.blocked.has_deleted_rows
            && state.table.is_none()
            && !self.config.log_syncs_before_ack
            && !gossip.is_superseded()
            && self.cluster.peek().level >= PARTIAL_FENCES
    }

    /// Returns whether each of this node's ranges of a table has another replica that is not lost.
    fn has_other_replicas(&self, table: TableId, lost: &BTreeSet<HostId>) -> bool {
        let metadata = self.cluster.current_metadata();
        metadata.table_by_id(table).is_none_or(|table| {
            metadata.ranges_of(table).iter().all(|(_, set)| {
                !set.contains(self.cluster.me())
                    || set.natural.iter().any(|replica| {
                        replica.host_id != self.cluster.me() && !lost.contains(&replica.host_id)
                    })
            })
        })
    }

    /// See [`crate::Node::accept_data_loss`].
    pub(crate) fn accept_data_loss(
        &self,
        lost: &BTreeSet<HostId>,
        corrupt_rows: bool,
    ) -> Result<(), RequestError> {
        for host in lost {
            if self.cluster.has_left(*host) {
                return Err(RequestError::Invalid(format!(
                    "node {host} is not in the cluster"
                )));
            }
            if *host == self.cluster.me() || self.cluster.gossip().is_up(*host) {
                return Err(RequestError::Invalid(format!(
                    "node {host} is up, so its data is not lost"
                )));
            }
        }
        self.forks.peer_histories().give_up(lost);
        let mut tables = self.world.engine().corrupt_tables();
        let can_rebuild = tables
            .iter()
            .any(|table| self.has_other_replicas(*table, lost));
        let mut state = lock(&self.fence.state);
        if state.cause.is_some() {
            tables.extend(state.unrepaired.iter().flatten().map(|(table, _)| *table));
        } else if tables.is_empty() {
            return Ok(());
        } else if !can_rebuild {
            return Err(RequestError::Invalid(
                "this node's corrupt tables have no other replica to be rebuilt from; restore them from a backup, or truncate them".to_owned(),
            ));
        }
        state.blocked.lost_hosts.extend(lost);
        if corrupt_rows {
            state.blocked.lossy_tables = tables;
        }
        tracing::warn!(
            ?lost,
            corrupt_rows,
            "an operator accepted the loss of data: recovery will not wait for it"
        );
        Ok(())
    }
}

/// Returns the words of a node's gossiped conditions.
pub(super) fn words_of(state: &EndpointState) -> impl Iterator<Item = &str> {
    state
        .value(ApplicationState::Conditions)
        .unwrap_or_default()
        .split(' ')
}
