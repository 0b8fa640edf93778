//! Restores while a node is down or hung, and the way in which that node catches up.

use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, admin_fails, admin_field, cql, number};
use anyhow::ensure;
use quorate_client::proto::Consistency::{self, All, One, Quorum};
use quorate_tests::{Cluster, until, with_cluster};

/// Creates `k.t` with the keys 1 to 4.
async fn create(cluster: &mut Cluster, replicas: u32) -> anyhow::Result<()> {
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    cql(
        cluster,
        &format!("CREATE KEYSPACE k WITH replication = {replication}"),
    )
    .await?;
    cql(cluster, "CREATE TABLE k.t (k int PRIMARY KEY)").await?;
    cluster.wait_until_ready().await?;
    for key in 1..=4 {
        insert(cluster, 1, key, All).await?;
    }
    Ok(())
}

async fn insert(cluster: &Cluster, node: u8, key: i32, level: Consistency) -> anyhow::Result<()> {
    let statement = format!("INSERT INTO k.t (k) VALUES ({key})");
    cluster
        .direct(node)?
        .execute(&statement, Vec::new(), level)
        .await?;
    Ok(())
}

async fn count(
    cluster: &Cluster,
    node: u8,
    table: &str,
    level: Consistency,
) -> anyhow::Result<usize> {
    let select = format!("SELECT k FROM {table}");
    Ok(cluster
        .direct(node)?
        .read_all_pages(&select, level, 100)
        .await?
        .len())
}

async fn kill(cluster: &mut Cluster, nodes: &[u8]) -> anyhow::Result<()> {
    nodes.iter().try_for_each(|node| cluster.kill(*node))?;
    cluster.wait_until_ready().await
}

async fn start(cluster: &mut Cluster, nodes: &[u8]) -> anyhow::Result<()> {
    nodes.iter().try_for_each(|node| cluster.start(*node))?;
    cluster.wait_until_ready().await
}

/// Undrops `k.t` without node 3, whose snapshot alone has the keys 100 and 200.
async fn undrop_without_the_only_copy(cluster: &mut Cluster) -> anyhow::Result<()> {
    create(cluster, 3).await?;
    kill(cluster, &[1, 2]).await?;
    insert(cluster, 3, 100, One).await?;
    insert(cluster, 3, 200, One).await?;
    cluster.stop(3).await?;
    start(cluster, &[1, 2]).await?;
    // After a restart of the majority, the metadata waits for the third node for a while.
    until("the table is dropped", WITHIN * 2, async || {
        cql(cluster, "DROP TABLE IF EXISTS k.t").await
    })
    .await?;
    admin(cluster, "undrop k.t").await?;
    assert_eq!(number(cluster, "SELECT sum(k) FROM k.t").await?, 10);
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn a_returning_node_adds_its_rows_to_an_undropped_table_except_deleted_ones() -> anyhow::Result<()>
{
    with_cluster(shop::setup(3), async |cluster| {
        undrop_without_the_only_copy(cluster).await?;
        cql(cluster, "DELETE FROM k.t WHERE k IN (1, 200)").await?;
        let snapshot = admin_field(cluster, "snapshot list", "/snapshots/0/name").await?;
        admin_fails(
            cluster,
            &format!("snapshot drop {snapshot}"),
            "has yet to load",
        )
        .await?;

        start(cluster, &[3]).await?;
        shop::wait_until_caught_up(cluster).await?;
        admin(cluster, &format!("snapshot drop {snapshot}")).await?;
        kill(cluster, &[3]).await?;
        assert_eq!(number(cluster, "SELECT sum(k) FROM k.t").await?, 109);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_returning_node_adds_no_rows_to_a_table_that_was_truncated_since() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        undrop_without_the_only_copy(cluster).await?;
        cql(cluster, "TRUNCATE k.t").await?;
        start(cluster, &[3]).await?;
        shop::wait_until_caught_up(cluster).await?;
        assert_eq!(count(cluster, 1, "k.t", All).await?, 0);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_node_that_hung_during_a_restore_serves_only_complete_rows() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        create(cluster, 3).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        cluster.pause(3)?;
        admin(cluster, "restore main k --as copy").await?;
        assert_eq!(count(cluster, 1, "copy.t", Quorum).await?, 4);

        // The node catches up from one replica, and so gives the table its majority back.
        cluster.resume(3)?;
        cluster.kill(2)?;
        let first = until("node 3 answers", WITHIN, async || {
            count(cluster, 3, "copy.t", One).await
        })
        .await?;
        assert_eq!(first, 4);
        shop::wait_until_caught_up(cluster).await?;
        kill(cluster, &[1]).await?;
        assert_eq!(count(cluster, 3, "copy.t", One).await?, 4);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_restore_ends_although_a_node_is_killed_in_the_middle() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = shop::setup(3).set(&repository.setting());
    with_cluster(setup.production_timing(), async |cluster| {
        create(cluster, 3).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        // The restore begins with node 3, and waits for node 2 until node 3 has been killed.
        cluster.pause(2)?;
        let job = admin_field(cluster, "restore main k --as copy --detach", "/job").await?;
        cluster.kill(3)?;
        cluster.resume(2)?;
        admin(cluster, &format!("job wait {job}")).await?;
        assert_eq!(count(cluster, 1, "copy.t", Quorum).await?, 4);

        start(cluster, &[3]).await?;
        shop::wait_until_caught_up(cluster).await?;
        kill(cluster, &[1, 2]).await?;
        assert_eq!(count(cluster, 3, "copy.t", One).await?, 4);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_restore_without_a_majority_fails_at_once_and_names_the_node() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        create(cluster, 3).await?;
        admin(cluster, "snapshot create saved k").await?;
        kill(cluster, &[3]).await?;
        let pair = "{'class':'SimpleStrategy','replication_factor':2}";
        let command = format!("restore --snapshot saved k --as pair --replication {pair}");
        admin_fails(cluster, &command, "needs a majority").await?;
        admin_fails(cluster, &command, &cluster.internode_address(3)?).await?;
        let jobs = admin(cluster, "job list").await?.to_string();
        ensure!(!jobs.contains("restore"), "{jobs}");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn an_undrop_leaves_out_a_hung_node_before_it_counts_as_stalled() -> anyhow::Result<()> {
    let setup = shop::setup(3).without_silence_detection();
    with_cluster(setup, async |cluster| {
        create(cluster, 3).await?;
        cql(cluster, "DROP TABLE k.t").await?;
        cluster.wait_until_ready().await?;
        cluster.pause(3)?;
        // A node that merely makes no progress is left out after a minute.
        let patience = std::time::Duration::from_secs(50);
        tokio::time::timeout(patience, admin(cluster, "undrop k.t")).await??;
        assert_eq!(count(cluster, 1, "k.t", Quorum).await?, 4);
        Ok(())
    })
}
