//! The last release and this build side by side: up, back, up again and finalized, under load.

use crate::load::Load;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::skipped;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::path::PathBuf;
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);

/// Has a node write each kind of thing there is.
async fn write_everything(cluster: &Cluster, number: u8, step: usize) -> anyhow::Result<()> {
    for statement in [
        format!("CREATE TABLE shop.step{step} (k int PRIMARY KEY, v set<int>)"),
        format!("INSERT INTO shop.step{step} (k, v) VALUES (1, {{1}}) IF NOT EXISTS"),
        format!(
            "BEGIN BATCH INSERT INTO shop.step{step} (k) VALUES (2); DELETE FROM shop.step{step} WHERE k = 3; APPLY BATCH"
        ),
        "UPDATE shop.steps SET n = n + 1 WHERE k = 0".to_owned(),
    ] {
        cluster
            .direct(number)?
            .execute(&statement, Vec::new(), Consistency::Quorum)
            .await?;
    }
    Ok(())
}

async fn is_not_finalized(cluster: &Cluster, number: u8, why: &str) -> anyhow::Result<()> {
    let said = cluster.admin(number, &["finalize"]).await;
    ensure!(
        said.as_ref()
            .is_err_and(|said| said.to_string().contains(why)),
        "{said:?}"
    );
    Ok(())
}

#[test]
fn a_cluster_is_upgraded_taken_back_upgraded_and_finalized_without_a_failed_request()
-> anyhow::Result<()> {
    let old = std::env::var_os("QUORATE_LAST_RELEASE").map(PathBuf::from);
    let Some(old) = old.filter(|old| old.is_file()) else {
        return skipped(
            "the upgrade from the last release",
            "`make upgrade` builds that, and runs this",
        );
    };
    let setup = Setup::nodes(3).running(old.clone());
    with_cluster(setup, async |cluster| {
        let load = Load::begin(cluster).await?;
        let client = cluster.client().await?;
        client
            .execute("CREATE TABLE shop.steps (k int PRIMARY KEY, n counter)", ())
            .await?;
        let rounds = [None, Some(old.clone()), None];
        let steps = rounds
            .iter()
            .flat_map(|program| (1..=3).map(move |number| (program, number)));
        for (step, (program, number)) in steps.enumerate() {
            // So the other build finds a log to replay too, not only files.
            if number == 2 {
                cluster.kill(number)?;
            } else {
                cluster.stop(number).await?;
            }
            load.some_more(50).await?;
            if step == 3 {
                is_not_finalized(cluster, 2, "is down").await?;
            }
            cluster.install(number, program.clone())?;
            cluster.start(number)?;
            cluster.settle().await?;
            write_everything(cluster, number, step).await?;
            if number == 1 {
                is_not_finalized(cluster, 1, "upgrade it first").await?;
                is_not_finalized(cluster, 2, "upgrade it first").await?;
            }
            load.some_more(50).await?;
        }
        ensure!(
            cluster
                .admin(1, &["status"])
                .await?
                .contains("quorate admin finalize")
        );
        let level =
            async |cluster: &Cluster| cluster.metric(2, "quorate_level{of=\"cluster\"}").await;
        let before = level(cluster).await?;
        until("it is finalized", MINUTE, async || {
            cluster.admin(1, &["finalize"]).await?;
            ensure!(level(cluster).await? > before);
            Ok(())
        })
        .await?;
        ensure!(!cluster.admin(1, &["status"]).await?.contains("finalize"));

        // There is no way back now, and trying it does no harm.
        cluster.stop(2).await?;
        cluster.install(2, Some(old))?;
        cluster.start(2)?;
        ensure!(!cluster.wait_for_end(2, MINUTE).await?.success());
        cluster.install(2, None)?;
        cluster.start(2)?;
        cluster.settle().await?;
        let written = load.end().await?;
        let number =
            async |text: &str| anyhow::Ok(client.execute(text, ()).await?.single::<i64>()?);
        assert_eq!(number("SELECT count(*) FROM shop.log").await?, written);
        assert_eq!(number("SELECT n FROM shop.steps").await?, 9);
        for step in 0..9 {
            assert_eq!(
                number(&format!("SELECT count(*) FROM shop.step{step}")).await?,
                2
            );
        }
        Ok(())
    })
}

#[test]
fn a_new_cluster_has_nothing_to_finalize() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let before = cluster.direct(1)?.status().await?;
        assert_eq!(before.level, before.build_level);
        cluster.admin(1, &["finalize"]).await?;
        assert_eq!(cluster.direct(1)?.status().await?.epoch, before.epoch);
        Ok(())
    })
}
