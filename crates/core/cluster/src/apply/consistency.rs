//! Changes of the `consistency` table option. A change that affects where acknowledged writes must be stored is a
//! range movement without streaming, and takes effect when the table has been repaired.

use super::invalid;
use super::schema_rules::SchemaRules;
use crate::{
    Keyspace, Keyspaces, Level, Movement, MovementQueue, Property, Refused, ReplicationStrategy,
    TableConsistency, TableSchema, Topology, TransactionMetadata,
};
use quorate_types::{Epoch, ProtocolBug, TableId};
use std::collections::BTreeMap;

impl SchemaRules<'_> {
    /// Checks the option of a table or view to which `properties` have been applied.
    pub(super) fn check_consistency(
        &self,
        keyspaces: &Keyspaces,
        table: &TableSchema,
        properties: &BTreeMap<String, Property>,
    ) -> Result<(), Refused> {
        if !properties.contains_key(TableConsistency::NAME) {
            return Ok(());
        }
        self.level
            .require_level(Level::CONSISTENCY, "The consistency option")?;
        let current = keyspaces
            .get(&table.keyspace)
            .map(|keyspace| &keyspace.replication);
        let pending = self
            .movement
            .and_then(|movement| movement.replication.get(&table.keyspace));
        current
            .into_iter()
            .chain(pending)
            .chain(self.queue.replication.get(&table.keyspace))
            .try_for_each(|strategy| check_replication(table, &table.options.consistency, strategy))
    }

    /// Checks that a strategy has enough replicas for the current, pending and queued option of each table.
    pub(super) fn check_quorums(
        &self,
        keyspace: &Keyspace,
        strategy: &ReplicationStrategy,
    ) -> Result<(), Refused> {
        for table in keyspace
            .tables
            .values()
            .filter(|table| table.view.is_none())
        {
            let pending = self
                .movement
                .and_then(|movement| movement.consistency.get(&table.id));
            std::iter::once(&table.options.consistency)
                .chain(pending)
                .chain(self.queue.consistency.get(&table.id))
                .try_for_each(|option| check_replication(table, option, strategy))?;
        }
        Ok(())
    }
}

impl MovementQueue {
    /// Keeps the option of `old` in `altered` if the new one needs a repair first. Queues the new one, or returns it
    /// if its movement can start now.
    pub(super) fn defer_consistency(
        &mut self,
        topology: Topology<'_>,
        transactions: &TransactionMetadata,
        old: &TableSchema,
        altered: &mut TableSchema,
    ) -> Result<Option<TableConsistency>, Refused> {
        let (current, wanted) = (old.options.consistency, altered.options.consistency);
        let pending = topology.pending_consistency(old);
        let keeps_minimum = current.min_write_level == wanted.min_write_level
            || ProtocolBug::TrustMinimumEarly.is_injected();
        if pending.is_none() && keeps_minimum && current.read_quorum == wanted.read_quorum {
            return Ok(None);
        }
        altered.options.consistency = current;
        if pending == Some(&wanted) && transactions.pending_mode(old.id).is_none() {
            // The statement was repeated.
            return Ok(None);
        }
        if Movement::must_queue(topology.level, topology.movement)? {
            self.consistency.insert(old.id, wanted);
            return Ok(None);
        }
        Ok(Some(wanted))
    }
}

impl Keyspaces {
    /// Sets the option of a table and its views at the end of a movement.
    pub(super) fn install_consistency(
        &mut self,
        epoch: Epoch,
        base: TableId,
        consistency: &TableConsistency,
    ) {
        let tables = self
            .table_by_id(base)
            .into_iter()
            .chain(self.directory().views_of(base));
        let tables: Vec<TableSchema> = tables.map(|table| TableSchema::clone(table)).collect();
        for mut table in tables {
            (table.options.consistency, table.epoch) = (*consistency, epoch);
            self.put_table(table);
        }
    }
}

fn check_replication(
    table: &TableSchema,
    option: &TableConsistency,
    strategy: &ReplicationStrategy,
) -> Result<(), Refused> {
    let checked = option.check_replication(strategy);
    checked.map_err(|why| {
        Refused::Config(format!(
            "The consistency option of table {} cannot be satisfied: {why}",
            table.full_name()
        ))
    })
}

/// Rejects an option on a view that differs from the `inherited` one. DESCRIBE prints that one, so it is accepted.
pub(super) fn check_inherited(
    view: &TableSchema,
    inherited: &TableConsistency,
) -> Result<(), Refused> {
    if view.options.consistency == *inherited {
        return Ok(());
    }
    invalid("A materialized view inherits the consistency option: set it on the base table")
}
