//! Finds the roles that would have less or more access in the target than in the source.
//!
//! Neither a locked-out application nor a lifted restriction is a safe default, so each is a blocker until the operator
//! has chosen.

use super::role_options::{Grants, RestrictedRoles};
use super::{AuthCatalog, ImportPlan, Row};
use quorate_cluster::{Metadata, Role};
use quorate_cql::{quote_identifier, quote_string};

/// The permissions of [`Grants::Full`]. AUTHORIZE is missing, because such a source has no GRANT.
const ON_DATA: [&str; 7] = [
    "CREATE",
    "ALTER",
    "DROP",
    "SELECT",
    "MODIFY",
    "UNMASK",
    "SELECT_MASKED",
];
const ON_FUNCTIONS: [&str; 4] = ["CREATE", "ALTER", "DROP", "EXECUTE"];

impl AuthCatalog {
    /// Describes the network restrictions of a role, if it has any.
    fn restrictions(&self, role: &str) -> Option<String> {
        let mut restrictions = Vec::new();
        for row in &self.unsupported {
            // `network_permissions` names the role as a resource.
            let name = row.text("role");
            if name != role && name.strip_prefix("roles/") != Some(role) {
                continue;
            }
            for (column, kind) in [("dcs", "datacenters"), ("cidr_groups", "CIDR groups")] {
                let allowed = row.texts(column).join(", ");
                if !allowed.is_empty() {
                    restrictions.push(format!("{kind} ({allowed})"));
                }
            }
        }
        (!restrictions.is_empty()).then(|| restrictions.join(" and "))
    }

    /// Returns whether a role has a direct grant on any data of a keyspace.
    fn has_grant_in(&self, role: &str, keyspace: &str) -> bool {
        self.permissions.iter().any(|row| {
            let mut path = row.text("resource").split('/');
            row.text("role") == role
                && path.next() == Some("data")
                && path.next().is_none_or(|name| name == keyspace)
        })
    }
}

impl ImportPlan {
    /// Handles a source that checks no permissions. Returns the rows to add to its `role_permissions`.
    pub(super) fn implicit_grants(
        &mut self,
        source: &Metadata,
        target: &AuthCatalog,
        choice: Option<Grants>,
    ) -> Vec<Row> {
        self.findings.approximate("source", "it checks no permissions, but with authentication on, every client of Quorate needs a role with grants");
        let mut rows = Vec::new();
        for (name, role) in &source.roles {
            if !role.can_login || source.roles.is_superuser(name) {
                continue;
            }
            for keyspace in self.metadata.keyspaces.keys() {
                match choice {
                    Some(Grants::Full) => rows.extend([
                        Row::grant(name, &format!("data/{keyspace}"), &ON_DATA),
                        Row::grant(name, &format!("functions/{keyspace}"), &ON_FUNCTIONS),
                    ]),
                    None if !target.has_grant_in(name, keyspace) => self.findings.block(
                        &format!("role {name}"),
                        format!(
                            "it would lose its access to {keyspace}, for which it needs no grant in the source (AllowAllAuthorizer). \
                             Use --grants full, or use --grants stored and then run for example: GRANT SELECT, MODIFY ON KEYSPACE {} TO {}",
                            quote_identifier(keyspace),
                            quote_string(name)
                        ),
                    ),
                    Some(Grants::Stored) | None => {}
                }
            }
        }
        rows
    }

    /// Reports the network restrictions of a login role, and returns whether it may log in to the target.
    pub(super) fn review_restrictions(
        &mut self,
        role: &Role,
        source: &AuthCatalog,
        choice: Option<RestrictedRoles>,
    ) -> bool {
        let Some(restrictions) = source.restrictions(&role.name) else {
            return true;
        };
        let object = format!("role {}", role.name);
        let problem = format!("its restriction to {restrictions} is not supported");
        // For an existing role, the operator has already chosen.
        let existing = self
            .metadata
            .roles
            .get(&role.name)
            .map(|role| role.can_login);
        let Some(can_login) =
            existing.or(choice.map(|choice| choice == RestrictedRoles::Unrestricted))
        else {
            self.findings.block(&object, format!(
                "{problem}. Use --restricted-roles no-login, or --restricted-roles unrestricted to let it log in from anywhere"
            ));
            return false;
        };
        let result = if can_login {
            "it can log in from anywhere"
        } else {
            "it cannot log in until ALTER ROLE sets LOGIN = true"
        };
        self.findings
            .approximate(&object, format!("{problem}; {result}"));
        can_login
    }
}
