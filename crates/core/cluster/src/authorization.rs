//! Authorization: checks a role's permission on a resource. Grants count if they are to the role or a role that it
//! is a member of, and on the resource or one of its parents.
//!
//! # Invariants
//!
//! * **Z1** A role that does not exist, or may not log in, has no permissions.
//! * **Z2** Grants on all keyspaces do not cover the system keyspaces.
//! * **Z3** Only superusers read `system_auth`.

use crate::{Login, Resource, Role, Roles};
use quorate_types::Permission;
use std::collections::BTreeSet;

/// An authorization failure (CQL 0x2100).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The role was dropped, or may no longer log in.
    #[error("You have not logged in")]
    NotLoggedIn,
    /// The role lacks the permission.
    #[error("User {role} has no {} permission on {resource} or any of its parents", permission.name())]
    Permission {
        /// The requesting role.
        role: String,
        /// The required permission.
        permission: Permission,
        /// The resource.
        resource: Resource,
    },
}

impl Roles {
    /// Checks that `role` has `permission` on `resource`.
    pub fn authorize(
        &self,
        role: &str,
        permission: Permission,
        resource: &Resource,
    ) -> Result<(), Denied> {
        if !self.may_log_in(role) {
            return Err(Denied::NotLoggedIn);
        }
        if is_readable_by_all(permission, resource) || self.is_granted(role, permission, resource) {
            return Ok(());
        }
        Err(Denied::Permission {
            role: role.to_owned(),
            permission,
            resource: resource.clone(),
        })
    }

    /// Returns whether `role` has `permission` on `resource` through a grant or as a superuser.
    pub fn is_granted(&self, role: &str, permission: Permission, resource: &Resource) -> bool {
        let roles = self.roles_of(role);
        let is_secret = resource.keyspace() == Some("system_auth");
        roles.iter().any(|role| role.is_superuser)
            || (!is_secret && roles.iter().any(|role| grants(role, permission, resource)))
    }

    /// Returns the login for a client that has authenticated as `role`, or `None` if the role may not log in.
    pub fn login(&self, role: &str) -> Option<Login> {
        let role = self.get(role).filter(|role| role.can_login)?;
        Some(Login {
            role: role.name.as_str().into(),
            created: role.created,
            credential: None,
        })
    }

    /// Whether the role that the client logged in as is still there.
    pub fn has_role_of(&self, login: &Login) -> bool {
        self.role_of(login).is_some()
    }

    /// Returns the role that the client logged in as, unless it has been dropped.
    #[inline]
    pub fn role_of(&self, login: &Login) -> Option<&Role> {
        let role: &Role = self.get(&*login.role)?;
        (role.created == login.created).then_some(role)
    }

    /// Whether the role that the client logged in as is still there, and may still log in.
    pub fn is_valid_login(&self, login: &Login) -> bool {
        self.has_role_of(login) && self.may_log_in(&login.role)
    }

    /// Whether the role exists and may log in.
    pub fn may_log_in(&self, role: &str) -> bool {
        self.get(role).is_some_and(|role| role.can_login)
    }

    /// Whether the role, or one that it is a member of, is a superuser.
    pub fn is_superuser(&self, role: &str) -> bool {
        self.roles_of(role).iter().any(|role| role.is_superuser)
    }

    /// Whether the role is `of` or, directly or not, a member of it.
    pub fn is_member(&self, role: &str, of: &str) -> bool {
        self.roles_of(role).iter().any(|role| role.name == of)
    }

    /// The role and all that it is a member of, directly or not; none when it does not exist.
    pub fn roles_of(&self, role: &str) -> Vec<&Role> {
        let mut found: Vec<&Role> = Vec::new();
        let mut visited = BTreeSet::new();
        let mut next = vec![role];
        while let Some(name) = next.pop() {
            if let Some(role) = self.get(name).filter(|_| visited.insert(name)) {
                found.push(role);
                next.extend(role.member_of.iter().map(String::as_str));
            }
        }
        found
    }
}

/// Whether one role has the permission itself.
fn grants(role: &Role, permission: Permission, resource: &Resource) -> bool {
    let mut next = Some(resource.clone());
    while let Some(resource) = next {
        let granted = role.permissions.get(&resource);
        if granted.is_some_and(|granted| granted.contains(&permission)) {
            return true;
        }
        next = resource.parent();
    }
    false
}

/// Returns whether this is a read of a system table that drivers and bulk readers need. Without a grant, the node
/// shows a role only its own traces.
fn is_readable_by_all(permission: Permission, resource: &Resource) -> bool {
    let Resource::Table { keyspace, name } = resource else {
        return false;
    };
    permission == Permission::Select
        && match keyspace.as_str() {
            "system_schema" | "system_virtual_schema" | "system_traces" => true,
            "system_distributed" => matches!(
                name.as_str(),
                "cdc_generation_timestamps" | "cdc_streams_descriptions_v2"
            ),
            "system" => [
                "local",
                "peers",
                "peers_v2",
                "size_estimates",
                "table_estimates",
            ]
            .contains(&name.as_str()),
            _ => false,
        }
}

#[cfg(test)]
mod tests;
