//! Definitions of the system keyspaces and tables, with the columns of Cassandra 5.0.9.

mod feeds;
mod others;
mod schema;
mod system;
mod views;

pub(crate) use feeds::FEED_TABLES;

use quorate_cluster::ReplicationStrategy;

/// The definition of a system keyspace.
pub(crate) struct KeyspaceDefinition {
    pub(crate) name: &'static str,
    pub(crate) replication: ReplicationStrategy,
    pub(crate) tables: &'static [SystemTable],
}

/// A table, its columns written as `name type; name type`.
pub(crate) struct SystemTable {
    pub(crate) name: &'static str,
    pub(crate) comment: &'static str,
    pub(crate) partition_key: &'static str,
    pub(crate) clustering: &'static str,
    pub(crate) regular_columns: &'static str,
}

/// The virtual keyspaces. They are listed in `system_virtual_schema`, not in `system_schema`.
pub(crate) const VIRTUAL_KEYSPACES: [&str; 2] = ["system_views", "system_virtual_schema"];

/// All system keyspaces.
pub(crate) const KEYSPACES: [KeyspaceDefinition; 7] = [
    KeyspaceDefinition {
        name: "system",
        replication: ReplicationStrategy::Local,
        tables: &system::TABLES,
    },
    KeyspaceDefinition {
        name: "system_schema",
        replication: ReplicationStrategy::Local,
        tables: &schema::TABLES,
    },
    KeyspaceDefinition {
        name: "system_auth",
        replication: ReplicationStrategy::Simple { factor: 1 },
        tables: &others::AUTH,
    },
    KeyspaceDefinition {
        name: "system_distributed",
        replication: ReplicationStrategy::Simple { factor: 3 },
        tables: &others::DISTRIBUTED,
    },
    KeyspaceDefinition {
        name: "system_traces",
        replication: ReplicationStrategy::Simple { factor: 2 },
        tables: &others::TRACES,
    },
    KeyspaceDefinition {
        name: "system_views",
        replication: ReplicationStrategy::Local,
        tables: &views::TABLES,
    },
    KeyspaceDefinition {
        name: "system_virtual_schema",
        replication: ReplicationStrategy::Local,
        tables: &schema::VIRTUAL_TABLES,
    },
];

#[cfg(test)]
mod tests;
