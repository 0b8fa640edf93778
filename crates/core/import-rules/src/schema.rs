//! Translates the schema and the roles of a source cluster into statements for Quorate.
//!
//! ```text
//!   system_schema ──▶ Catalog ──▶ CQL ──▶ Model ──▶ ImportPlan: statements, tables, findings
//! ```
//!
//! Every statement is first executed on a model of the target by the server's own planner, so problems are found
//! before anything is created.

mod access;
mod catalog;
mod ddl;
mod description;
mod existing;
mod feeds;
mod findings;
mod logins;
mod model;
mod planner;
mod replication;
mod role_options;
mod roles;
mod scylla;
mod selection;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, Row, TableShape};
pub use findings::{Finding, Findings};
pub use logins::LoginCatalog;
pub use planner::{Target, plan};
pub use replication::Replication;
pub use role_options::{Grants, RestrictedRoles, RoleOptions};
pub use roles::AuthCatalog;
pub use selection::Selection;

use quorate_cluster::{Metadata, TableSchema};
use std::fmt;
use std::sync::Arc;
use uuid::Uuid;

/// A table of the source whose rows are imported. Materialized views are not among them.
#[derive(Debug, Clone, PartialEq)]
pub struct SourceTable {
    /// The table as Quorate defines it. Its table and column IDs are not those of the target cluster.
    pub schema: Arc<TableSchema>,
    /// The table's ID in the source, which changes when the table is dropped and created again.
    pub source_id: Uuid,
    /// Whether the source returns WRITETIME and TTL for the elements of collections and user-defined types.
    pub has_element_times: bool,
    /// Whether the source returns WRITETIME and TTL for frozen lists, sets and maps.
    pub has_frozen_times: bool,
    /// The parts of the source's definition that must not change during the import.
    pub shape: TableShape,
}

impl SourceTable {
    /// Returns a digest that changes with the table's ID, columns or types.
    pub fn fingerprint(&self) -> String {
        self.shape.digest()
    }

    /// Returns the qualified name, quoted for use in CQL.
    pub fn cql_name(&self) -> String {
        ddl::qualified(&self.schema.keyspace, &self.schema.name)
    }
}

/// A statement to execute on the target. Its `Debug` output omits the CQL, which may contain a password hash.
#[derive(Clone, PartialEq, Eq)]
pub struct Step {
    /// The kind and name of the object that the statement creates, such as `table shop.orders`.
    pub object: String,
    /// The statement.
    pub cql: String,
}

impl fmt::Debug for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.object)
    }
}

/// The translated schema. The steps create only objects that the target lacks, in dependency order.
#[derive(Debug, Clone)]
pub struct ImportPlan {
    /// The tables to copy. A table that Quorate refuses is missing here and has a blocker.
    pub tables: Vec<SourceTable>,
    /// The imported schema and roles. The nodes are placeholders, one in each datacenter.
    pub metadata: Metadata,
    /// The steps for keyspaces, types, functions, tables and indexes.
    pub schema_steps: Vec<Step>,
    /// The steps for materialized views.
    pub view_steps: Vec<Step>,
    /// The steps that enable change feeds, which must follow the copy.
    pub feed_steps: Vec<Step>,
    /// The steps for roles, memberships, permissions, CIDR groups and identities.
    pub role_steps: Vec<Step>,
    /// The names of the tables that the target lacks.
    pub missing_tables: Vec<String>,
    /// The problems found during the translation.
    pub findings: Findings,
}
