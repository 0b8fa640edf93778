//! CREATE, ALTER and DROP KEYSPACE, and dropping tables.

use super::{invalid, is_plain_name};
use crate::placement::RingMembers;
use crate::{
    Change, Keyspace, Metadata, Movement, Refused, ReplicationStrategy, Resource,
    is_replicated_system_keyspace, is_system_keyspace,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A keyspace's name is at most this long.
const KEYSPACE_NAME_CHARS_MAX: usize = 48;
/// The system keyspaces that have no data.
const VIRTUAL_KEYSPACES: [&str; 2] = ["system_views", "system_virtual_schema"];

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
    pub(super) fn create_keyspace(
        &mut self,
        name: &str,
        replication: Option<&BTreeMap<String, String>>,
        durable_writes: bool,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(name)?;
        let Some(replication) = replication else {
            return invalid("Missing mandatory option 'replication'");
        };
        if self.keyspaces.contains_key(name) {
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
        let replication = ReplicationStrategy::parse(name, replication, &self.datacenters(), None)?;
        let keyspace = Keyspace {
            name: name.to_owned(),
            replication,
            durable_writes,
            types: BTreeMap::new(),
            tables: BTreeMap::new(),
        };
        self.keyspaces.insert(name.to_owned(), Arc::new(keyspace));
        Ok(Change::KeyspaceCreated(name.to_owned()))
    }

    pub(super) fn alter_keyspace(
        &mut self,
        name: &str,
        replication: Option<&BTreeMap<String, String>>,
        durable_writes: Option<bool>,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        if is_replicated_system_keyspace(name) {
            if let Some(written) = replication {
                ReplicationStrategy::parse(name, written, &self.datacenters(), None)?;
            }
            // No-ops never enter the metadata log, so nodes of earlier releases never see this.
            return Ok(Change::None);
        }
        check_modifiable(name)?;
        let Some(old) = self.keyspaces.get(name) else {
            return missing_keyspace(name, if_exists);
        };
        let mut altered = Keyspace::clone(old);
        if let Some(written) = replication {
            altered.replication = ReplicationStrategy::parse(
                name,
                written,
                &self.datacenters(),
                Some(&old.replication),
            )?;
        }
        if let Some(durable_writes) = durable_writes {
            altered.durable_writes = durable_writes;
        }
        let movement = self.movement.as_ref();
        let is_changing = movement.is_some_and(|movement| movement.replication.contains_key(name));
        if replication.is_some() && is_changing {
            // This includes a change back to the current strategy, which must be done by aborting the movement.
            self.check_no_movement()?;
        }
        if altered == **old {
            return Ok(Change::None);
        }
        let mut replication = BTreeMap::new();
        if altered.replication != old.replication {
            self.check_no_movement()?;
            let members = RingMembers::new(&self.nodes, self.ring());
            altered.check_quorums()?;
            // Under a quorum policy, even a strategy with the same replicas may have other quorums.
            let has_policy = old
                .tables
                .values()
                .any(|table| table.options.consistency.has_policy());
            let stays =
                !has_policy && members.has_same_placement(&old.replication, &altered.replication);
            if !stays && !old.tables.is_empty() {
                // The new strategy takes effect when the data has been streamed to its replicas.
                let pending = std::mem::replace(&mut altered.replication, old.replication.clone());
                replication.insert(name.to_owned(), pending);
            }
        }
        self.keyspaces.insert(name.to_owned(), Arc::new(altered));
        if !replication.is_empty() {
            self.move_ranges(Movement {
                replication,
                ..Movement::default()
            })?;
        }
        Ok(Change::KeyspaceAltered(name.to_owned()))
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
        self.remove_grants(|resource| resource.keyspace() == Some(name));
        Ok(Change::KeyspaceDropped {
            name: name.to_owned(),
            tables,
        })
    }

    pub(super) fn drop_table(
        &mut self,
        keyspace: &str,
        table: &str,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        if let Ok(found) = self.table(keyspace, table) {
            self.check_no_views(found)?;
        }
        self.remove_table(keyspace, table, if_exists)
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
                self.remove_grants(|resource| *resource == gone);
                Ok(Change::TableDropped {
                    keyspace: keyspace.to_owned(),
                    name: table.to_owned(),
                    id: dropped.id,
                })
            }
        }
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
