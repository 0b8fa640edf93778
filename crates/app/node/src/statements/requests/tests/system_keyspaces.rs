//! Tests ALTER KEYSPACE on the system keyspaces, which setup scripts for Cassandra run.

use crate::testing::with_nodes;
use quorate_request::Outcome;
use quorate_types::{ConsistencyLevel, RequestError};

fn alter(keyspace: &str, datacenter: &str) -> String {
    format!(
        "ALTER KEYSPACE {keyspace} WITH replication = \
         {{'class': 'NetworkTopologyStrategy', '{datacenter}': 3}}"
    )
}

#[test]
fn altering_a_replicated_system_keyspace_succeeds_with_a_warning() {
    with_nodes(1, async |cluster| {
        let epoch = cluster.node(1).context().epoch();
        for keyspace in ["system_auth", "system_distributed", "system_traces"] {
            let statement = alter(keyspace, "dc1");
            let response = cluster.execute(1, &statement, ConsistencyLevel::One).await;
            let response = response.unwrap();
            assert!(matches!(response.outcome, Outcome::Void));
            assert_eq!(response.warnings.len(), 1);
            let expected = format!("ALTER KEYSPACE {keyspace} is not needed");
            assert!(response.warnings[0].starts_with(&expected));
        }
        assert_eq!(cluster.node(1).context().epoch(), epoch);
    });
}

#[test]
fn altering_a_local_system_keyspace_or_naming_an_unknown_datacenter_fails() {
    with_nodes(1, async |cluster| {
        let statement = alter("system_schema", "dc1");
        let response = cluster.execute(1, &statement, ConsistencyLevel::One).await;
        assert!(matches!(response, Err(RequestError::Unauthorized(_))));
        let statement = alter("system_auth", "nowhere");
        let response = cluster.execute(1, &statement, ConsistencyLevel::One).await;
        assert!(matches!(response, Err(RequestError::Config(_))));
    });
}
