//! CREATE, ALTER and DROP KEYSPACE, and dropping tables.

use super::movements::no_replica_left;
use super::schema_rules::{SchemaRules, schema_rules_of};
use super::{invalid, is_plain_name};
use crate::placement::RingMembers;
use crate::warnings::lost_replicas;
use crate::{
    Change, Keyspace, Keyspaces, Level, Metadata, Movement, Placements, Refused,
    ReplicationStrategy, Resource, SchemaChange, Transformation, is_replicated_system_keyspace,
    is_system_keyspace,
};
use quorate_ring::InvalidReplication;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A keyspace's name is at most this long.
const KEYSPACE_NAME_CHARS_MAX: usize = 48;
/// The system keyspaces that have no data.
const VIRTUAL_KEYSPACES: [&str; 2] = ["system_views", "system_virtual_schema"];

/// The way in which ALTER KEYSPACE changes a strategy.
enum ReplicationPlan {
    /// The keyspace has the strategy, or is moving to it.
    Keep,
    /// No data has to move.
    Set,
    /// A movement can start now.
    Move,
    /// The movement must wait for the current one.
    Queue,
}

/// Rejects changes to a system keyspace.
pub(super) fn check_modifiable(keyspace: &str) -> Result<(), Refused> {
    if VIRTUAL_KEYSPACES.contains(&keyspace) {
        return invalid(format!(
            "Virtual keyspace '{keyspace}' is not user-modifiable"
        ));
    }
    if is_system_keyspace(keyspace) {
        return Err(Refused::Unauthorized(format!(
            "{keyspace} keyspace is not user-modifiable."
        )));
    }
    Ok(())
}

impl Metadata {
    pub(super) fn alter_keyspace(
        &mut self,
        name: &str,
        replication: Option<&BTreeMap<String, String>>,
        durable_writes: Option<bool>,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        if is_replicated_system_keyspace(name) {
            if let Some(written) = replication {
                ReplicationStrategy::parse(name, written, &self.nodes.datacenters(), None)?;
            }
            // No-ops never enter the metadata log, so nodes of earlier releases never see this.
            return Ok(Change::None);
        }
        check_modifiable(name)?;
        let Some(old) = self.keyspaces.get(name) else {
            return missing_keyspace(name, if_exists);
        };
        let old = Arc::clone(old);
        let old_queue = self.queue.clone();
        let mut altered = Keyspace::clone(&old);
        if let Some(durable_writes) = durable_writes {
            altered.durable_writes = durable_writes;
        }
        let mut pending = None;
        if let Some(written) = replication {
            let strategy =
                schema_rules_of!(self).parse_replication(&self.keyspaces, name, written)?;
            self.queue.replication.remove(name);
            let plan =
                schema_rules_of!(self).plan_replication(&self.placements, &altered, &strategy)?;
            match plan {
                ReplicationPlan::Keep => {}
                ReplicationPlan::Set => altered.replication = strategy,
                ReplicationPlan::Move => pending = Some(strategy),
                ReplicationPlan::Queue => {
                    self.queue.replication.insert(name.to_owned(), strategy);
                }
            }
        }
        if altered == *old && pending.is_none() && self.queue == old_queue {
            return Ok(Change::None);
        }
        self.keyspaces.insert(name.to_owned(), Arc::new(altered));
        if let Some(pending) = pending {
            self.move_ranges(Movement {
                replication: BTreeMap::from([(name.to_owned(), pending)]),
                ..Movement::default()
            })?;
        }
        Ok(Change::KeyspaceAltered(name.to_owned()))
    }

    /// Rewrites the replication map of a statement that the cluster's level would apply by older rules, so that it has
    /// the effect that it has from level 6.
    pub fn spell_out_factors(&self, transformation: &mut Transformation) {
        if self.level < Level::KEPT_FACTORS
            && let Transformation::Schema(
                SchemaChange::CreateKeyspace {
                    name,
                    replication: Some(written),
                    ..
                }
                | SchemaChange::AlterKeyspace {
                    name,
                    replication: Some(written),
                    ..
                },
            ) = transformation
            && let Ok(strategy) = ReplicationStrategy::parse(
                name,
                written,
                &self.nodes.datacenters(),
                self.queue
                    .latest_replication(&self.keyspaces, self.movement.as_ref(), name),
            )
            && schema_rules_of!(self)
                .parse_replication(&self.keyspaces, name, written)
                .as_ref()
                != Ok(&strategy)
        {
            *written = strategy.options();
        }
    }

    pub(super) fn drop_keyspace(&mut self, name: &str, if_exists: bool) -> Result<Change, Refused> {
        check_modifiable(name)?;
        let Some(dropped) = self.keyspaces.remove(name) else {
            return missing_keyspace(name, if_exists);
        };
        if let Some(movement) = &mut self.movement {
            // A new keyspace with this name must not inherit the pending strategy.
            movement.replication.remove(name);
            for table in dropped.tables.values() {
                movement.consistency.remove(&table.id);
            }
        }
        let tables = dropped
            .tables
            .values()
            .map(|table| (table.name.clone(), table.id))
            .collect();
        self.routines.retain(|routine, _| routine.keyspace != name);
        self.roles
            .remove_grants(|resource| resource.keyspace() == Some(name));
        Ok(Change::KeyspaceDropped {
            name: name.to_owned(),
            tables,
        })
    }

    /// Takes a table or view out of its keyspace.
    pub(super) fn remove_table(
        &mut self,
        keyspace: &str,
        table: &str,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        let dropped = self
            .keyspaces
            .get_mut(keyspace)
            .filter(|found| found.tables.contains_key(table))
            .and_then(|found| Arc::make_mut(found).tables.remove(table));
        match dropped {
            None => missing_table(keyspace, table, if_exists),
            Some(dropped) => {
                if let Some(movement) = &mut self.movement {
                    // A new table with this ID must not inherit the pending option.
                    movement.consistency.remove(&dropped.id);
                }
                let gone = Resource::table(keyspace, table);
                self.roles.remove_grants(|resource| *resource == gone);
                Ok(Change::TableDropped {
                    keyspace: keyspace.to_owned(),
                    name: table.to_owned(),
                    id: dropped.id,
                })
            }
        }
    }
}

impl Keyspaces {
    pub(super) fn create_keyspace(
        &mut self,
        rules: SchemaRules<'_>,
        name: &str,
        replication: Option<&BTreeMap<String, String>>,
        durable_writes: bool,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(name)?;
        let Some(replication) = replication else {
            return invalid("Missing mandatory option 'replication'");
        };
        if self.contains_key(name) {
            if if_not_exists {
                return Ok(Change::None);
            }
            return Err(Refused::AlreadyExists {
                keyspace: name.to_owned(),
                table: None,
            });
        }
        if !is_plain_name(name) {
            return invalid(format!(
                "Keyspace name must not be empty and must contain alphanumeric or underscore characters only (got \"{name}\")"
            ));
        }
        if name.len() > KEYSPACE_NAME_CHARS_MAX {
            return invalid(format!(
                "Keyspace name must not be more than {KEYSPACE_NAME_CHARS_MAX} characters long (got {} characters for \"{name}\")",
                name.len()
            ));
        }
        let replication = rules.parse_replication(self, name, replication)?;
        let keyspace = Keyspace {
            name: name.to_owned(),
            replication,
            durable_writes,
            types: BTreeMap::new(),
            tables: BTreeMap::new(),
        };
        self.insert(name.to_owned(), Arc::new(keyspace));
        Ok(Change::KeyspaceCreated(name.to_owned()))
    }

    pub(super) fn check_drop_table(&self, keyspace: &str, table: &str) -> Result<(), Refused> {
        self.check_is_not_log(keyspace, table)?;
        check_modifiable(keyspace)?;
        if let Ok(found) = self.table(keyspace, table) {
            self.directory().check_no_views(found)?;
        }
        Ok(())
    }
}

impl SchemaRules<'_> {
    /// Parses the replication map of CREATE or ALTER KEYSPACE by the rules of the cluster's level (**LV1**).
    fn parse_replication(
        &self,
        keyspaces: &Keyspaces,
        name: &str,
        written: &BTreeMap<String, String>,
    ) -> Result<ReplicationStrategy, InvalidReplication> {
        let parse = if self.level >= Level::KEPT_FACTORS {
            ReplicationStrategy::parse
        } else {
            ReplicationStrategy::parse_before_level_6
        };
        parse(
            name,
            written,
            &self.nodes.datacenters(),
            self.queue
                .latest_replication(keyspaces, self.movement, name),
        )
    }

    /// Decides how a keyspace gets a new strategy.
    fn plan_replication(
        &self,
        placements: &Placements,
        keyspace: &Keyspace,
        strategy: &ReplicationStrategy,
    ) -> Result<ReplicationPlan, Refused> {
        let movement = self.movement;
        let moving_to = movement.and_then(|movement| movement.replication.get(&keyspace.name));
        if moving_to.is_none() && *strategy == keyspace.replication {
            return Ok(ReplicationPlan::Keep);
        }
        let must_queue = Movement::must_queue(self.level, movement)?;
        if moving_to == Some(strategy) {
            // The statement was repeated.
            return Ok(ReplicationPlan::Keep);
        }
        // Behind the running change, this one would have to stream copies that the running one is about to delete.
        let loses = |from| moving_to.is_some_and(|to| !lost_replicas(from, to).is_empty());
        if loses(&keyspace.replication) && loses(strategy) {
            Movement::check_none(movement)?;
        }
        self.check_quorums(keyspace, strategy)?;
        let has_tables = !keyspace.tables.is_empty();
        // A running movement would overwrite the strategy even of a keyspace whose tables have been dropped.
        if must_queue && (has_tables || moving_to.is_some()) {
            if has_tables && strategy.total_factor() == 0 {
                return Err(no_replica_left(&keyspace.name));
            }
            return Ok(ReplicationPlan::Queue);
        }
        // Under a quorum policy, even a strategy with the same replicas may have other quorums.
        let mut tables = keyspace.tables.values();
        let has_policy = tables.any(|table| table.options.consistency.has_policy());
        let members = RingMembers::new(self.nodes, placements.ring());
        let stays = !has_policy && members.has_same_placement(&keyspace.replication, strategy);
        if has_tables && !stays {
            return Ok(ReplicationPlan::Move);
        }
        Ok(ReplicationPlan::Set)
    }
}

fn missing_keyspace(name: &str, if_exists: bool) -> Result<Change, Refused> {
    if if_exists {
        Ok(Change::None)
    } else {
        invalid(format!("Keyspace '{name}' doesn't exist"))
    }
}

/// Returns the result of an ALTER or DROP of a table that does not exist.
pub(super) fn missing_table(
    keyspace: &str,
    table: &str,
    if_exists: bool,
) -> Result<Change, Refused> {
    if if_exists {
        Ok(Change::None)
    } else {
        invalid(format!("Table '{keyspace}.{table}' doesn't exist"))
    }
}
