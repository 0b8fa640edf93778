//! Tests clean shutdown, which leaves no recovery work for the next start.

use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_client::{Client, RequestOptions};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::{Duration, Instant};

const ROWS: i64 = 2_000;

/// Creates a table with replication factor 1 and fills it.
pub(crate) async fn fill(client: &Client) -> anyhow::Result<()> {
    let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
    client.execute(keyspace, ()).await?;
    client
        .execute("CREATE TABLE shop.log (k bigint PRIMARY KEY, v text)", ())
        .await?;
    let insert = client
        .prepare("INSERT INTO shop.log (k, v) VALUES (?, ?)")
        .await?;
    for key in 0..ROWS {
        let values = (key, format!("value {key}"));
        client
            .execute_prepared(&insert, values, RequestOptions::default())
            .await?;
    }
    Ok(())
}

/// Returns the number of rows.
pub(crate) async fn count(cluster: &mut Cluster) -> anyhow::Result<i64> {
    let client = cluster.client().await?;
    Ok(client
        .execute("SELECT count(*) FROM shop.log", ())
        .await?
        .single()?)
}

/// Returns a number that node 1 has logged since its last start, in the form `name=7`.
fn logged(cluster: &Cluster, name: &str) -> anyhow::Result<u64> {
    let log = cluster.log(1)?;
    let words = log.split_whitespace();
    let mut values = words.filter_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    let value = values
        .next()
        .with_context(|| format!("no {name} is logged"))?;
    Ok(value.parse()?)
}

#[test]
fn a_node_that_was_killed_replays_its_log() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = cluster.client().await?;
        fill(&client).await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let replayed = logged(cluster, "replayed")?;
        ensure!(
            replayed >= u64::try_from(ROWS)?,
            "{replayed} records were replayed"
        );
        assert_eq!(count(cluster).await?, ROWS);
        Ok(())
    })
}

#[test]
fn clean_shutdown_stores_hints_for_slow_replicas() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
        client.execute(keyspace, ()).await?;
        let table = "CREATE TABLE shop.log (k int PRIMARY KEY, v text)";
        client.execute(table, ()).await?;
        let coordinator = cluster.direct(1)?;
        cluster.pause(3)?;
        for key in 0..20 {
            let insert = format!("INSERT INTO shop.log (k, v) VALUES ({key}, 'late')");
            coordinator
                .execute(&insert, Vec::new(), Consistency::Quorum)
                .await?;
        }
        cluster.stop(1).await?;
        // Killing node 3 discards the writes that it has not read from its sockets.
        cluster.kill(3)?;
        cluster.start(1)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let within = Duration::from_secs(30);
        until("the hints are delivered", within, async || {
            let pending = cluster.direct(1)?.pending_hints().await?;
            ensure!(pending == 0, "node 1 keeps {pending} hints");
            Ok(())
        })
        .await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        let late = "SELECT k FROM shop.log";
        let rows = cluster
            .direct(3)?
            .read_all_pages(late, Consistency::One, 1_000)
            .await?;
        assert_eq!(rows.len(), 20);
        Ok(())
    })
}

/// This test limits how long stopping and starting may take.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn clean_shutdown_needs_no_replay_and_restarts_fast() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(1), async |cluster| {
            let client = cluster.client().await?;
            fill(&client).await?;
            let stopping = Instant::now();
            cluster.stop(1).await?;
            let stopped_in = stopping.elapsed();
            cluster.start(1)?;
            cluster.wait_until_ready().await?;
            assert_eq!(logged(cluster, "replayed")?, 0);
            let took = Duration::from_millis(logged(cluster, "after_ms")?);
            ensure!(took < Duration::from_secs(4), "it served after {took:?}");
            ensure!(
                stopped_in < Duration::from_secs(10),
                "it stopped after {stopped_in:?}"
            );
            assert_eq!(count(cluster).await?, ROWS);
            Ok(())
        })
    }
}
