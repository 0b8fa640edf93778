//! Tests hinted handoff: writes that a replica missed are stored as hints and delivered later.

use crate::KEYSPACE;
use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::Consistency;
use quorate_client::{Client, RequestOptions};
use quorate_tests::{Cluster, Setup, fails_with, integer, text, until_count, with_cluster};
use std::time::Duration;

const WRITES: i32 = 10_000;
const IN_FLIGHT: usize = 64;
/// The time after which a number of hints that does not change is a failure.
const STALL: Duration = Duration::from_secs(30);

async fn write_all(client: &Client) -> anyhow::Result<()> {
    let insert = client
        .prepare("INSERT INTO shop.carts (user, count) VALUES (?, ?)")
        .await?;
    let writes = stream::iter(0..WRITES).map(|user| {
        let (client, insert) = (client.clone(), insert.clone());
        async move {
            let values = (user, user * 7);
            let options = RequestOptions::default();
            client.execute_prepared(&insert, values, options).await
        }
    });
    let writes = writes.buffer_unordered(IN_FLIGHT);
    writes.try_for_each(|_| async { Ok(()) }).await?;
    Ok(())
}

async fn pending_hints(cluster: &Cluster, coordinators: &[u8]) -> anyhow::Result<u64> {
    let mut pending = 0;
    for number in coordinators {
        pending += cluster.direct(*number)?.pending_hints().await?;
    }
    Ok(pending)
}

/// Waits until none of the given nodes has a pending hint.
async fn wait_for_hint_delivery(cluster: &Cluster, coordinators: &[u8]) -> anyhow::Result<()> {
    let stored = pending_hints(cluster, coordinators).await?;
    until_count("all hints are delivered", STALL, stored, async || {
        Ok(stored.saturating_sub(pending_hints(cluster, coordinators).await?))
    })
    .await
}

/// Waits until the given nodes store `count` hints in total. The last hints may reach the disk after the
/// client has received its response.
async fn wait_for_stored_hints(
    cluster: &Cluster,
    coordinators: &[u8],
    count: u64,
) -> anyhow::Result<()> {
    let stored = async || pending_hints(cluster, coordinators).await;
    until_count("each write leaves a hint", STALL, count, stored).await?;
    assert_eq!(stored().await?, count);
    Ok(())
}

/// Returns the sorted rows of the only running node, read at ONE.
async fn stored_rows(cluster: &Cluster, number: u8) -> anyhow::Result<Vec<Vec<i64>>> {
    use quorate_client::proto::value::Kind;
    let cql = "SELECT user, count FROM shop.carts";
    let rows = cluster
        .direct(number)?
        .read_all_pages(cql, Consistency::One, 1_000)
        .await?;
    let number = |value: &quorate_client::proto::Value| match value.kind {
        Some(Kind::Integer(number)) => Some(number),
        _ => None,
    };
    let rows = rows
        .iter()
        .map(|row| row.iter().map(number).collect::<Option<Vec<i64>>>());
    let mut rows: Vec<Vec<i64>> = rows
        .collect::<Option<_>>()
        .context("a value is no integer")?;
    rows.sort_unstable();
    Ok(rows)
}

fn everything() -> Vec<Vec<i64>> {
    (0..i64::from(WRITES))
        .map(|user| vec![user, user * 7])
        .collect()
}

#[test]
fn hints_deliver_every_write_that_a_node_missed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let table = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int)";
        client.execute(table, ()).await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        write_all(&client).await?;
        wait_for_stored_hints(cluster, &[1, 2], u64::try_from(WRITES)?).await?;

        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_hint_delivery(cluster, &[1, 2]).await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        assert_eq!(stored_rows(cluster, 3).await?, everything());
        Ok(())
    })
}

#[test]
fn hints_survive_a_coordinator_crash() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let table = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int)";
        client.execute(table, ()).await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let coordinator = cluster.direct(1)?;
        for user in 0..50 {
            let cql = "INSERT INTO shop.carts (user, count) VALUES (?, 1)";
            coordinator
                .execute(cql, vec![integer(user)], Consistency::Quorum)
                .await?;
        }
        wait_for_stored_hints(cluster, &[1], 50).await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_hint_delivery(cluster, &[1, 2]).await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        assert_eq!(stored_rows(cluster, 3).await?.len(), 50);
        Ok(())
    })
}

#[test]
fn oversized_write_does_not_block_later_hints() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let table = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int, note text)";
        client.execute(table, ()).await?;
        let coordinator = cluster.direct(1)?;
        let huge = "INSERT INTO shop.carts (user, note) VALUES (?, ?)";
        for (bytes, error) in [
            (20 << 20, "Request is too big"),
            ((16 << 20) + 1, "oversized mutation"),
        ] {
            let values = vec![integer(1), text("x".repeat(bytes))];
            let refused = coordinator.execute(huge, values, Consistency::Quorum).await;
            fails_with(refused, error)?;
        }

        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        for user in 0..50 {
            let cql = "INSERT INTO shop.carts (user, count) VALUES (?, 1)";
            coordinator
                .execute(cql, vec![integer(user)], Consistency::Quorum)
                .await?;
        }
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_hint_delivery(cluster, &[1, 2]).await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        assert_eq!(stored_rows(cluster, 3).await?.len(), 50);
        Ok(())
    })
}
