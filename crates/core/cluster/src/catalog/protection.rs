//! Keeps a restore from undoing a REVOKE or removing a mask.
//!
//! The catalog to restore is compared with later states: the live metadata, the snapshots that DROP took, and the newer
//! catalogs in the repository. It loses each grant that a later state lacks, and gains each mask that a later state
//! has.

use super::renamed_resource;
use crate::{
    Column, Keyspaces, Mask, Metadata, Objects, Refused, Resource, Roles, Selection, SnapshotCause,
    TableSchema,
};
use quorate_types::{Epoch, Permission};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Metadata {
    /// Applies the revocations and masks of `live` to this catalog, whose objects still have their original names.
    pub(super) fn keep_protection_of(
        &mut self,
        live: &Self,
        adds_roles: bool,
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
        for (&epoch, snapshot) in live.backups.snapshots.iter() {
            let drops_keyspace = snapshot.cause == SnapshotCause::DropKeyspace;
            if (drops_keyspace || snapshot.cause == SnapshotCause::DropTable)
                && (epoch > self.epoch || !is_own)
                && snapshot
                    .tables
                    .iter()
                    .any(|table| self.keyspaces.contains_key(&table.keyspace))
            {
                let later = live.backups.snapshot_catalog(epoch)?;
                self.follow_protection(&later, live, warnings);
                unknown.retain(|resource| {
                    !(later.objects().exists(resource)
                        && (drops_keyspace || matches!(resource, Resource::Table { .. })))
                });
            }
        }
        self.follow_protection(live, live, warnings);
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
        if limits_roles && let Some(newest) = catalogs.last() {
            self.roles.limit_to(newest.objects(), true, warnings);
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
        self.follow_protection(successor, successor, warnings);
        if limits_roles {
            let is_own = successor.cluster_id == self.cluster_id;
            self.roles.limit_to(successor.objects(), is_own, warnings);
        }
    }

    /// Applies the revocations and masks of one later state of the cluster `live`.
    pub(crate) fn follow_protection(
        &mut self,
        later: &Self,
        live: &Self,
        warnings: &mut Vec<String>,
    ) {
        self.roles.follow_revocations(
            &self.keyspaces,
            (later.objects(), later.epoch),
            &live.roles,
            warnings,
        );
        self.keyspaces.follow_masks(&later.keyspaces, warnings);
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
    /// Applies the masks of a later state.
    fn follow_masks(&mut self, later: &Self, warnings: &mut Vec<String>) {
        for keyspace in self.values_mut().map(Arc::make_mut) {
            let bases: Vec<_> = keyspace
                .tables
                .values()
                .filter(|table| table.view.is_none())
                .cloned()
                .collect();
            for base in bases {
                for column in base.columns() {
                    let Some(mask) = later
                        .successors(&base)
                        .find_map(|table| mask_in(table, column))
                    else {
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

    fn follow_revocations(
        &mut self,
        keyspaces: &Keyspaces,
        (later, later_epoch): (Objects<'_>, Epoch),
        live: &Self,
        warnings: &mut Vec<String>,
    ) {
        for (name, role) in self {
            // A state says nothing about a role that did not exist in it.
            if live.get(name).is_none_or(|role| role.created > later_epoch) {
                continue;
            }
            Arc::make_mut(role).permissions.retain(|resource, permissions| {
                let Some(successor) = resource.successor(keyspaces, later) else {
                    return true;
                };
                let held = later.roles.get(name).and_then(|role| role.permissions.get(&successor));
                let revoked = names(permissions.extract_if(.., |permission| held.is_none_or(|held| !held.contains(permission))));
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
    if column.cql_type == saved.cql_type || column.mask == saved.mask {
        return column.mask.clone();
    }
    // The function or its arguments may not fit the saved type.
    Some(Mask {
        function: "mask_default".to_owned(),
        arguments: Vec::new(),
    })
}

fn with_mask(table: &TableSchema, name: &str, mask: &Mask) -> TableSchema {
    let mut columns = table.columns().to_vec();
    if let Some(column) = columns.iter_mut().find(|column| column.name == name) {
        column.mask = Some(mask.clone());
    }
    TableSchema::new(table.head(), columns)
}
