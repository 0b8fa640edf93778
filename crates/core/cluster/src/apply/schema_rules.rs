//! The parts of the metadata against which a change of the schema is checked.

use crate::{BackupState, Level, Movement, MovementQueue, Nodes, TransactionMetadata};
use quorate_types::Epoch;

/// Read-only references to the parts, other than the keyspaces, that restrict the definition of a keyspace or table.
#[derive(Clone, Copy)]
pub(super) struct SchemaRules<'a> {
    /// The epoch of the entry that is being applied.
    pub(super) epoch: Epoch,
    pub(super) level: Level,
    pub(super) nodes: &'a Nodes,
    pub(super) movement: Option<&'a Movement>,
    pub(super) queue: &'a MovementQueue,
    pub(super) transactions: &'a TransactionMetadata,
    pub(super) backups: &'a BackupState,
}

/// Borrows the fields of [`SchemaRules`] one by one, so that the keyspaces can be changed meanwhile.
macro_rules! schema_rules_of {
    ($metadata:expr) => {
        $crate::apply::schema_rules::SchemaRules {
            epoch: $metadata.epoch,
            level: $metadata.level,
            nodes: &$metadata.nodes,
            movement: $metadata.movement.as_ref(),
            queue: &$metadata.queue,
            transactions: &$metadata.transactions,
            backups: &$metadata.backups,
        }
    };
}

pub(super) use schema_rules_of;
