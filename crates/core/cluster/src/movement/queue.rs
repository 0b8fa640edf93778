//! Schema changes that were accepted, and wait for a range movement of their own.
//!
//! A change is queued if another movement is running, or if its own was aborted because nodes were down. One node
//! starts it when the nodes that it needs are up.
//!
//! # Invariants
//!
//! * **MQ1** An accepted change takes effect or stays queued, unless an operator cancels it, a later statement
//!   replaces it, or its keyspace or table is dropped.

use super::PlanError;
use crate::{
    Keyspaces, LayoutEpochs, Metadata, Movement, MovementChange, ReplicationStrategy,
    TableConsistency, TransactionalMode, Transformation,
};
use quorate_types::{Epoch, HostId, Monotonic, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause after the first abort. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(10);

/// The values that queued changes will set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovementQueue {
    /// The strategy of each keyspace.
    pub replication: BTreeMap<String, ReplicationStrategy>,
    /// The `transactional_mode` of each table.
    pub modes: BTreeMap<TableId, TransactionalMode>,
    /// The `consistency` option of each table.
    pub consistency: BTreeMap<TableId, TableConsistency>,
    /// Whether the next change starts paused, because an operator had paused the movement that was aborted.
    pub is_paused: bool,
}

/// Identifies an entry of the [`MovementQueue`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueuedChange {
    /// A change of replication.
    Replication {
        /// The name of the keyspace.
        keyspace: String,
    },
    /// A change of `transactional_mode`.
    Mode {
        /// The table.
        table: TableId,
    },
    /// A change of the `consistency` option.
    Consistency {
        /// The table.
        table: TableId,
    },
}

impl MovementQueue {
    /// Returns whether no change is queued.
    pub fn is_empty(&self) -> bool {
        self.replication.is_empty() && self.modes.is_empty() && self.consistency.is_empty()
    }

    /// Returns whether a change of one of the table's options is queued.
    pub fn has_table(&self, table: TableId) -> bool {
        self.modes.contains_key(&table) || self.consistency.contains_key(&table)
    }

    /// Returns the changes in the order in which they start, unless some cannot.
    pub fn changes(&self) -> impl Iterator<Item = QueuedChange> {
        let replication = self
            .replication
            .keys()
            .cloned()
            .map(|keyspace| QueuedChange::Replication { keyspace });
        let modes = self.modes.keys().map(|&table| QueuedChange::Mode { table });
        let consistency = self
            .consistency
            .keys()
            .map(|&table| QueuedChange::Consistency { table });
        replication.chain(modes).chain(consistency)
    }

    pub(crate) fn remove(&mut self, change: &QueuedChange) {
        match change {
            QueuedChange::Replication { keyspace } => {
                self.replication.remove(keyspace);
            }
            QueuedChange::Mode { table } => {
                self.modes.remove(table);
            }
            QueuedChange::Consistency { table } => {
                self.consistency.remove(table);
            }
        }
    }

    /// Returns the strategy that a keyspace will have when its pending and queued changes have taken effect.
    pub fn latest_replication<'a>(
        &'a self,
        keyspaces: &'a Keyspaces,
        movement: Option<&'a Movement>,
        keyspace: &str,
    ) -> Option<&'a ReplicationStrategy> {
        let pending = || movement?.replication.get(keyspace);
        let current = || Some(&keyspaces.get(keyspace)?.replication);
        self.replication
            .get(keyspace)
            .or_else(pending)
            .or_else(current)
    }

    /// Returns whether a movement will not start again, after an abort that made `change`. An automatic abort may have
    /// come first, and queued it.
    pub fn is_cancelled(
        &self,
        layout: &LayoutEpochs,
        movement: Epoch,
        change: &crate::Change,
    ) -> bool {
        layout.aborted == movement && (*change != crate::Change::None || self.is_empty())
    }
}

impl QueuedChange {
    /// Returns the log entry that starts the change.
    pub fn start(&self) -> Transformation {
        Transformation::Movement(MovementChange::StartQueued {
            change: self.clone(),
        })
    }

    /// Returns the name of the option that changes.
    pub const fn option(&self) -> &'static str {
        match self {
            Self::Replication { .. } => "replication",
            Self::Mode { .. } => TransactionalMode::NAME,
            Self::Consistency { .. } => TableConsistency::NAME,
        }
    }

    /// Returns the name of the keyspace, or the full name of the table.
    pub fn subject(&self, metadata: &Metadata) -> String {
        match self {
            Self::Replication { keyspace } => keyspace.clone(),
            Self::Mode { table } | Self::Consistency { table } => metadata
                .table_by_id(*table)
                .map_or_else(|| table.to_string(), |table| table.full_name()),
        }
    }
}

impl Metadata {
    /// Returns the state in which a queued change has started, or the reason why it cannot start now.
    pub fn plan_queued(
        &self,
        change: &QueuedChange,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<Self, PlanError> {
        let (next, _) = self.preview(&change.start())?;
        next.participants().check_participants_are_up(is_up)?;
        Ok(next)
    }
}

/// Delays the start of queued changes after aborts. Nodes can disagree about who is up, so one may start a movement that
/// another aborts, and each such attempt makes writes unavailable for a while.
#[derive(Debug, Default)]
pub struct QueueBackoff {
    last_aborted: Epoch,
    pause: Duration,
    paused_at: Monotonic,
}

impl QueueBackoff {
    /// Returns whether a queued change may start. It must be called regularly, also while the queue is empty.
    pub fn poll(&mut self, metadata: &Metadata, now: Monotonic) -> bool {
        if self.last_aborted != metadata.layout.aborted {
            self.last_aborted = metadata.layout.aborted;
            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            self.paused_at = now;
        }
        if metadata.movement.is_some() {
            return false;
        }
        if metadata.queue.is_empty() {
            self.pause = Duration::ZERO;
            return false;
        }
        now.since(self.paused_at) >= self.pause
    }
}
