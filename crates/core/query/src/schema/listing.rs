//! Executes LIST ROLES, LIST USERS and LIST PERMISSIONS, limited to the rows that the requesting role may see.

use super::roles::{columns as columns_of, resource};
use crate::error::invalid;
use crate::names::Names;
use crate::spec::ColumnSpec;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::{Metadata, Resource, Role};
use quorate_cql::ast;
use quorate_types::{Permission, RequestError};
use quorate_value::{CqlType, Scalar, encode_entries};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A planned LIST. It looks at the roles when it is executed, not when it is planned.
#[derive(Debug, Clone)]
pub(super) struct RoleListPlan {
    target: ListTarget,
    columns: Arc<[ColumnSpec]>,
}

#[derive(Debug, Clone)]
enum ListTarget {
    Users,
    Roles {
        of: Option<String>,
        recursive: bool,
    },
    Permissions {
        permissions: BTreeSet<Permission>,
        on: Option<Resource>,
        of: Option<String>,
        recursive: bool,
    },
}

type Rows = Vec<Vec<Option<Bytes>>>;

fn text_column() -> CqlType {
    Scalar::Text.into()
}

/// Plans LIST USERS.
pub(super) fn users() -> RoleListPlan {
    let columns = [
        ("name", text_column()),
        ("super", Scalar::Boolean.into()),
        ("datacenters", text_column()),
    ];
    RoleListPlan {
        target: ListTarget::Users,
        columns: columns_of("users", &columns),
    }
}

/// Plans LIST ROLES.
pub(super) fn roles(list: &ast::ListRoles) -> RoleListPlan {
    let options = CqlType::map(Scalar::Text, Scalar::Text).frozen();
    let columns = [
        ("role", text_column()),
        ("super", Scalar::Boolean.into()),
        ("login", Scalar::Boolean.into()),
        ("options", options),
        ("datacenters", text_column()),
    ];
    RoleListPlan {
        target: ListTarget::Roles {
            of: list.role.clone(),
            recursive: list.recursive,
        },
        columns: columns_of("roles", &columns),
    }
}

/// Plans LIST PERMISSIONS.
pub(super) fn permissions(
    list: &ast::ListPermissions,
    names: &Names<'_>,
) -> Result<RoleListPlan, RequestError> {
    let permissions = match &list.permissions {
        ast::Permissions::All => Permission::ALL.into_iter().collect(),
        ast::Permissions::Listed(listed) => listed.iter().copied().collect(),
    };
    let on = list.resource.as_ref();
    let on = on.map(|written| resource(written, names)).transpose()?;
    let columns = ["role", "username", "resource", "permission"];
    Ok(RoleListPlan {
        target: ListTarget::Permissions {
            permissions,
            on,
            of: list.role.clone(),
            recursive: list.recursive,
        },
        columns: columns_of("permissions", &columns.map(|name| (name, text_column()))),
    })
}

impl RoleListPlan {
    pub(super) const fn columns(&self) -> &Arc<[ColumnSpec]> {
        &self.columns
    }

    /// Returns the rows that `actor` may see, or all rows if `actor` is `None`.
    pub(super) fn execute(
        &self,
        metadata: &Metadata,
        actor: Option<&str>,
    ) -> Result<ResultSet, RequestError> {
        let rows = match &self.target {
            ListTarget::Users => {
                let roles = visible(metadata, actor, None, true)?;
                let users = roles.values().filter(|role| role.can_login);
                users.map(|role| user_row(metadata, role)).collect()
            }
            ListTarget::Roles { of, recursive } => {
                let roles = visible(metadata, actor, of.as_deref(), *recursive)?;
                roles
                    .values()
                    .map(|role| role_row(metadata, role))
                    .collect()
            }
            ListTarget::Permissions {
                permissions,
                on,
                of,
                recursive,
            } => {
                let on = on.as_ref().map(|on| chain(on, *recursive));
                let wanted = |resource: &Resource| {
                    on.as_ref()
                        .is_none_or(|resources| resources.contains(resource))
                };
                let roles = granted(metadata, actor, of.as_deref())?;
                permission_rows(&roles, permissions, wanted)
            }
        };
        Ok(ResultSet {
            encoded_rows: EncodedRows::default(),
            columns: Arc::clone(&self.columns),
            rows,
            paging_state: None,
            warnings: Vec::new(),
        })
    }
}

type Roles<'a> = BTreeMap<&'a str, &'a Role>;

fn by_name<'a>(roles: impl IntoIterator<Item = &'a Role>) -> Roles<'a> {
    let named = roles.into_iter().map(|role| (role.name.as_str(), role));
    named.collect()
}

fn every(metadata: &Metadata) -> Roles<'_> {
    by_name(metadata.roles.values().map(Arc::as_ref))
}

fn must_exist(metadata: &Metadata, role: &str) -> Result<(), RequestError> {
    if metadata.roles.contains_key(role) {
        return Ok(());
    }
    Err(invalid(format!("{role} doesn't exist")))
}

/// Returns the roles granted to `of`, or all roles. Without DESCRIBE permission, `actor` sees only its own
/// roles.
fn visible<'a>(
    metadata: &'a Metadata,
    actor: Option<&'a str>,
    of: Option<&'a str>,
    recursive: bool,
) -> Result<Roles<'a>, RequestError> {
    let sees_all = |actor: &&str| {
        let describe = metadata
            .roles
            .authorize(actor, Permission::Describe, &Resource::AllRoles);
        describe.is_ok()
    };
    let limited = actor.filter(|actor| !sees_all(actor));
    let Some(of) = of.or(limited) else {
        return Ok(every(metadata));
    };
    must_exist(metadata, of)?;
    if limited.is_some_and(|actor| !metadata.roles.is_member(actor, of)) {
        return Err(RequestError::Unauthorized(format!(
            "You are not authorized to view roles granted to {of} "
        )));
    }
    let mut roles = metadata.roles.roles_of(of);
    if !recursive {
        let direct = metadata.roles.get(of).map(|role| &role.member_of);
        roles.retain(|role| {
            role.name == of || direct.is_some_and(|direct| direct.contains(&role.name))
        });
    }
    Ok(by_name(roles))
}

/// Returns the roles whose permissions are listed: `of` and the roles granted to it, or all roles.
fn granted<'a>(
    metadata: &'a Metadata,
    actor: Option<&str>,
    of: Option<&'a str>,
) -> Result<Roles<'a>, RequestError> {
    if let Some(of) = of {
        must_exist(metadata, of)?;
    }
    let shown = of.map_or(Resource::AllRoles, |of| Resource::Role(of.to_owned()));
    let sees = |actor| {
        let describe = metadata
            .roles
            .authorize(actor, Permission::Describe, &shown);
        describe.is_ok() || of.is_some_and(|of| metadata.roles.is_member(actor, of))
    };
    if !actor.is_none_or(sees) {
        return Err(RequestError::Unauthorized(format!(
            "You are not authorized to view {}'s permissions",
            of.unwrap_or("everyone")
        )));
    }
    Ok(of.map_or_else(
        || every(metadata),
        |of| by_name(metadata.roles.roles_of(of)),
    ))
}

/// Returns a resource and, if `recursive` is set, its ancestors.
fn chain(resource: &Resource, recursive: bool) -> Vec<Resource> {
    let parents = std::iter::successors(Some(resource.clone()), Resource::parent);
    parents
        .take(if recursive { usize::MAX } else { 1 })
        .collect()
}

fn permission_rows(
    roles: &Roles<'_>,
    permissions: &BTreeSet<Permission>,
    wanted: impl Fn(&Resource) -> bool,
) -> Rows {
    let mut rows = Vec::new();
    for role in roles.values() {
        let grants = role.permissions.iter();
        for (resource, held) in grants.filter(|(resource, _)| wanted(resource)) {
            let shown = resource.to_string();
            for permission in held.intersection(permissions) {
                let name = permission.name();
                rows.push(row([
                    text(&role.name),
                    text(&role.name),
                    text(&shown),
                    text(name),
                ]));
            }
        }
    }
    rows
}

fn user_row(metadata: &Metadata, role: &Role) -> Vec<Option<Bytes>> {
    row([
        text(&role.name),
        boolean(role.is_superuser),
        datacenters(metadata, role),
    ])
}

fn role_row(metadata: &Metadata, role: &Role) -> Vec<Option<Bytes>> {
    let mut options: Vec<(&str, &str)> = Vec::new();
    if role.login_rules.old_hash.is_some() {
        options.push(("old_password", "retained"));
    }
    row([
        text(&role.name),
        boolean(role.is_superuser),
        boolean(role.can_login),
        encode_entries(&options),
        datacenters(metadata, role),
    ])
}

/// Returns the datacenters that serve a role. A restriction does not apply to a superuser.
fn datacenters(metadata: &Metadata, role: &Role) -> Bytes {
    let allowed = &role.login_rules.datacenters;
    // Cassandra shows `n/a` only if it has a network authorizer. By default it shows `ALL`, as unrestricted roles do here.
    if !allowed.is_empty() && !role.can_login {
        return text("n/a");
    }
    if allowed.is_empty() || metadata.roles.is_superuser(&role.name) {
        return text("ALL");
    }
    let names: Vec<&str> = allowed.iter().map(String::as_str).collect();
    text(&names.join(", "))
}

fn row<const N: usize>(values: [Bytes; N]) -> Vec<Option<Bytes>> {
    values.into_iter().map(Some).collect()
}

fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn boolean(boolean: bool) -> Bytes {
    Bytes::copy_from_slice(&[u8::from(boolean)])
}
