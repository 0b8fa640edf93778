//! Tests materialized views: a read returns exactly the rows of the base table, or fails with a reason.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Direct, Setup, integer, text, until, with_cluster};
use std::time::Duration;

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE shop.orders (id int PRIMARY KEY, status text, note text)",
];
const VIEW: &str = "CREATE MATERIALIZED VIEW shop.by_status AS SELECT * FROM shop.orders \
    WHERE status IS NOT NULL AND id IS NOT NULL PRIMARY KEY (status, id)";
const SET: &str = "UPDATE shop.orders SET status = ? WHERE id = ?";
const TIMEOUT: Duration = Duration::from_mins(1);

async fn run(node: &Direct, cql: &str) -> anyhow::Result<()> {
    node.execute(cql, Vec::new(), Consistency::Quorum).await?;
    Ok(())
}

async fn set(node: &Direct, status: &str, ids: std::ops::Range<i32>) -> anyhow::Result<()> {
    for id in ids {
        let values = vec![text(status), integer(id)];
        node.execute(SET, values, Consistency::Quorum).await?;
    }
    Ok(())
}

async fn count(node: &Direct, rest: &str, level: Consistency) -> anyhow::Result<usize> {
    let select = format!("SELECT id FROM shop.by_status {rest}");
    Ok(node.read_all_pages(&select, level, 70).await?.len())
}

#[test]
fn view_is_built_with_a_node_down_and_survives_crashes() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = cluster.direct(1)?;
        for cql in SCHEMA {
            run(&node, cql).await?;
        }
        set(&node, "open", 0..300).await?;
        // Write rows that node 3 misses. Their hints predate the view, so they contain no view entries.
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        set(&node, "open", 300..320).await?;
        run(&node, VIEW).await?;
        set(&node, "paid", 0..50).await?;
        let all = async || count(&node, "", Consistency::Quorum).await;
        ensure!(until("a majority builds the view", TIMEOUT, all).await? == 320);

        cluster.kill_all()?;
        for number in 1..=3 {
            cluster.start(number)?;
        }
        cluster.wait_until_ready().await?;
        for number in 1..=3 {
            let node = cluster.direct(number)?;
            let open = async || count(&node, "WHERE status = 'open'", Consistency::Quorum).await;
            let open = until("the view is built", TIMEOUT, open).await?;
            let paid = count(&node, "WHERE status = 'paid'", Consistency::Quorum).await?;
            ensure!((open, paid) == (270, 50), "{open} open, {paid} paid");
            let built = "SELECT view_name FROM system.built_views";
            ensure!(node.read_all_pages(built, Consistency::One, 9).await?.len() == 1);
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn rows_of_a_replica_that_missed_the_view_build_appear_when_it_returns() -> anyhow::Result<()> {
    let setup = Setup::nodes(3)
        .set("hinted_handoff=false")
        .set("repair_interval_ms=0");
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(3)?;
        for cql in SCHEMA {
            run(&node, cql).await?;
        }
        set(&node, "open", 0..20).await?;
        for number in [1, 2] {
            cluster.stop(number).await?;
        }
        let values = vec![text("alone"), integer(99)];
        node.execute(SET, values, Consistency::One).await?;
        cluster.stop(3).await?;
        for number in [1, 2] {
            cluster.start(number)?;
        }
        cluster.wait_until_ready().await?;

        let node = cluster.direct(1)?;
        let create = VIEW.replace("VIEW", "VIEW IF NOT EXISTS");
        // After a restart of all running nodes, the metadata log waits a minute for the third.
        until("the view is created", 2 * TIMEOUT, async || {
            run(&node, &create).await
        })
        .await?;
        let all = async || count(&node, "", Consistency::Quorum).await;
        ensure!(until("the view is built", TIMEOUT, all).await? == 20);
        run(&node, "DELETE FROM shop.orders WHERE id = 0").await?;

        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(3)?;
        let open = count(&node, "WHERE status = 'open'", Consistency::Quorum).await?;
        ensure!(open == 19, "{open} open");
        let alone = async || count(&node, "WHERE status = 'alone'", Consistency::All).await;
        ensure!(until("node 3 has caught up", TIMEOUT, alone).await? == 1);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn write_at_one_to_a_table_with_a_view_needs_no_second_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let node = cluster.direct(1)?;
        let [keyspace, table] = SCHEMA;
        for cql in [keyspace.replace('3', "2").as_str(), table, VIEW] {
            run(&node, cql).await?;
        }
        let all = async || count(&node, "", Consistency::All).await;
        until("the view is built", TIMEOUT, all).await?;
        cluster.stop(2).await?;
        cluster.wait_until_ready().await?;
        let values = vec![text("open"), integer(1)];
        node.execute(SET, values, Consistency::One).await?;
        ensure!(count(&node, "", Consistency::One).await? == 1);
        Ok(())
    })
}

#[test]
fn view_follows_batches_lwts_and_truncate_and_dropping_it_fails_no_write() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let (node, other) = (cluster.direct(1)?, cluster.direct(2)?);
        for cql in SCHEMA.into_iter().chain([
            VIEW,
            "BEGIN UNLOGGED BATCH UPDATE shop.orders SET status = 'open' WHERE id IN (1, 2); \
             INSERT INTO shop.orders (id, status) VALUES (3, ''); APPLY BATCH",
            "INSERT INTO shop.orders (id, status) VALUES (4, 'open') IF NOT EXISTS",
            "UPDATE shop.orders SET status = 'paid' WHERE id = 1 IF status = 'open'",
        ]) {
            run(&node, cql).await?;
        }
        let open = async || count(&other, "WHERE status = 'open'", Consistency::Quorum).await;
        ensure!(until("the view is built", TIMEOUT, open).await? == 2);
        ensure!(count(&other, "WHERE status = 'paid'", Consistency::Serial).await? == 1);
        ensure!(count(&other, "", Consistency::All).await? == 4);

        for condition in ["", " IF EXISTS"] {
            let (cql, long) = (format!("{SET}{condition}"), "x".repeat(70_000));
            let refused = node.execute(&cql, vec![text(long), integer(1)], Consistency::Quorum);
            let refused = refused.await.expect_err("no key is that long");
            ensure!(refused.code() == Some(0x2200), "{refused}");
            ensure!(refused.message.contains("shop.by_status"), "{refused}");
        }

        run(&node, "TRUNCATE shop.orders").await?;
        ensure!(count(&other, "", Consistency::All).await? == 0);

        // Drop and recreate the view during writes.
        let changes = async {
            for _ in 0..5 {
                run(&node, "DROP MATERIALIZED VIEW shop.by_status").await?;
                run(&node, VIEW).await?;
            }
            Ok(())
        };
        let writes = (0..4).map(|part| set(&other, "late", part * 100..(part + 1) * 100));
        tokio::try_join!(changes, futures_util::future::try_join_all(writes))?;
        let late = async || count(&node, "WHERE status = 'late'", Consistency::Quorum).await;
        ensure!(until("the view is built", TIMEOUT, late).await? == 400);
        run(&node, "DROP KEYSPACE shop").await
    })
}
