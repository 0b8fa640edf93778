//! Arm64 nodes under qemu, beside x86-64 nodes and on their files. `tests/scripts/arm64.sh` prepares these tests.

use crate::repository::TestRepository;
use crate::shop::{self, admin, contents};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency::{All, One, Quorum};
use quorate_tests::{Cluster, Setup, binary, with_cluster};
use std::path::PathBuf;

/// Returns a script that runs an arm64 binary under qemu: `dynamic` for that of the packages, or `static` for the image's.
fn emulated(linkage: &str) -> anyhow::Result<PathBuf> {
    let directory = std::env::var_os("QUORATE_EMULATED")
        .context("QUORATE_EMULATED is not set; run make test-release PARTS=arm64")?;
    Ok(PathBuf::from(directory).join(linkage))
}

/// Starts the stopped node 1 with another binary.
async fn restart_as(cluster: &mut Cluster, program: PathBuf) -> anyhow::Result<()> {
    cluster.install(1, Some(program))?;
    cluster.start(1)?;
    cluster.wait_until_ready().await
}

#[test]
#[ignore = "release tier: arm64"]
fn arm64_and_x86_64_nodes_form_a_quorum() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        cluster.stop(1).await?;
        restart_as(cluster, emulated("dynamic")?).await?;
        shop::create(cluster, 3).await?;
        shop::fill(cluster).await?;
        contents(cluster, "shop", All).await?;
        // Every quorum now has a replica of each architecture.
        cluster.stop(3).await?;
        shop::expect_usable(cluster, "shop").await?;
        let (arm64, x86_64) = (cluster.direct(1)?, cluster.direct(2)?);
        let insert = "INSERT INTO shop.items (k, name) VALUES (-1, 'from x86-64') IF NOT EXISTS";
        x86_64.execute(insert, Vec::new(), Quorum).await?;
        let select = "SELECT JSON * FROM shop.items";
        let rows = arm64.read_all_pages(select, Quorum, 1_000).await?;
        ensure!(rows.len() == shop::ITEMS + 1, "{} rows", rows.len());
        ensure!(rows == x86_64.read_all_pages(select, Quorum, 1_000).await?);
        Ok(())
    })
}

/// Passes a data directory from x86-64 to arm64 and back, each time with rows in both RocksDB and the commit log.
fn exchange_data_directory(setup: Setup) -> anyhow::Result<()> {
    with_cluster(setup, async |cluster| {
        shop::create(cluster, 1).await?;
        for program in [emulated("dynamic")?, binary()?] {
            shop::fill(cluster).await?;
            cluster.admin(1, &["flush"]).await?;
            shop::expect_usable(cluster, "shop").await?;
            let before = contents(cluster, "shop", One).await?;
            cluster.kill(1)?;
            restart_as(cluster, program).await?;
            ensure!(contents(cluster, "shop", One).await? == before);
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: arm64"]
fn each_architecture_opens_the_data_directory_of_the_other() -> anyhow::Result<()> {
    exchange_data_directory(shop::setup(1))
}

#[test]
#[ignore = "release tier: arm64"]
fn each_architecture_opens_the_encrypted_directory_of_the_other() -> anyhow::Result<()> {
    exchange_data_directory(shop::setup(1).encrypted_at_rest())
}

#[test]
#[ignore = "release tier: arm64"]
fn each_architecture_restores_the_backup_of_the_other() -> anyhow::Result<()> {
    let (arm64, x86_64) = (emulated("static")?, binary()?);
    for (source, target) in [(&x86_64, &arm64), (&arm64, &x86_64)] {
        let repository = TestRepository::new()?;
        let setup = shop::setup(1).set(&repository.setting());
        let mut before = Vec::new();
        with_cluster(setup.clone().running(source.clone()), async |cluster| {
            shop::create(cluster, 1).await?;
            shop::fill(cluster).await?;
            admin(cluster, "backup init main").await?;
            admin(cluster, "backup run main").await?;
            before = contents(cluster, "shop", One).await?;
            Ok(())
        })?;
        with_cluster(setup.running(target.clone()), async |cluster| {
            admin(cluster, "restore main shop --as store").await?;
            ensure!(contents(cluster, "store", One).await? == before);
            shop::expect_usable(cluster, "store").await
        })?;
    }
    Ok(())
}
