//! Tests read repair: a stale replica receives exactly the rows that were read.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::RequestOptions;
use quorate_client::proto::{Consistency, Options, Value};
use quorate_tests::{Cluster, Setup, rows_of, until, with_cluster};
use std::time::Duration;

const USERS: i32 = 100;
const ITEMS: i32 = 3;
const EVERYTHING: &str = "SELECT user, item, count FROM shop.carts";
const HALF: &str = "SELECT user, item, count FROM shop.carts WHERE token(user) <= 0";

async fn sorted(cluster: &Cluster, number: u8, cql: &str) -> anyhow::Result<Vec<String>> {
    let node = cluster.direct(number)?;
    let rows = node.read_all_pages(cql, Consistency::One, 1_000).await?;
    Ok(shown(&rows))
}

fn shown(rows: &[Vec<Value>]) -> Vec<String> {
    let mut rows: Vec<String> = rows.iter().map(|row| format!("{row:?}")).collect();
    rows.sort_unstable();
    rows
}

#[test]
fn quorum_scan_repairs_only_the_rows_that_it_read() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            let client = cluster.client().await?;
            client.execute(KEYSPACE, ()).await?;
            let table =
                "CREATE TABLE shop.carts (user int, item int, count int, PRIMARY KEY (user, item))";
            client.execute(table, ()).await?;
            let insert = "INSERT INTO shop.carts (user, item, count) VALUES (?, ?, ?)";
            let insert = client.prepare(insert).await?;
            cluster.stop(3).await?;
            cluster.wait_until_ready().await?;
            for (user, item) in (0..USERS).flat_map(|user| (0..ITEMS).map(move |item| (user, item)))
            {
                let values = (user, item, user * 10 + item);
                client
                    .execute_prepared(&insert, values, RequestOptions::default())
                    .await?;
            }

            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            // Node 3 prefers other replicas until its peers stop gossiping that it has missed writes.
            until(
                "node 3 has missed everything",
                Duration::from_secs(30),
                async || {
                    let rows = sorted(cluster, 3, EVERYTHING).await?.len();
                    ensure!(rows == 0, "node 3 returns {rows} rows");
                    Ok(())
                },
            )
            .await?;

            // Without node 1, every quorum consists of the up-to-date node 2 and the empty node 3.
            cluster.kill(1)?;
            cluster.wait_until_ready().await?;
            let options = Options {
                consistency: Consistency::Quorum.into(),
                receipt: true,
                ..Options::default()
            };
            let answer = cluster
                .direct(2)?
                .execute_with(HALF, Vec::new(), options)
                .await?;
            let verdict = answer.receipt.clone().unwrap_or_default().digests;
            let read = shown(&rows_of(answer));
            let count = usize::try_from(USERS * ITEMS)?;
            ensure!(
                (1..count).contains(&read.len()),
                "{} rows are no part of it",
                read.len()
            );
            let expected = format!("differed, {} entries repaired", read.len());
            assert_eq!(verdict, expected, "what the receipt says");

            assert_eq!(sorted(cluster, 2, EVERYTHING).await?.len(), count);
            cluster.kill(2)?;
            assert_eq!(sorted(cluster, 3, EVERYTHING).await?, read);
            Ok(())
        },
    )
}

#[test]
fn a_quorum_read_of_a_page_repairs_the_page_and_not_the_partition() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            let client = cluster.client().await?;
            client.execute(KEYSPACE, ()).await?;
            let table =
                "CREATE TABLE shop.carts (user int, item int, count int, PRIMARY KEY (user, item))";
            client.execute(table, ()).await?;
            cluster.stop(3).await?;
            cluster.wait_until_ready().await?;
            let node = cluster.direct(2)?;
            for item in 0..20 {
                let cql =
                    format!("INSERT INTO shop.carts (user, item, count) VALUES (1, {item}, 1)");
                node.execute(&cql, Vec::new(), Consistency::Quorum).await?;
            }
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            cluster.kill(1)?;
            cluster.wait_until_ready().await?;
            let options = Options {
                consistency: Consistency::Quorum.into(),
                page_size: 5,
                ..Options::default()
            };
            let cql = "SELECT user, item, count FROM shop.carts WHERE user = 1 AND item >= 10";
            let page = rows_of(node.execute_with(cql, Vec::new(), options).await?);
            assert_eq!(page.len(), 5);
            cluster.kill(2)?;
            let held = sorted(cluster, 3, EVERYTHING).await?;
            ensure!(held.len() == 5, "{} rows were repaired", held.len());
            assert_eq!(held.get(..5), Some(&*shown(&page)));
            Ok(())
        },
    )
}

/// The digests of long replies are computed by other threads than those of short ones.
#[test]
fn long_replies_are_compared_and_repaired() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            let client = cluster.client().await?;
            client.execute(KEYSPACE, ()).await?;
            let table =
                "CREATE TABLE shop.carts (user int, item int, count int, PRIMARY KEY (user, item))";
            client.execute(table, ()).await?;
            let node = cluster.direct(1)?;
            let items: Vec<_> = (0..1_000).map(|item| item.to_string()).collect();
            for items in items.chunks(20) {
                let items = items.join(", ");
                let fill =
                    format!("UPDATE shop.carts SET count = 1 WHERE user = 1 AND item IN ({items})");
                node.execute(&fill, Vec::new(), Consistency::All).await?;
            }
            let compare = async || {
                let options = Options {
                    consistency: Consistency::All.into(),
                    page_size: 5_000,
                    receipt: true,
                    ..Options::default()
                };
                let cql = "SELECT count FROM shop.carts WHERE user = 1";
                let answer = node.execute_with(cql, Vec::new(), options).await?;
                let verdict = answer.receipt.clone().unwrap_or_default().digests;
                assert_eq!(rows_of(answer).len(), items.len());
                anyhow::Ok(verdict)
            };
            assert_eq!(compare().await?, "agreed");

            cluster.stop(3).await?;
            cluster.wait_until_ready().await?;
            let missed = "UPDATE shop.carts SET count = 2 WHERE user = 1 AND item = 999";
            node.execute(missed, Vec::new(), Consistency::Quorum)
                .await?;
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            assert_eq!(compare().await?, "differed, 1 entries repaired");
            assert_eq!(compare().await?, "agreed");
            Ok(())
        },
    )
}
