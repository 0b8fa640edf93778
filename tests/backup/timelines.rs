//! Copies of a cluster that write to one repository do not change each other's restores.

use crate::archive_gaps::{check_present, insert, protect, restored_sum};
use crate::choice::{counts, create, fill};
use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, admin_field, cql};
use anyhow::ensure;
use quorate_tests::{
    Cluster, copy_directory, paths_below, preloading_program, until, with_cluster,
};
use std::fs;

const DAY_SECS: i64 = 24 * 60 * 60;

/// A preloaded library that gives every block device the device-mapper UUID in the file `TRIGGER`.
const VOLUME_UUID: &str = r#"
#include <fcntl.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int open64(const char *path, int flags, int mode) {
    return syscall(SYS_openat, AT_FDCWD, strstr(path, "/dm/uuid") ? TRIGGER : path, flags, mode);
}
"#;

/// Restarts the first nodes, and exchanges each disk with a spare one. The first call makes the spares as copies.
pub(crate) async fn switch_disks(cluster: &mut Cluster, nodes: u8) -> anyhow::Result<()> {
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

/// **TML1**.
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
    end_inherited_backup("resume", "copied during this backup")
}

#[test]
#[ignore = "release tier: process"]
fn a_cancelled_backup_that_another_copy_has_finished_is_not_listed() -> anyhow::Result<()> {
    end_inherited_backup("cancel", "cancelled")
}

/// Lets one copy finish a paused backup, and then runs `job VERB` in the other.
fn end_inherited_backup(verb: &str, expected: &str) -> anyhow::Result<()> {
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
        let is_listed = async || {
            anyhow::Ok(
                admin(cluster, "backup list main")
                    .await?
                    .pointer("/backups/1")
                    .is_some(),
            )
        };
        ensure!(!is_listed().await?);
        admin(cluster, &format!("job {verb} {job}")).await?;
        admin_fails(cluster, &format!("job wait {job}"), expected).await?;
        ensure!(!is_listed().await?);
        insert(cluster, 4).await?;
        let at = next_second().await?;
        assert_eq!(restored_sum(cluster, &format!("main --at {at}")).await?, 5);
        Ok(())
    })
}

#[test]
fn the_pruning_of_a_copy_spares_an_original_that_has_written_nothing_since() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        insert(cluster, 1).await?;
        admin(cluster, "backup run main").await?;
        switch_disks(cluster, 1).await?;
        insert(cluster, 2).await?;
        let newer = admin_field(cluster, "backup run main", "/backup").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        assert_eq!(
            admin_field(cluster, "backup list main", "/backups/0/id").await?,
            newer
        );
        switch_disks(cluster, 1).await?;
        assert_eq!(restored_sum(cluster, "main").await?, 1);
        Ok(())
    })
}

/// Dates the prune marks in a repository some days back.
fn age_prune_marks(repository: &TestRepository, days: i64) -> anyhow::Result<()> {
    let secs = jiff::Timestamp::now().as_second() - days * DAY_SECS;
    for path in paths_below(&repository.path("objects/manifests")) {
        if path.extension().is_some()
            && let Some((undated, _)) = path.to_string_lossy().rsplit_once('-')
        {
            fs::rename(&path, format!("{undated}-{secs}"))?;
        }
    }
    Ok(())
}

#[test]
fn a_clone_keeps_the_backups_of_a_stopped_original_until_its_timeline_is_dropped()
-> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        insert(cluster, 1).await?;
        admin(cluster, "backup run main").await?;
        cluster.stop(1).await?;
        let data = cluster.data_directory(1)?;
        let original = data.with_added_extension("spare");
        fs::rename(&data, &original)?;
        copy_directory(&original, &data)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;

        insert(cluster, 2).await?;
        admin(cluster, "backup run main").await?;
        let prune_for_good = async |options: &str| {
            let command = format!("backup prune main --keep 1{options}");
            admin(cluster, &command).await?;
            age_prune_marks(&repository, 2)?;
            let summary = admin_field(cluster, "backup prune main --keep 1", "/message").await?;
            let manifests = fs::read_dir(repository.path("objects/manifests"))?.count();
            anyhow::Ok((manifests, summary))
        };
        let (manifests, summary) = prune_for_good("").await?;
        assert_eq!(manifests, 2);
        ensure!(
            summary.contains("other copies of the cluster: 1"),
            "{summary}"
        );
        let timeline = admin_field(cluster, "backup list main", "/other_timelines/0/id").await?;
        assert_eq!(restored_sum(cluster, &format!("main@{timeline}")).await?, 1);

        let (manifests, _) = prune_for_good(&format!(" --drop-timeline {timeline}")).await?;
        assert_eq!(manifests, 1);
        let list = admin(cluster, "backup list main").await?;
        assert_eq!(list.pointer("/other_timelines/0"), None);
        assert_eq!(restored_sum(cluster, "main").await?, 3);
        Ok(())
    })
}

#[test]
fn an_inherited_backup_takes_no_parts_from_the_original() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..10).await?;
        cluster.stop(3).await?;
        let job = admin_field(cluster, "backup run main --detach", "/job").await?;
        until(
            "two nodes have done their share",
            shop::WITHIN,
            async || {
                for number in 1..=2 {
                    ensure!(
                        cluster
                            .data_directory(number)?
                            .join("blobs/backup-parts")
                            .exists()
                    );
                }
                Ok(())
            },
        )
        .await?;
        admin(cluster, &format!("job pause {job}")).await?;
        cluster.start(3)?;
        until(
            "every node has begun a timeline",
            shop::WITHIN,
            async || {
                ensure!(cluster.log(1)?.matches("began backup timeline").count() == 3);
                Ok(())
            },
        )
        .await?;
        cluster.wait_until_ready().await?;
        let finish = async |cluster: &Cluster| {
            admin(cluster, &format!("job resume {job}")).await?;
            admin(cluster, &format!("job wait {job}")).await
        };

        // The idle disks are copied while the nodes run, so the original begins no timeline.
        for number in 1..=3 {
            let data = cluster.data_directory(number)?;
            until("the disk is copied", shop::WITHIN, async || {
                let spare = data.with_added_extension("spare");
                if spare.exists() {
                    fs::remove_dir_all(&spare)?;
                }
                copy_directory(&data, &spare)?;
                Ok(())
            })
            .await?;
        }
        fill(cluster, 10..40).await?;
        finish(cluster).await?;
        switch_disks(cluster, 3).await?;
        // Without these, the original looks as if it had stopped just before the end of the backup.
        for directory in ["objects/manifests", "objects/timelines"] {
            fs::rename(
                repository.path(directory),
                repository.path(&directory.replace('/', "-")),
            )?;
        }
        let objects = repository.data().len();
        finish(cluster).await?;
        ensure!(
            repository.data().len() <= objects + 1,
            "finished work was repeated"
        );
        admin(cluster, "restore main k --as copy").await?;
        assert_eq!(counts(cluster, "copy").await?, [10, 10]);
        Ok(())
    })
}

#[test]
fn the_last_backup_before_a_restart_stays_for_weeks_and_the_others_for_a_day() -> anyhow::Result<()>
{
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        for _ in 0..3 {
            admin(cluster, "backup run main").await?;
        }
        // After a restart in the second in which a backup ended, the one before it would be kept too.
        next_second().await?;
        switch_disks(cluster, 1).await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        let manifests = repository.path("objects/manifests");
        assert_eq!(fs::read_dir(&manifests)?.count(), 7);
        for (days, expected) in [(2, 3), (27, 3), (29, 1)] {
            age_prune_marks(&repository, days)?;
            admin(cluster, "backup prune main --keep 1").await?;
            assert_eq!(fs::read_dir(&manifests)?.count(), expected, "{days} days");
        }
        Ok(())
    })
}

#[test]
fn an_undetected_clone_leaves_its_stopped_original_a_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        insert(cluster, 1).await?;
        admin(cluster, "backup run main").await?;
        // The clone keeps the directory, and with it the identity of the disk.
        switch_disks(cluster, 1).await?;
        cql(cluster, "TRUNCATE k.t").await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        age_prune_marks(&repository, 2)?;
        let summary = admin_field(cluster, "backup prune main --keep 1", "/message").await?;
        ensure!(
            summary.contains("to be deleted after 24 hours: 0"),
            "{summary}"
        );

        switch_disks(cluster, 1).await?;
        assert_eq!(restored_sum(cluster, "main").await?, 1);
        Ok(())
    })
}

#[test]
fn another_volume_uuid_is_a_copy_but_an_upgrade_is_not() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let directory = tempfile::tempdir()?;
    let uuid = directory.path().join("uuid");
    let program = preloading_program(directory.path(), &uuid, VOLUME_UUID)?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        admin(cluster, "backup run main").await?;
        cluster.stop(1).await?;
        // Release 0.5.0 neither read the UUID nor stored it.
        let stored = cluster.data_directory(1)?.join("blobs/volume");
        if stored.exists() {
            fs::remove_file(&stored)?;
        }
        cluster.install(1, Some(program))?;
        for (volume, is_copy) in [("LVM-a", false), ("LVM-a", false), ("LVM-b", true)] {
            fs::write(&uuid, volume)?;
            cluster.start(1)?;
            cluster.wait_until_ready().await?;
            admin(cluster, "backup run main").await?;
            let list = admin(cluster, "backup list main").await?;
            assert_eq!(
                list.pointer("/other_timelines/0").is_some(),
                is_copy,
                "{list}"
            );
            until("the UUID is stored", shop::WITHIN, async || {
                ensure!(stored.exists());
                Ok(())
            })
            .await?;
            cluster.stop(1).await?;
        }
        Ok(())
    })
}
