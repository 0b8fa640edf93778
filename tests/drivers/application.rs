//! Runs a program that uses a third-party driver against three nodes, with one contact point.
//!
//! For some keys of `single.keys`, the program prints the node that it sent them to, such as `routed 7
//! 127.0.16.2`. That table has one replica, so the driver's choice must match the replica in a node's
//! receipt.
//!
//! A second, smaller program for each driver tests TLS and authentication.

use crate::clients::{
    check_no_passwords, host, pass_credentials, run_client, wait_for_native_port,
};
use crate::ordinary_role::{LOGIN, with_ordinary_role};
use anyhow::{Context, bail, ensure};
use quorate_tests::{Cluster, Setup, integer, proto};
use std::process::Command;

/// The number of nodes.
const NODES: u8 = 3;

/// Runs a program with the first node as its contact point, and checks its token-aware routing.
pub(crate) fn check_program(mut command: Command) -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(NODES), async |cluster| {
        wait_for_native_port(cluster, NODES).await?;
        command.arg(host(cluster, 1)?).envs(LOGIN);
        let output = run_client(cluster, command).await?;
        let mut keys = 0;
        for line in output.lines() {
            if let Some(routed) = line.strip_prefix("routed ") {
                check_routed(cluster, routed)
                    .await
                    .context(line.to_owned())?;
                keys += 1;
            }
        }
        ensure!(keys > 0, "no key was routed: {output}");
        Ok(())
    })
}

/// Runs a program that logs in to a secured cluster, with the first node as its contact point.
pub(crate) fn check_secured(mut command: Command) -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(NODES).secured(), async |cluster| {
        wait_for_native_port(cluster, NODES).await?;
        pass_credentials(&mut command, cluster)?;
        command.arg(host(cluster, 1)?);
        let output = run_client(cluster, command).await?;
        check_no_passwords(cluster, NODES, &output)
    })
}

async fn check_routed(cluster: &Cluster, routed: &str) -> anyhow::Result<()> {
    let (key, host) = routed.split_once(' ').context("a key and a node")?;
    let options = proto::Options {
        consistency: proto::Consistency::One.into(),
        receipt: true,
        ..proto::Options::default()
    };
    let select = "SELECT v FROM single.keys WHERE k = ?";
    let key = integer(key.parse::<i64>()?);
    let node = cluster.direct(1)?;
    let answer = node.execute_with(select, vec![key], options).await?;
    let receipt = answer.receipt.context("no receipt")?;
    let [replica] = &*receipt.replicas else {
        bail!("the key has the replicas {:?}", receipt.replicas);
    };
    let (address, _port) = replica.address.rsplit_once(':').context("no port")?;
    ensure!(address == host, "the key is kept by {address}");
    Ok(())
}
