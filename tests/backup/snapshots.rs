//! Snapshots and undrop.

use crate::shop::{self, ITEMS, WITHIN, admin, admin_fails, admin_field, contents, cql, number};
use anyhow::ensure;
use quorate_client::ChangeStart;
use quorate_client::proto::Consistency::{One, Quorum};
use quorate_tests::{fails_with, until, with_cluster};
use std::time::SystemTime;

#[test]
fn a_dropped_keyspace_returns_after_a_node_has_joined_and_another_has_left() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        shop::create(cluster, 3).await?;
        shop::fill(cluster).await?;
        let before = contents(cluster, "shop", Quorum).await?;
        cql(cluster, "DROP KEYSPACE shop").await?;
        cluster.add()?;
        cluster.wait_until_ready().await?;
        cluster.admin(2, &["leave"]).await?;
        cluster.kill(2)?;
        assert_eq!(
            admin_field(cluster, "snapshot list", "/snapshots/0/state").await?,
            "restorable"
        );

        admin(cluster, "undrop shop").await?;
        // The new node answers from its own copy.
        let on_new_node = cluster
            .direct(4)?
            .read_all_pages("SELECT k FROM shop.items", One, 1_000)
            .await?;
        assert_eq!(on_new_node.len(), ITEMS);
        ensure!(contents(cluster, "shop", Quorum).await? == before);
        shop::expect_usable(cluster, "shop").await
    })
}

#[test]
fn an_undrop_does_not_wait_for_a_node_that_missed_the_rows_and_the_drop() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        shop::create(cluster, 3).await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        shop::fill(cluster).await?;
        cql(cluster, "DROP TABLE shop.hits").await?;
        admin(cluster, "undrop shop.hits").await?;
        let status = cluster.admin(1, &["status"]).await?;
        ensure!(status.contains("is behind"), "{status}");

        cluster.kill_all()?;
        (1..=3).try_for_each(|number| cluster.start(number))?;
        cluster.wait_until_ready().await?;
        let alone = cluster
            .direct(3)?
            .read_all_pages("SELECT * FROM shop.hits", One, 100)
            .await?;
        assert_eq!(alone.len(), 7);
        shop::wait_until_caught_up(cluster).await?;
        assert_eq!(
            number(cluster, "SELECT sum(n) FROM shop.hits").await?,
            (0..ITEMS as i64).sum::<i64>()
        );
        Ok(())
    })
}

#[test]
fn a_snapshot_restores_under_another_name_or_replaces_the_live_table() -> anyhow::Result<()> {
    with_cluster(shop::setup(1), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        let before = contents(cluster, "shop", One).await?;
        admin(cluster, "snapshot create nightly shop").await?;
        admin_fails(cluster, "snapshot create nightly", "already exists").await?;
        cql(cluster, "TRUNCATE shop.items").await?;
        cql(cluster, "INSERT INTO shop.items (k) VALUES (-1)").await?;

        admin(
            cluster,
            "restore --snapshot nightly shop --as copy --dry-run",
        )
        .await?;
        fails_with(
            cql(cluster, "SELECT * FROM copy.hits").await,
            "does not exist",
        )?;
        admin(cluster, "restore --snapshot nightly shop --as copy").await?;
        admin_fails(cluster, "undrop shop.items", "--replace").await?;
        admin(cluster, "undrop shop.items --replace").await?;
        // The replaced table has a snapshot of its own.
        let replaced = admin_field(cluster, "snapshot list", "/snapshots/2/name").await?;
        admin(
            cluster,
            &format!("restore --snapshot {replaced} shop.items --as replaced"),
        )
        .await?;
        assert_eq!(number(cluster, "SELECT k FROM shop.replaced").await?, -1);

        while let Ok(name) = admin_field(cluster, "snapshot list", "/snapshots/0/name").await {
            admin(cluster, &format!("snapshot drop {name}")).await?;
        }
        let exports = cluster.data_directory(1)?.join("snapshots");
        until("the files are deleted", WITHIN, async || {
            ensure!(
                quorate_tests::paths_below(&exports)
                    .iter()
                    .all(|path| path.extension().is_none_or(|extension| extension != "sst"))
            );
            Ok(())
        })
        .await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        for keyspace in ["shop", "copy"] {
            ensure!(
                contents(cluster, keyspace, One).await? == before,
                "{keyspace}"
            );
            shop::expect_usable(cluster, keyspace).await?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_snapshot_that_lost_its_only_replica_needs_allow_partial() -> anyhow::Result<()> {
    with_cluster(shop::setup(2), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        cql(cluster, "DROP KEYSPACE shop").await?;
        cluster.admin(2, &["leave"]).await?;
        assert_eq!(
            admin_field(cluster, "snapshot list", "/snapshots/0/state").await?,
            "partial"
        );
        admin_fails(cluster, "undrop shop", "--allow-partial").await?;
        admin(cluster, "undrop shop --allow-partial").await?;
        ensure!(
            (1..ITEMS as i64).contains(&number(cluster, "SELECT count(*) FROM shop.items").await?)
        );
        Ok(())
    })
}

#[test]
fn drop_and_truncate_warn_if_a_replica_fails_to_take_the_snapshot() -> anyhow::Result<()> {
    with_cluster(shop::setup(2), async |cluster| {
        shop::create(cluster, 1).await?;
        let node = cluster.direct(1)?;
        let warnings = async |statement| {
            anyhow::Ok(
                node.execute(statement, Vec::new(), Quorum)
                    .await?
                    .warnings
                    .concat(),
            )
        };
        assert_eq!(warnings("TRUNCATE shop.hits").await?, "");
        cql(cluster, "CREATE TABLE shop.spare (k int PRIMARY KEY)").await?;
        assert_eq!(warnings("DROP TABLE shop.spare").await?, "");
        std::fs::remove_dir_all(cluster.data_directory(2)?.join("snapshots"))?;
        for statement in [
            "TRUNCATE shop.hits",
            "DROP TABLE shop.hits",
            "DROP KEYSPACE shop",
        ] {
            let text = warnings(statement).await?;
            ensure!(
                text.contains("automatic snapshot of shop") && text.contains(&cluster.host(2)),
                "{statement}: {text}"
            );
        }
        Ok(())
    })
}

#[test]
fn a_restore_warns_if_the_replaced_tables_have_no_snapshot() -> anyhow::Result<()> {
    let repository = crate::repository::TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        crate::choice::create(cluster).await?;
        crate::choice::fill(cluster, 0..1).await?;
        admin(cluster, "backup run main").await?;
        let warns = async || {
            let output = cluster.admin(1, &["restore", "main", "--replace"]).await?;
            anyhow::Ok(output.contains("too few replicas have the snapshot"))
        };
        ensure!(!warns().await?);
        std::fs::remove_dir_all(cluster.data_directory(1)?.join("snapshots"))?;
        ensure!(warns().await?);
        Ok(())
    })
}

#[test]
fn feed_of_a_replaced_table_refuses_a_start_time_before_the_restore() -> anyhow::Result<()> {
    let repository = crate::repository::TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        crate::choice::create(cluster).await?;
        cql(cluster, "ALTER TABLE k.t WITH cdc = true").await?;
        admin(cluster, "backup run main").await?;
        let before = SystemTime::now();
        crate::choice::fill(cluster, 0..1).await?;
        cluster.admin(1, &["restore", "main", "--replace"]).await?;
        let client = cluster.client().await?;
        let from = |time| client.changes("k", "t").start(ChangeStart::Time(time));
        fails_with(from(before).open().await, "began after this time")?;
        drop(from(SystemTime::now()).open().await?);
        Ok(())
    })
}
