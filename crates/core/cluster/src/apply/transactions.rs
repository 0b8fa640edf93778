//! Changes of the `transactional_mode` option, and the log entries of drains.

use super::invalid;
use super::schema_rules::SchemaRules;
use crate::{
    BackupState, Change, Drain, DrainChange, DrainStep, Keyspaces, Level, Movement, MovementQueue,
    Period, Property, Refused, TableConsistency, TableSchema, Topology, TransactionMetadata,
    TransactionalMode, Truncations,
};
use quorate_types::{ConsistencyLevel, Epoch, TableId};
use std::collections::{BTreeMap, BTreeSet};

/// The number of periods that are remembered for one table.
const PERIODS_MAX: usize = 64;

impl Topology<'_> {
    /// Returns the transactional tables of `before` that this entry drops, truncates, saves or turns off. `modes` says
    /// for each table whether it is transactional now.
    fn tables_to_drain(
        &self,
        backups: &BackupState,
        truncating: &Truncations,
        before: &Keyspaces,
        modes: &BTreeMap<TableId, bool>,
    ) -> BTreeSet<TableId> {
        let snapshot = backups.snapshots.get(&self.epoch);
        let saved: BTreeSet<TableId> = snapshot
            .iter()
            .flat_map(|snapshot| &snapshot.tables)
            .map(|table| table.id)
            .collect();
        let is_affected = |old: &TableSchema| {
            let new = self.keyspaces.table(&old.keyspace, &old.name);
            modes.get(&old.id) != Some(&true)
                || saved.contains(&old.id)
                || truncating.get(&old.id) == Some(&self.epoch)
                || new.is_ok_and(|new| new.truncated != old.truncated)
        };
        before
            .base_tables()
            .filter(|old| old.is_transactional() && is_affected(old))
            .map(|old| old.id)
            .collect()
    }
}

impl SchemaRules<'_> {
    /// Checks the mode of a table or view to which `properties` have been applied.
    pub(super) fn check_transactional_mode(
        &self,
        table: &TableSchema,
        properties: &BTreeMap<String, Property>,
    ) -> Result<(), Refused> {
        // Older builds refuse these properties, whatever their values are.
        let is_new = |(name, property): (&String, &Property)| {
            name == TransactionalMode::NAME || TransactionalMode::is_ignored(name, property)
        };
        if table.is_transactional() || properties.iter().any(is_new) {
            self.level
                .require_level(Level::TRANSACTIONS, "The transactional_mode option")?;
        }
        if table.view.is_some() {
            check_view_has_no_mode(table)?;
        }
        let gains_mode = self.transactions.pending_mode(table.id).is_some()
            || self.queue.modes.contains_key(&table.id);
        if table.is_counter() && (table.is_transactional() || gains_mode) {
            return invalid(format!(
                "Counters are not supported in table {}, which has a transactional_mode; use a bigint column and += in a transaction",
                table.full_name()
            ));
        }
        Ok(())
    }
}

impl MovementQueue {
    /// Keeps the mode of `altered` off if the statement enables it. Queues the mode, or returns the option that
    /// requests satisfy during the movement that must start, if any. The caller then records the mode as pending.
    pub(super) fn defer_transactional_mode(
        &mut self,
        topology: Topology<'_>,
        transactions: &TransactionMetadata,
        old: &TableSchema,
        altered: &mut TableSchema,
    ) -> Result<Option<TableConsistency>, Refused> {
        let wanted = altered.options.transactional_mode;
        let pending = transactions.pending_mode(old.id);
        let is_moving = pending.is_some() && topology.has_policy_movement(old.id);
        let is_enabled = old.is_transactional() && pending.is_none();
        if is_enabled || !is_moving && !altered.is_transactional() {
            return Ok(None);
        }
        if !old.is_transactional() {
            altered.options.transactional_mode = TransactionalMode::Off;
        }
        if is_moving && pending == Some(wanted) {
            // The statement was repeated.
            return Ok(None);
        }
        if wanted == TransactionalMode::Off {
            // The queue would first enable the mode, which is what this statement means to prevent.
            Movement::check_none(topology.movement)?;
        }
        if Movement::must_queue(topology.level, topology.movement)? {
            altered.options.transactional_mode = old.options.transactional_mode;
            self.modes.insert(old.id, wanted);
            return Ok(None);
        }
        let mut consistency = altered.options.consistency;
        if !matches!(
            consistency.min_write_level,
            Some(ConsistencyLevel::All | ConsistencyLevel::EachQuorum)
        ) {
            consistency.min_write_level = Some(ConsistencyLevel::Quorum);
        }
        Ok(Some(consistency))
    }
}

impl Keyspaces {
    /// Sets the mode of a table at the end of one of the two movements that enable it. Returns whether the second must
    /// start (**TD3**), or `None` if the table is gone.
    pub(super) fn install_mode(
        &mut self,
        epoch: Epoch,
        id: TableId,
        mode: TransactionalMode,
    ) -> Option<bool> {
        let old = self.table_by_id(id)?;
        let was_first = !old.is_transactional();
        let mut table = TableSchema::clone(old);
        table.options.transactional_mode = mode;
        table.epoch = epoch;
        self.put_table(table);
        Some(was_first)
    }
}

impl TransactionMetadata {
    pub(super) fn change_drains(
        &mut self,
        level: Level,
        epoch: Epoch,
        change: &DrainChange,
    ) -> Result<Change, Refused> {
        level.require_level(Level::TRANSACTIONS, "A drain of transactions")?;
        match change {
            DrainChange::Start { tables, owner } => {
                for table in tables {
                    if let Some(fence) = self.fences.get_mut(table) {
                        *fence = epoch;
                    }
                }
                let drain = Drain {
                    tables: tables.clone(),
                    owner: *owner,
                    step: DrainStep::Resolving,
                };
                self.drains.insert(epoch, drain);
                return Ok(Change::Drain(epoch));
            }
            DrainChange::Advance { drain: id, step } => {
                if let Some(drain) = self.drains.get_mut(id)
                    && drain.step < *step
                {
                    drain.step = *step;
                    return Ok(Change::Drain(*id));
                }
            }
            DrainChange::Cancel { drain } => {
                if self.drains.remove(drain).is_some() {
                    return Ok(Change::Drain(*drain));
                }
            }
        }
        Ok(Change::None)
    }

    /// Updates the transaction metadata after any entry. Returns the tables that the entry needed drained, but that
    /// were not (**TD1**). The lookup of tables by ID is still that of `before`.
    pub(super) fn follow_transactions(
        &mut self,
        topology: Topology<'_>,
        backups: &BackupState,
        truncating: &Truncations,
        (before, truncating_before): (&Keyspaces, &Truncations),
    ) -> BTreeSet<TableId> {
        let has_tables = !self.periods.is_empty();
        if !has_tables
            && !topology
                .keyspaces
                .base_tables()
                .any(|table| table.is_transactional())
        {
            self.end_enabling(topology, &BTreeMap::new());
            return BTreeSet::new();
        }
        let modes: BTreeMap<TableId, bool> = topology
            .keyspaces
            .base_tables()
            .map(|table| (table.id, table.is_transactional()))
            .collect();
        let needed = topology.tables_to_drain(backups, truncating, before, &modes);
        self.end_enabling(topology, &modes);
        let epoch = topology.epoch;
        self.is_used = true;
        self.periods.retain(|id, _| modes.contains_key(id));
        self.fences.retain(|id, _| modes.contains_key(id));
        for (id, is_transactional) in &modes {
            let last = self.periods.get_mut(id).and_then(|all| all.last_mut());
            match last.filter(|period| period.until.is_none()) {
                Some(period) if !is_transactional => period.until = Some(epoch),
                None if *is_transactional => {
                    let periods = self.periods.entry(*id).or_default();
                    periods.drain(..periods.len().saturating_sub(PERIODS_MAX - 1));
                    periods.push(Period {
                        from: epoch,
                        until: None,
                    });
                    // Plain writes that were planned earlier would bypass the locks.
                    self.fences.insert(*id, epoch);
                }
                Some(_) | None => {}
            }
        }
        for id in needed.iter().filter(|id| modes.contains_key(id)) {
            self.fences.insert(*id, epoch);
        }
        // A prepared truncation was drained, and has blocked every round since.
        let mut undrained = needed;
        undrained.retain(|id| !truncating_before.contains_key(id));
        let confirmed = self.drains.iter().find(|(_, drain)| {
            drain.step == DrainStep::Confirmed && undrained.is_subset(&drain.tables)
        });
        if let Some((&id, _)) = confirmed
            && !undrained.is_empty()
        {
            self.drains.remove(&id);
            undrained.clear();
        }
        undrained
    }

    /// Forgets the pending mode of each table that is not transactional and has no movement. An abort of the second
    /// movement cannot turn the mode off, because a drain needs majorities, and a replacement may wait for the abort.
    fn end_enabling(&mut self, topology: Topology<'_>, modes: &BTreeMap<TableId, bool>) {
        self.enabling
            .retain(|id, _| topology.has_policy_movement(*id) || modes.get(id) == Some(&true));
    }
}

pub(super) fn check_view_has_no_mode(view: &TableSchema) -> Result<(), Refused> {
    if view.is_transactional() {
        return invalid(
            "A materialized view cannot have a transactional_mode: set it on the base table",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests;
