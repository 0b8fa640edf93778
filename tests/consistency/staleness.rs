//! Tests `admin staleness` and `admin whatif`. `benches/staleness.rs` checks their accuracy on an idle machine.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, integer, until, with_cluster};
use serde_json::Value;
use std::time::Duration;

const WRITES: i32 = 10;
const DELAY: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(40);

/// Runs a command on node 2, which coordinates no writes and so must collect their samples.
async fn admin(cluster: &Cluster, command: &str) -> anyhow::Result<String> {
    let words: Vec<_> = command.split(' ').collect();
    cluster.admin(2, &words).await
}

async fn report(cluster: &Cluster, command: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(
        &admin(cluster, &format!("{command} --output json")).await?,
    )?)
}

fn number(report: &Value, path: &str) -> anyhow::Result<f64> {
    report
        .pointer(path)
        .and_then(Value::as_f64)
        .with_context(|| format!("no {path} in {report}"))
}

async fn insert(cluster: &Cluster, key: i32) -> anyhow::Result<()> {
    let insert = "INSERT INTO shop.items (id) VALUES (?)";
    cluster
        .direct(1)?
        .execute(insert, vec![integer(key)], Consistency::One)
        .await?;
    Ok(())
}

/// Waits until a number of writes have ended on all replicas, and returns the report.
async fn measure(cluster: &Cluster, writes: i32) -> anyhow::Result<Value> {
    until("every write is sampled", TIMEOUT, async || {
        let measured = report(cluster, "staleness shop.items").await?;
        let sampled = number(&measured, "/tables/0/write_samples")?;
        ensure!(sampled >= f64::from(writes), "{sampled} samples");
        Ok(measured)
    })
    .await
}

async fn check_bad_input(cluster: &Cluster) -> anyhow::Result<()> {
    for (command, cause) in [
        ("staleness shop.none", "does not exist"),
        ("staleness --window 2h", "at most 1h"),
        ("staleness shop --svg unused.svg", "plots one table"),
        ("staleness shop.items --svg unused.svg", "nothing to plot"),
        ("whatif shop", "expected KEYSPACE.TABLE"),
        ("whatif shop.items --read ANY", "cannot predict reads"),
        ("whatif shop.items --rf 0", "between 1 and 15"),
        (
            "whatif shop.items --down rack9",
            "no node, rack or datacenter",
        ),
    ] {
        let result = admin(cluster, command).await;
        ensure!(
            result
                .as_ref()
                .is_err_and(|error| error.to_string().contains(cause)),
            "{command}: {result:?}"
        );
    }
    Ok(())
}

#[test]
fn delayed_replica_is_measured_and_its_effect_predicted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3).with_proxy(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client
            .execute("CREATE TABLE shop.items (id int PRIMARY KEY)", ())
            .await?;
        cluster.wait_until_ready().await?;
        check_bad_input(cluster).await?;

        // The proxy holds the writes for at least `DELAY` after their answers, however slow the machine is.
        cluster.delay(3, Duration::from_mins(1))?;
        futures_util::future::try_join_all((0..WRITES).map(|key| insert(cluster, key))).await?;
        tokio::time::sleep(DELAY).await;
        cluster.delay(3, Duration::ZERO)?;
        let delay_micros = DELAY.as_micros() as f64;
        let measured = measure(cluster, WRITES).await?;
        for path in [
            "/tables/0/staleness/p50_micros",
            "/tables/0/replicas/2/staleness/p50_micros",
        ] {
            ensure!(number(&measured, path)? >= delay_micros, "{measured}");
        }

        let at_all = report(cluster, "whatif shop.items --write ALL --read ONE").await?;
        let latency = |side| number(&at_all, &format!("/{side}/figures/write_p50_micros/value"));
        ensure!(
            latency("after")? >= latency("before")? + delay_micros,
            "{at_all}"
        );
        ensure!(
            number(&at_all, "/after/figures/stale_after_0ms/value")? <= 0.0,
            "{at_all}"
        );
        let outage = report(cluster, "whatif shop.items --write ALL --down rack2").await?;
        ensure!(
            number(&outage, "/after/figures/unwritable_ranges/value")?
                >= number(&outage, "/ranges")?,
            "{outage}"
        );

        let directory = tempfile::tempdir()?;
        let image = directory.path().join("plot.svg");
        let text = admin(
            cluster,
            &format!(
                "whatif shop.items --read ONE --rf 5 --svg {}",
                image.display()
            ),
        )
        .await?;
        let legend = "after: write ONE, read ONE";
        ensure!(
            text.contains(legend) && text.contains("join in dc1/rack1, dc1/rack2"),
            "{text}"
        );
        ensure!(std::fs::read_to_string(image)?.contains(legend));

        cluster.kill(3)?;
        insert(cluster, WRITES).await?;
        measure(cluster, WRITES + 1).await?;
        let text = admin(cluster, "staleness").await?;
        ensure!(
            text.contains("unbounded") && text.contains(&cluster.internode_address(3)?),
            "{text}"
        );
        Ok(())
    })
}
