//! Copies of a cluster that write to one repository do not change each other's restores.

use crate::archive_gaps::{check_present, insert, protect, restored_sum};
use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, admin_field, cql};
use quorate_tests::{Cluster, copy_directory, with_cluster};
use std::fs;

/// Restarts the first nodes, and exchanges each disk with a spare one. The first call makes the spares as copies.
async fn switch_disks(cluster: &mut Cluster, nodes: u8) -> anyhow::Result<()> {
    for number in 1..=nodes {
        cluster.stop(number).await?;
    }
    for number in 1..=nodes {
        let data = cluster.data_directory(number)?;
        let [spare, moved] = ["spare", "moved"].map(|suffix| data.with_added_extension(suffix));
        if spare.exists() {
            fs::rename(&data, &moved)?;
            fs::rename(&spare, &data)?;
            fs::rename(&moved, &spare)?;
        } else {
            copy_directory(&data, &spare)?;
        }
        cluster.start(number)?;
    }
    cluster.wait_until_ready().await
}

#[test]
fn the_log_backups_and_pruning_of_another_copy_change_no_restore() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let mut first_copy = String::new();
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        protect(cluster, "'dc1': 1").await?;
        insert(cluster, 2).await?;
        switch_disks(cluster, 1).await?;
        insert(cluster, 4).await?;
        check_present(cluster).await?;

        switch_disks(cluster, 1).await?;
        cql(cluster, "DELETE FROM k.t WHERE k = 1").await?;
        let at = next_second().await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 2);
        for command in [
            "backup archive main --off",
            "backup run main",
            "backup prune main --keep 1",
        ] {
            admin(cluster, command).await?;
        }

        switch_disks(cluster, 1).await?;
        let at = next_second().await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 7);
        let own = admin_field(cluster, "backup run main", "/backup").await?;
        first_copy = format!("main@{}", own.rsplit('-').next().unwrap_or_default());
        Ok(())
    })?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        admin_fails(cluster, "restore main", "ran at the same time").await?;
        let other = admin_field(cluster, "backup list main", "/other_timelines/0/id").await?;
        assert_eq!(restored_sum(cluster, &first_copy).await?, 7);
        assert_eq!(restored_sum(cluster, &format!("main@{other}")).await?, 2);
        admin_fails(cluster, "restore main@0", "has no timeline").await?;
        admin(cluster, "backup init main --adopt").await?;
        admin(
            cluster,
            &format!("backup prune main --keep 1 --drop-timeline {other}"),
        )
        .await?;
        assert_eq!(restored_sum(cluster, "main").await?, 7);
        assert_eq!(
            fs::read_dir(repository.path("objects/manifests"))?.count(),
            1
        );
        Ok(())
    })
}

#[test]
fn a_backup_that_another_copy_has_finished_fails() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        protect(cluster, "'dc1': 1").await?;
        // The backup cannot end without node 3.
        cluster.stop(3).await?;
        let job = admin_field(cluster, "backup run main --detach", "/job").await?;
        admin(cluster, &format!("job pause {job}")).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        switch_disks(cluster, 3).await?;
        insert(cluster, 2).await?;
        admin(cluster, &format!("job resume {job}")).await?;
        admin(cluster, &format!("job wait {job}")).await?;
        check_present(cluster).await?;

        switch_disks(cluster, 3).await?;
        admin(cluster, &format!("job resume {job}")).await?;
        admin_fails(
            cluster,
            &format!("job wait {job}"),
            "copied during this backup",
        )
        .await?;
        insert(cluster, 4).await?;
        let at = next_second().await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 5);
        Ok(())
    })
}
