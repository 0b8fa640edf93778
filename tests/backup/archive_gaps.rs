//! The listed times of the commit log archive can be restored, and the cluster closes gaps by itself.

use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, admin_fails, admin_field, cql, number};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, paths_below, until, with_cluster};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

/// Creates the table `k.t` with the key 1, turns the archive on and takes a backup.
pub(crate) async fn protect(cluster: &Cluster, replication: &str) -> anyhow::Result<()> {
    cql(cluster, &format!("CREATE KEYSPACE k WITH replication = {{'class': 'NetworkTopologyStrategy', {replication}}}")).await?;
    cql(cluster, "CREATE TABLE k.t (k int PRIMARY KEY, v text)").await?;
    insert(cluster, 1).await?;
    for command in [
        "backup init main",
        "backup archive main --on",
        "backup run main",
    ] {
        admin(cluster, command).await?;
    }
    Ok(())
}

pub(crate) async fn insert(cluster: &Cluster, key: u32) -> anyhow::Result<()> {
    cql(cluster, &format!("INSERT INTO k.t (k) VALUES ({key})"))
        .await
        .map(drop)
}

/// Restores a copy of `k.t`, and returns the sum of its keys.
pub(crate) async fn restored_sum(cluster: &Cluster, source: &str) -> anyhow::Result<i64> {
    admin(cluster, &format!("restore {source} k.t --as copy.t")).await?;
    let sum = number(cluster, "SELECT sum(k) FROM copy.t").await?;
    cql(cluster, "DROP KEYSPACE copy").await?;
    Ok(sum)
}

/// Has the log uploaded, and checks that the present can be restored.
pub(crate) async fn check_present(cluster: &Cluster) -> anyhow::Result<jiff::Timestamp> {
    let at = next_second().await?;
    admin(
        cluster,
        &format!("restore main --replace --dry-run --at {at}"),
    )
    .await?;
    Ok(at)
}

async fn check_listed_times(cluster: &Cluster) -> anyhow::Result<()> {
    let list = admin(cluster, "backup list main").await?;
    for backup in list
        .get("backups")
        .and_then(Value::as_array)
        .context("no list of backups")?
    {
        if let Some(millis) = backup
            .get("restorable_until_millis")
            .and_then(Value::as_i64)
        {
            let at = jiff::Timestamp::from_millisecond(millis)?;
            admin(
                cluster,
                &format!("restore main --replace --dry-run --at {at}"),
            )
            .await?;
        }
    }
    Ok(())
}

/// Writes a row that is larger than any catalog, and returns the log object that holds it.
async fn archive_large_row(
    cluster: &Cluster,
    repository: &TestRepository,
) -> anyhow::Result<PathBuf> {
    let numbers: Vec<_> = (1..4_000_u64).map(|n| n.pow(5).to_string()).collect();
    cql(
        cluster,
        &format!("INSERT INTO k.t (k, v) VALUES (2, '{}')", numbers.concat()),
    )
    .await?;
    check_present(cluster).await?;
    large_objects(repository)
        .pop()
        .context("the row was not archived")
}

fn large_objects(repository: &TestRepository) -> Vec<PathBuf> {
    let mut paths = paths_below(&repository.path("objects/log"));
    paths.retain(|path| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.len() > 10_000)
    });
    paths
}

#[test]
fn an_undrop_ends_the_listed_times_until_the_cluster_has_taken_a_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        protect(cluster, "'dc1': 1").await?;
        cql(cluster, "CREATE TABLE k.other (k int PRIMARY KEY)").await?;
        check_present(cluster).await?;
        cql(cluster, "DROP TABLE k.t").await?;
        admin(cluster, "undrop k.t").await?;
        let at = next_second().await?;
        admin(
            cluster,
            &format!("restore main k.other --replace --dry-run --at {at}"),
        )
        .await?;
        check_listed_times(cluster).await?;
        insert(cluster, 2).await?;
        let at = until("the gap is closed", WITHIN, async || {
            check_present(cluster).await
        })
        .await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 3);
        Ok(())
    })
}

#[test]
fn verification_finds_missing_and_corrupt_log_objects_and_the_gaps_are_closed() -> anyhow::Result<()>
{
    for is_missing in [true, false] {
        let repository = TestRepository::new()?;
        with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
            protect(cluster, "'dc1': 1").await?;
            let object = archive_large_row(cluster, &repository).await?;
            if is_missing {
                fs::remove_file(object)?;
                admin_fails(cluster, "backup verify main", "has a gap").await?;
            } else {
                fs::write(object, "garbage")?;
                admin_fails(cluster, "backup verify main --deep", "is corrupt").await?;
            }
            check_listed_times(cluster).await?;
            let at = until("the gap is closed", WITHIN, async || {
                check_present(cluster).await
            })
            .await?;
            ensure!(cluster.metric(1, "quorate_archive_gaps_total").await? > 0.0);
            until("the metric grows", WITHIN, async || {
                ensure!(
                    cluster
                        .metric(1, "quorate_archive_restorable_age_seconds")
                        .await?
                        > 0.0
                );
                Ok(())
            })
            .await?;
            admin(cluster, "backup verify main --deep").await?;
            assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 3);
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_restore_is_not_archived_again() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        protect(cluster, "'dc1': 1").await?;
        let object = archive_large_row(cluster, &repository).await?;
        let at = next_second().await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 3);
        admin(cluster, "backup archive main --off").await?;
        assert_eq!(large_objects(&repository), [object]);
        Ok(())
    })
}

#[test]
fn the_log_of_one_datacenter_is_replayed_while_the_other_is_down() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(2).set(&repository.setting()), async |cluster| {
        let remote = cluster.add_with(&["--set", "datacenter=dc2"])?;
        cluster.wait_until_ready().await?;
        protect(cluster, "'dc1': 2, 'dc2': 1").await?;
        cluster.kill(remote)?;
        cluster.wait_until_ready().await?;
        insert(cluster, 2).await?;
        let partial = admin_field(cluster, "backup run main --datacenter dc1", "/backup").await?;
        let source = format!(
            "main --at {} --replication {{'class':'NetworkTopologyStrategy','dc1':2}}",
            next_second().await?
        );
        admin_fails(cluster, &format!("restore {source}"), "--datacenter").await?;
        admin_fails(
            cluster,
            &format!("restore {source} --datacenter dc9"),
            "no datacenter 'dc9'",
        )
        .await?;
        assert_eq!(
            restored_sum(cluster, &format!("{source} --datacenter dc1")).await?,
            3
        );

        // The log since that backup becomes complete, but the backup still lacks the earlier writes of dc2.
        cluster.start_with(remote, &["--set", "datacenter=dc2"])?;
        cluster.wait_until_ready().await?;
        let options = format!("--replace --dry-run --at {}", check_present(cluster).await?);
        ensure!(
            admin_field(cluster, &format!("restore main {options}"), "/backups/0/id").await?
                != partial
        );
        admin_fails(
            cluster,
            &format!("restore main/{partial} {options}"),
            "read only in dc1",
        )
        .await?;
        let reach =
            async |list| admin_field(cluster, list, "/backups/1/restorable_until_millis").await;
        ensure!(reach("backup list main").await? == "null");
        ensure!(reach("backup list main --datacenter dc1").await? != "null");
        Ok(())
    })
}

#[test]
fn the_cluster_repeats_its_only_backup_if_that_is_damaged() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        protect(cluster, "'dc1': 1").await?;
        let (path, name) = repository.largest()?;
        fs::remove_file(path)?;
        admin_fails(cluster, "backup verify main", &name).await?;
        until("the backup is repeated", WITHIN, async || {
            check_present(cluster).await
        })
        .await?;
        assert_eq!(restored_sum(cluster, "main").await?, 1);
        Ok(())
    })
}
