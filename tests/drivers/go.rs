//! Tests a Go program that uses Apache's gocql.

use crate::application;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the program in `drivers/go`, with its modules in the cache, and returns its path.
fn program() -> anyhow::Result<PathBuf> {
    build(Path::new("."), "go-driver")
}

/// Builds a package or a file with the modules of the program beside this file.
pub(crate) fn build(source: &Path, name: &str) -> anyhow::Result<PathBuf> {
    quorate_tests::go::build("drivers/go", source, name)
}

/// Returns the command for the continuous read and write workload.
pub(crate) fn steady() -> anyhow::Result<Command> {
    let program = program()?;
    let mut command = Command::new(program);
    command.arg("steady");
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn gocql_application_succeeds() -> anyhow::Result<()> {
    let program = program()?;
    application::check_program(Command::new(program))
}

#[test]
#[ignore = "release tier: drivers"]
fn gocql_connects_with_tls_and_password() -> anyhow::Result<()> {
    let program = program()?;
    let mut command = Command::new(program);
    command.arg("secured");
    application::check_secured(command)
}
