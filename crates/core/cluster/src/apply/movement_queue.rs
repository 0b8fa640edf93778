//! Applies the log entries that fill, start and cancel the [queue of range movements](crate::MovementQueue).

use crate::{
    Change, Keyspaces, Level, Metadata, Movement, MovementQueue, Property, QueuedChange, Refused,
    SchemaChange, TableChange, TransactionMetadata,
};
use quorate_types::{Epoch, TableId};
use std::collections::{BTreeMap, BTreeSet};

impl Metadata {
    /// Aborts a movement, and queues its schema changes unless later statements have replaced them.
    pub(super) fn postpone(&mut self, id: Epoch) -> Result<Change, Refused> {
        self.level
            .require_level(Level::MOVEMENT_QUEUE, "Postponing a range movement")?;
        let Some(movement) = self.movement.clone().filter(|movement| movement.id == id) else {
            return Ok(Change::None);
        };
        self.queue.add_changes_of(&self.transactions, movement);
        Ok(self.abort(id))
    }

    /// Applies the statement of a queued change again, which takes it out of the queue.
    pub(super) fn start_queued(&mut self, change: &QueuedChange) -> Result<Change, Refused> {
        Movement::check_none(self.movement.as_ref())?;
        let applied = match self.queue.statement_of(&self.keyspaces, change) {
            Some(statement) => self.change_schema(&statement)?,
            None => Change::None,
        };
        if let Some(movement) = &mut self.movement {
            movement.is_paused = std::mem::take(&mut self.queue.is_paused);
        }
        Ok(applied)
    }
}

impl Movement {
    /// Returns whether a change that needs a movement must wait for the `current` one. Fails if it must, but the
    /// cluster's level has no queue.
    pub(super) fn must_queue(level: Level, current: Option<&Self>) -> Result<bool, Refused> {
        if level < Level::MOVEMENT_QUEUE {
            Self::check_none(current)?;
        }
        Ok(current.is_some())
    }
}

impl MovementQueue {
    pub(super) fn cancel_queued(&mut self, changes: &[QueuedChange]) -> Change {
        let old_queue = self.clone();
        for change in changes {
            self.remove(change);
        }
        if *self == old_queue {
            Change::None
        } else {
            Change::Nodes
        }
    }

    fn add_changes_of(&mut self, transactions: &TransactionMetadata, movement: Movement) {
        for (keyspace, strategy) in movement.replication {
            self.replication.entry(keyspace).or_insert(strategy);
        }
        for (table, option) in movement.consistency {
            // While a mode is being enabled, the movement's option is not the user's.
            if let Some(mode) = transactions.pending_mode(table) {
                self.modes.entry(table).or_insert(mode);
            } else {
                self.consistency.entry(table).or_insert(option);
            }
        }
        self.is_paused |= movement.is_paused && !self.is_empty();
    }

    /// Returns the statement that makes a change, if the change is still queued.
    fn statement_of(&self, keyspaces: &Keyspaces, change: &QueuedChange) -> Option<SchemaChange> {
        let (table, value) = match change {
            QueuedChange::Replication { keyspace } => {
                return Some(SchemaChange::AlterKeyspace {
                    name: keyspace.clone(),
                    replication: Some(self.replication.get(keyspace)?.options()),
                    durable_writes: None,
                    if_exists: false,
                });
            }
            QueuedChange::Consistency { table } => {
                (table, Property::Map(self.consistency.get(table)?.to_map()))
            }
            QueuedChange::Mode { table } => {
                let text = self.modes.get(table)?.name().to_owned();
                (table, Property::Text { text, quoted: true })
            }
        };
        let table = keyspaces.table_by_id(*table)?;
        Some(SchemaChange::AlterTable {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            change: TableChange::SetOptions(BTreeMap::from([(change.option().to_owned(), value)])),
            if_exists: false,
        })
    }

    /// Forgets the queued changes of what an entry has dropped, so that a namesake does not inherit them.
    pub(super) fn follow_queue(&mut self, keyspaces: &Keyspaces) {
        if self.is_empty() {
            self.is_paused = false;
            return;
        }
        let tables: BTreeSet<TableId> = keyspaces.base_tables().map(|table| table.id).collect();
        self.replication
            .retain(|name, _| keyspaces.contains_key(name));
        self.consistency.retain(|id, _| tables.contains(id));
        self.modes.retain(|id, _| tables.contains(id));
        self.is_paused &= !self.is_empty();
    }
}
