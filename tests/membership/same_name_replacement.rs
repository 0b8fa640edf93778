//! Tests which data directories `replace_same_name` may erase. Replacement by host name is tested in
//! `tests/kubernetes`.

use crate::load::Load;
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;
use uuid::Uuid;

const MINUTE: Duration = Duration::from_mins(1);

async fn host_id(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let address = cluster.internode_address(number)?;
    let mut nodes = cluster.direct(1)?.status().await?.nodes.into_iter();
    let node = nodes.find(|node| node.address == address && node.state == "Normal");
    Ok(Uuid::from_slice(&node.context("it is no member")?.host_id)?.to_string())
}

async fn is_refused(cluster: &mut Cluster, number: u8, why: &str) -> anyhow::Result<()> {
    cluster.start(number)?;
    ensure!(!cluster.wait_for_exit(number, MINUTE).await?.success());
    ensure!(cluster.log(number)?.contains(why));
    Ok(())
}

#[test]
fn replace_same_name_erases_a_node_that_left_but_not_one_removed_as_dead() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(4).secured().set("replace_same_name=true"),
        async |cluster| {
            Load::begin(cluster).await?.end().await?;
            let first = host_id(cluster, 4).await?;
            for name in [first.clone(), cluster.client_address(4)?] {
                let plan = cluster
                    .admin(1, &["plan", "leave", &name, "--if-member"])
                    .await?;
                assert!(
                    plan.contains(&format!("apply leave {}:", cluster.host(4))),
                    "{plan}"
                );
            }
            cluster
                .admin(1, &["apply", "leave", &cluster.host(4), "--if-member"])
                .await?;
            let host = cluster.host(4);
            until("node 1 knows that node 4 has left", MINUTE, async || {
                let leave = ["apply", "leave", &host, "--if-member"];
                let output = cluster.admin(1, &leave).await?;
                ensure!(output.contains("is not a member"), "{output}");
                Ok(())
            })
            .await?;
            let directory = cluster.data_directory(4)?;
            let data_directory = format!("data_directory={}", directory.display());
            let second_process = cluster.add_with(&["--set", &data_directory])?;
            ensure!(
                !cluster
                    .wait_for_exit(second_process, MINUTE)
                    .await?
                    .success()
            );
            let log = cluster.log(second_process)?;
            ensure!(log.contains("is in use by another process"), "{log}");
            ensure!(
                directory.join("rocksdb/CURRENT").exists(),
                "a running node was erased"
            );

            cluster.stop(4).await?;
            cluster.start(4)?;
            cluster.wait_until_ready().await?;
            let second = host_id(cluster, 4).await?;
            assert_ne!(first, second);

            cluster.kill(4)?;
            until("it is taken out", MINUTE, async || {
                cluster.admin(1, &["remove", &second]).await
            })
            .await?;
            cluster.start(4)?;
            until("it hears of it", MINUTE, async || {
                ensure!(cluster.log(4)?.contains("has left the cluster"));
                Ok(())
            })
            .await?;
            cluster.kill(4)?;
            // NS1: a node that was removed as dead keeps its data, and refuses to start.
            is_refused(cluster, 4, "start it with an empty data directory").await?;

            // An IP address does not count as a name, so the empty node needs `--replace`.
            cluster.kill(3)?;
            std::fs::remove_dir_all(cluster.data_directory(3)?)?;
            is_refused(cluster, 3, "--replace").await
        },
    )
}
