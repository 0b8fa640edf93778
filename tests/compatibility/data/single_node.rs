//! Opens the single-node fixture of each released format.

use super::fixture::Fixture;
use super::transcript::TIMEOUT;
use super::upgrade;
use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::{fails_with, until, with_cluster};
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

#[test]
fn level_5_data_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_5)
}

#[test]
fn level_4_table_accepts_transactions_only_after_finalizing() -> anyhow::Result<()> {
    let fixture = Fixture::LEVEL_4;
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        fixture.open(cluster).await?;
        let node = cluster.direct(1)?;
        let run = async |cql: &str| node.execute(cql, Vec::new(), Consistency::Quorum).await;
        let create =
            "CREATE TABLE shop.copies (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'";
        let alter = "ALTER TABLE shop.conditional WITH transactional_mode = 'full'";
        for statement in [create, alter] {
            fails_with(run(statement).await, "requires format level 5")?;
        }

        let finalize = async || cluster.admin(1, &["finalize"]).await;
        until("the cluster is finalized", TIMEOUT, finalize).await?;
        run(create).await?;
        run(alter).await?;
        // The old release wrote this row, and its Paxos state, with an LWT.
        let copy = "BEGIN TRANSACTION LET old = (SELECT v FROM shop.conditional WHERE k = 1); \
            UPDATE shop.conditional SET v += 1 WHERE k = 1; \
            UPDATE shop.copies SET v = old.v WHERE k = 2; COMMIT TRANSACTION";
        until("the mode takes effect", TIMEOUT, async || {
            Ok(run(copy).await?)
        })
        .await?;
        upgrade::expect(
            cluster,
            "SELECT v FROM shop.conditional WHERE k = 1",
            &["3"],
        )
        .await?;
        upgrade::expect(cluster, "SELECT v FROM shop.copies", &["2"]).await
    })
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
