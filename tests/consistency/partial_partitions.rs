//! Tests requests that go through a leader while some nodes cannot reach each other.

use futures_util::future::try_join_all;
use quorate_client::proto::Consistency;
use quorate_tests::{Setup, until, with_cluster};
use std::time::Duration;

const KEYS: i32 = 40;
const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 4}",
    "CREATE TABLE shop.plain (k int PRIMARY KEY, v int)",
    "CREATE TABLE shop.accounts (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
    "CREATE TABLE shop.counts (k int PRIMARY KEY, n counter)",
];
const WRITES: [&str; 3] = [
    "UPDATE shop.plain SET v = 1 WHERE k = ? IF v != 2",
    "UPDATE shop.accounts SET v = 1 WHERE k = ?",
    "UPDATE shop.counts SET n = n + 1 WHERE k = ?",
];

/// Node 4 reaches only node 1, which reaches all. A majority is three replicas.
#[test]
#[ignore = "release tier: process"]
fn coordinator_passes_a_leader_without_a_majority() -> anyhow::Result<()> {
    let setup = Setup::nodes(4)
        .with_proxy(2)
        .with_proxy(3)
        .set("write_timeout_ms=2000");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        for statement in SCHEMA {
            client.execute(statement, ()).await?;
        }
        for number in [2, 3] {
            cluster
                .delay_of(number)?
                .set_for_caller(cluster.internode_address(4)?, Duration::from_hours(1));
        }
        let node = cluster.direct(1)?;
        let writes: Vec<String> = (0..KEYS)
            .flat_map(|key| WRITES.map(|write| write.replace('?', &key.to_string())))
            .collect();
        let limit = Duration::from_secs(30);
        until("every partition takes writes", limit, async || {
            let sent = writes
                .iter()
                .map(|cql| node.execute(cql, Vec::new(), Consistency::Quorum));
            try_join_all(sent).await?;
            Ok(())
        })
        .await
    })
}
