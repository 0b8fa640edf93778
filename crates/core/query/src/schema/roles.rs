//! Compiles CREATE, ALTER and DROP of roles and users, and GRANT and REVOKE, into metadata transformations.
//! The `authorization` submodule checks who may execute them.
//!
//! This module neither hashes nor generates passwords. The caller takes the plaintext password from the plan
//! or generates one, and passes its hash back.

use super::routines::full_name;
use super::service_levels;
use crate::error::{invalid, unsupported};
use crate::names::Names;
use crate::spec::ColumnSpec;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::{
    Level, LoginChange, LoginDirectory, LoginRulesUpdate, Metadata, PasswordPolicy, Resource,
    RoleChange, SaltedHash, Transformation,
};
use quorate_cql::ast;
use quorate_cql::ast::{RoleOption, RoleStatement, UserPassword};
use quorate_types::{Permission, RequestError};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

mod authorization;
mod logins;

/// The maximum password length in bytes. Bcrypt ignores any further bytes.
const PASSWORD_BYTES_MAX: usize = 72;
/// The one column of a result that shows a generated password.
const GENERATED_PASSWORD: &str = "generated_password";

/// A planned change of roles or permissions.
#[derive(Debug, Clone)]
pub struct RolePlan {
    template: Template,
    password: Option<Password>,
    /// The login rules of a CREATE or ALTER.
    rules: LoginRulesUpdate,
    /// Whether the statement says ALL instead of listing permissions.
    names_all: bool,
}

/// The change, without the hash of a password and without login rules.
#[derive(Debug, Clone)]
enum Template {
    Role(RoleChange),
    Login(LoginChange),
}

/// A password that must be hashed before the role can be changed.
#[derive(Debug, Clone)]
enum Password {
    Given(Plain),
    /// The caller must generate the password.
    Generated,
}

/// A plaintext password. Its `Debug` output omits the text, to keep it out of logs.
#[derive(Clone)]
struct Plain(String);

impl fmt::Debug for Plain {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Plain")
    }
}

/// The role attributes that a CREATE or ALTER statement sets.
#[derive(Default)]
struct RoleAttributes {
    can_login: Option<bool>,
    is_superuser: Option<bool>,
    password: Option<Password>,
    hash: Option<SaltedHash>,
    rules: LoginRulesUpdate,
}

/// Plans a statement that changes roles or permissions.
pub(crate) fn compile(
    statement: &RoleStatement,
    names: &Names<'_>,
) -> Result<RolePlan, RequestError> {
    Ok(match statement {
        RoleStatement::CreateRole(create) => {
            let attributes = RoleAttributes::of_role(&create.options)?;
            created(&create.name, attributes, create.if_not_exists)
        }
        RoleStatement::CreateUser(create) => {
            let mut attributes =
                RoleAttributes::of_user(create.password.as_ref(), create.superuser)?;
            attributes.can_login = Some(true);
            created(&create.name, attributes, create.if_not_exists)
        }
        RoleStatement::AlterRole(alter) => {
            let attributes = RoleAttributes::of_role(&alter.options)?;
            altered(
                &alter.name,
                attributes,
                alter.options.is_empty(),
                alter.if_exists,
            )?
        }
        RoleStatement::AlterUser(alter) => {
            let is_empty = alter.password.is_none() && alter.superuser.is_none();
            let attributes = RoleAttributes::of_user(alter.password.as_ref(), alter.superuser)?;
            altered(&alter.name, attributes, is_empty, alter.if_exists)?
        }
        RoleStatement::DropRole(drop) | RoleStatement::DropUser(drop) => {
            RolePlan::of(RoleChange::Drop {
                name: drop.name.clone(),
                if_exists: drop.if_exists,
            })
        }
        RoleStatement::ServiceLevel(change) => {
            RolePlan::of(RoleChange::ServiceLevel(service_levels::compile(change)?))
        }
        RoleStatement::GrantRole(grant) => RolePlan::of(RoleChange::GrantRole {
            role: grant.role.clone(),
            grantee: grant.grantee.clone(),
        }),
        RoleStatement::RevokeRole(grant) => RolePlan::of(RoleChange::RevokeRole {
            role: grant.role.clone(),
            grantee: grant.grantee.clone(),
        }),
        RoleStatement::Grant(grant) => {
            let resource = resource(&grant.resource, names)?;
            let template = RoleChange::GrantPermissions {
                role: grant.role.clone(),
                permissions: permissions_on(&grant.permissions, &resource),
                resource,
            };
            RolePlan::of_permissions(template, &grant.permissions)
        }
        RoleStatement::Revoke(grant) => {
            let resource = resource(&grant.resource, names)?;
            let template = RoleChange::RevokePermissions {
                role: grant.role.clone(),
                permissions: permissions_on(&grant.permissions, &resource),
                resource,
            };
            RolePlan::of_permissions(template, &grant.permissions)
        }
        RoleStatement::AddIdentity(add) => RolePlan::of_login(LoginChange::AddIdentity {
            identity: LoginDirectory::canonical_identity(&add.identity),
            role: add.role.clone(),
            if_not_exists: add.if_not_exists,
        }),
        RoleStatement::DropIdentity(drop) => RolePlan::of_login(LoginChange::DropIdentity {
            identity: LoginDirectory::canonical_identity(&drop.identity),
            if_exists: drop.if_exists,
        }),
        RoleStatement::CidrGroup(group) => RolePlan::of_login(logins::cidr_group(group)?),
    })
}

fn created(name: &str, attributes: RoleAttributes, if_not_exists: bool) -> RolePlan {
    let template = RoleChange::Create {
        name: name.to_owned(),
        can_login: attributes.can_login.unwrap_or(false),
        is_superuser: attributes.is_superuser.unwrap_or(false),
        salted_hash: attributes.hash,
        if_not_exists,
    };
    RolePlan {
        password: attributes.password,
        rules: attributes.rules,
        ..RolePlan::of(template)
    }
}

fn altered(
    name: &str,
    attributes: RoleAttributes,
    is_empty: bool,
    if_exists: bool,
) -> Result<RolePlan, RequestError> {
    if is_empty {
        return Err(invalid("ALTER [ROLE|USER] can't be empty"));
    }
    let template = RoleChange::Alter {
        name: name.to_owned(),
        can_login: attributes.can_login,
        is_superuser: attributes.is_superuser,
        salted_hash: attributes.hash,
        if_exists,
    };
    Ok(RolePlan {
        password: attributes.password,
        rules: attributes.rules,
        ..RolePlan::of(template)
    })
}

impl RoleAttributes {
    fn of_role(options: &[RoleOption]) -> Result<Self, RequestError> {
        let mut attributes = Self {
            rules: logins::rules(options)?,
            ..Self::default()
        };
        let twice = |name| {
            let message = format!("Multiple definition for property '{name}'");
            Err(RequestError::Syntax(message))
        };
        for option in options {
            match option {
                RoleOption::Password(password) => attributes.password = Some(given(password)?),
                RoleOption::HashedPassword(hash) => attributes.hash = Some(hashed(hash)?),
                RoleOption::GeneratedPassword => attributes.password = Some(Password::Generated),
                RoleOption::Superuser(_) if attributes.is_superuser.is_some() => {
                    return twice("SUPERUSER");
                }
                RoleOption::Superuser(is_superuser) => {
                    attributes.is_superuser = Some(*is_superuser);
                }
                RoleOption::Login(_) if attributes.can_login.is_some() => return twice("LOGIN"),
                RoleOption::Login(can_login) => attributes.can_login = Some(*can_login),
                // Use Cassandra's messages, which its users will recognize.
                RoleOption::Options(_) => {
                    return Err(invalid(
                        "org.apache.cassandra.auth.CassandraRoleManager doesn't support OPTIONS",
                    ));
                }
                RoleOption::AccessToAllDatacenters
                | RoleOption::AccessToDatacenters(_)
                | RoleOption::AccessFromAllCidrs
                | RoleOption::AccessFromCidrs(_)
                | RoleOption::RetainCurrentPassword
                | RoleOption::DiscardOldPassword => {}
            }
        }
        Ok(attributes)
    }

    fn of_user(
        password: Option<&UserPassword>,
        is_superuser: Option<bool>,
    ) -> Result<Self, RequestError> {
        let mut attributes = Self {
            is_superuser,
            ..Self::default()
        };
        match password {
            None => {}
            Some(UserPassword::Plain(password)) => attributes.password = Some(given(password)?),
            Some(UserPassword::Hashed(hash)) => attributes.hash = Some(hashed(hash)?),
            Some(UserPassword::Generated) => attributes.password = Some(Password::Generated),
        }
        Ok(attributes)
    }
}

fn given(password: &str) -> Result<Password, RequestError> {
    if password.is_empty() || password.contains('\0') || password.len() > PASSWORD_BYTES_MAX {
        return Err(invalid(format!(
            "A password must be 1 to {PASSWORD_BYTES_MAX} bytes long and must not contain a NUL character"
        )));
    }
    Ok(Password::Given(Plain(password.to_owned())))
}

fn hashed(hash: &str) -> Result<SaltedHash, RequestError> {
    SaltedHash::new(hash)
        .ok_or_else(|| invalid("Invalid hashed password value. Please use jBcrypt."))
}

/// Resolves the resource that a statement names.
pub(crate) fn resource(
    written: &ast::Resource,
    names: &Names<'_>,
) -> Result<Resource, RequestError> {
    match written {
        ast::Resource::AllKeyspaces => Ok(Resource::AllKeyspaces),
        ast::Resource::Keyspace(name) => Ok(Resource::Keyspace(name.clone())),
        ast::Resource::AllTables(keyspace) => Ok(Resource::AllTables(keyspace.clone())),
        ast::Resource::Table(name) => Ok(Resource::table(names.keyspace(name)?, &name.name)),
        ast::Resource::AllRoles => Ok(Resource::AllRoles),
        ast::Resource::Role(name) => Ok(Resource::Role(name.clone())),
        ast::Resource::AllFunctions => Ok(Resource::AllFunctions),
        ast::Resource::AllFunctionsIn(keyspace) => Ok(Resource::Functions(keyspace.clone())),
        ast::Resource::Function { name, arguments } => {
            full_name(name, arguments, names).map(Resource::Function)
        }
        ast::Resource::AllMbeans | ast::Resource::Mbean(_) | ast::Resource::Mbeans(_) => {
            Err(unsupported("resource", "MBEAN"))
        }
    }
}

/// Returns the named permissions that apply to the resource. If none does, it returns them all, for the error.
fn permissions_on(written: &ast::Permissions, resource: &Resource) -> BTreeSet<Permission> {
    match written {
        ast::Permissions::All => resource.applicable().iter().copied().collect(),
        ast::Permissions::Listed(listed) => {
            let (applicable, others): (BTreeSet<Permission>, _) = listed
                .iter()
                .copied()
                .partition(|permission| resource.applicable().contains(permission));
            if applicable.is_empty() {
                others
            } else {
                applicable
            }
        }
    }
}

/// Returns result columns that are reported as belonging to a table of `system_auth`, which need not exist.
pub(crate) fn columns(table: &str, columns: &[(&str, CqlType)]) -> Arc<[ColumnSpec]> {
    let column = |(name, cql_type): &(&str, CqlType)| ColumnSpec {
        keyspace: "system_auth".to_owned(),
        table: table.to_owned(),
        name: (*name).to_owned(),
        cql_type: cql_type.clone(),
    };
    columns.iter().map(column).collect()
}

impl RolePlan {
    fn of(change: RoleChange) -> Self {
        Self::new(Template::Role(change))
    }

    fn of_login(change: LoginChange) -> Self {
        Self::new(Template::Login(change))
    }

    fn new(template: Template) -> Self {
        Self {
            template,
            password: None,
            rules: LoginRulesUpdate::default(),
            names_all: false,
        }
    }

    fn of_permissions(template: RoleChange, written: &ast::Permissions) -> Self {
        Self {
            names_all: matches!(written, ast::Permissions::All),
            ..Self::of(template)
        }
    }

    /// Returns the statement's plaintext password, which the caller must hash.
    pub fn password(&self) -> Option<&str> {
        match &self.password {
            Some(Password::Given(plain)) => Some(&plain.0),
            Some(Password::Generated) | None => None,
        }
    }

    /// Returns whether the caller must generate a password, hash it, and show it once with
    /// [`Self::generated`].
    pub const fn generates_password(&self) -> bool {
        matches!(self.password, Some(Password::Generated))
    }

    pub(crate) fn columns(&self) -> Arc<[ColumnSpec]> {
        if !self.generates_password() {
            return Arc::new([]);
        }
        columns(
            GENERATED_PASSWORD,
            &[(GENERATED_PASSWORD, Scalar::Text.into())],
        )
    }

    /// Returns the result of a plan that [generates a password](Self::generates_password). `password` is the
    /// new password, or `None` if the role was not changed.
    pub fn generated(&self, password: Option<&str>) -> ResultSet {
        let row = |text: &str| vec![Some(Bytes::copy_from_slice(text.as_bytes()))];
        ResultSet {
            encoded_rows: EncodedRows::default(),
            columns: self.columns(),
            rows: password.into_iter().map(row).collect(),
            paging_state: None,
            warnings: Vec::new(),
        }
    }

    /// Returns whether the statement's text contains a password or a password hash, and so must not be shown.
    pub fn has_secret(&self) -> bool {
        let Template::Role(change) = &self.template else {
            return false;
        };
        let has_hash = match change {
            RoleChange::Create { salted_hash, .. } | RoleChange::Alter { salted_hash, .. } => {
                salted_hash.is_some()
            }
            RoleChange::Drop { .. }
            | RoleChange::ServiceLevel(_)
            | RoleChange::GrantRole { .. }
            | RoleChange::RevokeRole { .. }
            | RoleChange::GrantPermissions { .. }
            | RoleChange::RevokePermissions { .. } => false,
        };
        has_hash || self.password().is_some()
    }

    /// Checks the new password, if there is one. A hash cannot be checked, so it needs an actor that `is_superuser`.
    pub fn check_password(
        &self,
        policy: PasswordPolicy,
        is_superuser: bool,
    ) -> Result<(), RequestError> {
        let Template::Role(
            RoleChange::Create {
                name, salted_hash, ..
            }
            | RoleChange::Alter {
                name, salted_hash, ..
            },
        ) = &self.template
        else {
            return Ok(());
        };
        if salted_hash.is_some() && policy.is_enabled() && !is_superuser {
            return Err(RequestError::Unauthorized(
                "Only superusers can use HASHED PASSWORD while there is a password policy"
                    .to_owned(),
            ));
        }
        match self.password() {
            Some(password) => policy.check(name, password).map_err(invalid),
            None => Ok(()),
        }
    }

    /// Returns [`Self::transformation_at`] the newest format level.
    pub fn transformation(&self, hash: Option<SaltedHash>) -> Transformation {
        self.transformation_at(Level::NEWEST, hash)
    }

    /// Returns the transformation to propose to the metadata log of a cluster at `level`. `hash` is the hash of the
    /// password.
    pub fn transformation_at(&self, level: Level, hash: Option<SaltedHash>) -> Transformation {
        let mut change = match &self.template {
            Template::Role(change) => change.clone(),
            Template::Login(change) => return Transformation::Login(change.clone()),
        };
        if let (
            Some(hash),
            RoleChange::Create { salted_hash, .. } | RoleChange::Alter { salted_hash, .. },
        ) = (hash, &mut change)
        {
            *salted_hash = Some(hash);
        }
        // ACCESS TO ALL DATACENTERS must keep working in a cluster whose level has no rules to remove.
        let may_have_rules =
            level >= Level::LOGIN_RULES && matches!(change, RoleChange::Alter { .. });
        if self.rules == LoginRulesUpdate::default()
            || (self.rules.only_removes_rules() && !may_have_rules)
        {
            return Transformation::Role(change);
        }
        Transformation::Login(LoginChange::DefineRole {
            change,
            update: self.rules.clone(),
        })
    }

    /// Returns a warning if the statement grants a permission that the role had in `before`, or revokes one
    /// that it did not have. A statement with ALL gets no warning, since such overlap is expected.
    pub fn warning(&self, before: &Metadata) -> Option<String> {
        let Template::Role(change) = &self.template else {
            return None;
        };
        let (role, resource, permissions, is_grant) = match change {
            RoleChange::GrantPermissions {
                role,
                resource,
                permissions,
            } => (role, resource, permissions, true),
            RoleChange::RevokePermissions {
                role,
                resource,
                permissions,
            } => (role, resource, permissions, false),
            RoleChange::Create { .. }
            | RoleChange::Alter { .. }
            | RoleChange::Drop { .. }
            | RoleChange::ServiceLevel(_)
            | RoleChange::GrantRole { .. }
            | RoleChange::RevokeRole { .. } => return None,
        };
        let held = before.roles.get(role)?.permissions.get(resource);
        let is_held = |one| held.is_some_and(|held| held.contains(one));
        let idle = permissions.iter().filter(|one| is_held(one) == is_grant);
        let idle: Vec<&str> = idle.map(|one| one.name()).collect();
        if self.names_all || idle.is_empty() {
            return None;
        }
        let was = if is_grant { "already" } else { "not" };
        let idle = idle.join(", ");
        Some(format!(
            "Role '{role}' was {was} granted {idle} on {resource}"
        ))
    }
}
