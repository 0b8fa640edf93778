//! Checks through `quorate shell`.

use super::{INSERT, SELECT};
use anyhow::{Context, ensure};
use quorate_client::SessionToken;
use quorate_tests::{Cluster, program};
use tokio::process::Command;

/// Runs a script on a node and checks the exit code. Returns standard output and standard error.
async fn run(cluster: &Cluster, number: u8, script: &str, code: i32) -> anyhow::Result<String> {
    let output = Command::from(program()?)
        .args(["shell", "--consistency", "ONE"])
        .args(["--request-timeout", "60", "--connect-timeout", "60"])
        .args(["--host", &cluster.client_address(number)?, "-e", script])
        .output()
        .await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.code() == Some(code),
        "{}: {text}",
        output.status
    );
    Ok(text)
}

/// Continues a session in a second shell, and verifies the receipts that both logged.
pub(super) async fn check_session_and_bound(cluster: &Cluster) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let log = directory
        .path()
        .join("receipts.jsonl")
        .display()
        .to_string();
    let script = format!("RECEIPT LOG '{log}'\nSESSION ON\n{INSERT};\nSESSION TOKEN");
    let first = run(cluster, 1, &script, 0).await?;
    let token = first.lines().last().context("no output")?;
    let script = format!(
        "RECEIPT LOG '{log}'\nRECEIPT ON\nSESSION '{token}'\n{SELECT};\nSESSION OFF\n\
         STALENESS 200ms\n{SELECT};\nSTALENESS OFF\n{SELECT};\nSELEC;"
    );
    let second = run(cluster, 2, &script, 2).await?;
    let lines = second.lines().filter(|line| line.starts_with("guarantees"));
    let found: Vec<_> = lines
        .map(|line| {
            (
                line.contains("read_your_writes"),
                line.contains("bounded_staleness"),
            )
        })
        .collect();
    ensure!(
        matches!(found[..], [(true, _), (false, true), (false, false)]),
        "{second}"
    );
    let logged = std::fs::read_to_string(&log)?;
    ensure!(logged.lines().count() == 5, "{logged}");
    cluster
        .admin(1, &["verify", "--receipts", &log])
        .await
        .context(logged)?;
    Ok(())
}

/// Expects one node to be down.
pub(super) async fn check_unavailable(cluster: &Cluster) -> anyhow::Result<()> {
    for prefix in ["RECEIPT ON\n", "EXPLAIN CONSISTENCY "] {
        let text = run(
            cluster,
            1,
            &format!("CONSISTENCY ALL\n{prefix}{INSERT};"),
            2,
        )
        .await?;
        for expected in [
            "outcome      failed",
            " down",
            "Cannot achieve consistency level ALL",
        ] {
            ensure!(text.contains(expected), "{expected}: {text}");
        }
    }
    Ok(())
}

pub(super) async fn check_bad_token(
    cluster: &Cluster,
    token: &SessionToken,
    cause: &str,
) -> anyhow::Result<()> {
    let text = run(cluster, 1, &format!("SESSION '{token}'"), 2).await?;
    ensure!(text.contains(cause), "{cause}: {text}");
    Ok(())
}
