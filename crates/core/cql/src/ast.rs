//! The abstract syntax tree (AST) of CQL.
//!
//! The tree is independent of the schema: a name may not exist, a literal may not fit its column, a
//! table may have two primary keys. The `query` crate checks those. The tree guarantees the
//! following:
//!
//! * **Names are folded**: an unquoted name is lower case, a quoted one is kept.
//!   Later layers need not know how it was quoted ([`quote_identifier`] quotes it again).
//! * **Literals keep their kind and text**, because `Invalid STRING constant (x) for …`
//!   needs both and because a number's type depends on the receiving column.
//! * **Bind markers are numbered** from 0 in the order in which they are written,
//!   over the whole statement, batches included.
//! * **Height is bounded**: no tree that came from text is taller than a few hundred
//!   nodes, so walking one by recursion cannot exhaust a stack.
//! * **Printing is the inverse of parsing**: [`std::fmt::Display`] gives text that
//!   parses to an equal tree. `{:#}` gives the same over several lines where
//!   DESCRIBE does so.
//!
//! ```text
//!   Statement ─┬─ RowStatement ─┬─ Select ── Selection, Relation*, Ordering*    (select.rs)
//!              │                ├─ Insert, Update, Delete, Batch                (modify.rs)
//!              │                └─ Transaction ── Let*, Modification*      (transaction.rs)
//!              ├─ SchemaStatement ── CreateTable, AlterTable, … DropIndex       (schema.rs)
//!              ├─ RoleStatement ── CreateRole, Grant, …                         (access.rs)
//!              ├─ MetadataQuery ── Describe, ListRoles, …                            (here)
//!              └─ Use, Truncate, Settle, Explain, ExplainConsistency              (here)
//!   leaves: QualifiedName, TypeName, Expression, Literal, BindMarker   (expression.rs, types.rs)
//! ```
//!
//! [`quote_identifier`]: crate::quote_identifier

mod access;
mod expression;
mod modify;
mod schema;
mod select;
mod service_level;
mod transaction;
mod types;

pub use access::*;
pub use expression::*;
pub use modify::*;
pub use schema::*;
pub use select::*;
pub use service_level::*;
pub use transaction::*;
pub use types::*;

/// A name with an optional keyspace before it: a table, view, index, user type or function.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct QualifiedName {
    /// The keyspace, when it was written; otherwise the session's.
    pub keyspace: Option<String>,
    /// The name itself, folded.
    pub name: String,
}

impl QualifiedName {
    /// `keyspace.name`.
    pub fn new(keyspace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            keyspace: Some(keyspace.into()),
            name: name.into(),
        }
    }

    /// A name without its keyspace.
    pub fn unqualified(name: impl Into<String>) -> Self {
        Self {
            keyspace: None,
            name: name.into(),
        }
    }
}

/// A CQL statement, grouped by category. A new statement belongs to one category, so the compiler
/// makes the code that matches on that category handle it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// Reads or writes rows.
    Rows(RowStatement),
    /// Changes keyspaces, tables and what belongs to them.
    Schema(SchemaStatement),
    /// Changes roles and permissions.
    Roles(RoleStatement),
    /// Lists or describes schema objects, roles or permissions.
    MetadataQuery(MetadataQuery),
    /// `TRUNCATE [TABLE] t`
    Truncate(QualifiedName),
    /// `SETTLE ticket`: resolves a lightweight transaction whose outcome was unknown. A Quorate
    /// extension. The ticket is the text of a blob literal.
    Settle(String),
    /// `USE keyspace`
    Use(String),
    /// `EXPLAIN statement`: returns the plan without running the statement. A Quorate extension;
    /// never nested.
    Explain(Box<Statement>),
    /// `EXPLAIN CONSISTENCY statement`: runs the statement and returns its receipt instead of its
    /// rows. A Quorate extension; never nested.
    ExplainConsistency(Box<Statement>),
}

/// A statement that reads or writes rows (DML). No other kind may contain bind markers.
///
/// Variants with many clauses are boxed, here and below, so that a statement is cheap to move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowStatement {
    /// `SELECT …`
    Select(Box<Select>),
    /// `INSERT INTO …`
    Insert(Box<Insert>),
    /// `UPDATE …`
    Update(Box<Update>),
    /// `DELETE … FROM …`
    Delete(Box<Delete>),
    /// `BEGIN … BATCH … APPLY BATCH`
    Batch(Box<Batch>),
    /// `BEGIN TRANSACTION … COMMIT TRANSACTION`
    Transaction(Box<Transaction>),
}

/// A statement that changes the schema (DDL).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SchemaStatement {
    /// `CREATE KEYSPACE …`
    CreateKeyspace(CreateKeyspace),
    /// `ALTER KEYSPACE …`
    AlterKeyspace(AlterKeyspace),
    /// `DROP KEYSPACE …`
    DropKeyspace(DropKeyspace),
    /// `CREATE TABLE …`
    CreateTable(Box<CreateTable>),
    /// `CREATE TABLE … LIKE …`
    CopyTable(Box<CopyTable>),
    /// `ALTER TABLE …`
    AlterTable(Box<AlterTable>),
    /// `DROP TABLE …`
    DropTable(DropNamed),
    /// `CREATE TYPE …`
    CreateType(CreateType),
    /// `ALTER TYPE …`
    AlterType(Box<AlterType>),
    /// `DROP TYPE …`
    DropType(DropNamed),
    /// `CREATE [CUSTOM] INDEX …`
    CreateIndex(Box<CreateIndex>),
    /// `DROP INDEX …`
    DropIndex(DropNamed),
    /// `CREATE MATERIALIZED VIEW …`
    CreateMaterializedView(Box<CreateMaterializedView>),
    /// `ALTER MATERIALIZED VIEW …`
    AlterMaterializedView(AlterMaterializedView),
    /// `DROP MATERIALIZED VIEW …`
    DropMaterializedView(DropNamed),
    /// `CREATE FUNCTION …`
    CreateFunction(Box<CreateFunction>),
    /// `DROP FUNCTION …`
    DropFunction(DropRoutine),
    /// `CREATE AGGREGATE …`
    CreateAggregate(Box<CreateAggregate>),
    /// `DROP AGGREGATE …`
    DropAggregate(DropRoutine),
    /// `CREATE TRIGGER …`
    CreateTrigger(Box<CreateTrigger>),
    /// `DROP TRIGGER …`
    DropTrigger(DropTrigger),
}

/// A statement that changes roles or their permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleStatement {
    /// `CREATE ROLE …`
    CreateRole(CreateRole),
    /// `ALTER ROLE …`
    AlterRole(AlterRole),
    /// `DROP ROLE …`
    DropRole(DropRole),
    /// `CREATE USER …`, the older spelling of a role that may log in.
    CreateUser(CreateUser),
    /// `ALTER USER …`
    AlterUser(AlterUser),
    /// `DROP USER …`
    DropUser(DropRole),
    /// `ADD IDENTITY 'i' TO ROLE 'r'`
    AddIdentity(AddIdentity),
    /// `DROP IDENTITY 'i'`
    DropIdentity(DropIdentity),
    /// `CREATE|ALTER|DROP CIDR GROUP …`
    CidrGroup(CidrGroup),
    /// `GRANT permission ON resource TO role`
    Grant(Box<Grant>),
    /// `REVOKE permission ON resource FROM role`
    Revoke(Box<Grant>),
    /// `GRANT role TO role`
    GrantRole(GrantRole),
    /// `REVOKE role FROM role`
    RevokeRole(GrantRole),
    /// `CREATE SERVICE LEVEL …` and the other changes of service levels.
    ServiceLevel(ServiceLevelStatement),
}

/// A read-only statement about the schema or the roles: LIST or DESCRIBE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataQuery {
    /// `LIST permissions …`
    ListPermissions(Box<ListPermissions>),
    /// `LIST … SERVICE LEVEL …`
    ListServiceLevels(ServiceLevelQuery),
    /// `LIST ROLES …`
    ListRoles(ListRoles),
    /// `LIST USERS`
    ListUsers,
    /// `DESCRIBE …` or `DESC …`
    Describe(Describe),
}

/// `DROP <kind> [IF EXISTS] name`, for tables, types, indexes and views.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropNamed {
    /// The object to drop.
    pub name: QualifiedName,
    /// IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
}

/// `DESCRIBE target [WITH INTERNALS]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Describe {
    /// The object or objects to describe.
    pub target: DescribeTarget,
    /// Whether to include internal details such as table ids and dropped columns.
    pub with_internals: bool,
}

/// The target of a `DESCRIBE` statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DescribeTarget {
    /// `CLUSTER`
    Cluster,
    /// `[FULL] SCHEMA`; full includes the system keyspaces.
    Schema {
        /// Whether FULL was written.
        full: bool,
    },
    /// `KEYSPACES`
    Keyspaces,
    /// `[ONLY] KEYSPACE [name]`; without a name, the session's.
    Keyspace {
        /// The keyspace, when it was written.
        name: Option<String>,
        /// Whether the statements of its tables, types and so on are left out.
        only: bool,
    },
    /// `TABLES`
    Tables,
    /// `TABLE name`
    Table(QualifiedName),
    /// `INDEX name`
    Index(QualifiedName),
    /// `MATERIALIZED VIEW name`
    MaterializedView(QualifiedName),
    /// `TYPES`
    Types,
    /// `TYPE name`
    Type(QualifiedName),
    /// `FUNCTIONS`
    Functions,
    /// `FUNCTION name`
    Function(QualifiedName),
    /// `AGGREGATES`
    Aggregates,
    /// `AGGREGATE name`
    Aggregate(QualifiedName),
    /// A bare name: a keyspace, table, view, index, type, function or aggregate, tried in that order.
    Named(QualifiedName),
}

impl Statement {
    /// Returns the name of the statement for error messages, such as `CREATE INDEX` or
    /// `LIST ROLES`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Rows(statement) => statement.name(),
            Self::Schema(statement) => statement.name(),
            Self::Roles(statement) => statement.name(),
            Self::MetadataQuery(question) => question.name(),
            Self::Truncate(_) => "TRUNCATE",
            Self::Settle(_) => "SETTLE",
            Self::Use(_) => "USE",
            Self::Explain(_) => "EXPLAIN",
            Self::ExplainConsistency(_) => "EXPLAIN CONSISTENCY",
        }
    }
}

impl RowStatement {
    /// See [`Statement::name`].
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Select(_) => "SELECT",
            Self::Insert(_) => "INSERT",
            Self::Update(_) => "UPDATE",
            Self::Delete(_) => "DELETE",
            Self::Batch(_) => "BATCH",
            Self::Transaction(_) => "TRANSACTION",
        }
    }
}

impl SchemaStatement {
    /// See [`Statement::name`].
    pub const fn name(&self) -> &'static str {
        match self {
            Self::CreateKeyspace(_) => "CREATE KEYSPACE",
            Self::AlterKeyspace(_) => "ALTER KEYSPACE",
            Self::DropKeyspace(_) => "DROP KEYSPACE",
            Self::CreateTable(_) | Self::CopyTable(_) => "CREATE TABLE",
            Self::AlterTable(_) => "ALTER TABLE",
            Self::DropTable(_) => "DROP TABLE",
            Self::CreateType(_) => "CREATE TYPE",
            Self::AlterType(_) => "ALTER TYPE",
            Self::DropType(_) => "DROP TYPE",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::DropIndex(_) => "DROP INDEX",
            Self::CreateMaterializedView(_) => "CREATE MATERIALIZED VIEW",
            Self::AlterMaterializedView(_) => "ALTER MATERIALIZED VIEW",
            Self::DropMaterializedView(_) => "DROP MATERIALIZED VIEW",
            Self::CreateFunction(_) => "CREATE FUNCTION",
            Self::DropFunction(_) => "DROP FUNCTION",
            Self::CreateAggregate(_) => "CREATE AGGREGATE",
            Self::DropAggregate(_) => "DROP AGGREGATE",
            Self::CreateTrigger(_) => "CREATE TRIGGER",
            Self::DropTrigger(_) => "DROP TRIGGER",
        }
    }
}

impl RoleStatement {
    /// See [`Statement::name`].
    pub const fn name(&self) -> &'static str {
        match self {
            Self::CreateRole(_) => "CREATE ROLE",
            Self::AlterRole(_) => "ALTER ROLE",
            Self::DropRole(_) => "DROP ROLE",
            Self::CreateUser(_) => "CREATE USER",
            Self::AlterUser(_) => "ALTER USER",
            Self::DropUser(_) => "DROP USER",
            Self::AddIdentity(_) => "ADD IDENTITY",
            Self::DropIdentity(_) => "DROP IDENTITY",
            Self::CidrGroup(group) => group.verb.statement_name(),
            Self::Grant(_) => "GRANT",
            Self::Revoke(_) => "REVOKE",
            Self::GrantRole(_) => "GRANT ROLE",
            Self::RevokeRole(_) => "REVOKE ROLE",
            Self::ServiceLevel(statement) => statement.name(),
        }
    }
}

impl MetadataQuery {
    /// See [`Statement::name`].
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ListPermissions(_) => "LIST PERMISSIONS",
            Self::ListServiceLevels(_) => "LIST SERVICE LEVELS",
            Self::ListRoles(_) => "LIST ROLES",
            Self::ListUsers => "LIST USERS",
            Self::Describe(_) => "DESCRIBE",
        }
    }
}
