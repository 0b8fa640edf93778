//! Applies the log entries that fill, start and cancel the [queue of range movements](crate::MovementQueue).

use crate::{
    Change, Level, Metadata, MovementQueue, Property, QueuedChange, Refused, TableChange,
    TableConsistency, TransactionalMode,
};
use quorate_types::{Epoch, TableId};
use std::collections::{BTreeMap, BTreeSet};

impl Metadata {
    /// Returns whether a change that needs a movement must wait for the current one. Fails if it must, but the
    /// cluster's level has no queue.
    pub(super) fn must_queue(&self) -> Result<bool, Refused> {
        if self.level < Level::MOVEMENT_QUEUE {
            self.check_no_movement()?;
        }
        Ok(self.movement.is_some())
    }

    /// Aborts a movement, and queues its schema changes unless later statements have replaced them.
    pub(super) fn postpone(&mut self, id: Epoch) -> Result<Change, Refused> {
        self.level
            .require_level(Level::MOVEMENT_QUEUE, "Postponing a range movement")?;
        let Some(movement) = self.movement.clone().filter(|movement| movement.id == id) else {
            return Ok(Change::None);
        };
        for (keyspace, strategy) in movement.replication {
            self.queue.replication.entry(keyspace).or_insert(strategy);
        }
        for (table, option) in movement.consistency {
            // While a mode is being enabled, the movement's option is not the user's.
            if let Some(mode) = self.transactions.pending_mode(table) {
                self.queue.modes.entry(table).or_insert(mode);
            } else {
                self.queue.consistency.entry(table).or_insert(option);
            }
        }
        self.queue.is_paused |= movement.is_paused && !self.queue.is_empty();
        Ok(self.abort(id))
    }

    /// Applies the statement of a queued change again, which takes it out of the queue.
    pub(super) fn start_queued(&mut self, change: &QueuedChange) -> Result<Change, Refused> {
        self.check_no_movement()?;
        let applied = self.apply_queued(change)?;
        if let Some(movement) = &mut self.movement {
            movement.is_paused = std::mem::take(&mut self.queue.is_paused);
        }
        Ok(applied)
    }

    fn apply_queued(&mut self, change: &QueuedChange) -> Result<Change, Refused> {
        let queue = &self.queue;
        match change {
            QueuedChange::Replication { keyspace } => {
                let Some(strategy) = queue.replication.get(keyspace) else {
                    return Ok(Change::None);
                };
                self.alter_keyspace(keyspace, Some(&strategy.options()), None, false)
            }
            QueuedChange::Consistency { table } => {
                let option = queue.consistency.get(table);
                let value = option.map(|option| Property::Map(option.to_map()));
                self.set_option(*table, TableConsistency::NAME, value)
            }
            QueuedChange::Mode { table } => {
                let value = queue.modes.get(table).map(|mode| Property::Text {
                    text: mode.name().to_owned(),
                    quoted: true,
                });
                self.set_option(*table, TransactionalMode::NAME, value)
            }
        }
    }

    fn set_option(
        &mut self,
        table: TableId,
        name: &str,
        value: Option<Property>,
    ) -> Result<Change, Refused> {
        let (Some(table), Some(value)) = (self.table_by_id(table).cloned(), value) else {
            return Ok(Change::None);
        };
        let change = TableChange::SetOptions(BTreeMap::from([(name.to_owned(), value)]));
        self.alter_table(&table.keyspace, &table.name, &change, false)
    }

    /// Forgets the queued changes of what an entry has dropped, so that a namesake does not inherit them.
    pub(super) fn follow_queue(&mut self) {
        if self.queue.is_empty() {
            self.queue.is_paused = false;
            return;
        }
        let tables: BTreeSet<TableId> =
            self.keyspaces.base_tables().map(|table| table.id).collect();
        let queue = &mut self.queue;
        queue
            .replication
            .retain(|name, _| self.keyspaces.contains_key(name));
        queue.consistency.retain(|id, _| tables.contains(id));
        queue.modes.retain(|id, _| tables.contains(id));
        queue.is_paused &= !queue.is_empty();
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
}
