//! Shared code for the tests of third-party clients: runs a client program against a cluster.
//!
//! A client program prints its progress line by line, and `done` at the end. It controls the cluster by
//! printing commands: for a line such as `! stop 2`, the test stops node 2 and writes `ok` to the program's
//! input. The commands are `stop`, `kill` and `start`; `start` is confirmed when the nodes see each other
//! again. `reissue 2 expired` replaces the certificate of node 2. The defect is `none`, `expired`, `misnamed`
//! or `strange` (an untrusted CA).
//!
//! A client program for a secured cluster reads its credentials from the environment: see
//! [`pass_credentials`].

use crate::ordinary_role::{PASSWORD, ROLE};
use anyhow::{Context, bail, ensure};
use quorate_tests::{CertificateDefect, Cluster, until};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// The port of the CQL native protocol.
pub(crate) const NATIVE_PORT: u16 = 9042;

/// Timeout for a client program.
const CLIENT_TIMEOUT: Duration = Duration::from_mins(4);
/// Timeout for a running node to listen on its native protocol port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the address of a node without a port.
pub(crate) fn host(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let address = cluster.client_address(number)?;
    let (host, _) = address.rsplit_once(':').context("no port")?;
    Ok(host.to_owned())
}

/// Waits until nodes 1 to `nodes` accept native protocol connections.
pub(crate) async fn wait_for_native_port(cluster: &Cluster, nodes: u8) -> anyhow::Result<()> {
    for number in 1..=nodes {
        let host = host(cluster, number)?;
        until("drivers can connect", LISTEN_TIMEOUT, async || {
            let connection = TcpStream::connect((&*host, NATIVE_PORT)).await;
            connection.with_context(|| format!("{host}:{NATIVE_PORT}"))
        })
        .await?;
    }
    Ok(())
}

/// Passes the PEM files, user name and password of a secured cluster to a client program's environment.
pub(crate) fn pass_credentials(command: &mut Command, cluster: &Cluster) -> anyhow::Result<()> {
    let security = cluster.security()?;
    command
        .env("QTEST_AUTHORITY", security.authority())
        .env("QTEST_STRANGER", security.untrusted_ca_path())
        .env("QTEST_CERTIFICATE", security.certificate("client"))
        .env("QTEST_KEY", security.key("client"))
        .env("QTEST_USER", ROLE)
        .env("QTEST_PASSWORD", PASSWORD);
    Ok(())
}

/// Checks that no password appears in a client's output or in the logs of nodes 1 to `nodes`.
pub(crate) fn check_no_passwords(
    cluster: &Cluster,
    nodes: u8,
    printed: &str,
) -> anyhow::Result<()> {
    ensure!(
        !printed.contains("canary"),
        "a client shows a password: {printed}"
    );
    for number in 1..=nodes {
        let log = cluster.log(number)?;
        ensure!(!log.contains("canary"), "node {number} logged a password");
    }
    Ok(())
}

/// Runs a client program and executes the cluster commands that it prints. Returns its output.
pub(crate) async fn run_client(cluster: &mut Cluster, command: Command) -> anyhow::Result<String> {
    let conversation = drive_client(cluster, command);
    tokio::time::timeout(CLIENT_TIMEOUT, conversation)
        .await
        .with_context(|| format!("it did not end within {CLIENT_TIMEOUT:?}"))?
}

async fn drive_client(cluster: &mut Cluster, mut command: Command) -> anyhow::Result<String> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()
        .context("the client cannot be started")?;
    let mut input = child.stdin.take().context("the client has no input")?;
    let output = child.stdout.take().context("the client has no output")?;
    let mut errors = child.stderr.take().context("the client has no errors")?;
    let stderr_output = tokio::spawn(async move {
        let mut bytes = Vec::new();
        errors.read_to_end(&mut bytes).await.map(|_| bytes)
    });
    let mut printed = String::new();
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await? {
        eprintln!("{line}");
        if let Some(request) = line.strip_prefix("! ") {
            execute_command(cluster, request)
                .await
                .context(line.clone())?;
            // If the client has exited meanwhile, its status is checked below.
            let _ = input.write_all(b"ok\n").await;
        }
        printed.push_str(&line);
        printed.push('\n');
    }
    let status = child.wait().await?;
    let stderr_output = stderr_output.await??;
    let stderr_output = String::from_utf8_lossy(&stderr_output);
    ensure!(status.success(), "{status}\n{printed}{stderr_output}");
    ensure!(
        printed.lines().last() == Some("done"),
        "it stopped early: {printed}{stderr_output}"
    );
    Ok(printed)
}

/// Executes a cluster command from a client program.
async fn execute_command(cluster: &mut Cluster, request: &str) -> anyhow::Result<()> {
    let mut words = request.split(' ');
    let verb = words.next().context("no verb")?;
    let number: u8 = words.next().context("no node")?.parse()?;
    match (verb, words.next()) {
        ("stop", None) => cluster.stop(number).await,
        ("kill", None) => cluster.kill(number),
        ("start", None) => {
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
            wait_for_native_port(cluster, number).await
        }
        ("reissue", Some("none")) => cluster.reissue(number, CertificateDefect::None),
        ("reissue", Some("expired")) => cluster.reissue(number, CertificateDefect::Expired),
        ("reissue", Some("misnamed")) => cluster.reissue(number, CertificateDefect::Misnamed),
        ("reissue", Some("strange")) => cluster.reissue(number, CertificateDefect::Untrusted),
        _ => bail!("nobody knows how to {request}"),
    }
}
