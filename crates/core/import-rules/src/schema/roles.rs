//! Translates roles, memberships and permissions.
//!
//! An import never alters or revokes anything. It adds missing grants to roles from an earlier import, so that
//! an interrupted run can be completed, but grants nothing to or on an unrelated role of the same name.

use super::logins::{LoginCatalog, LoginPlanner, access_clauses};
use super::{ImportPlan, Replication, RoleOptions, Row, Step, ddl, model};
use quorate_cluster::{Metadata, Resource, Role, SaltedHash};
use quorate_cql::{quote_identifier, quote_string};
use quorate_types::Permission;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// The rows of a cluster's `system_auth` keyspace.
#[derive(Clone, Default)]
pub struct AuthCatalog {
    /// The rows of `roles`.
    pub roles: Vec<Row>,
    /// The rows of `role_permissions`.
    pub permissions: Vec<Row>,
    /// The identities, CIDR groups and restrictions.
    pub logins: LoginCatalog,
    /// Whether the cluster checks no permissions, as with `AllowAllAuthorizer`.
    pub allows_all: bool,
}

impl AuthCatalog {
    /// Returns metadata that has the roles, with their memberships and restrictions.
    fn metadata(&self) -> Metadata {
        let mut metadata = model::empty();
        for row in &self.roles {
            let role = Role {
                name: row.text("role").to_owned(),
                can_login: row.flag("can_login"),
                is_superuser: row.flag("is_superuser"),
                member_of: row
                    .texts("member_of")
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
                salted_hash: SaltedHash::new(row.text("salted_hash")),
                login_rules: self.logins.rules_of(row.text("role")),
                ..Role::default()
            };
            metadata.roles.insert(role.name.clone(), Arc::new(role));
        }
        metadata
    }

    /// Returns the role, resource and permission of every grant.
    fn grants(&self) -> BTreeSet<[&str; 3]> {
        let mut grants = BTreeSet::new();
        for row in &self.permissions {
            for permission in row.texts("permissions") {
                grants.insert([row.text("role"), row.text("resource"), permission]);
            }
        }
        grants
    }

    /// Returns the member and the granted role of every membership.
    fn memberships(&self) -> BTreeSet<[&str; 2]> {
        let mut memberships = BTreeSet::new();
        for row in &self.roles {
            for granted in row.texts("member_of") {
                memberships.insert([row.text("role"), granted]);
            }
        }
        memberships
    }
}

/// Returns the roles that have grants, members or memberships in the target which they lack in the source.
fn extended_roles(source: &AuthCatalog, target: &AuthCatalog) -> BTreeSet<String> {
    let grants = &target.grants() - &source.grants();
    let memberships = &target.memberships() - &source.memberships();
    let grantees = grants.into_iter().map(|[role, ..]| role);
    grantees
        .chain(memberships.into_iter().flatten())
        .map(str::to_owned)
        .collect()
}

/// Returns whether a role of the target is a copy of the source's. Hashes are salted, so equal hashes show that
/// it is. A role without a hash must have nothing that the source's role lacks.
fn is_copy(source: &Role, target: &Role, extended: &BTreeSet<String>) -> bool {
    (source.can_login, source.is_superuser) == (target.can_login, target.is_superuser)
        && match &target.salted_hash {
            Some(hash) => source.salted_hash.as_ref() == Some(hash),
            None => !extended.contains(&target.name),
        }
}

impl ImportPlan {
    /// Adds the steps that create the source's roles, with their memberships, permissions and login rules.
    /// `replication` has the new names of datacenters.
    pub fn add_roles(
        &mut self,
        source: &AuthCatalog,
        target: &AuthCatalog,
        options: RoleOptions,
        replication: &Replication,
    ) {
        let mut source = source.clone();
        let mut wanted = source.metadata();
        self.metadata.roles = target.metadata().roles;
        self.metadata.logins = target.logins.directory();
        if source.allows_all {
            source
                .permissions
                .extend(self.implicit_grants(&wanted, target, options.grants));
        }
        let mut logins = LoginPlanner::new(
            &source.logins,
            &target.logins,
            options.restricted,
            replication,
        );
        logins.add_groups(self);
        for role in wanted.roles.values_mut() {
            logins.review_restrictions(self, Arc::make_mut(role));
        }
        let extended = extended_roles(&source, target);
        let mut imported = BTreeSet::new();
        for (name, role) in &wanted.roles {
            match self.metadata.roles.get(name) {
                None => self.add_role(role, logins.has_identity(name)),
                Some(existing) if is_copy(role, existing, &extended) => {}
                Some(_) => {
                    self.note(
                        name,
                        "the target has a different role of this name, which is left unchanged",
                    );
                    continue;
                }
            }
            imported.insert(name.as_str());
        }
        self.add_memberships(&wanted, &target.memberships(), &imported);
        self.add_permissions(&source, &target.grants(), &imported);
        logins.add_identities(self, &imported);
    }

    pub(super) fn note(&mut self, role: &str, message: &str) {
        self.findings.approximate(&format!("role {role}"), message);
    }

    /// Adds a step if the model accepts it. `object` describes it without a password hash.
    pub(super) fn add_role_step(&mut self, object: String, cql: String) {
        match model::execute(&mut self.metadata, &cql, Uuid::nil()) {
            Ok(_) => self.role_steps.push(Step { object, cql }),
            Err(reason) => self
                .findings
                .approximate(&object, format!("not imported: {reason}")),
        }
    }

    fn add_role(&mut self, role: &Role, has_identity: bool) {
        let Role {
            name,
            can_login,
            is_superuser,
            ..
        } = role;
        let password = role
            .salted_hash
            .as_ref()
            .map(|hash| format!(" AND HASHED PASSWORD = {}", quote_string(hash.expose())));
        if *can_login && password.is_none() && !has_identity {
            self.note(name, "the source has no password hash that Quorate accepts; set a password with ALTER ROLE");
        } else if *can_login && *is_superuser && name == "cassandra" {
            self.note(name, "Cassandra's default superuser is imported with its password; drop it if that is still the default");
        }
        let cql = format!(
            "CREATE ROLE IF NOT EXISTS {} WITH LOGIN = {can_login} AND SUPERUSER = {is_superuser}{}{}",
            quote_string(name),
            password.unwrap_or_default(),
            access_clauses(&role.login_rules)
        );
        self.add_role_step(format!("role {name}"), cql);
    }

    fn add_memberships(
        &mut self,
        wanted: &Metadata,
        existing: &BTreeSet<[&str; 2]>,
        imported: &BTreeSet<&str>,
    ) {
        // GRANT refuses a role that is already inherited, so members come before the roles that they belong to.
        let mut members: Vec<_> = imported
            .iter()
            .filter_map(|name| wanted.roles.get(*name))
            .collect();
        members.sort_by_cached_key(|role| Reverse(wanted.roles.roles_of(&role.name).len()));
        for member in members {
            let name = member.name.as_str();
            for granted in member.member_of.iter().map(String::as_str) {
                if existing.contains(&[name, granted]) {
                    continue;
                }
                if imported.contains(granted) {
                    let cql = format!("GRANT {} TO {}", quote_string(granted), quote_string(name));
                    self.add_role_step(format!("membership of {name} in {granted}"), cql);
                } else {
                    self.note(name, &format!("it is not made a member of {granted}, because that role is not imported"));
                }
            }
        }
    }

    fn add_permissions(
        &mut self,
        source: &AuthCatalog,
        existing: &BTreeSet<[&str; 3]>,
        imported: &BTreeSet<&str>,
    ) {
        for rows in source
            .permissions
            .chunk_by(|one, next| one.text("role") == next.text("role"))
        {
            let Some(role) = rows
                .first()
                .map(|row| row.text("role"))
                .filter(|role| imported.contains(role))
            else {
                continue;
            };
            let mut skipped = Vec::new();
            for row in rows {
                let path = row.text("resource");
                let missing = row
                    .texts("permissions")
                    .into_iter()
                    .filter(|name| !existing.contains(&[role, path, *name]));
                let (known, unknown): (Vec<&str>, Vec<&str>) = missing
                    .partition(|name| Permission::ALL.iter().any(|known| known.name() == *name));
                if !unknown.is_empty() {
                    self.note(
                        role,
                        &format!(
                            "its permissions {} on {path} are not supported",
                            unknown.join(", ")
                        ),
                    );
                }
                match resource_cql(path, &self.metadata, imported) {
                    _ if known.is_empty() => {}
                    None => skipped.push(path),
                    Some(resource) => {
                        let cql = format!(
                            "GRANT {} ON {resource} TO {}",
                            known.join(", "),
                            quote_string(role)
                        );
                        self.add_role_step(format!("permissions of {role} on {path}"), cql);
                    }
                }
            }
            if !skipped.is_empty() {
                self.note(
                    role,
                    &format!(
                        "its permissions on objects outside this import are left out: {}",
                        abbreviated(&skipped)
                    ),
                );
            }
        }
    }
}

fn abbreviated(names: &[&str]) -> String {
    match names.split_at_checked(5) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Translates a resource name such as `data/shop/orders`. Returns `None` if the resource is not imported.
fn resource_cql(path: &str, metadata: &Metadata, roles: &BTreeSet<&str>) -> Option<String> {
    if let Some(role) = path.strip_prefix("roles/") {
        return roles
            .contains(role)
            .then(|| format!("ROLE {}", quote_string(role)));
    }
    let is_system = quorate_cluster::is_system_keyspace;
    let keyspace = |name: &str| {
        (is_system(name) || metadata.keyspace(name).is_ok()).then(|| quote_identifier(name))
    };
    Some(match *path.splitn(3, '/').collect::<Vec<_>>() {
        ["data"] => "ALL KEYSPACES".to_owned(),
        ["data", name] => format!("KEYSPACE {}", keyspace(name)?),
        ["data", name, "*"] => format!("ALL TABLES IN KEYSPACE {}", keyspace(name)?),
        // A view or a change log has the permissions of its base table, so grants on it have no effect.
        ["data", name, table]
            if is_system(name)
                || metadata
                    .table(name, table)
                    .is_ok_and(|table| table.view.is_none() && !table.id.is_feed_log()) =>
        {
            format!("TABLE {}", ddl::qualified(name, table))
        }
        ["roles"] => "ALL ROLES".to_owned(),
        ["functions"] => "ALL FUNCTIONS".to_owned(),
        ["functions", name] => format!("ALL FUNCTIONS IN KEYSPACE {}", keyspace(name)?),
        ["functions", name, _] => {
            let mut routines = metadata.routines.keys();
            let routine =
                routines.find(|routine| Resource::Function((*routine).clone()).path() == path)?;
            format!(
                "FUNCTION {}.{}({})",
                keyspace(name)?,
                ddl::quoted(&routine.name),
                routine.argument_types.join(", ")
            )
        }
        _ => return None,
    })
}
