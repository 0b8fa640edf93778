//! Tests reports and the cancellation of tasks on real nodes.

use anyhow::{Context, ensure};
use futures_util::future::join;
use quorate_client::proto::Consistency;
use quorate_diagnostics::Report;
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Returns the report that a command prints when it asks node 2.
async fn report(cluster: &Cluster, command: &[&str]) -> anyhow::Result<Report> {
    let json = cluster
        .admin(2, &[&["--output", "json"], command].concat())
        .await?;
    Report::from_json(json.as_bytes()).context(json)
}

#[test]
fn movement_that_waits_for_a_silent_node_is_listed_and_cancelled() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).without_silence_detection(),
        async |cluster| {
            let node = cluster.direct(1)?;
            let replication = |factor: u8| {
                format!(
                    "KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
                )
            };
            let (create, alter) = (
                format!("CREATE {}", replication(1)),
                format!("ALTER {}", replication(3)),
            );
            for cql in [create.as_str(), "CREATE TABLE shop.t (k int PRIMARY KEY)"] {
                node.execute(cql, Vec::new(), Consistency::One).await?;
            }
            cluster.pause(3)?;
            let silent = cluster.internode_address(3)?;
            let cancel = async {
                let id = until("the movement is listed", TIMEOUT, async || {
                    let report = report(cluster, &["tasks"]).await?;
                    ensure!(
                        report.missing.iter().any(|one| one.node == silent),
                        "{report:?}"
                    );
                    let movement = report.tasks.iter().find(|task| task.kind == "movement");
                    Ok(movement.with_context(|| format!("{report:?}"))?.id.clone())
                })
                .await?;
                cluster.admin(2, &["tasks", "cancel", &id]).await
            };
            // The statement may return before or after the movement is aborted.
            let (altered, cancelled) =
                join(node.execute(&alter, Vec::new(), Consistency::One), cancel).await;
            cancelled.with_context(|| format!("ALTER KEYSPACE: {altered:?}"))?;
            cluster.resume(3)?;
            let tasks = report(cluster, &["tasks"]).await?.tasks;
            ensure!(
                tasks.iter().all(|task| task.kind != "movement"),
                "{tasks:?}"
            );
            let described = cluster.admin(2, &["describecluster"]).await?;
            ensure!(
                described.contains("'replication_factor': '1'"),
                "{described}"
            );
            until("every node reports its process", TIMEOUT, async || {
                let report = report(cluster, &["top", "nodes", "--once"]).await?;
                let measured = report.nodes.iter().filter_map(|node| node.stats.as_ref());
                let complete = measured.filter(|stats| {
                    stats.process.resident_bytes > 0
                        && stats.process.open_files > 0
                        && stats.total.cpu_cores > 0.0
                });
                ensure!(complete.count() == 3, "{report:?}");
                Ok(())
            })
            .await
        },
    )
}
