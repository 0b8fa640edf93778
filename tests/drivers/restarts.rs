//! Tests that five drivers see no error at QUORUM while nodes are restarted, drained and stopped.
//!
//! The requests are idempotent, so a driver may retry one whose connection was closed. The programs
//! themselves never retry.

use crate::clients::{NATIVE_PORT, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use crate::steady::{SCHEMA, SteadyWorkload, until_used, until_used_again};
use crate::{go, java, native_python, node};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup};
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// Runs the same workload as the external programs, with ScyllaDB's driver and its default policies.
async fn steady_in_rust(contact: String, ends: Arc<AtomicBool>) -> anyhow::Result<()> {
    let builder = SessionBuilder::new()
        .user(ROLE, PASSWORD)
        .known_node(format!("{contact}:{NATIVE_PORT}"));
    let session = Box::pin(builder.build()).await?;
    let insert = "INSERT INTO shop.steady (who, n, v) VALUES ('rust', ?, ?)";
    let select = "SELECT v FROM shop.steady WHERE who = 'rust' AND n = ?";
    let mut insert = session.prepare(insert).await?;
    let mut select = session.prepare(select).await?;
    for statement in [&mut insert, &mut select] {
        statement.set_consistency(Consistency::Quorum);
        statement.set_is_idempotent(true);
    }
    let mut rounds = 0_i32;
    while !ends.load(Ordering::Relaxed) {
        rounds += 1;
        let (key, wanted) = (rounds % 1_000, rounds.to_string());
        session.execute_unpaged(&insert, (key, &wanted)).await?;
        let result = session.execute_unpaged(&select, (key,)).await?;
        let (got,) = result.into_rows_result()?.single_row::<(String,)>()?;
        ensure!(got == wanted, "wrote {wanted}, read {got}");
        sleep(Duration::from_millis(2)).await;
    }
    eprintln!("in all: rust: {} requests", 2 * rounds);
    Ok(())
}

/// Performs a rolling restart, a drain and a SIGTERM, each on nodes that the drivers are using.
async fn operate(
    cluster: &mut Cluster,
    all: &mut [(&'static str, SteadyWorkload)],
) -> anyhow::Result<()> {
    // The Rust driver runs in this process and is not in `all`.
    let drivers = all.len() + 1;
    until_all_are_used(cluster, drivers).await?;
    restart_all(cluster).await?;
    none_has_failed(cluster, all, "while all were restarted").await?;

    until_all_are_used(cluster, drivers).await?;
    cluster.admin(3, &["drain"]).await?;
    none_has_failed(cluster, all, "while a node was drained").await?;
    cluster.stop(3).await?;
    cluster.start(3)?;
    cluster.wait_until_ready().await?;

    // Node 1 is the drivers' only contact point.
    cluster.stop(1).await?;
    none_has_failed(cluster, all, "while a node got SIGTERM").await
}

async fn until_all_are_used(cluster: &Cluster, drivers: usize) -> anyhow::Result<()> {
    for number in 1..=3 {
        until_used(cluster, number, drivers).await?;
    }
    Ok(())
}

/// Restarts all nodes at the pace of `admin restart --rolling`, without waiting for the drivers.
async fn restart_all(cluster: &mut Cluster) -> anyhow::Result<()> {
    let restarting = tokio::spawn(cluster.begin_admin(2, &["restart", "--rolling"])?);
    let mut started = 0;
    while !restarting.is_finished() {
        started += cluster.restart_exited()?;
        sleep(Duration::from_millis(50)).await;
    }
    let output = restarting.await??;
    ensure!(started == 3, "{started} were started: {output}");
    cluster.wait_until_ready().await
}

/// Waits until each driver has sent further requests, so that it has met the effects of the last step.
async fn none_has_failed(
    cluster: &Cluster,
    all: &mut [(&'static str, SteadyWorkload)],
    when: &str,
) -> anyhow::Result<()> {
    // Node 2 serves clients after every step.
    let continued = until_used_again(cluster, 2, all.len() + 1).await;
    // A driver that has failed is the better explanation.
    for (driver, steady) in all {
        let asked = steady.ask(when).await;
        asked.with_context(|| format!("{driver}, {when}"))?;
    }
    continued
}

/// Every request must succeed within the default timeouts of the nodes and of the drivers.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    #[ignore = "release tier: drivers"]
    fn five_drivers_see_no_error_while_nodes_are_restarted_drained_and_stopped()
    -> anyhow::Result<()> {
        let programs = [
            (
                "Cassandra's Python driver",
                native_python::program("steady.py")?,
            ),
            ("the Go driver", go::steady()?),
            ("the Node.js driver", node::program("steady.js")?),
            ("the Java driver", java::program("Steady")?),
        ];
        // Use production timing. gocql reconnects to a node 11 s after it is up. If the other two were
        // restarted within that time, it would have no node left.
        let setup = Setup::nodes(3)
            .set("stop_delay_ms=5000")
            .production_timing();
        with_ordinary_role(setup, async |cluster| {
            wait_for_native_port(cluster, 3).await?;
            let client = cluster.client().await?;
            for statement in SCHEMA {
                client.execute(statement, ()).await?;
            }
            cluster.wait_until_ready().await?;
            let mut all = Vec::new();
            for (driver, mut command) in programs {
                command.arg(host(cluster, 1)?);
                all.push((
                    driver,
                    SteadyWorkload::begin(command).await.context(driver)?,
                ));
            }
            let ends = Arc::new(AtomicBool::new(false));
            let rust = tokio::spawn(Box::pin(steady_in_rust(
                host(cluster, 1)?,
                Arc::clone(&ends),
            )));
            let operated = operate(cluster, &mut all).await;
            ends.store(true, Ordering::Relaxed);
            // Check this first: if the Rust driver has failed, `operate` timed out waiting for it.
            rust.await?.context("the Rust driver")?;
            operated?;
            for (driver, steady) in all {
                steady.end().await.context(driver)?;
            }
            Ok(())
        })
    }
}
