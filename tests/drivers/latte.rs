//! Tests that latte, a load generator for Cassandra, runs write, read and mixed workloads without errors.

use crate::clients::{host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::ensure;
use quorate_harness::tools::{run, with_cache_lock};
use quorate_tests::Setup;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The parameter that sets the number of rows.
const ROWS: &str = "rows=5000";
/// The number of requests in each workload.
const REQUESTS: u64 = 2_000;

/// Returns the path of latte, compiling it on the first run.
fn program() -> anyhow::Result<PathBuf> {
    with_cache_lock("latte-tool", |_| {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/latte.sh");
        let made = run(&mut Command::new(script))?;
        Ok(String::from_utf8_lossy(&made.stdout).trim().into())
    })
}

/// Runs the workloads against `nodes` nodes, each of which is a replica of every row.
fn run_workloads(nodes: u8) -> anyhow::Result<()> {
    let latte = program()?;
    with_ordinary_role(Setup::nodes(nodes), async |cluster| {
        wait_for_native_port(cluster, nodes).await?;
        let host = host(cluster, 1)?;
        let folder = tempfile::TempDir::new()?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../benches/latte/points.rn");
        let replicas = format!("replicas={nodes}");
        let cycles = REQUESTS.to_string();
        let workload = |function: &'static str| {
            ["run", "-q", "-d", &cycles, "-o", function, "-f", function].to_vec()
        };
        for arguments in [
            vec!["schema", "-P", &replicas],
            vec!["load", "-q"],
            workload("write"),
            workload("read"),
            workload("mixed"),
        ] {
            let mut command = Command::new(&latte);
            command.args(&arguments).arg(&script).arg(&host);
            command.args(["--user", ROLE, "--password", PASSWORD]);
            command.args(["-P", ROWS]).current_dir(folder.path());
            let ran = tokio::task::spawn_blocking(move || run(&mut command)).await?;
            ran?;
        }
        for function in ["write", "read", "mixed"] {
            let report = std::fs::read(folder.path().join(function))?;
            let report: serde_json::Value = serde_json::from_slice(&report)?;
            let result = report.get("result").cloned().unwrap_or_default();
            let number = |name: &str| result.get(name).and_then(serde_json::Value::as_u64);
            ensure!(
                number("error_count") == Some(0) && number("request_retry_count") == Some(0),
                "{function}: {result}"
            );
            let requests = number("request_count").unwrap_or(0);
            ensure!(requests == REQUESTS, "{function}: {requests} requests");
            // Every read finds its row.
            let rows = number("row_count").unwrap_or(0);
            let expected = match function {
                "read" => requests..=requests,
                "mixed" => requests / 2 - 1..=requests / 2 + 1,
                _ => 0..=0,
            };
            ensure!(
                expected.contains(&rows),
                "{function}: {rows} rows of {requests}"
            );
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: latte"]
fn latte_runs_against_one_node() -> anyhow::Result<()> {
    run_workloads(1)
}

#[test]
#[ignore = "release tier: latte"]
fn latte_runs_against_three_nodes() -> anyhow::Result<()> {
    run_workloads(3)
}
