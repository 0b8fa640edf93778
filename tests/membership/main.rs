//! The promise: the nodes agree on who they are and what the schema is, and come and go without
//! being missed.

mod address;
mod encryption;
mod founding;
mod joining;
mod load;
mod local;
mod monitored;
mod moving;
mod namesakes;
mod rolling_restart;
mod schema;
mod starting;
mod upgrade;
mod visible;

/// Three replicas of everything.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
