//! Backups with damaged objects: reuse, alerts, pruning and salvage.

use crate::choice::{counts, create, fill, wait_for_alert};
use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, admin_field, number};
use anyhow::{Context, ensure};
use quorate_tests::with_cluster;
use std::fs;
use std::path::Path;

/// Corrupts an object, or repairs it if called again.
pub(crate) fn flip(path: &Path) -> anyhow::Result<()> {
    let mut bytes = fs::read(path)?;
    *bytes.last_mut().context("the object is empty")? ^= 1;
    Ok(fs::write(path, bytes)?)
}

#[test]
fn a_backup_after_a_failed_restore_reuses_no_corrupt_object() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..20).await?;
        admin(cluster, "backup run main").await?;
        repository
            .data()
            .iter()
            .try_for_each(|(_, path)| flip(path))?;
        admin_fails(cluster, "restore main k --as copy", "is corrupt").await?;
        wait_for_alert(cluster, "coverage", true).await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "restore main k --as copy").await?;
        assert_eq!(counts(cluster, "copy").await?, [20, 20]);
        wait_for_alert(cluster, "coverage", false).await?;
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn pruning_names_the_command_that_deletes_an_unreadable_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..20).await?;
        let first = admin_field(cluster, "backup run main", "/backup").await?;
        admin(cluster, "backup run main").await?;
        flip(&repository.path(&format!("objects/manifests/{first}")))?;
        let delete = format!("backup delete main/{first}");
        admin_fails(cluster, "backup prune main --keep 1", &delete).await?;
        admin(cluster, &delete).await?;
        admin_fails(cluster, &delete, "has no complete backup").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        admin(cluster, "restore main k --as copy").await?;
        assert_eq!(counts(cluster, "copy").await?, [20, 20]);
        Ok(())
    })
}

#[test]
fn damage_is_remembered_until_it_is_repaired() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        let intact = admin_field(cluster, "backup run main", "/backup").await?;
        fill(cluster, 0..20).await?;
        admin(cluster, "backup run main").await?;
        let (path, name) = repository.largest()?;
        flip(&path)?;
        admin_fails(cluster, "backup verify main --deep", &name).await?;
        admin_fails(cluster, "backup verify main", &name).await?;
        admin_fails(cluster, "restore main k --as copy --dry-run", &name).await?;
        admin(cluster, "backup prune main --keep 1").await?;
        admin(cluster, &format!("backup verify main/{intact}")).await?;
        wait_for_alert(cluster, "deep_verify", true).await?;
        admin(cluster, &format!("backup verify main/{intact} --deep")).await?;
        wait_for_alert(cluster, "coverage", true).await?;
        let state = async || admin_field(cluster, "backup list main", "/backups/1/state").await;
        assert_eq!(state().await?, "damaged");

        flip(&path)?;
        admin(cluster, "backup verify main").await?;
        assert_eq!(state().await?, "restorable");
        assert_eq!(
            admin_field(cluster, "backup schedule main", "/failed").await?,
            "[]"
        );

        let bytes = fs::read(&path)?;
        fs::write(&path, "")?;
        admin_fails(cluster, "backup verify main", "it has 0 bytes").await?;
        fs::write(&path, bytes)?;
        admin(cluster, "backup verify main").await?;

        // Pruning notices a missing object by itself.
        fs::remove_file(path)?;
        admin(cluster, "backup prune main --keep 1").await?;
        assert_eq!(state().await?, "damaged");
        Ok(())
    })
}

#[test]
fn salvage_restores_all_rows_outside_the_listed_ranges() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(2).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..60).await?;
        admin(cluster, "backup run main k.t").await?;
        flip(&repository.largest()?.0)?;
        let restore = admin(cluster, "restore main k.t --as saved --allow-partial").await?;
        let mut lost = 0;
        for range in restore
            .get("lost")
            .and_then(|lost| lost.as_array())
            .context("no range is listed")?
        {
            let bound = |name| {
                range
                    .get(name)
                    .and_then(|token| token.as_str())
                    .context("a bound is missing")
            };
            let range = format!(
                "WHERE token(k) > {} AND token(k) <= {}",
                bound("start")?,
                bound("end")?
            );
            lost += number(cluster, &format!("SELECT count(*) FROM k.t {range}")).await?;
            assert_eq!(
                number(cluster, &format!("SELECT count(*) FROM k.saved {range}")).await?,
                0
            );
        }
        ensure!((1..60).contains(&lost), "{lost} rows were lost");
        assert_eq!(
            number(cluster, "SELECT count(*) FROM k.saved").await?,
            60 - lost
        );
        Ok(())
    })
}
