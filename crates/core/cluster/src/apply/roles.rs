//! CREATE, ALTER, DROP, GRANT and REVOKE of roles and permissions.
//!
//! # Invariants
//!
//! * **RL1** No role is a member of itself, directly or indirectly.
//! * **RL2** Grants refer only to existing objects: dropping a role, routine, table or keyspace removes every grant
//!   of it and on it.

use super::invalid;
use crate::{
    Change, Keyspaces, Level, LoginChange, Objects, Refused, Resource, Role, RoleChange, Roles,
    Routines, SaltedHash, Transformation, is_system_keyspace,
};
use quorate_types::{Epoch, Permission};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The attributes that ALTER ROLE sets; `None` leaves an attribute unchanged.
struct RoleUpdate<'a> {
    can_login: Option<bool>,
    is_superuser: Option<bool>,
    salted_hash: Option<&'a SaltedHash>,
}

impl Objects<'_> {
    fn check_applicable(
        &self,
        level: Level,
        role: &str,
        resource: &Resource,
        permissions: &BTreeSet<Permission>,
    ) -> Result<(), Refused> {
        if !self.roles.contains_key(role) {
            return invalid(format!("Role {role} doesn't exist"));
        }
        if resource.is_of_functions() {
            level.check_routines_level()?;
        }
        if !self.exists(resource) {
            return invalid(format!("Resource {resource} doesn't exist"));
        }
        if let Resource::Table { keyspace, name } = resource
            && let Ok(table) = self.keyspaces.table(keyspace, name)
            && let Some(base) = table.feed_base_name()
        {
            return invalid(format!(
                "Table {keyspace}.{name} is the log of a change feed, and has no permissions of its own; grant or revoke SELECT on {keyspace}.{base} instead"
            ));
        }
        let applicable = resource.applicable();
        if let Some(unsupported) = permissions.iter().find(|one| !applicable.contains(one)) {
            return invalid(format!(
                "{resource} does not support the permission {}",
                unsupported.name()
            ));
        }
        Ok(())
    }
}

impl Roles {
    pub(super) fn create_first_superuser(
        &mut self,
        level: Level,
        epoch: Epoch,
        name: &str,
        salted_hash: &SaltedHash,
    ) -> Result<Change, Refused> {
        if !self.is_empty() {
            return Ok(Change::None);
        }
        let role = Role {
            name: name.to_owned(),
            can_login: true,
            is_superuser: true,
            salted_hash: Some(salted_hash.clone()),
            ..Role::default()
        };
        self.create_role(level, epoch, role, false)
    }

    fn create_role(
        &mut self,
        level: Level,
        epoch: Epoch,
        mut role: Role,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        level.check_hash(role.salted_hash.as_ref())?;
        if role.name.is_empty() {
            return invalid("Role name can't be an empty string");
        }
        if self.contains_key(&role.name) {
            if if_not_exists {
                return Ok(Change::None);
            }
            return invalid(format!("{} already exists", role.name));
        }
        role.created = epoch;
        self.insert(role.name.clone(), Arc::new(role));
        Ok(Change::Roles)
    }

    fn alter_role(
        &mut self,
        level: Level,
        name: &str,
        update: &RoleUpdate<'_>,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        level.check_hash(update.salted_hash)?;
        let Some(role) = self.get_mut(name) else {
            if if_exists {
                return Ok(Change::None);
            }
            return invalid(format!("Role {name} doesn't exist"));
        };
        let before = Arc::clone(role);
        let role = Arc::make_mut(role);
        role.can_login = update.can_login.unwrap_or(role.can_login);
        role.is_superuser = update.is_superuser.unwrap_or(role.is_superuser);
        if let Some(salted_hash) = update.salted_hash {
            role.salted_hash = Some(salted_hash.clone());
            // A password is often changed because it has leaked, so no earlier one may survive by accident.
            role.login_rules.old_hash = None;
        }
        Ok(if *role == *before {
            Change::None
        } else {
            Change::Roles
        })
    }

    fn drop_role(&mut self, name: &str, if_exists: bool) -> Result<Change, Refused> {
        if self.remove(name).is_none() {
            if if_exists {
                return Ok(Change::None);
            }
            return invalid(format!("{name} doesn't exist"));
        }
        for role in self.values_mut() {
            if role.member_of.contains(name) {
                Arc::make_mut(role).member_of.remove(name);
            }
        }
        self.remove_grants(|resource| matches!(resource, Resource::Role(role) if role == name));
        Ok(Change::Roles)
    }

    fn grant_role(&mut self, role: &str, grantee: &str) -> Result<Change, Refused> {
        self.check_roles(&[role, grantee])?;
        // RL1.
        if self.is_member(grantee, role) {
            return invalid(format!("{grantee} is a member of {role}"));
        }
        if self.is_member(role, grantee) {
            return invalid(format!("{role} is a member of {grantee}"));
        }
        if let Some(found) = self.get_mut(grantee) {
            Arc::make_mut(found).member_of.insert(role.to_owned());
        }
        Ok(Change::Roles)
    }

    fn revoke_role(&mut self, role: &str, grantee: &str) -> Result<Change, Refused> {
        self.check_roles(&[role, grantee])?;
        let direct = self
            .get_mut(grantee)
            .filter(|found| found.member_of.contains(role));
        let Some(found) = direct else {
            return invalid(format!("{grantee} is not a member of {role}"));
        };
        Arc::make_mut(found).member_of.remove(role);
        Ok(Change::Roles)
    }

    pub(super) fn grant_unchecked(
        &mut self,
        role: &str,
        resource: &Resource,
        permissions: impl Iterator<Item = Permission>,
    ) -> Change {
        let Some(found) = self.get_mut(role) else {
            return Change::None;
        };
        let known = found.permissions.get(resource);
        let new: BTreeSet<Permission> = permissions
            .filter(|permission| known.is_none_or(|known| !known.contains(permission)))
            .collect();
        if new.is_empty() {
            return Change::None;
        }
        let granted = &mut Arc::make_mut(found).permissions;
        granted.entry(resource.clone()).or_default().extend(new);
        Change::Roles
    }

    /// Grants `author` every permission on the object that `change` created, and returns `change`.
    pub(super) fn grant_to_author(
        &mut self,
        level: Level,
        author: &str,
        asked: &Transformation,
        change: Change,
    ) -> Result<Change, Refused> {
        let created = match (&change, asked) {
            (Change::KeyspaceCreated(name), _) => {
                if level >= Level::ROUTINES {
                    let functions = Resource::Functions(name.clone());
                    self.grant_all(author, &functions);
                }
                Resource::Keyspace(name.clone())
            }
            (Change::RoutineCreated(_, name), _) => Resource::Function(name.clone()),
            // The routine may have been created after the author was authorized to create it.
            (Change::RoutineReplaced(_, name), _) => {
                let replaced = Resource::Function(name.clone());
                return match self.authorize(author, Permission::Alter, &replaced) {
                    Ok(()) => Ok(change),
                    Err(denied) => Err(Refused::Unauthorized(denied.to_string())),
                };
            }
            // A view has the permissions of its base.
            (_, Transformation::View(_)) => return Ok(change),
            (Change::TableCreated { keyspace, name, .. }, _) => Resource::table(keyspace, name),
            (
                Change::Roles,
                Transformation::Role(RoleChange::Create { name, .. })
                | Transformation::Login(LoginChange::DefineRole {
                    change: RoleChange::Create { name, .. },
                    ..
                }),
            ) => Resource::Role(name.clone()),
            (
                Change::None
                | Change::Nodes
                | Change::Roles
                | Change::KeyspaceAltered(_)
                | Change::KeyspaceDropped { .. }
                | Change::TableAltered { .. }
                | Change::TableDropped { .. }
                | Change::TableTruncated { .. }
                | Change::RoutineDropped(..)
                | Change::TruncatePrepared(_)
                | Change::TruncateCancelled(_)
                | Change::ViewBuilt
                | Change::Backups
                | Change::CaughtUp
                | Change::Settings
                | Change::Drain(_)
                | Change::Feeds
                | Change::JobStarted(_)
                | Change::Restored
                | Change::TypeCreated { .. }
                | Change::TypeAltered { .. }
                | Change::TypeDropped { .. },
                _,
            ) => return Ok(change),
        };
        self.grant_all(author, &created);
        Ok(change)
    }

    fn grant_all(&mut self, role: &str, resource: &Resource) {
        self.grant_unchecked(role, resource, resource.applicable().iter().copied());
    }

    /// Removes the grants on dropped resources (**RL2**).
    pub(super) fn remove_grants(&mut self, is_dropped: impl Fn(&Resource) -> bool) {
        for role in self.values_mut() {
            if role.permissions.keys().any(&is_dropped) {
                Arc::make_mut(role)
                    .permissions
                    .retain(|resource, _| !is_dropped(resource));
            }
        }
    }

    fn check_roles(&self, names: &[&str]) -> Result<(), Refused> {
        let missing = names.iter().find(|name| !self.contains_key(**name));
        missing.map_or(Ok(()), |name| invalid(format!("{name} doesn't exist")))
    }

    pub(super) fn change_roles(
        &mut self,
        level: Level,
        epoch: Epoch,
        keyspaces: &Keyspaces,
        routines: &Routines,
        service_levels: &mut crate::ServiceLevels,
        change: &RoleChange,
    ) -> Result<Change, Refused> {
        match change {
            RoleChange::Create {
                name,
                can_login,
                is_superuser,
                salted_hash,
                if_not_exists,
            } => {
                let role = Role {
                    name: name.clone(),
                    can_login: *can_login,
                    is_superuser: *is_superuser,
                    salted_hash: salted_hash.clone(),
                    ..Role::default()
                };
                self.create_role(level, epoch, role, *if_not_exists)
            }
            RoleChange::Alter {
                name,
                can_login,
                is_superuser,
                salted_hash,
                if_exists,
            } => {
                let update = RoleUpdate {
                    can_login: *can_login,
                    is_superuser: *is_superuser,
                    salted_hash: salted_hash.as_ref(),
                };
                self.alter_role(level, name, &update, *if_exists)
            }
            RoleChange::Drop { name, if_exists } => self.drop_role(name, *if_exists),
            RoleChange::GrantRole { role, grantee } => self.grant_role(role, grantee),
            RoleChange::RevokeRole { role, grantee } => self.revoke_role(role, grantee),
            RoleChange::ServiceLevel(change) => {
                service_levels.change_service_levels(level, self, change)
            }
            RoleChange::GrantPermissions {
                role,
                resource,
                permissions,
            } => {
                self.objects(keyspaces, routines).check_applicable(
                    level,
                    role,
                    resource,
                    permissions,
                )?;
                check_system_grant(resource, permissions)?;
                Ok(self.grant_unchecked(role, resource, permissions.iter().copied()))
            }
            RoleChange::RevokePermissions {
                role,
                resource,
                permissions,
            } => {
                self.objects(keyspaces, routines).check_applicable(
                    level,
                    role,
                    resource,
                    permissions,
                )?;
                Ok(self.revoke_permissions(role, resource, permissions))
            }
        }
    }

    fn revoke_permissions(
        &mut self,
        role: &str,
        resource: &Resource,
        permissions: &BTreeSet<Permission>,
    ) -> Change {
        let held = self.get_mut(role).filter(|found| {
            let held = found.permissions.get(resource);
            held.is_some_and(|held| !held.is_disjoint(permissions))
        });
        let Some(found) = held else {
            return Change::None;
        };
        let granted = &mut Arc::make_mut(found).permissions;
        let left = granted.remove(resource).unwrap_or_default();
        let left: BTreeSet<Permission> = left.difference(permissions).copied().collect();
        if !left.is_empty() {
            granted.insert(resource.clone(), left);
        }
        Change::Roles
    }
}

impl Level {
    /// Rejects a hash that the builds of the cluster's level cannot decode.
    pub(super) fn check_hash(self, hash: Option<&SaltedHash>) -> Result<(), Refused> {
        match hash.and_then(SaltedHash::sha_crypt) {
            Some(_) => self.require_level(Level::SHA_CRYPT, "A SHA-512 crypt password hash"),
            None => Ok(()),
        }
    }
}

/// Checks a grant on a system keyspace: only SELECT is allowed, and nothing at all on `system_auth`.
fn check_system_grant(
    resource: &Resource,
    permissions: &BTreeSet<Permission>,
) -> Result<(), Refused> {
    let Some(keyspace) = resource.keyspace().filter(|name| is_system_keyspace(name)) else {
        return Ok(());
    };
    let only_reads = permissions.iter().all(|one| *one == Permission::Select);
    if only_reads && keyspace != "system_auth" {
        return Ok(());
    }
    Err(Refused::Unauthorized(
        "Granting permissions on system keyspaces is strictly limited, this operation is not permitted"
            .to_owned(),
    ))
}
