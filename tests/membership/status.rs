//! Tests the cluster state that operators see: failure detection, the load of each node, and the shell's
//! node.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, program, until, with_cluster};
use std::time::{Duration, Instant};

/// The limit for detecting a killed node. Missed one-second heartbeats alone would take about 18 s.
const SECONDS: Duration = Duration::from_secs(5);

async fn is_up(cluster: &Cluster, observer: u8, number: u8) -> anyhow::Result<bool> {
    let address = cluster.internode_address(number)?;
    let status = cluster.direct(observer)?.status().await?;
    let mut nodes = status.nodes.iter();
    Ok(nodes.any(|node| node.address == address && node.up))
}

#[test]
fn the_shell_stays_on_the_node_that_it_was_given() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let statements = "SELECT listen_address FROM system.local;".repeat(6);
        let output = program()?
            .args(["shell", "--format", "csv", "-e", &statements])
            .args(["--host", &cluster.client_address(2)?])
            .output()?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let answers = printed.lines().filter(|line| line.starts_with("127."));
        let answers: Vec<&str> = answers.collect();
        ensure!(answers == vec![cluster.host(2); 6], "{printed}");
        Ok(())
    })
}

#[test]
fn status_reports_the_load_of_every_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client
            .execute(
                "CREATE TABLE shop.notes (id int PRIMARY KEY, text text)",
                (),
            )
            .await?;
        let text = "x".repeat(100_000);
        for id in 0..10 {
            let insert = "INSERT INTO shop.notes (id, text) VALUES (?, ?)";
            client.execute(insert, (id, text.as_str())).await?;
        }
        until("the load is known", Duration::from_mins(1), async || {
            let status = cluster.direct(1)?.status().await?;
            for node in status.nodes {
                let (address, bytes) = (node.address, node.load_bytes);
                ensure!(bytes > 500_000, "{address} is said to hold {bytes} bytes");
            }
            Ok(())
        })
        .await
    })
}

/// This test limits how long failure detection may take.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn killed_node_is_marked_down_within_seconds_and_stays_down() -> anyhow::Result<()> {
        let setup = Setup::nodes(3).production_timing();
        with_cluster(setup, async |cluster| {
            let address = cluster.internode_address(3)?;
            // Ignore earlier log lines, since the peers may have tried to connect before node 3 was
            // listening.
            let before = [cluster.log(1)?.len(), cluster.log(2)?.len()];
            cluster.kill(3)?;
            until("both see it down", SECONDS, async || {
                for observer in [1, 2] {
                    ensure!(
                        !is_up(cluster, observer, 3).await?,
                        "node {observer} does not"
                    );
                }
                Ok(())
            })
            .await?;
            let begun = Instant::now();
            while begun.elapsed() < SECONDS {
                for observer in [1, 2] {
                    ensure!(!is_up(cluster, observer, 3).await?, "it is up again");
                    ensure!(
                        is_up(cluster, observer, 3 - observer).await?,
                        "so is another"
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            for (observer, before) in (1..).zip(before) {
                let log = cluster.log(observer)?.split_off(before);
                for words in ["failed to connect to a peer", "peer is down"] {
                    let printed = log
                        .lines()
                        .filter(|line| line.contains(words) && line.contains(&address));
                    let printed = printed.filter(|line| line.contains("WARN")).count();
                    ensure!(
                        printed == 1,
                        "node {observer} says '{words}' {printed} times"
                    );
                }
            }
            // After DDL, drivers wait for schema agreement. They must not wait for the node that is down.
            let versions = "SELECT schema_version FROM system.peers";
            let versions = cluster
                .direct(1)?
                .read_all_pages(versions, Consistency::One, 10)
                .await?;
            ensure!(
                versions.len() == 2 && versions.first() == versions.last(),
                "{versions:?}"
            );
            cluster.start(3)?;
            cluster.wait_until_ready().await
        })
    }
}
