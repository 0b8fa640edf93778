//! Finds the roles that would lose their access because the source checks no permissions.
//!
//! Neither a locked-out application nor full access is a safe default, so each is a blocker until the operator has
//! chosen.

use super::role_options::Grants;
use super::{AuthCatalog, ImportPlan, Row};
use quorate_cluster::Metadata;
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
}
