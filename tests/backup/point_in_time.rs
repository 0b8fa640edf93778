//! Restores from the commit log archive.

use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, admin_fails, admin_field, contents, cql, number};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency::Quorum;
use quorate_tests::{Setup, paths_below, until, with_cluster};
use std::fs;

/// Waits for the next second, and returns it. It lies after all earlier writes and before all later ones.
pub(crate) async fn next_second() -> anyhow::Result<jiff::Timestamp> {
    let next = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() + 1)?;
    until("the next second begins", WITHIN, async || {
        ensure!(jiff::Timestamp::now() >= next);
        Ok(next)
    })
    .await
}

#[test]
fn the_second_before_a_bad_delete_restores_here_and_in_a_new_cluster() -> anyhow::Result<()> {
    restore_before_a_bad_delete(shop::setup)
}

/// The new cluster has other node keys, so the repository must not depend on them.
#[test]
#[ignore = "release tier: process"]
fn encrypted_nodes_restore_to_a_point_in_time() -> anyhow::Result<()> {
    restore_before_a_bad_delete(|nodes| shop::setup(nodes).encrypted_at_rest())
}

fn restore_before_a_bad_delete(setup: fn(u8) -> Setup) -> anyhow::Result<()> {
    let (repository, mut before, mut command) = (TestRepository::new()?, Vec::new(), String::new());
    with_cluster(setup(3).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 3).await?;
        cql(
            cluster,
            "INSERT INTO shop.items (k, name) VALUES (-1, 'in the backup')",
        )
        .await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup archive main --on").await?;
        admin(cluster, "backup run main").await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        shop::fill(cluster).await?;
        before = contents(cluster, "shop", Quorum).await?;
        command = format!("restore main shop --as copy --at {}", next_second().await?);
        cql(cluster, "DELETE FROM shop.events WHERE k = 0").await?;
        cql(cluster, "DROP TABLE shop.hits").await?;

        cluster.kill(1)?;
        cluster.kill(2)?;
        (1..=3).try_for_each(|number| cluster.start(number))?;
        cluster.wait_until_ready().await?;
        admin(cluster, &command).await?;
        ensure!(contents(cluster, "copy", Quorum).await? == before);
        shop::expect_usable(cluster, "copy").await
    })?;
    // The logs of two replicas suffice, and those of one do not.
    let mut hosts: Vec<_> = paths_below(&repository.path("objects/log"))
        .iter()
        .filter(|path| path.is_file())
        .filter_map(|path| Some(path.parent()?.to_owned()))
        .collect();
    hosts.sort();
    hosts.dedup();
    let [first, second, ..] = hosts.as_slice() else {
        anyhow::bail!("fewer than two nodes have archived a log");
    };
    with_cluster(setup(1).set(&repository.setting()), async |cluster| {
        fs::remove_dir_all(first)?;
        let command = format!(
            "{command} --replace --replication {{'class':'SimpleStrategy','replication_factor':1}}"
        );
        admin(cluster, &command).await?;
        ensure!(contents(cluster, "copy", Quorum).await? == before);
        fs::remove_dir_all(second)?;
        admin_fails(cluster, &command, "has a gap").await
    })
}

#[test]
fn a_restore_follows_the_schema_changes_since_the_backup() -> anyhow::Result<()> {
    const REUSED: &str = "CREATE TABLE shop.reused (k int PRIMARY KEY) WITH id = 5a1c395e-b41f-11e5-9f22-ba0be0483c18";
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        cql(cluster, REUSED).await?;
        cql(cluster, "INSERT INTO shop.reused (k) VALUES (1)").await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup archive main --on").await?;
        admin(cluster, "backup run main").await?;
        for statement in [
            "INSERT INTO shop.items (k) VALUES (100)",
            "TRUNCATE shop.items",
            "INSERT INTO shop.items (k) VALUES (7) USING TIMESTAMP 1",
            "INSERT INTO shop.reused (k) VALUES (2)",
            "DROP TABLE shop.reused",
            REUSED,
            "ALTER TABLE shop.reused ADD v int",
            "INSERT INTO shop.reused (k, v) VALUES (4, 8)",
        ] {
            cql(cluster, statement).await?;
        }
        let at = next_second().await?;
        cql(cluster, "TRUNCATE shop.reused").await?;
        // Pruning must keep the first backup for the archive.
        let second = admin_field(cluster, "backup run main", "/backup").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        admin(cluster, &format!("restore main --replace --at {at}")).await?;
        let after_restore = next_second().await?.to_string();
        assert_eq!(number(cluster, "SELECT sum(k) FROM shop.items").await?, 7);
        assert_eq!(
            number(cluster, "SELECT sum(k) + sum(v) FROM shop.reused").await?,
            12
        );
        let until: i64 = admin_field(
            cluster,
            "backup list main",
            "/backups/0/restorable_until_millis",
        )
        .await?
        .parse()?;
        ensure!(until >= at.as_millisecond());

        for (time, expected) in [
            (&*after_restore, "was itself restored"),
            ("2001-01-01T00:00:00Z", "must be later"),
            ("2101-01-01T00:00:00Z", "in the future"),
            ("2026-01-01T00:00:00", "UTC offset"),
        ] {
            admin_fails(
                cluster,
                &format!("restore main/{second} --replace --at {time}"),
                expected,
            )
            .await?;
        }
        admin(cluster, "backup archive main --off").await?;
        let mut objects = paths_below(&repository.path("objects/log"));
        objects.retain(|path| path.is_file());
        // Each command needs an object of its own, because one that is known to be corrupt is left out.
        for (object, command) in [
            (
                objects.iter().min(),
                &*format!("restore main --replace --at {at}"),
            ),
            (objects.iter().max(), "backup verify main --deep"),
        ] {
            let object = object.context("the archive is empty")?;
            fs::write(object, "garbage")?;
            let name = object.file_name().unwrap_or_default().to_string_lossy();
            admin_fails(cluster, command, &name).await?;
        }
        Ok(())
    })
}

#[test]
fn writes_continue_while_the_store_is_away_and_are_archived_later() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup archive main --on").await?;
        admin(cluster, "backup run main").await?;
        fs::rename(repository.path("objects"), repository.path("away"))?;
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        until("the failure is reported", WITHIN, async || {
            ensure!(
                admin_field(cluster, "backup archive main", "/nodes/0/error")
                    .await?
                    .contains("repository")
            );
            ensure!(cluster.metric(1, "quorate_archive_lag_seconds").await? > 0.0);
            Ok(())
        })
        .await?;
        cluster.stop(1).await?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        fs::rename(repository.path("away"), repository.path("objects"))?;
        admin(
            cluster,
            &format!("restore main shop --as copy --at {}", next_second().await?),
        )
        .await?;
        ensure!(
            contents(cluster, "copy", Quorum).await? == contents(cluster, "shop", Quorum).await?
        );
        fs::rename(repository.path("objects"), repository.path("away"))?;
        ensure!(
            admin_field(cluster, "backup archive main --off", "/nodes/0/error")
                .await?
                .contains("repository")
        );
        Ok(())
    })
}
