//! Runs the example programs against a cluster.

use crate::clients::{host, run_client, wait_for_native_port};
use crate::native_python::program;
use anyhow::ensure;
use quorate_harness::tools::run;
use quorate_tests::{Setup, with_cluster};
use std::process::Command;

#[test]
fn rust_lwt_example_runs() -> anyhow::Result<()> {
    let example = quorate_harness::example("conditional")?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut command = Command::new(example);
        command.arg(cluster.client_address(2)?);
        let ran = tokio::task::spawn_blocking(move || run(&mut command)).await?;
        let output = ran?.stdout;
        let output = String::from_utf8_lossy(&output).into_owned();
        ensure!(output.lines().count() == 5, "{output}");
        Ok(())
    })
}

#[test]
fn python_lwt_example_reserves_a_seat_once() -> anyhow::Result<()> {
    in_python("../../../docs/examples/reserve.py")
}

#[test]
#[ignore = "release tier: process"]
fn search_example_matches_a_full_scan() -> anyhow::Result<()> {
    in_python("search_flights.py")
}

/// Runs a Python script against three nodes, with one contact point.
fn in_python(script: &str) -> anyhow::Result<()> {
    let mut command = program(script)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        command.arg(host(cluster, 1)?);
        run_client(cluster, command).await.map(drop)
    })
}
