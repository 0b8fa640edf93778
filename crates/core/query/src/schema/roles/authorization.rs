//! Authorization of changes to roles and permissions.

use super::{RolePlan, Template};
use crate::authorize::require;
use crate::error::invalid;
use quorate_cluster::{Login, LoginChange, Metadata, Resource, RoleChange};
use quorate_types::{Permission, RequestError};

impl RolePlan {
    /// Checks that a login with a token or a certificate does not set its own role's password, unless the role has
    /// `ALTER` on itself. The password would stay valid after the token's expiry or the certificate's revocation.
    pub fn authorize_own_password(
        &self,
        metadata: &Metadata,
        login: &Login,
    ) -> Result<(), RequestError> {
        let Template::Role(RoleChange::Alter {
            name, salted_hash, ..
        }) = &self.template
        else {
            return Ok(());
        };
        let sets_password = self.password.is_some() || salted_hash.is_some();
        if !sets_password || login.credential.is_none() || name.as_str() != &*login.role {
            return Ok(());
        }
        let role = Resource::Role(name.clone());
        require(metadata, name, Permission::Alter, &role).map_err(|_| {
            RequestError::Unauthorized(format!(
                "A login with a token or a certificate needs ALTER on role {name} to set its password"
            ))
        })
    }

    /// Checks that `actor` may make the change. A role cannot grant privileges that it lacks, so only
    /// superusers manage roles with superuser status.
    pub(crate) fn authorize(&self, metadata: &Metadata, actor: &str) -> Result<(), RequestError> {
        let need = |permission, resource: &Resource| require(metadata, actor, permission, resource);
        let over = |permission, role: &Resource| privileged(metadata, actor, permission, role);
        let role = |name: &String| Resource::Role(name.clone());
        let change = match &self.template {
            Template::Role(change) => change,
            Template::Login(change) => return authorize_login_change(metadata, actor, change),
        };
        match change {
            RoleChange::Create { is_superuser, .. } => {
                over(Permission::Create, &Resource::AllRoles)?;
                let done = "can create a role with superuser status";
                only_superusers(metadata, actor, *is_superuser, done)
            }
            RoleChange::Alter {
                name,
                can_login,
                is_superuser,
                ..
            } => {
                let altered = Altered {
                    name,
                    login: can_login.is_some(),
                    superuser: is_superuser.is_some(),
                };
                authorize_alter(metadata, actor, &altered)?;
                // A role may alter itself, but must not lift its own restrictions.
                let action = "are allowed to alter access to datacenters.";
                only_superusers(metadata, actor, self.rules.datacenters.is_some(), action)?;
                let action = "are allowed to alter access from CIDR groups.";
                only_superusers(metadata, actor, self.rules.cidr_groups.is_some(), action)
            }
            RoleChange::Drop { name, .. } => {
                if name == actor {
                    return Err(invalid("Cannot DROP primary role for current login"));
                }
                over(Permission::Drop, &role(name))?;
                let done = "can drop a role with superuser status";
                only_superusers(metadata, actor, metadata.roles.is_superuser(name), done)
            }
            RoleChange::ServiceLevel(_) => {
                only_superusers(metadata, actor, true, "can change service levels")
            }
            RoleChange::GrantRole { role: given, .. }
            | RoleChange::RevokeRole { role: given, .. } => {
                over(Permission::Authorize, &role(given))?;
                let done = "can grant or revoke a role with superuser status";
                only_superusers(metadata, actor, metadata.roles.is_superuser(given), done)
            }
            RoleChange::GrantPermissions {
                resource,
                permissions,
                ..
            }
            | RoleChange::RevokePermissions {
                resource,
                permissions,
                ..
            } => {
                need(Permission::Authorize, resource)?;
                permissions.iter().try_for_each(|one| need(*one, resource))
            }
        }
    }
}

/// An identity opens a role as its password does, so it needs the permission to set that password.
fn authorize_login_change(
    metadata: &Metadata,
    actor: &str,
    change: &LoginChange,
) -> Result<(), RequestError> {
    let role = match change {
        LoginChange::AddIdentity { role, .. } => {
            privileged(metadata, actor, Permission::Create, &Resource::AllRoles)?;
            Some(role)
        }
        LoginChange::DropIdentity { identity, .. } => metadata.logins.identities.get(identity),
        LoginChange::DefineRole { .. }
        | LoginChange::CreateCidrGroup { .. }
        | LoginChange::AlterCidrGroup { .. }
        | LoginChange::DropCidrGroup { .. } => {
            return only_superusers(metadata, actor, true, "can change CIDR groups");
        }
    };
    let resource = role.map_or(Resource::AllRoles, |role| Resource::Role(role.clone()));
    privileged(metadata, actor, Permission::Alter, &resource)?;
    let is_superuser = role.is_some_and(|role| metadata.roles.is_superuser(role));
    let action = "can change the identities of a role with superuser status";
    only_superusers(metadata, actor, is_superuser, action)
}

/// The role that an ALTER changes, and whether it sets LOGIN and SUPERUSER.
struct Altered<'a> {
    name: &'a str,
    login: bool,
    superuser: bool,
}

fn authorize_alter(
    metadata: &Metadata,
    actor: &str,
    altered: &Altered<'_>,
) -> Result<(), RequestError> {
    let name = altered.name;
    let unauthorized = |message: &str| Err(RequestError::Unauthorized(message.to_owned()));
    if altered.superuser && metadata.roles.is_member(actor, name) {
        return unauthorized(
            "You aren't allowed to alter your own superuser status or that of a role granted to you",
        );
    }
    if metadata.roles.is_superuser(actor) {
        return Ok(());
    }
    if altered.superuser {
        return unauthorized("Only superusers are allowed to alter superuser status");
    }
    if name != actor {
        let role = Resource::Role(name.to_owned());
        privileged(metadata, actor, Permission::Alter, &role)?;
    } else if altered.login {
        return unauthorized("You aren't allowed to alter LOGIN");
    }
    let is_others = name != actor && metadata.roles.is_superuser(name);
    let done = "can alter a role with superuser status";
    only_superusers(metadata, actor, is_others, done)
}

/// Like [`require`], with the error message of role statements.
fn privileged(
    metadata: &Metadata,
    actor: &str,
    permission: Permission,
    role: &Resource,
) -> Result<(), RequestError> {
    require(metadata, actor, permission, role).map_err(|_| {
        RequestError::Unauthorized(format!(
            "User {actor} does not have sufficient privileges to perform the requested operation"
        ))
    })
}

fn only_superusers(
    metadata: &Metadata,
    actor: &str,
    applies: bool,
    done: &str,
) -> Result<(), RequestError> {
    if applies && !metadata.roles.is_superuser(actor) {
        return Err(RequestError::Unauthorized(format!(
            "Only superusers {done}"
        )));
    }
    Ok(())
}
