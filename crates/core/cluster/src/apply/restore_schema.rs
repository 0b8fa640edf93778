//! Adds the keyspaces, types, tables, views, routines, roles and grants of a catalog to the live schema.

use super::create_table::{TABLES_MAX, check_name};
use super::feeds::has_replicas_in;
use super::invalid;
use super::schema_rules::{SchemaRules, schema_rules_of};
use super::types::unknown;
use crate::{
    Keyspace, Keyspaces, Level, Metadata, Objects, Placements, Refused, Resource, RestorePlan,
    Role, Roles, Routines, TableSchema,
};
use quorate_types::Epoch;
use quorate_value::{CqlType, UserType};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Metadata {
    /// Creates the objects of `catalog`. `attempt` is the truncation epoch of the staging tables. After an error, this
    /// state must be discarded.
    pub(super) fn publish_catalog(
        &mut self,
        plan: &RestorePlan,
        catalog: &Self,
        attempt: Epoch,
    ) -> Result<(), Refused> {
        let before = self.clone();
        let mut catalog = catalog.clone();
        if self.level >= Level::PROTECTED_RESTORES {
            // The plan has the revocations and masks up to its start, but loading can take hours.
            catalog.follow_protection(self, self, &mut Vec::new());
        }
        for role in catalog.roles.values() {
            self.level.check_hash(role.salted_hash.as_ref())?;
        }
        for (id, names) in &*catalog.protection.origins {
            self.protection
                .add_origins(plan.new_id(*id), names.iter().cloned());
        }
        let rules = schema_rules_of!(self);
        for saved in catalog.keyspaces.values() {
            let mut keyspace = self
                .keyspaces
                .keyspace_for(rules, &self.placements, saved)?;
            add_types(&mut keyspace, saved)?;
            if plan.replaces {
                keyspace.tables.retain(|name, table| {
                    let base = table.view.as_ref().map_or(name, |view| &view.base_name);
                    saved
                        .tables
                        .get(base)
                        .is_none_or(|saved| saved.view.is_some())
                });
            }
            for table in saved.tables.values() {
                let mut table = plan.restored_table(self.epoch, table, attempt);
                // The table gets a new feed, and this cluster may have other datacenters.
                table
                    .options
                    .cdc_datacenter
                    .take_if(|name| !has_replicas_in(&keyspace.replication, name));
                rules.check_id_is_free(&self.keyspaces, table.id)?;
                self.level.check_constraints(&table)?;
                rules.check_transactional_mode(&table, &BTreeMap::new())?;
                check_names_are_free(&keyspace, &table)?;
                keyspace.tables.insert(table.name.clone(), Arc::new(table));
            }
            rules.check_quorums(&keyspace, &keyspace.replication)?;
            keyspace
                .resolve_user_types(None)
                .map_err(|name| unknown(&name))?;
            self.keyspaces
                .insert(saved.name.clone(), Arc::new(keyspace));
        }
        let tables: usize = self
            .keyspaces
            .values()
            .map(|keyspace| keyspace.tables.len())
            .sum();
        if tables > TABLES_MAX.max(before.keyspaces.directory().table_count()) {
            return invalid(format!(
                "the restore would exceed the limit of {TABLES_MAX} tables"
            ));
        }
        // The start of a restore tries this method, and so finds a conflict with a log table early.
        self.clone().follow_feeds(&before)?;
        self.routines
            .add_missing(&self.keyspaces, &catalog.routines)?;
        if plan.adds_roles {
            self.logins
                .add_restored(&catalog.logins, &catalog.roles, &before.roles);
            self.service_levels
                .add_missing(&catalog.service_levels, &self.roles);
            self.roles.add_missing(self.epoch, &catalog.roles);
        }
        let is_own = catalog.cluster_id == self.cluster_id;
        self.roles.restore_grants(
            &self.keyspaces,
            &self.routines,
            before.objects(),
            &catalog.roles,
            is_own,
            plan.adds_roles,
        );
        self.check_size(&before)
    }
}

impl Keyspaces {
    /// Returns a copy of the live keyspace with this name, which is created if it is missing.
    fn keyspace_for(
        &mut self,
        rules: SchemaRules<'_>,
        placements: &Placements,
        saved: &Keyspace,
    ) -> Result<Keyspace, Refused> {
        let (name, options) = (&saved.name, saved.replication.options());
        match self.create_keyspace(rules, name, Some(&options), saved.durable_writes, true) {
            Err(Refused::Config(why)) => {
                return invalid(format!(
                    "{why}; use --replication to choose the replication of keyspace {name}"
                ));
            }
            created => created?,
        };
        let keyspace = self
            .keyspace(name)
            .map_err(|missing| Refused::Invalid(missing.to_string()))?;
        let ranges = placements.ring().ranges();
        let first = ranges.first().map(|range| {
            placements.replicas_by_strategy(rules.nodes, &keyspace.replication, range.end())
        });
        if !saved.tables.is_empty() && first.is_none_or(|replicas| replicas.natural.is_empty()) {
            return invalid(format!(
                "keyspace {name} would have no replicas in this cluster"
            ));
        }
        Ok(Keyspace::clone(keyspace))
    }
}

impl RestorePlan {
    /// Returns a table with a new identity. Its indexes and views are built again.
    fn restored_table(&self, epoch: Epoch, saved: &TableSchema, attempt: Epoch) -> TableSchema {
        let mut table = saved.clone();
        (table.id, table.epoch, table.truncated) = (self.new_id(saved.id), epoch, attempt);
        for (id, index) in (1..).zip(&mut table.indexes) {
            index.id = Epoch(id);
        }
        if let Some(view) = table.view.as_mut().map(Arc::make_mut) {
            (view.base, view.created, view.built_through) = (self.new_id(view.base), epoch, None);
        }
        table
    }
}

impl Routines {
    /// Adds the routines that are missing. Existing ones stay as they are.
    fn add_missing(&mut self, keyspaces: &Keyspaces, saved: &Self) -> Result<(), Refused> {
        for (name, routine) in saved {
            self.entry(name.clone()).or_insert_with(|| routine.clone());
        }
        self.resolve_types(keyspaces)
            .map_err(|name| unknown(&name))?;
        for (name, routine) in &*self {
            if saved.contains_key(name) && self.return_type_of(routine)? != routine.returns {
                return invalid(format!(
                    "aggregate {name} does not match the functions that exist now"
                ));
            }
        }
        Ok(())
    }
}

impl Roles {
    /// Adds the roles that are missing, without their grants.
    fn add_missing(&mut self, epoch: Epoch, saved: &Self) {
        for (name, saved) in saved {
            let role = Role {
                created: epoch,
                permissions: BTreeMap::new(),
                ..Role::clone(saved)
            };
            self.entry(name.clone()).or_insert_with(|| Arc::new(role));
        }
    }

    /// Restores grants only where the role or the resource is new, so that no revoked permission returns. `is_own`
    /// says whether the `saved` roles come from this cluster.
    fn restore_grants(
        &mut self,
        keyspaces: &Keyspaces,
        routines: &Routines,
        before: Objects<'_>,
        saved: &Self,
        is_own: bool,
        adds_roles: bool,
    ) {
        let roles = self.clone();
        let after = roles.objects(keyspaces, routines);
        for (name, saved) in saved {
            let live = before.roles.get(name);
            let is_same = is_own && live.is_some_and(|live| live.created == saved.created);
            for (resource, permissions) in &saved.permissions {
                let is_new = live.is_none() || !before.exists(resource);
                if (is_same || adds_roles) && is_new && after.exists(resource) {
                    self.grant_unchecked(name, resource, permissions.iter().copied());
                }
            }
        }
        // A replaced table may have had views that the restored one lacks (RL2).
        self.remove_grants(|resource| {
            matches!(resource, Resource::Table { .. }) && !after.exists(resource)
        });
    }
}

/// Adds the missing user types. An existing type must be able to decode the saved values.
fn add_types(keyspace: &mut Keyspace, saved: &Keyspace) -> Result<(), Refused> {
    let fields = |user_type: &UserType| -> Vec<(String, String)> {
        let text = |(name, of): &(String, CqlType)| (name.clone(), of.to_string());
        user_type.fields.iter().map(text).collect()
    };
    for (name, old) in &saved.types {
        let live = keyspace
            .types
            .entry(name.clone())
            .or_insert_with(|| old.clone());
        let (live, old) = (fields(live), fields(old));
        // With another field, equal partition keys would have different tokens.
        let may_grow = saved.dependents(name, true).next().is_none();
        if live != old && !(may_grow && live.starts_with(&old)) {
            return invalid(format!(
                "type {}.{name} exists with different fields; use --as to restore into another keyspace",
                saved.name
            ));
        }
    }
    Ok(())
}

fn check_names_are_free(keyspace: &Keyspace, table: &TableSchema) -> Result<(), Refused> {
    check_name(&table.keyspace, &table.name)?;
    if keyspace.tables.contains_key(&table.name) {
        return invalid(format!(
            "{} already exists; use --as to restore under another name, or --replace to replace the table",
            table.full_name()
        ));
    }
    match table
        .indexes
        .iter()
        .find_map(|index| keyspace.index(&index.name))
    {
        None => Ok(()),
        Some((other, index)) => invalid(format!(
            "index {} already exists on table {}; drop it, or use --as to restore under another name",
            index.name,
            other.full_name()
        )),
    }
}
