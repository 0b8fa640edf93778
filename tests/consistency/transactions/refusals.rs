//! A transaction that exceeds a limit or uses a table without the mode is refused, writes nothing, and holds no lock.

use super::{INVALID, change_schema, run, select, wait_until_unlocked};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Direct, Setup, text, with_cluster};
use std::ops::Range;

const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE shop.results (k int PRIMARY KEY, v text) WITH transactional_mode = 'full'",
    "CREATE TABLE shop.large (k int PRIMARY KEY, v text) WITH transactional_mode = 'full'",
    "CREATE TABLE shop.plain (k int PRIMARY KEY, v text)",
];
/// Four such values fit in the limit for reads, and one in the limit for writes.
const LARGE_BYTES: usize = 900 << 10;

fn transaction(body: &str) -> String {
    format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION")
}

fn for_each(keys: Range<i32>, statement: impl Fn(i32) -> String) -> String {
    keys.map(statement).collect::<Vec<_>>().join(" ")
}

fn set_results(keys: Range<i32>, value: &str) -> String {
    for_each(keys, |key| {
        format!("UPDATE shop.results SET v = {value} WHERE k = {key};")
    })
}

/// Checks that a transaction is refused as invalid, with `expected` in the message, and that it has no effect.
async fn expect_refusal(cluster: &Cluster, body: &str, expected: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let refusal = run(&node, &transaction(body)).await.err();
    let refusal = refusal.with_context(|| format!("not refused with {expected:?}"))?;
    ensure!(
        refusal.code() == Some(INVALID) && refusal.message.contains(expected),
        "expected Invalid with {expected:?}, got {refusal}"
    );
    wait_until_unlocked(cluster, &[1]).await?;
    for table in ["results", "plain"] {
        let keys = select::<1>(&node, &format!("SELECT k FROM shop.{table}")).await?;
        ensure!(keys.is_empty(), "{table} has {keys:?} after {refusal}");
    }
    Ok(())
}

/// Checks that a transaction writes `count` rows, and removes them.
async fn expect_rows(node: &Direct, body: &str, count: usize) -> anyhow::Result<()> {
    run(node, &transaction(body)).await?;
    let keys = select::<1>(node, "SELECT k FROM shop.results").await?;
    ensure!(keys.len() == count, "{} of {count} rows", keys.len());
    run(node, "TRUNCATE shop.results").await?;
    Ok(())
}

#[test]
fn transaction_past_a_limit_or_on_a_plain_table_writes_nothing() -> anyhow::Result<()> {
    // A small commit log would lower the limit for writes.
    with_cluster(Setup::nodes(1).with_default_sizes(), async |cluster| {
        change_schema(cluster, &SCHEMA).await?;
        let node = cluster.direct(1)?;

        let write = set_results(0..2, "'a'");
        for body in [
            format!("{write} UPDATE shop.plain SET v = 'a' WHERE k = 0;"),
            format!("LET a = (SELECT v FROM shop.plain WHERE k = 0); {write}"),
        ] {
            expect_refusal(cluster, &body, "transactional_mode").await?;
        }

        expect_refusal(cluster, &set_results(0..101, "'a'"), "100").await?;
        expect_rows(&node, &set_results(0..100, "'a'"), 100).await?;

        let large = "x".repeat(LARGE_BYTES);
        for key in 0..5 {
            let insert = format!("INSERT INTO shop.large (k, v) VALUES ({key}, ?)");
            let values = vec![text(large.as_str())];
            node.execute(&insert, values, Consistency::Quorum).await?;
        }
        let write_after_reading = |count| {
            let reads = for_each(0..count, |key| {
                format!("LET a{key} = (SELECT v FROM shop.large WHERE k = {key});")
            });
            let conditions = (0..count).map(|key| format!("a{key}.v != ''"));
            let condition = conditions.collect::<Vec<_>>().join(" AND ");
            format!("{reads} IF {condition} THEN {write} END IF")
        };
        expect_refusal(cluster, &write_after_reading(5), "4 MiB").await?;
        expect_rows(&node, &write_after_reading(4), 2).await?;

        expect_refusal(cluster, &set_results(0..2, &format!("'{large}'")), "1 MiB").await?;
        // The size of a copied value is known only when the partitions are locked.
        let copy = |count| {
            let writes = set_results(0..count, "a.v");
            format!("LET a = (SELECT v FROM shop.large WHERE k = 0); {writes}")
        };
        expect_refusal(cluster, &copy(2), "1 MiB").await?;
        expect_rows(&node, &copy(1), 1).await
    })
}
