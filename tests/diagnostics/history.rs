//! The time series and the statement history across restarts.

use crate::incidents::{create_table, report};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(3);
const WEEK: &str = "window=604800";

/// Checks that a time series shows writes. The tests write only before they restart the node.
async fn expect_writes(cluster: &Cluster, section: &str, window: &str) -> anyhow::Result<()> {
    let path = format!("{section}?series=writes&table=shop.events&{window}");
    let report = report(cluster, 1, &path).await?;
    let history = report.history.or(report.table_history);
    let history = history.context("no history")?;
    let series = history.series.first().context("no series")?;
    let mut values = series.values.iter().flatten();
    ensure!(values.any(|rate| *rate > 0.0), "{history:?}");
    Ok(())
}

/// Inserts three rows, and waits until a sample has them.
async fn write_rows(cluster: &mut Cluster) -> anyhow::Result<()> {
    let client = create_table(cluster, 1).await?;
    for k in 0..3 {
        let insert = format!("INSERT INTO shop.events (k, c, v) VALUES ({k}, 0, 0xc0ffee)");
        client.send(insert).await?;
    }
    until("the writes are sampled", TIMEOUT, async || {
        expect_writes(cluster, "table_history", "window=900").await
    })
    .await
}

#[test]
fn charts_and_statements_survive_a_restart_and_a_damaged_file() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).set("statement_sample_rate=1");
    with_cluster(setup, async |cluster| {
        write_rows(cluster).await?;
        cluster.stop(1).await?;
        let blobs = cluster.data_directory(1)?.join("blobs");
        let stored = std::fs::read(blobs.join("statements"))?;
        ensure!(!String::from_utf8_lossy(&stored).contains("c0ffee"));
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        for section in ["history", "table_history"] {
            until(section, TIMEOUT, async || {
                expect_writes(cluster, section, WEEK).await
            })
            .await?;
        }
        let path = format!("statement_history?{WEEK}");
        let statements = report(cluster, 1, &path).await?.statement_history;
        let inserts = statements.iter().filter(|stats| stats.table == "events");
        ensure!(
            inserts.map(|stats| stats.calls.count).sum::<u64>() == 3,
            "{statements:?}"
        );

        cluster.stop(1).await?;
        std::fs::write(blobs.join("history"), "damaged")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        ensure!(cluster.log(1)?.contains("failed to read the time series"));
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn newest_samples_survive_a_crash() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        write_rows(cluster).await?;
        let file = cluster.data_directory(1)?.join("blobs/history-recent");
        let before = std::fs::read(&file).ok();
        until("the samples are written", TIMEOUT, async || {
            ensure!(std::fs::read(&file).ok() != before);
            Ok(())
        })
        .await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        expect_writes(cluster, "history", "window=900").await
    })
}
