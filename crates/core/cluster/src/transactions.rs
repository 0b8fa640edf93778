//! The cluster's state for transactions: which tables have the mode since when, and which are being drained.
//!
//! A lock or a commit record in one table can refer to another table. An entry that removes a table's rows, saves them
//! in a snapshot or turns its mode off would therefore split transactions, and requires a *drain* first:
//!
//! ```text
//!   Resolving ──majorities have no lock or record──▶ Frozen ──they still have none──▶ Confirmed ──▶ the entry
//! ```
//!
//! A leader can complete an undecided proposal at any time, so only the check under the freeze is conclusive.
//!
//! Enabling the mode takes two movements. The first brings acknowledged writes to majorities, which Paxos reads, and
//! then sets the mode. The second delivers the plain writes that had not been acknowledged by then.
//!
//! # Invariants
//!
//! * **TD1** No lock or commit record of a table is chosen when an entry that needs its drain is applied.
//! * **TD2** No request that was planned before a table's drain, or before such an entry, is served after it.
//! * **TD3** `BEGIN TRANSACTION` is refused until a movement has run from start to end without plain writes. Only
//!   those that an excused node holds, or that are hinted for it, can arrive later.

use crate::{Participants, TableSchema, Topology, TransactionalMode};
use quorate_types::{Epoch, HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};

/// The part of the metadata that transactions use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// Whether any table has ever been transactional. Nodes keep a table of markers from then on.
    pub is_used: bool,
    /// The most recent periods in which each existing table was transactional, oldest first.
    pub periods: BTreeMap<TableId, Vec<Period>>,
    /// For each of those tables, the epoch before which plans are stale (**TD2**).
    pub fences: BTreeMap<TableId, Epoch>,
    /// The drains in progress, by the epoch at which each began.
    pub drains: BTreeMap<Epoch, Drain>,
    /// The modes that are not yet fully enabled (**TD3**).
    pub enabling: BTreeMap<TableId, TransactionalMode>,
}

/// The epochs in which a table was transactional.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    /// The first epoch with the mode.
    pub from: Epoch,
    /// The first epoch without it, unless the table still has it.
    pub until: Option<Epoch>,
}

/// A pause of the transactions on some tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drain {
    /// The tables.
    pub tables: BTreeSet<TableId>,
    /// The node that runs the drain.
    pub owner: HostId,
    /// The current step.
    pub step: DrainStep,
}

/// A step of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainStep {
    /// No transaction across partitions locks or commits, and the unfinished ones are resolved.
    Resolving,
    /// Replicas take part in no Paxos round.
    Frozen,
    /// The tables are frozen and have no lock or commit record.
    Confirmed,
}

/// A change to the drains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainChange {
    /// Starts a drain.
    Start {
        /// The tables.
        tables: BTreeSet<TableId>,
        /// The node that runs the drain.
        owner: HostId,
    },
    /// Moves a drain to a later step. It has no effect if the drain has ended.
    Advance {
        /// The drain's ID.
        drain: Epoch,
        /// The new step.
        step: DrainStep,
    },
    /// Ends a drain without the entry that needed it.
    Cancel {
        /// The drain's ID.
        drain: Epoch,
    },
}

impl DrainChange {
    /// Describes the applied entry for the log and the event history.
    pub const fn describe(&self) -> &'static str {
        match self {
            Self::Start { .. } => "paused transactions before a change of their tables",
            Self::Advance { .. } => "continued a pause of transactions",
            Self::Cancel { .. } => "cancelled a pause of transactions",
        }
    }
}

impl TransactionMetadata {
    /// Returns the furthest step of the drains of a table, if it has any.
    #[inline]
    pub fn drain_step(&self, table: TableId) -> Option<DrainStep> {
        if self.drains.is_empty() {
            return None;
        }
        let drains = self.drains.values();
        drains
            .filter(|drain| drain.tables.contains(&table))
            .map(|drain| drain.step)
            .max()
    }

    /// Returns whether replicas refuse the Paxos rounds of a table.
    #[inline]
    pub fn is_frozen(&self, table: TableId) -> bool {
        self.drain_step(table) >= Some(DrainStep::Frozen)
    }

    /// Returns whether a plan or an attempt that began at `epoch` is too old for a table (**TD2**).
    pub fn is_fenced(&self, table: TableId, epoch: Epoch) -> bool {
        self.fences.get(&table).is_some_and(|fence| epoch < *fence)
    }
}

impl TableSchema {
    /// Returns whether the table can be used in transactions, so that all of its writes run through Paxos.
    #[inline]
    pub const fn is_transactional(&self) -> bool {
        !matches!(self.options.transactional_mode, TransactionalMode::Off)
    }

    /// Returns the advice for a table whose mode is pending, but has no movement.
    pub fn aborted_mode_message(&self) -> String {
        format!(
            "Enabling the transactional_mode of table {} was aborted; repeat the ALTER TABLE, or set the mode to 'off'",
            self.full_name()
        )
    }
}

impl Topology<'_> {
    /// Returns the size of a majority and the number of replicas that satisfy `has`, for the first range of these
    /// tables in which they are too few.
    pub fn lacking_majority(
        &self,
        tables: &BTreeSet<TableId>,
        has: impl Fn(HostId) -> bool,
    ) -> Option<(u32, u32)> {
        let names: BTreeSet<&String> = tables
            .iter()
            .filter_map(|id| Some(&self.keyspaces.table_by_id(*id)?.keyspace))
            .collect();
        names
            .into_iter()
            .filter_map(|name| self.keyspaces.get(name))
            .flat_map(|keyspace| self.replica_ranges(keyspace))
            .filter(|(_, replicas)| !replicas.natural.is_empty())
            .map(|(_, replicas)| {
                let having = replicas.natural.iter().filter(|one| has(one.host_id));
                (replicas.natural.len() as u32 / 2 + 1, having.count() as u32)
            })
            .find(|(required, having)| having < required)
    }
}

impl<'a> Participants<'a> {
    /// Returns the table whose mode the current movement enables. That movement needs or excuses every node, because any
    /// node may hold hints or logged batches for the table.
    pub fn table_gaining_mode(&self) -> Option<&'a TableSchema> {
        let mut pending = self.transactions.enabling.keys();
        let id = pending.find(|id| self.topology.has_policy_movement(**id))?;
        self.topology.keyspaces.table_by_id(*id).map(AsRef::as_ref)
    }
}

impl TransactionMetadata {
    /// Returns the mode of a table if it is not yet fully enabled.
    pub fn pending_mode(&self, table: TableId) -> Option<TransactionalMode> {
        self.enabling.get(&table).copied()
    }

    /// Returns whether a table was transactional at an epoch.
    pub fn was_transactional(&self, table: TableId, epoch: Epoch) -> bool {
        let mut periods = self.periods.get(&table).into_iter().flatten();
        periods.any(|period| period.from <= epoch && period.until.is_none_or(|until| epoch < until))
    }
}
