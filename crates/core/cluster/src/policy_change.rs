//! Follows an `ALTER TABLE` that sets a table's *policy*: its consistency option or its transactional mode. Such a change
//! takes effect only after a range movement.

use crate::{Change, Metadata, TableChange, TableConsistency, TransactionalMode};
use quorate_types::{Epoch, TableId};

impl TableChange {
    /// Returns whether the change sets the consistency option or the transactional mode.
    pub fn sets_policy(&self) -> bool {
        matches!(self, Self::SetOptions(options)
            if options.contains_key(TableConsistency::NAME) || options.contains_key(TransactionalMode::NAME))
    }
}

/// A change of a table's policy whose movement has started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PolicyChange {
    /// The table.
    pub table: TableId,
    /// The ID of the first movement.
    pub movement: Epoch,
}

impl PolicyChange {
    /// Returns whether a movement of the change is running.
    pub fn is_running(&self, metadata: &Metadata) -> bool {
        // Enabling a mode takes a second movement.
        metadata.transactions.pending_mode(self.table).is_some()
            && metadata.topology().has_policy_movement(self.table)
            || metadata
                .movement
                .as_ref()
                .is_some_and(|current| current.id == self.movement)
    }

    /// Returns the message for the client if the change was aborted, and is not queued for another attempt.
    pub fn abort_message(&self, metadata: &Metadata) -> Option<String> {
        if metadata.queue.has_table(self.table) {
            return None;
        }
        if metadata.transactions.pending_mode(self.table).is_some()
            && !metadata.topology().has_policy_movement(self.table)
            && let Some(table) = metadata.table_by_id(self.table)
        {
            return Some(table.aborted_mode_message());
        }
        (metadata.layout.aborted == self.movement).then(|| {
            "The consistency or transactional_mode option was not changed, because its movement was aborted; any other options of the statement were applied"
                .to_owned()
        })
    }
}

/// Returns the warnings about the consistency option of a created or altered table, even if it is still pending.
pub fn consistency_warnings(
    before: &Metadata,
    after: &Metadata,
    change: &Change,
) -> Option<Vec<String>> {
    let (Change::TableCreated { keyspace, name, .. } | Change::TableAltered { keyspace, name, .. }) =
        change
    else {
        return None;
    };
    let option_in = |metadata: &Metadata| {
        let table = metadata.table(keyspace, name).ok()?;
        let pending = metadata
            .movement
            .as_ref()
            // The option that applies while a mode is being enabled is not the user's.
            .filter(|_| metadata.transactions.pending_mode(table.id).is_none())
            .and_then(|movement| movement.consistency.get(&table.id));
        let queued = metadata.queue.consistency.get(&table.id);
        Some(*queued.or(pending).unwrap_or(&table.options.consistency))
    };
    let strategy = &after.keyspace(keyspace).ok()?.replication;
    Some(option_in(after)?.warnings(&option_in(before).unwrap_or_default(), strategy))
}
