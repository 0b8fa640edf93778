//! Tests of the ways to log in, and of the rules for logins, through both protocols and the command-line clients.

mod certificates;
mod passwords;
mod restrictions;
mod tokens;

use crate::ordinary_role::ROLE;
use anyhow::{bail, ensure};
use quorate_client::Access;
use quorate_tests::native::{Native, query};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Direct, program, until};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(30);

/// A query that every role may run.
const QUERY: &str = "SELECT rack FROM system.local";

/// Executes a statement as the superuser, and waits until every node has applied it.
async fn administer(cluster: &mut Cluster, cql: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    node.execute(cql, Vec::new(), Consistency::One).await?;
    cluster.wait_until_ready().await
}

/// Executes a statement on a new gRPC connection to a node.
async fn over_grpc(
    cluster: &Cluster,
    number: u8,
    access: &Access,
    cql: &str,
) -> anyhow::Result<()> {
    let node = Direct::new(&cluster.client_address(number)?, access.clone())?;
    node.execute(cql, Vec::new(), Consistency::One).await?;
    Ok(())
}

/// Runs [`QUERY`] on an open connection of the native protocol.
async fn over_native(connection: &mut Native) -> anyhow::Result<()> {
    match connection.ask(&query(1, QUERY)).await?.error() {
        Some((code, text)) => bail!("{code:#x}: {text}"),
        None => Ok(()),
    }
}

/// Runs `LIST ROLES` in the shell with these login options, and returns its output.
async fn roles_in_shell(cluster: &Cluster, options: &[String]) -> anyhow::Result<String> {
    let mut shell = program()?;
    shell
        .args(["shell", "--host", &cluster.client_address(1)?])
        .args(["-e", "LIST ROLES"])
        .args(options);
    let output = tokio::process::Command::from(shell).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Checks that the log of node 1 comes to contain a text.
async fn expect_logged(cluster: &Cluster, text: &str) -> anyhow::Result<()> {
    until("the cause is logged", WITHIN, async || {
        ensure!(cluster.log(1)?.contains(text), "the log lacks {text:?}");
        Ok(())
    })
    .await
}

/// Checks that the audit log of node 1, in the file `audit`, comes to have a success of [`ROLE`] in a category.
async fn expect_audited(cluster: &Cluster, category: &str) -> anyhow::Result<()> {
    let path = cluster.data_directory(1)?.join("audit");
    let fields = [
        format!(r#""category":"{category}""#),
        format!(r#""role":"{ROLE}""#),
        r#""outcome":"ok""#.to_owned(),
    ];
    until("the record is written", WITHIN, async || {
        let records = std::fs::read_to_string(&path)?;
        let has_fields = |record: &str| fields.iter().all(|field| record.contains(field.as_str()));
        ensure!(
            records.lines().any(has_fields),
            "no {category} in {records}"
        );
        Ok(())
    })
    .await
}
