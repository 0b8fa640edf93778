//! Membership tests: nodes agree on the topology and the schema, and join, leave and restart without failing
//! requests.

mod absence;
mod address;
mod cluster_creation;
mod config_check;
mod encryption;
mod encryption_at_rest;
mod hold;
mod join;
mod load;
mod local;
mod minority;
mod monitoring;
mod movement;
mod rolling_restart;
mod rotation;
mod same_name_replacement;
mod schema;
mod startup;
mod status;
mod tls_policy;
mod upgrade;

/// A keyspace with replication factor 3.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
