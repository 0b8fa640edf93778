//! Combines the catalogs of several backups for one restore.

use crate::{Keyspace, Metadata, Refused};
use quorate_value::UserType;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Metadata {
    /// Adds the tables of an older catalog with their types and grants, and all types and routines of its `keyspaces`.
    /// Where both catalogs have an object, this one's stays. `adds_roles` also adds the roles that this one lacks.
    pub fn with_older(
        mut self,
        older: &Self,
        keyspaces: &BTreeSet<String>,
        adds_roles: bool,
    ) -> Result<Self, Refused> {
        let newer = self.clone();
        let conflict = |name: String| {
            Refused::Invalid(format!(
                "the newest backups of these tables disagree about {name}; restore the tables one by one with --as, or name a backup as REPOSITORY/ID"
            ))
        };
        for (name, saved) in &older.keyspaces {
            let is_whole = keyspaces.contains(name);
            if let Some(table) = saved
                .tables
                .values()
                .find(|table| newer.table_by_id(table.id).is_some())
            {
                return Err(conflict(format!("the ID of {}", table.full_name())));
            }
            if let Some(keyspace) = self.keyspaces.get_mut(name) {
                add_older(Arc::make_mut(keyspace), saved, is_whole)
                    .map_err(|object| conflict(format!("{name}.{object}")))?;
            } else if is_whole || !saved.tables.is_empty() {
                self.keyspaces.insert(name.clone(), saved.clone());
            }
        }
        for (name, routine) in &older.routines {
            if keyspaces.contains(&name.keyspace) {
                self.routines
                    .entry(name.clone())
                    .or_insert_with(|| routine.clone());
            }
        }
        self.routines
            .resolve_types(&self.keyspaces)
            .map_err(conflict)?;
        self.epoch = self.epoch.min(older.epoch);
        self.level = self.level.max(older.level);
        for (id, names) in &*older.protection.origins {
            self.protection.add_origins(*id, names.iter().cloned());
        }

        if adds_roles {
            self.logins.add_older(&older.logins, &self.roles);
            self.service_levels
                .add_missing(&older.service_levels, &self.roles);
        }
        let mut roles = std::mem::take(&mut self.roles);
        for (name, saved) in &older.roles {
            if adds_roles {
                roles.entry(name.clone()).or_insert_with(|| saved.clone());
            }
            let Some(role) = roles.get_mut(name).map(Arc::make_mut) else {
                continue;
            };
            // A role that was dropped and created again must not inherit the grants of its predecessor.
            if adds_roles || older.cluster_id != self.cluster_id || role.created == saved.created {
                for (resource, permissions) in &saved.permissions {
                    if !newer.objects().exists(resource) && resource.keyspace().is_some() {
                        role.permissions
                            .insert(resource.clone(), permissions.clone());
                    }
                }
            }
            role.permissions.retain(|resource, _| {
                resource.keyspace().is_none() || self.objects().exists(resource)
            });
        }
        self.roles = roles;
        Ok(self.rebuilt())
    }
}

/// Adds the tables and types of an older version of a keyspace. The error is the name of a conflicting object.
fn add_older(keyspace: &mut Keyspace, older: &Keyspace, is_whole: bool) -> Result<(), String> {
    // Values are encoded by position, so a renamed field does no harm.
    let field_types = |user_type: &UserType| -> Vec<String> {
        user_type
            .fields
            .iter()
            .map(|(_, of)| of.to_string())
            .collect()
    };
    let mut used = Vec::new();
    for (name, table) in &older.tables {
        if keyspace
            .tables
            .insert(name.clone(), table.clone())
            .is_some()
        {
            return Err(name.clone());
        }
        for column in table.columns() {
            column.cql_type.collect_user_types(&mut used);
        }
    }
    for (name, saved) in &older.types {
        let is_used = used.contains(saved);
        if !is_used && !is_whole {
            continue;
        }
        let new = field_types(
            keyspace
                .types
                .entry(name.clone())
                .or_insert_with(|| saved.clone()),
        );
        let old = field_types(saved);
        // With another field, equal partition keys would have different tokens.
        let may_grow = older.dependents(name, true).next().is_none();
        if is_used && new != old && !(may_grow && new.starts_with(&old)) {
            return Err(name.clone());
        }
    }
    keyspace.resolve_user_types(None)
}
