//! The error returned for a refused transformation. A refusal leaves the metadata unchanged.

use quorate_ring::InvalidReplication;
use quorate_types::TableId;
use std::collections::BTreeSet;

/// The reason that a transformation was refused. Each variant maps to a CQL error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The keyspace, or the table in it, exists (CQL 0x2400).
    #[error("{}", already_exists_message(.keyspace, .table.as_deref()))]
    AlreadyExists {
        /// The keyspace.
        keyspace: String,
        /// The table; `None` when the keyspace itself exists.
        table: Option<String>,
    },
    /// The request is invalid in this state (CQL 0x2200).
    #[error("{0}")]
    Invalid(String),
    /// An option has a value that is not allowed (CQL 0x2300).
    #[error("{0}")]
    Config(String),
    /// No property has this name (CQL 0x2000).
    #[error("Unknown property '{0}'")]
    SyntaxUnknownProperty(String),
    /// A property's value has the wrong type (CQL 0x2000).
    #[error("{0}")]
    Syntax(String),
    /// The change is not permitted, for example on a system keyspace (CQL 0x2100).
    #[error("{0}")]
    Unauthorized(String),
    /// A node or topology change conflicts with the cluster's metadata.
    #[error("{0}")]
    Node(String),
    /// The transactions on these tables must be drained first.
    #[error("transactions on the table did not pause in time; nothing was changed, so retry")]
    NeedsDrain(BTreeSet<TableId>),
}

impl Refused {
    /// The CQL error code that drivers expect.
    pub const fn cql_code(&self) -> u32 {
        match self {
            Self::AlreadyExists { .. } => 0x2400,
            Self::Invalid(_) | Self::Node(_) | Self::NeedsDrain(_) => 0x2200,
            Self::Config(_) => 0x2300,
            Self::SyntaxUnknownProperty(_) | Self::Syntax(_) => 0x2000,
            Self::Unauthorized(_) => 0x2100,
        }
    }
}

impl From<InvalidReplication> for Refused {
    fn from(error: InvalidReplication) -> Self {
        Self::Config(error.0)
    }
}

fn already_exists_message(keyspace: &str, table: Option<&str>) -> String {
    match table {
        Some(table) => {
            format!("Cannot add already existing table \"{table}\" to keyspace \"{keyspace}\"")
        }
        None => format!("Cannot add existing keyspace \"{keyspace}\""),
    }
}
