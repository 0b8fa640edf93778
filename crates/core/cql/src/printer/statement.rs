//! Prints the statement enums, DESCRIBE, and statements with few clauses.

use super::access::{grant_role, role};
use super::expression::{FunctionName, UserTypeName};
use super::schema::IF_EXISTS;
use super::{Name, optional};
use crate::ast::{
    Describe, DescribeTarget, DropNamed, DropRole, MetadataQuery, RoleStatement, RowStatement,
    SchemaStatement, Statement,
};
use crate::quote::quote_string;
use std::fmt;
use std::fmt::{Display, Formatter};

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rows(statement) => statement.fmt(f),
            Self::Schema(statement) => statement.fmt(f),
            Self::Roles(statement) => statement.fmt(f),
            Self::MetadataQuery(question) => question.fmt(f),
            Self::Truncate(table) => write!(f, "TRUNCATE {table}"),
            Self::Settle(ticket) => write!(f, "SETTLE {ticket}"),
            Self::Use(keyspace) => write!(f, "USE {}", Name(keyspace)),
            Self::Explain(statement) | Self::ExplainConsistency(statement) => {
                write!(f, "{} ", self.name())?;
                statement.fmt(f)
            }
        }
    }
}

impl Display for RowStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Select(node) => node.fmt(f),
            Self::Insert(node) => node.fmt(f),
            Self::Update(node) => node.fmt(f),
            Self::Delete(node) => node.fmt(f),
            Self::Batch(node) => node.fmt(f),
            Self::Transaction(node) => node.fmt(f),
        }
    }
}

impl Display for SchemaStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateKeyspace(node) => node.fmt(f),
            Self::AlterKeyspace(node) => node.fmt(f),
            Self::DropKeyspace(node) => node.fmt(f),
            Self::CreateTable(node) => node.fmt(f),
            Self::CopyTable(node) => node.fmt(f),
            Self::AlterTable(node) => node.fmt(f),
            Self::CreateType(node) => node.fmt(f),
            Self::AlterType(node) => node.fmt(f),
            Self::CreateIndex(node) => node.fmt(f),
            Self::CreateMaterializedView(node) => node.fmt(f),
            Self::AlterMaterializedView(node) => node.fmt(f),
            Self::CreateFunction(node) => node.fmt(f),
            Self::CreateAggregate(node) => node.fmt(f),
            Self::CreateTrigger(node) => node.fmt(f),
            Self::DropTrigger(node) => node.fmt(f),
            Self::DropTable(drop) | Self::DropIndex(drop) | Self::DropMaterializedView(drop) => {
                write!(f, "{} {drop}", self.name())
            }
            Self::DropType(DropNamed { name, if_exists }) => {
                write!(
                    f,
                    "DROP TYPE {}{}",
                    optional(*if_exists, IF_EXISTS),
                    UserTypeName(name)
                )
            }
            Self::DropFunction(drop) | Self::DropAggregate(drop) => {
                write!(f, "{} {drop}", self.name())
            }
        }
    }
}

impl Display for RoleStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateRole(node) => node.fmt(f),
            Self::AlterRole(node) => node.fmt(f),
            Self::DropRole(DropRole { name, if_exists }) => {
                write!(
                    f,
                    "DROP ROLE {}{}",
                    optional(*if_exists, IF_EXISTS),
                    role(name)
                )
            }
            Self::CreateUser(node) => node.fmt(f),
            Self::AlterUser(node) => node.fmt(f),
            Self::DropUser(DropRole { name, if_exists }) => {
                write!(
                    f,
                    "DROP USER {}{}",
                    optional(*if_exists, IF_EXISTS),
                    quote_string(name)
                )
            }
            Self::AddIdentity(node) => node.fmt(f),
            Self::DropIdentity(node) => node.fmt(f),
            Self::CidrGroup(node) => node.fmt(f),
            Self::Grant(grant) => write!(f, "GRANT {grant} TO {}", role(&grant.role)),
            Self::Revoke(grant) => write!(f, "REVOKE {grant} FROM {}", role(&grant.role)),
            Self::ServiceLevel(node) => node.fmt(f),
            Self::GrantRole(grant) => {
                f.write_str("GRANT ")?;
                grant_role(f, grant, "TO")
            }
            Self::RevokeRole(grant) => {
                f.write_str("REVOKE ")?;
                grant_role(f, grant, "FROM")
            }
        }
    }
}

impl Display for MetadataQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::ListPermissions(node) => node.fmt(f),
            Self::ListServiceLevels(node) => node.fmt(f),
            Self::ListRoles(node) => node.fmt(f),
            Self::ListUsers => f.write_str("LIST USERS"),
            Self::Describe(node) => node.fmt(f),
        }
    }
}

impl Display for DropNamed {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", optional(self.if_exists, IF_EXISTS), self.name)
    }
}

impl Display for Describe {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DESCRIBE {}", self.target)?;
        f.write_str(optional(self.with_internals, " WITH INTERNALS"))
    }
}

impl Display for DescribeTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("CLUSTER"),
            Self::Schema { full } => write!(f, "{}SCHEMA", optional(*full, "FULL ")),
            Self::Keyspaces => f.write_str("KEYSPACES"),
            Self::Keyspace { name, only } => {
                write!(f, "{}KEYSPACE", optional(*only, "ONLY "))?;
                match name {
                    Some(name) => write!(f, " {}", Name(name)),
                    None => Ok(()),
                }
            }
            Self::Tables => f.write_str("TABLES"),
            Self::Table(name) => write!(f, "TABLE {name}"),
            Self::Index(name) => write!(f, "INDEX {name}"),
            Self::MaterializedView(name) => write!(f, "MATERIALIZED VIEW {name}"),
            Self::Types => f.write_str("TYPES"),
            Self::Type(name) => write!(f, "TYPE {}", UserTypeName(name)),
            Self::Functions => f.write_str("FUNCTIONS"),
            Self::Function(name) => write!(f, "FUNCTION {}", FunctionName(name)),
            Self::Aggregates => f.write_str("AGGREGATES"),
            Self::Aggregate(name) => write!(f, "AGGREGATE {}", FunctionName(name)),
            // Quote a name that DESCRIBE would otherwise parse as a keyword.
            Self::Named(name) if name.keyspace.is_none() && LISTS.contains(&name.name.as_str()) => {
                write!(f, "\"{}\"", name.name)
            }
            Self::Named(name) => write!(f, "{name}"),
        }
    }
}

/// Words that DESCRIBE parses as targets of their own rather than as object names.
const LISTS: [&str; 7] = [
    "cluster",
    "keyspaces",
    "tables",
    "columnfamilies",
    "types",
    "functions",
    "aggregates",
];
