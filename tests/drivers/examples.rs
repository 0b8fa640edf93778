//! The examples do what they say.

use crate::clients::converse;
use crate::clients::host;
use crate::clients::listening;
use crate::clients::run;
use crate::native_python::program;
use anyhow::Context;
use anyhow::ensure;
use quorate_tests::Setup;
use quorate_tests::with_cluster;
use std::process::Command;

#[test]
fn conditional_statements_do_what_the_rust_example_says() -> anyhow::Result<()> {
    let test = std::env::current_exe()?;
    let built = test.parent().and_then(|folder| folder.parent());
    let example = built
        .context("no build folder")?
        .join("examples/conditional");
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut command = Command::new(example);
        command.arg(cluster.client_address(2)?);
        let ran = tokio::task::spawn_blocking(move || run(&mut command)).await?;
        let said = ran?.stdout;
        let said = String::from_utf8_lossy(&said).into_owned();
        ensure!(said.lines().count() == 5, "{said}");
        Ok(())
    })
}

#[test]
fn a_seat_is_reserved_once_with_the_python_driver() -> anyhow::Result<()> {
    in_python("../../../docs/examples/reserve.py")
}

#[test]
#[ignore = "release tier: process"]
fn the_search_example_finds_the_flights_that_a_look_at_all_of_them_finds() -> anyhow::Result<()> {
    in_python("search_flights.py")
}

/// Runs a script against three nodes, of which it is told one.
fn in_python(script: &str) -> anyhow::Result<()> {
    let mut command = program(script)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        listening(cluster, 3).await?;
        command.arg(host(cluster, 1)?);
        converse(cluster, command).await.map(drop)
    })
}
