//! Tests a Go program that uses Apache's gocql.

use crate::application;
use anyhow::Context;
use quorate_harness::tools::{run, with_cache_lock};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the program in `drivers/go`, with its modules in the cache, and returns its path.
fn program() -> anyhow::Result<PathBuf> {
    build(Path::new("."), "go-driver")
}

/// Returns the `go` command for a module. It keeps downloads and compiled packages in `cache`.
pub(crate) fn go(cache: &Path, module: &Path) -> Command {
    let mut command = Command::new("go");
    command
        .current_dir(module)
        // Do not download another Go toolchain.
        .env("GOTOOLCHAIN", "local")
        .env("GOMODCACHE", cache.join("modules"))
        .env("GOCACHE", cache.join("build"));
    command
}

/// Builds a package or a file with the modules of the program beside this file.
pub(crate) fn build(source: &Path, name: &str) -> anyhow::Result<PathBuf> {
    with_cache_lock("go-driver", |kept| {
        let program = kept.join("bin").join(name);
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/go");
        run(go(kept, &module).args(["mod", "download", "-modcacherw"]))?;
        run(go(kept, &module)
            .args(["build", "-trimpath", "-o"])
            .arg(&program)
            .arg(source))
        .context("the program does not compile")?;
        Ok(program)
    })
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
