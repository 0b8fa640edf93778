//! Tests the size limit of batches. The limits that are expected are those of Cassandra 5.0.9.

use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::{Setup, text, with_cluster};

#[test]
fn batch_limit_ignores_partition_keys_and_batches_with_one_key() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
        let keyspaces = ["a", "b"]
            .map(|name| format!("CREATE KEYSPACE {name} WITH replication = {replication}"));
        let tables = ["a.t", "a.u", "b.t"]
            .map(|name| format!("CREATE TABLE {name} (k text PRIMARY KEY, v text)"));
        for statement in keyspaces.iter().chain(&tables) {
            node.execute(statement, Vec::new(), Consistency::One)
                .await?;
        }
        let insert = |table: &str, key: u32| {
            format!("INSERT INTO {table} (k, v) VALUES ('{key:0250}', '');")
        };
        let long_keys: String = (1..200).map(|key| insert("a.t", key)).collect();
        for (others, value_bytes, is_accepted) in [
            (insert("a.u", 0), 600_000, true),
            (insert("a.u", 1), 51_060, true),
            (insert("a.u", 1), 51_061, false),
            (insert("b.t", 0), 51_061, false),
            (long_keys.clone(), 37_200, true),
            (long_keys, 37_201, false),
        ] {
            let batch = format!(
                "BEGIN BATCH {} {others} APPLY BATCH",
                insert("a.t", 0).replace("''", "?")
            );
            let value = text("x".repeat(value_bytes));
            match node.execute(&batch, vec![value], Consistency::One).await {
                Ok(_) => ensure!(is_accepted, "{value_bytes} bytes were accepted"),
                Err(error) => ensure!(
                    !is_accepted && error.to_string().contains("Batch too large"),
                    "{value_bytes} bytes: {error}"
                ),
            }
        }
        let rows = node
            .read_all_pages("SELECT k FROM a.t", Consistency::One, 500)
            .await?;
        ensure!(rows.len() == 200, "{} rows were written", rows.len());
        Ok(())
    })
}
