//! Keeps a restore from undoing a REVOKE or removing a mask.
//!
//! The catalog to restore is compared with later states: the live metadata, its records of removed objects, the
//! snapshots that DROP took, and the newer catalogs in the repository. It loses each grant that a later state lacks, and
//! gains each mask that a later state has.

use super::renamed_resource;
use crate::metadata::protection::{Grants, Removal, RemovedTable};
use crate::{
    Column, Keyspaces, Mask, Metadata, Objects, Protection, Refused, Resource, Roles, Selection,
    SnapshotCause, TableSchema,
};
use quorate_types::{Epoch, Permission, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Metadata {
    /// Applies the revocations and masks of `live` to this catalog, whose objects still have their original names.
    /// `place` names its source in warnings.
    pub(super) fn keep_protection_of(
        &mut self,
        live: &Self,
        adds_roles: bool,
        place: &str,
        warnings: &mut Vec<String>,
    ) -> Result<(), Refused> {
        let is_own = self.cluster_id == live.cluster_id;
        if !adds_roles {
            self.roles.retain(|name, saved| {
                is_own
                    && live
                        .roles
                        .get(name)
                        .is_some_and(|role| role.created == saved.created)
            });
        } else if is_own {
            let dropped = self
                .roles
                .keys()
                .filter(|name| !live.roles.contains_key(*name));
            warnings.extend(dropped.map(|name| recreates(name)));
        }
        // The dropped objects whose last grants are unknown.
        let mut unknown: BTreeSet<Resource> = self
            .roles
            .granted_objects()
            .filter(|resource| !live.objects().exists(resource))
            .cloned()
            .collect();
        // The epochs of two clusters cannot be compared.
        let since = if is_own { self.epoch } else { Epoch::NONE };
        let removals = live.protection.removals_after(since);
        // The tables that have ended without a record.
        let mut untraced: BTreeSet<TableId> = self
            .keyspaces
            .base_tables()
            .map(|table| table.id)
            .filter(|id| live.table_by_id(*id).is_none())
            .collect();
        for table in removals.iter().flat_map(|removal| &removal.tables) {
            untraced.remove(&table.id);
        }
        if untraced.is_empty() {
            // Otherwise, the records may concern only later objects with the same names.
            for resource in removals.iter().flat_map(|removal| removal.objects.keys()) {
                unknown.remove(resource);
            }
        }
        for (&epoch, snapshot) in live.backups.snapshots.iter() {
            let drops_keyspace = snapshot.cause == SnapshotCause::DropKeyspace;
            if (drops_keyspace || snapshot.cause == SnapshotCause::DropTable)
                && epoch > since
                && snapshot
                    .tables
                    .iter()
                    .any(|table| self.keyspaces.contains_key(&table.keyspace))
            {
                let later = live.backups.snapshot_catalog(epoch)?;
                if removals.iter().all(|removal| removal.epoch != epoch) {
                    self.follow_protection(&later, live, warnings);
                }
                untraced.retain(|id| later.table_by_id(*id).is_none());
                unknown.retain(|resource| {
                    !(later.objects().exists(resource)
                        && (drops_keyspace || matches!(resource, Resource::Table { .. })))
                });
            }
        }
        live.protection
            .follow_removals(self, since, &live.roles, warnings);
        self.follow_protection(live, live, warnings);
        if is_own
            && let Some(table) = untraced
                .first()
                .and_then(|id| self.keyspaces.table_by_id(*id))
        {
            let others = match untraced.len() {
                1 => String::new(),
                count => format!(" and {} more", count - 1),
            };
            warnings.push(format!(
                "the cluster no longer has the last masks and grants of {}{others}; repeat any REVOKE or mask that is newer than {place}",
                table.full_name()
            ));
        }
        if !adds_roles {
            for role in self.roles.values_mut().map(Arc::make_mut) {
                for (resource, permissions) in role
                    .permissions
                    .extract_if(.., |resource, _| unknown.contains(resource))
                {
                    warnings.push(format!(
                        "role {} does not regain {} on {resource}, because the grants at the time of the DROP are no longer known; use GRANT if it should",
                        role.name, names(permissions)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Applies the revocations and masks of those `catalogs` that are later states of this catalog's cluster. With
    /// `limits_roles`, the roles also lose the rights that do not concern the catalog's objects.
    pub fn follow_later_catalogs(
        &mut self,
        mut catalogs: Vec<&Self>,
        limits_roles: bool,
        warnings: &mut Vec<String>,
    ) {
        catalogs.retain(|later| later.cluster_id == self.cluster_id && later.epoch > self.epoch);
        catalogs.sort_by_key(|later| later.epoch);
        for later in &catalogs {
            self.follow_protection(later, later, warnings);
        }
        // The catalogs of the archive have no removals.
        let has_removals = |later: &&Self| !later.protection.removals.is_empty();
        if let Some(later) = catalogs.iter().copied().rfind(has_removals) {
            let since = self.epoch;
            later
                .protection
                .follow_removals(self, since, &later.roles, warnings);
        }
        if limits_roles && let Some(newest) = catalogs.last() {
            self.roles.limit_to(newest.objects(), true, warnings);
            self.logins
                .limit_to(&newest.logins, &newest.roles, warnings);
        }
    }

    /// Like [`Self::follow_later_catalogs`], for a cluster that has restored this catalog's tables and continues them
    /// under their names.
    pub fn follow_successor(
        &mut self,
        successor: &Self,
        limits_roles: bool,
        warnings: &mut Vec<String>,
    ) {
        let is_own = successor.cluster_id == self.cluster_id;
        let since = if is_own { self.epoch } else { Epoch::NONE };
        successor
            .protection
            .follow_removals(self, since, &successor.roles, warnings);
        self.follow_protection(successor, successor, warnings);
        if limits_roles {
            self.roles.limit_to(successor.objects(), is_own, warnings);
            self.logins
                .limit_to(&successor.logins, &successor.roles, warnings);
        }
    }

    /// Applies the revocations and masks of one later state of the cluster `live`.
    pub(crate) fn follow_protection(
        &mut self,
        later: &Self,
        live: &Self,
        warnings: &mut Vec<String>,
    ) {
        self.roles
            .follow_revocations(later.epoch, &live.roles, warnings, |role, resource| {
                let successor = resource.successor(&self.keyspaces, later.objects())?;
                let role = later.roles.get(role);
                let held = role.and_then(|role| role.permissions.get(&successor));
                Some(held.cloned().unwrap_or_default())
            });
        self.keyspaces.follow_masks(warnings, |saved, column| {
            let mut successors = later.keyspaces.successors(saved);
            successors.find_map(|table| mask_in(table, column))
        });
    }
}

impl Protection {
    fn removals_after(&self, since: Epoch) -> &[Arc<Removal>] {
        let first = self
            .removals
            .partition_point(|removal| removal.epoch <= since);
        self.removals.get(first..).unwrap_or_default()
    }

    /// Applies the last masks and grants of the objects that were removed after `since` to a catalog. `live` has the
    /// roles of this cluster.
    pub(crate) fn follow_removals(
        &self,
        catalog: &mut Metadata,
        since: Epoch,
        live: &Roles,
        warnings: &mut Vec<String>,
    ) {
        let (keyspaces, roles) = (&mut catalog.keyspaces, &mut catalog.roles);
        for removal in self.removals_after(since) {
            let tables: Vec<&RemovedTable> = removal
                .tables
                .iter()
                .filter(|table| {
                    keyspaces.table_by_id(table.id).is_some()
                        || keyspaces.table(&table.keyspace, &table.name).is_ok()
                })
                .collect();
            let is_granted = |resource: &Resource| {
                let mut roles = roles.values();
                roles.any(|role| role.permissions.contains_key(resource))
            };
            if tables.is_empty() && !removal.objects.keys().any(is_granted) {
                continue;
            }
            roles.follow_revocations(removal.epoch, live, warnings, |role, resource| {
                let grants = removal.grants_on(resource, keyspaces, &tables)?;
                Some(grants.get(role).cloned().unwrap_or_default())
            });
            keyspaces.follow_masks(warnings, |saved, column| {
                tables
                    .iter()
                    .find_map(|table| table.mask_for(saved, column))
            });
        }
    }
}

impl Removal {
    /// Returns the last grants on an object of `keyspaces`, if it was dropped. The restore may have renamed the object,
    /// which is then found through the IDs of the removed `tables`.
    fn grants_on(
        &self,
        resource: &Resource,
        keyspaces: &Keyspaces,
        tables: &[&RemovedTable],
    ) -> Option<&Grants> {
        let keyspace = keyspaces.get(resource.keyspace()?)?;
        if let Some(grants) = self.objects.get(resource) {
            return Some(grants);
        }
        let original_of = |table: &Arc<TableSchema>| {
            let mut originals = tables.iter().copied();
            originals.find(|original| original.id == table.id)
        };
        let original = if let Resource::Table { name, .. } = resource {
            let table = original_of(keyspace.tables.get(name)?)?;
            Resource::table(&table.keyspace, &table.name)
        } else {
            let table = keyspace.tables.values().find_map(original_of)?;
            renamed_resource(
                resource.clone(),
                &Selection::of_text(&keyspace.name),
                &Selection::of_text(&table.keyspace),
            )
        };
        self.objects.get(&original)
    }
}

impl RemovedTable {
    /// Returns the mask that this table had for a column of a saved one, if it continues that table.
    fn mask_for(&self, table: &TableSchema, saved: &Column) -> Option<Mask> {
        if self.id != table.id && (self.keyspace != table.keyspace || self.name != table.name) {
            return None;
        }
        // A key column may have been renamed, even to the former name of another.
        let column = self
            .columns
            .iter()
            .find(|column| {
                saved.is_primary_key() && column.id == saved.id && column.kind == saved.kind
            })
            .or_else(|| self.columns.iter().find(|column| column.name == saved.name))?;
        // A user type may have gained fields under the same name.
        let mut user_types = Vec::new();
        saved.cql_type.collect_user_types(&mut user_types);
        let is_same_type = column.cql_type == saved.cql_type.to_string()
            && (user_types.is_empty() || column.mask.arguments.is_empty());
        Some(fitted(&column.mask, is_same_type, saved))
    }
}

impl Resource {
    /// Returns the name that this object of `keyspaces` has in a later state, if it exists there.
    fn successor(&self, keyspaces: &Keyspaces, later: Objects<'_>) -> Option<Self> {
        let keyspace = keyspaces.get(self.keyspace()?)?;
        if later.exists(self) {
            return Some(self.clone());
        }
        if let Self::Table { name, .. } = self {
            let table = later.keyspaces.table_by_id(keyspace.tables.get(name)?.id)?;
            return Some(Self::table(&table.keyspace, &table.name));
        }
        let table = keyspace
            .tables
            .values()
            .find_map(|table| later.keyspaces.table_by_id(table.id))?;
        let original = renamed_resource(
            self.clone(),
            &Selection::of_text(&keyspace.name),
            &Selection::of_text(&table.keyspace),
        );
        later.exists(&original).then_some(original)
    }
}

impl Keyspaces {
    /// Applies the masks of a later state. `later` returns its mask for a column of a base table.
    fn follow_masks(
        &mut self,
        warnings: &mut Vec<String>,
        later: impl Fn(&TableSchema, &Column) -> Option<Mask>,
    ) {
        for keyspace in self.values_mut().map(Arc::make_mut) {
            let bases: Vec<_> = keyspace
                .tables
                .values()
                .filter(|table| table.view.is_none())
                .cloned()
                .collect();
            for base in bases {
                for column in base.columns() {
                    let Some(mask) = later(&base, column) else {
                        continue;
                    };
                    if column.mask.as_ref() == Some(&mask) {
                        continue;
                    }
                    warnings.push(format!(
                        "column {} of {} is restored with its newer mask, {}",
                        column.name,
                        base.full_name(),
                        mask.function
                    ));
                    for table in keyspace.tables.values_mut() {
                        if table.view.as_ref().map_or(table.id, |view| view.base) == base.id {
                            *table = Arc::new(with_mask(table, &column.name, &mask));
                        }
                    }
                }
            }
        }
    }

    /// Returns the tables that continue a saved one: that with its name, and that with its ID. They differ if the
    /// restore renames the table.
    fn successors(&self, saved: &TableSchema) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.table(&saved.keyspace, &saved.name)
            .ok()
            .into_iter()
            .chain(self.table_by_id(saved.id))
    }
}

impl Roles {
    fn granted_objects(&self) -> impl Iterator<Item = &Resource> {
        self.values().flat_map(|role| role.permissions.keys())
    }

    /// Removes the rights that the roles have lost in a `later` state. `is_own` says whether that is of the same
    /// cluster.
    fn limit_to(&mut self, later: Objects<'_>, is_own: bool, warnings: &mut Vec<String>) {
        for (name, role) in self {
            let Some(newer) = later.roles.get(name) else {
                // Another cluster may never have had the role.
                if is_own {
                    warnings.push(recreates(name));
                }
                continue;
            };
            let role = Arc::make_mut(role);
            let mut lost: Vec<_> = role
                .member_of
                .extract_if(.., |parent| !newer.member_of.contains(parent))
                .map(|parent| format!("the role {parent}"))
                .collect();
            if role.is_superuser && !newer.is_superuser {
                role.is_superuser = false;
                lost.push("SUPERUSER".to_owned());
            }
            if role.can_login && !newer.can_login {
                role.can_login = false;
                lost.push("LOGIN".to_owned());
            }
            lost.extend(role.login_rules.limit_to(&newer.login_rules));
            // The change of the password may be what the operator wants to undo.
            if is_own && role.salted_hash != newer.salted_hash {
                warnings.push(format!(
                    "the password of role {name} has changed since; --roles creates it with the former one"
                ));
            }
            role.permissions.retain(|resource, permissions| {
                // The DROP of an object also removes its grants, which is no revocation.
                if later.exists(resource) {
                    let held = newer.permissions.get(resource);
                    let revoked = names(permissions.extract_if(.., |permission| {
                        held.is_none_or(|held| !held.contains(permission))
                    }));
                    if !revoked.is_empty() {
                        lost.push(format!("{revoked} on {resource}"));
                    }
                }
                !permissions.is_empty()
            });
            warnings.extend(lost.iter().map(|right| {
                format!("role {name} does not regain {right}, which it has lost since")
            }));
        }
    }

    /// Applies the revocations of a later state. `held` returns the permissions that a role has there on an object, or
    /// `None` if the state says nothing about the object.
    fn follow_revocations(
        &mut self,
        later_epoch: Epoch,
        live: &Self,
        warnings: &mut Vec<String>,
        held: impl Fn(&str, &Resource) -> Option<BTreeSet<Permission>>,
    ) {
        for (name, role) in self {
            // A state says nothing about a role that did not exist in it.
            if live.get(name).is_none_or(|role| role.created > later_epoch) {
                continue;
            }
            Arc::make_mut(role).permissions.retain(|resource, permissions| {
                let Some(held) = held(name, resource) else {
                    return true;
                };
                let revoked = names(permissions.extract_if(.., |permission| !held.contains(permission)));
                if !revoked.is_empty() {
                    warnings.push(format!("role {name} does not regain {revoked} on {resource}, which it has lost since"));
                }
                !permissions.is_empty()
            });
        }
    }
}

fn recreates(role: &str) -> String {
    format!("--roles creates the dropped role {role} again, with its former password and grants")
}

fn names(permissions: impl IntoIterator<Item = Permission>) -> String {
    permissions
        .into_iter()
        .map(Permission::name)
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns the mask that a later version of a table has for a saved column.
fn mask_in(later: &TableSchema, saved: &Column) -> Option<Mask> {
    // A key column may have been renamed, even to the former name of another.
    let renamed = later
        .column_by_id(saved.id)
        .filter(|column| saved.is_primary_key() && column.kind == saved.kind);
    let column = renamed
        .into_iter()
        .chain(later.column(&saved.name))
        .find(|column| column.mask.is_some())?;
    let mask = column.mask.as_ref()?;
    Some(fitted(mask, column.cql_type == saved.cql_type, saved))
}

/// Returns a later mask for a saved column, or the default one if the function or its arguments may not fit its type.
fn fitted(mask: &Mask, is_same_type: bool, saved: &Column) -> Mask {
    if is_same_type || saved.mask.as_ref() == Some(mask) {
        return mask.clone();
    }
    Mask {
        function: "mask_default".to_owned(),
        arguments: Vec::new(),
    }
}

fn with_mask(table: &TableSchema, name: &str, mask: &Mask) -> TableSchema {
    let mut columns = table.columns().to_vec();
    if let Some(column) = columns.iter_mut().find(|column| column.name == name) {
        column.mask = Some(mask.clone());
    }
    TableSchema::new(table.head(), columns)
}
