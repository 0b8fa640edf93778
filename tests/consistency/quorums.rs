//! Tests minimum levels, and quorum sizes that change while a table is in use.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency::{Any, One, Quorum};
use quorate_tests::{Cluster, Setup, fails_with, integer, rows_of, until, with_cluster};
use std::cell::Cell;
use std::time::Duration;

const UNAVAILABLE: u32 = 0x1000;
const TABLE: &str = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int)";
const INSERT: &str = "INSERT INTO shop.carts (user, count) VALUES (1, 1)";
const SELECT: &str = "SELECT count FROM shop.carts WHERE user = 1";

fn alter(size: u8) -> String {
    format!("ALTER TABLE shop.carts WITH consistency = {{'read_quorum': {size}}}")
}

/// Changes the read quorum, and waits until every node describes the table with it.
async fn set_read_quorum(cluster: &Cluster, size: u8) -> anyhow::Result<()> {
    cluster
        .direct(1)?
        .execute(&alter(size), vec![], One)
        .await?;
    until(
        "the new read quorum is in effect",
        Duration::from_secs(30),
        async || {
            for number in 1..=3 {
                let described = cluster
                    .direct(number)?
                    .execute("DESCRIBE TABLE shop.carts", vec![], One)
                    .await?;
                let described = format!("{:?}", rows_of(described));
                ensure!(
                    described.contains(&format!("'read_quorum': '{size}'")),
                    "{described}"
                );
            }
            Ok(())
        },
    )
    .await
}

#[test]
fn quorum_reads_see_quorum_writes_while_the_sizes_change() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client.execute(TABLE, ()).await?;
        let (writer, reader, is_done) = (cluster.direct(2)?, cluster.direct(3)?, Cell::new(false));
        let load = async {
            for count in (0..i32::MAX).take_while(|_| !is_done.get()) {
                writer
                    .execute(
                        "UPDATE shop.carts SET count = ? WHERE user = 1",
                        vec![integer(count)],
                        Quorum,
                    )
                    .await?;
                let rows = rows_of(reader.execute(SELECT, vec![], Quorum).await?);
                ensure!(
                    rows == [[integer(count)]],
                    "read {rows:?} after writing {count}"
                );
            }
            anyhow::Ok(())
        };
        let changes = async {
            for size in [1, 3, 1, 2] {
                set_read_quorum(cluster, size).await?;
            }
            is_done.set(true);
            anyhow::Ok(())
        };
        futures_util::future::try_join(load, changes).await?;
        Ok(())
    })
}

#[test]
fn smaller_read_quorum_finds_writes_that_one_replica_acknowledged() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            let client = cluster.client().await?;
            client.execute(KEYSPACE, ()).await?;
            client.execute(TABLE, ()).await?;
            set_read_quorum(cluster, 3).await?;
            let first = cluster.direct(1)?;
            cluster.kill(3)?;
            cluster.wait_until_ready().await?;
            let refused = first.execute(&alter(1), vec![], One).await;
            fails_with(refused, "must be repaired first")?;
            for text in [
                SELECT,
                "TRUNCATE shop.carts",
                "DELETE FROM shop.carts WHERE user = 1 IF EXISTS",
            ] {
                let refused = first
                    .execute(text, vec![], Quorum)
                    .await
                    .err()
                    .context(text)?;
                ensure!(
                    refused.numbers() == Some((UNAVAILABLE, 3, 2)),
                    "{text}: {refused}"
                );
            }
            cluster.kill(2)?;
            cluster.wait_until_ready().await?;
            first.execute(INSERT, vec![], Quorum).await?;

            cluster.start(2)?;
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            set_read_quorum(cluster, 1).await?;
            cluster.kill(1)?;
            cluster.kill(2)?;
            cluster.wait_until_ready().await?;
            let rows = rows_of(cluster.direct(3)?.execute(SELECT, vec![], Quorum).await?);
            ensure!(rows == [[integer(1)]], "{rows:?}");
            Ok(())
        },
    )
}

#[test]
fn minimum_levels_apply_to_every_kind_of_request() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = cluster.direct(1)?;
        node.execute(KEYSPACE, vec![], One).await?;
        for table in [
            TABLE,
            "CREATE TABLE shop.visits (user int PRIMARY KEY, count counter)",
        ] {
            let create = format!(
                "{table} WITH consistency = {{'min_write_level': 'ALL', 'min_read_level': 'ALL'}}"
            );
            node.execute(&create, vec![], One).await?;
        }
        let requests = [
            (INSERT, Any),
            (SELECT, One),
            ("SELECT * FROM shop.carts", One),
            (
                "UPDATE shop.visits SET count = count + 1 WHERE user = 1",
                One,
            ),
            (
                "UPDATE shop.carts SET count = 2 WHERE user = 1 IF EXISTS",
                One,
            ),
            (
                "BEGIN BATCH DELETE FROM shop.carts WHERE user = 2; DELETE FROM shop.carts WHERE user = 3; APPLY BATCH",
                One,
            ),
        ];
        for (text, level) in requests {
            node.execute(text, vec![], level).await.context(text)?;
        }
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        for (text, level) in requests {
            let refused = node
                .execute(text, vec![], level)
                .await
                .err()
                .context(text)?;
            ensure!(
                refused.numbers() == Some((UNAVAILABLE, 3, 2)),
                "{text}: {refused}"
            );
        }
        Ok(())
    })
}
