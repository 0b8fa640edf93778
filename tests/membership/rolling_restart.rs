//! Tests that clients see no error while nodes are restarted or killed one at a time.

use crate::load::Load;
use anyhow::ensure;
use quorate_tests::{Cluster, Setup, fails_with_any, until, with_cluster};
use std::time::Duration;

/// Keeps the cluster under load while each node in turn is taken down by `leave` and restarted.
async fn restart_each_under_load(
    cluster: &mut Cluster,
    leave: impl AsyncFn(&mut Cluster, u8) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let load = Load::begin(cluster).await?;
    for number in 1..=3 {
        leave(cluster, number).await?;
        load.wait_for_requests(100).await?;
        cluster.start(number)?;
        cluster.wait_until_ready().await?;
        load.wait_for_requests(100).await?;
    }
    load.end().await?;
    Ok(())
}

#[test]
fn stopping_node_is_not_ready_but_serves_during_the_stop_delay() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("stop_delay_ms=3600000"),
        async |cluster| {
            let minute = Duration::from_mins(1);
            let ready = async |cluster: &Cluster| cluster.page(2, "/ready").await;
            until("it is ready", minute, async || {
                let (status, why) = ready(cluster).await?;
                ensure!(status == 200, "{why}");
                Ok(())
            })
            .await?;
            let load = Load::begin(cluster).await?;
            cluster.send_sigterm(2)?;
            until("it is ready no more", minute, async || {
                let (status, _) = ready(cluster).await?;
                ensure!(status == 503);
                Ok(())
            })
            .await?;
            ensure!(cluster.page(2, "/live").await?.0 == 200);
            load.wait_for_requests(100).await?;
            let (_, numbers) = cluster.page(2, "/metrics").await?;
            ensure!(numbers.contains("quorate_ready 0"), "{numbers}");
            // A second SIGTERM skips the rest of the delay.
            cluster.stop(2).await?;
            load.wait_for_requests(100).await?;
            load.end().await?;
            Ok(())
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn admin_rolling_restart_restarts_every_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        let restarting = cluster.begin_admin(2, &["restart", "--rolling"])?;
        let restarting = tokio::spawn(restarting);
        let mut started = 0;
        while !restarting.is_finished() {
            started += cluster.restart_exited()?;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let output = restarting.await??;
        ensure!(started == 3 && output.starts_with("Restarted "), "{output}");
        cluster.wait_until_ready().await?;
        // A drained node still responds to admin commands and exits cleanly.
        cluster.admin(3, &["drain"]).await?;
        let refused = cluster.admin(1, &["restart", "--rolling"]).await;
        fails_with_any(refused, &["could make requests fail", "is not ready"])?;
        cluster.stop(3).await?;
        load.end().await?;
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn admin_commands_do_not_take_away_the_last_majority() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let down = cluster.internode_address(3)?;
        for verb in ["drain", "restart", "leave"] {
            let refused = cluster.admin(2, &[verb]).await;
            let refused = format!("{refused:?}");
            ensure!(refused.contains("the metadata log"), "{verb}: {refused}");
            ensure!(refused.contains(&down), "{verb}: {refused}");
        }
        cluster.admin(2, &["drain", "--force"]).await?;
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn nodes_can_be_drained_in_turn_to_stop_the_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(4), async |cluster| {
        cluster.stop(4).await?;
        for number in 1..=3 {
            cluster.admin(number, &["drain"]).await?;
        }
        Ok(())
    })
}

/// Every request must succeed within the default timeouts.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn no_request_fails_during_a_rolling_restart() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(3).short_timeouts(), async |cluster| {
            restart_each_under_load(cluster, async |cluster, number| cluster.stop(number).await)
                .await
        })
    }

    #[test]
    fn idempotent_requests_do_not_fail_when_nodes_are_killed() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(3).short_timeouts(), async |cluster| {
            restart_each_under_load(cluster, async |cluster, number| cluster.kill(number)).await
        })
    }
}
