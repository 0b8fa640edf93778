//! Tests each consistency level with one and with two nodes down.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Direct, Refusal, Setup, integer, rows_of, with_cluster};
use std::time::{Duration, Instant};

const UNAVAILABLE: u32 = 0x1000;
const INSERT: &str = "INSERT INTO shop.carts (user, count) VALUES (?, ?)";
const SELECT: &str = "SELECT count FROM shop.carts WHERE user = ?";

async fn set_up(cluster: &mut Cluster) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    client.execute(KEYSPACE, ()).await?;
    let table = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int)";
    client.execute(table, ()).await?;
    let everywhere = cluster.direct(1)?;
    everywhere
        .execute(INSERT, vec![integer(1), integer(10)], Consistency::All)
        .await?;
    Ok(())
}

/// Writes a value through one node and reads it back.
async fn write_and_read(node: &Direct, level: Consistency, count: i32) -> anyhow::Result<()> {
    let values = vec![integer(1), integer(count)];
    node.execute(INSERT, values, level).await?;
    let answer = node.execute(SELECT, vec![integer(1)], level).await?;
    ensure!(rows_of(answer) == [[integer(count)]], "expected {count}");
    Ok(())
}

/// Checks that a write and a read each fail within a second, and returns their error codes and replica
/// counts.
async fn refusals(
    node: &Direct,
    level: Consistency,
) -> anyhow::Result<[Option<(u32, u32, u32)>; 2]> {
    let write = expect_fast_failure(node, INSERT, vec![integer(1), integer(99)], level).await?;
    let read = expect_fast_failure(node, SELECT, vec![integer(1)], level).await?;
    Ok([write.numbers(), read.numbers()])
}

async fn expect_fast_failure(
    node: &Direct,
    cql: &str,
    values: Vec<quorate_client::proto::Value>,
    level: Consistency,
) -> anyhow::Result<Refusal> {
    let started = Instant::now();
    let outcome = node.execute(cql, values, level).await;
    let took = started.elapsed();
    ensure!(took < Duration::from_secs(1), "{cql} took {took:?}");
    match outcome {
        Ok(_) => anyhow::bail!("{cql} was not refused at {level:?}"),
        Err(refusal) => Ok(refusal),
    }
}

#[test]
fn explain_consistency_executes_the_statement_and_returns_a_report() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        set_up(cluster).await?;
        let client = cluster.client().await?;
        let insert = "EXPLAIN CONSISTENCY INSERT INTO shop.carts (user, count) VALUES (99, 1)";
        let select = "EXPLAIN CONSISTENCY SELECT * FROM shop.carts WHERE user = 99";
        for (statement, outcome) in [(insert, "the write was executed"), (select, "1 rows")] {
            let explained = client.execute(statement, ()).await?;
            let lines = explained.rows.iter();
            let lines =
                lines.map(|row| Ok((row.get::<String>("name")?, row.get::<String>("value")?)));
            let lines: Vec<_> = lines.collect::<Result<_, quorate_client::ClientError>>()?;
            let has_row = |name: &str, words: &str| {
                let mut lines = lines.iter();
                lines.any(|(one, value)| one == name && value.contains(words))
            };
            ensure!(has_row("outcome", outcome), "{lines:?}");
            ensure!(has_row("consistency", "QUORUM: 2 of 2"), "{lines:?}");
            ensure!(has_row("guarantee", "2 of 3 replicas"), "{lines:?}");
            let replicas = lines.iter().filter(|(name, _)| name == "replica").count();
            ensure!(replicas == 3, "{lines:?}");
        }
        Ok(())
    })
}

#[test]
fn driver_returns_typed_unavailable_error_with_replica_counts() -> anyhow::Result<()> {
    use quorate_client::{ClientError, ConsistencyLevel, Query, RequestOptions};
    use quorate_types::RequestError;
    with_cluster(Setup::nodes(3), async |cluster| {
        set_up(cluster).await?;
        cluster.kill(2)?;
        cluster.wait_until_ready().await?;
        let client = cluster.client().await?;
        let options = RequestOptions {
            consistency: Some(ConsistencyLevel::All),
            ..RequestOptions::default()
        };
        let query = Query::new("SELECT * FROM shop.carts WHERE user = 1").options(options);
        let error = client.query(query).await.unwrap_err();
        let expected = RequestError::Unavailable {
            level: ConsistencyLevel::All,
            required: 3,
            alive: 2,
            datacenter: None,
        };
        assert_eq!(error, ClientError::Request(expected));
        Ok(())
    })
}

/// These tests limit how long a request may take.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn unreachable_consistency_level_fails_fast_with_replica_counts() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(3), async |cluster| {
            set_up(cluster).await?;
            cluster.kill(3)?;
            cluster.wait_until_ready().await?;
            for number in [1, 2] {
                let node = cluster.direct(number)?;
                write_and_read(&node, Consistency::Quorum, i32::from(number)).await?;
                let refusals = refusals(&node, Consistency::All).await?;
                assert_eq!(
                    refusals,
                    [Some((UNAVAILABLE, 3, 2)); 2],
                    "through node {number}"
                );
            }
            cluster.kill(2)?;
            cluster.wait_until_ready().await?;
            let node = cluster.direct(1)?;
            write_and_read(&node, Consistency::One, 7).await?;
            let quorum = refusals(&node, Consistency::Quorum).await?;
            assert_eq!(quorum, [Some((UNAVAILABLE, 2, 1)); 2]);
            let all = refusals(&node, Consistency::All).await?;
            assert_eq!(all, [Some((UNAVAILABLE, 3, 1)); 2]);
            Ok(())
        })
    }

    #[test]
    fn quorum_requests_succeed_before_a_crash_is_detected() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(3).short_timeouts(), async |cluster| {
            set_up(cluster).await?;
            let node = cluster.direct(1)?;
            write_and_read(&node, Consistency::All, 1).await?;
            cluster.kill(3)?;
            // The failure detector has not marked node 3 down yet.
            for count in 2..50 {
                write_and_read(&node, Consistency::Quorum, count).await?;
            }
            Ok(())
        })
    }
}
