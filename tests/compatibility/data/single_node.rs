//! Opens the single-node fixture of each released format.

use super::fixture::Fixture;
use super::transcript::TIMEOUT;
use super::upgrade;
use anyhow::ensure;
use quorate_tests::{until, with_cluster};
use std::fs;

fn opens_and_upgrades(fixture: Fixture) -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        fixture.open(cluster).await?;
        fixture.verify(cluster).await?;
        upgrade::complete(fixture, cluster).await
    })
}

#[test]
fn legacy_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEGACY)
}

#[test]
fn level_1_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_1)
}

#[test]
fn level_2_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_2)
}

#[test]
fn level_3_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_3)
}

#[test]
fn level_4_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_4)
}

/// The migration has one write: the converted metadata log goes to a temporary file, which is then renamed.
#[test]
fn legacy_data_opens_after_a_crash_at_each_step_of_the_migration() -> anyhow::Result<()> {
    let fixture = Fixture::LEGACY;
    with_cluster(Fixture::setup(), async |cluster| {
        let blobs = cluster.data_directory(1)?.join("blobs");
        fixture.restore(cluster)?;
        let legacy = fs::read(blobs.join("metadata-log"))?;
        fixture.open(cluster).await?;
        let converted = until("the metadata log is converted", TIMEOUT, async || {
            let current = fs::read(blobs.join("metadata-log"))?;
            ensure!(current != legacy);
            Ok(current)
        })
        .await?;
        let (half, _) = converted.split_at(converted.len() / 2);
        for (name, contents) in [
            ("metadata-log.tmp", [].as_slice()),
            ("metadata-log.tmp", half),
            ("metadata-log.tmp", &converted),
            ("metadata-log", &converted),
        ] {
            fixture.restore(cluster)?;
            fs::write(blobs.join(name), contents)?;
            fixture.open(cluster).await?;
            fixture.verify(cluster).await?;
        }
        Ok(())
    })
}
