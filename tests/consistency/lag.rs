//! Tests replica lag: the restarts that open gaps, and the repairs that close them.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::{Duration, Instant};

const GAPS: &str = r#"quorate_ranges_with_gap{keyspace="shop",table="carts"}"#;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until all nodes have watermarks later than this call, and so know of all earlier losses, and have or lack gaps.
async fn wait_for_gaps(cluster: &Cluster, what: &str, are_open: bool) -> anyhow::Result<()> {
    let begun = Instant::now();
    until(what, TIMEOUT, async || {
        for number in 1..=3 {
            let elapsed = begun.elapsed().as_secs_f64();
            let lag = cluster
                .metric(number, "quorate_replica_lag_seconds")
                .await?;
            ensure!(lag < elapsed, "node {number} lags by {lag} s");
            let gaps = cluster.metric(number, GAPS).await?;
            ensure!(
                (gaps > 0.0) == are_open,
                "node {number} has {gaps} ranges with a gap"
            );
        }
        Ok(())
    })
    .await
}

#[test]
fn only_a_crash_opens_gaps_and_a_staleness_bound_has_them_repaired() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client
            .execute("CREATE TABLE shop.carts (user int PRIMARY KEY)", ())
            .await?;
        cluster.stop(3).await?;
        client
            .execute("INSERT INTO shop.carts (user) VALUES (1)", ())
            .await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_gaps(cluster, "a clean restart leaves no gap", false).await?;

        cluster.kill(3)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_gaps(cluster, "a crash opens gaps", true).await?;

        let alter = "ALTER TABLE shop.carts WITH consistency = {'max_staleness': '200ms'}";
        cluster.client().await?.execute(alter, ()).await?;
        wait_for_gaps(cluster, "the gaps are repaired", false).await
    })
}
