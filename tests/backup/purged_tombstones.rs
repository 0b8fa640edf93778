//! A point-in-time restore does not resurrect a write whose tombstone has been purged, or may be.

use crate::archive_gaps::restored_sum;
use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, admin, cql, number};
use quorate_tests::{Cluster, with_cluster};

/// Creates a repository, and `k.t` with a purgeable tombstone for the key 1 and with pairs of rows whose keys add up to 0.
async fn create(cluster: &Cluster, pairs: i32) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        "CREATE TABLE k.t (k int PRIMARY KEY, v text) WITH gc_grace_seconds = 0 AND compression = {'enabled': false}",
    ] {
        cql(cluster, statement).await?;
    }
    let value = "x".repeat(8_000);
    for key in (100..100 + pairs).flat_map(|key| [key, -key]) {
        let statement = format!("INSERT INTO k.t (k, v) VALUES ({key}, '{value}')");
        cql(cluster, &statement).await?;
    }
    cluster.admin(1, &["flush"]).await?;
    cql(cluster, "DELETE FROM k.t WHERE k = 1").await?;
    next_second().await?;
    admin(cluster, "backup init main").await.map(drop)
}

/// Creates the table with only its tombstone, and turns the archive on.
async fn prepare(cluster: &Cluster) -> anyhow::Result<()> {
    create(cluster, 0).await?;
    admin(cluster, "backup archive main --on").await.map(drop)
}

async fn insert_late(cluster: &Cluster, key: u32) -> anyhow::Result<()> {
    let statement = format!("INSERT INTO k.t (k) VALUES ({key}) USING TIMESTAMP 1");
    cql(cluster, &statement).await.map(drop)
}

/// Checks the sum of the keys in the table, and in a restore to the present.
async fn expect_sum(cluster: &Cluster, expected: i64) -> anyhow::Result<()> {
    assert_eq!(number(cluster, "SELECT sum(k) FROM k.t").await?, expected);
    let source = format!("main --at {}", next_second().await?);
    assert_eq!(restored_sum(cluster, &source).await?, expected);
    Ok(())
}

#[test]
fn a_late_write_stays_deleted_if_its_tombstone_is_purged_before_the_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        prepare(cluster).await?;
        insert_late(cluster, 1).await?;
        insert_late(cluster, 2).await?;
        cluster.admin(1, &["compact", "k"]).await?;
        admin(cluster, "backup run main").await?;
        insert_late(cluster, 4).await?;
        expect_sum(cluster, 6).await
    })
}

/// **OV2**.
#[test]
fn a_late_write_after_the_backup_stays_deleted_by_a_purgeable_tombstone() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        prepare(cluster).await?;
        admin(cluster, "backup run main").await?;
        insert_late(cluster, 1).await?;
        insert_late(cluster, 2).await?;
        expect_sum(cluster, 2).await
    })
}

#[test]
fn a_backup_does_not_continue_parts_that_lack_purgeable_tombstones() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        // Only the parts of a large table are continued.
        create(cluster, 100).await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "backup archive main --on").await?;
        admin(cluster, "backup run main").await?;
        insert_late(cluster, 1).await?;
        insert_late(cluster, 2).await?;
        expect_sum(cluster, 2).await
    })
}
