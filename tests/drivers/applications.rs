//! Runs each application of `examples/` and its naive variant on three nodes, one of which is killed halfway.

use crate::clients::wait_for_native_port;
use crate::native_python::program;
use anyhow::{Context, ensure};
use quorate_client::{ConsistencyLevel, Query, RequestOptions};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

/// An application that runs for longer is considered hung.
const RUN_TIMEOUT: Duration = Duration::from_mins(2);

#[test]
fn shop() -> anyhow::Result<()> {
    let guarantees = ["read_your_writes", "strictly_serializable"];
    check("shop", &guarantees, "sold 3 of 2 units")
}

#[test]
fn files() -> anyhow::Result<()> {
    check("files", &["eventual"], "b.txt is listed but incomplete")
}

#[test]
fn compute() -> anyhow::Result<()> {
    check("compute", &["linearizable"], "have wrong results")
}

#[test]
fn queue() -> anyhow::Result<()> {
    check("queue", &["linearizable"], "job 0 was finished 0 times")
}

#[test]
fn cache() -> anyhow::Result<()> {
    check("cache", &["bounded_staleness"], "returned a stale price")
}

#[test]
fn lock() -> anyhow::Result<()> {
    check("lock", &["linearizable"], "the expired holder overwrote")
}

/// Checks that an application prints its guarantees and succeeds, and that its naive variant reports a violation.
fn check(name: &str, guarantees: &[&str], violation: &str) -> anyhow::Result<()> {
    // Without hints, the killed node is still stale after its restart.
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            for (flag, code, expected) in
                [(None, 0, guarantees), (Some("--naive"), 3, &[violation])]
            {
                wait_for_native_port(cluster, 3).await?;
                let mut command = command_for(name, cluster)?;
                command.arg("--pause").args(flag);
                let (status, output) = timeout(RUN_TIMEOUT, run(cluster, command)).await??;
                ensure!(
                    status == Some(code)
                        && expected.iter().all(|text| output.contains(text))
                        && output.contains("Kill a node"),
                    "{name} {flag:?} exited with {status:?}:\n{output}"
                );
            }
            Ok(())
        },
    )
}

fn command_for(name: &str, cluster: &Cluster) -> anyhow::Result<Command> {
    let (mut command, address) = if name == "compute" {
        (program("../../../examples/compute.py")?, cluster.host(1))
    } else {
        let command = Command::new(quorate_harness::example(name)?);
        (command, cluster.client_address(1)?)
    };
    command.arg(address);
    Ok(command)
}

/// Runs an application, and does what it asks for. Returns its exit code and output, with all nodes up again.
async fn run(cluster: &mut Cluster, command: Command) -> anyhow::Result<(Option<i32>, String)> {
    let mut child = tokio::process::Command::from(command)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut input = child.stdin.take().context("no stdin")?;
    let mut lines = BufReader::new(child.stdout.take().context("no stdout")?).lines();
    let (mut output, mut is_down) = (Vec::new(), false);
    while let Some(line) = lines.next_line().await? {
        if let Some(action) = line.strip_suffix(", then press Enter.") {
            is_down = action == "Kill a node";
            if is_down {
                cluster.kill(3)?;
                cluster.wait_until_ready().await?;
            } else {
                cluster.start(3)?;
                cluster.wait_until_ready().await?;
                wait_until_it_reads_locally(cluster, 3).await?;
            }
            input.write_all(b"\n").await?;
        }
        output.push(line);
    }
    let status = child.wait().await?;
    if is_down {
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
    }
    Ok((status.code(), output.join("\n")))
}

/// Waits until a restarted node answers reads at ONE itself. It avoids that while a peer still reports it as down.
async fn wait_until_it_reads_locally(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    let (client, address) = (cluster.client().await?, cluster.client_address(number)?);
    let view = client.cluster();
    let node = view.nodes.iter().find(|node| node.address == address);
    let node = node.context("the node is unknown")?;
    let mut names = view.keyspaces.keys();
    let options = RequestOptions {
        keyspace: names.find(|name| name.starts_with("example_")).cloned(),
        coordinator: Some(node.host_id),
        consistency: Some(ConsistencyLevel::One),
        receipt: true,
        ..RequestOptions::default()
    };
    let query = |cql| client.query(Query::new(cql).options(options.clone()));
    query("CREATE TABLE probe (id int PRIMARY KEY)").await?;
    until("the node reads locally", RUN_TIMEOUT, async || {
        let (status, reason) = cluster.page(number, "/ready").await?;
        ensure!(status == 200, "{reason}");
        let receipt = query("SELECT * FROM probe WHERE id = 1").await?.receipt;
        let replicas = receipt.context("no receipt")?.replicas;
        let first = replicas.first().context("no replica")?;
        ensure!(first.address == node.internode_address, "{replicas:?}");
        Ok(())
    })
    .await
}
