//! Compares the events that `quorate changes` prints.

use super::baseline::{self, Facts};
use super::json_shape::shape;
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, program, with_cluster};
use serde_json::Value;
use tokio::process::Command;

const SCHEMA: &[&str] = &[
    "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    "CREATE TYPE shop.point (x int)",
    "CREATE TABLE shop.orders (k int, c int, owner text STATIC, v text, l list<int>, m map<int, text>, p point, \
     gone int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC) AND cdc = true AND transactional_mode = 'full'",
];

/// A statement for each kind of event, deletion and cell.
const WRITES: &[&str] = &[
    "TRUNCATE shop.orders",
    "ALTER TABLE shop.orders DROP gone",
    "INSERT INTO shop.orders (k, c, owner, v, l, m, p) VALUES (1, 1, 'ada', 'a', [1], {1: 'a'}, {x: 1}) USING TTL 86400",
    "DELETE v, m[1] FROM shop.orders WHERE k = 2 AND c = 1",
    "DELETE FROM shop.orders WHERE k = 3 AND c = 1",
    "DELETE FROM shop.orders WHERE k = 4 AND c > 1 AND c <= 5",
    "DELETE FROM shop.orders WHERE k = 5",
    "BEGIN TRANSACTION INSERT INTO shop.orders (k, c) VALUES (6, 1); \
     INSERT INTO shop.orders (k, c) VALUES (7, 1); COMMIT TRANSACTION",
];

async fn events(cluster: &Cluster, start: &str) -> anyhow::Result<Vec<Value>> {
    let output = Command::from(program()?)
        .args([
            "changes",
            "shop.orders",
            "--rows",
            "--print-cursors",
            "--stop-at-end",
            start,
        ])
        .args(["--host", &cluster.client_address(1)?])
        .output()
        .await?;
    ensure!(output.status.success(), "{start}: {output:?}");
    let lines = str::from_utf8(&output.stdout)?.lines();
    Ok(lines.map(serde_json::from_str).collect::<Result<_, _>>()?)
}

#[test]
fn change_events_have_their_released_keys() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in SCHEMA {
            node.execute(statement, Vec::new(), Consistency::Quorum)
                .await?;
        }
        // A consumer is told only of the schema changes that follow its cursor.
        let before = events(cluster, "--initial-scan").await?;
        let cursor = before
            .iter()
            .rev()
            .find_map(|event| event.get("cursor")?.as_str());
        let resume = format!("--cursor={}", cursor.context("no cursor")?);
        for statement in WRITES {
            node.execute(statement, Vec::new(), Consistency::Quorum)
                .await?;
        }
        let mut facts = Facts::new();
        for start in [&resume, "--initial-scan"] {
            for event in events(cluster, start).await? {
                let kind = event.get("type").and_then(Value::as_str);
                facts.extend(shape(kind.context("no type")?, &event.to_string())?);
            }
        }
        baseline::check("changes_json", &facts)
    })
}
