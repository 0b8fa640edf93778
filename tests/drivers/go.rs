//! A Go program with Apache's gocql does its work.

use crate::application;
use crate::clients::alone;
use crate::clients::run;
use anyhow::Context;
use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

/// The program, built from the sources beside this file with modules kept in the cache.
fn program() -> anyhow::Result<PathBuf> {
    build(Path::new("."), "go-driver")
}

/// Builds a package or a file with the modules of the program beside this file.
pub(crate) fn build(source: &Path, name: &str) -> anyhow::Result<PathBuf> {
    alone("go-driver", |kept| {
        let program = kept.join("bin").join(name);
        let go = |arguments: &[&str]| {
            let mut command = Command::new("go");
            command
                .args(arguments)
                .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/go"))
                // No other Go than the one that is here.
                .env("GOTOOLCHAIN", "local")
                .env("GOMODCACHE", kept.join("modules"))
                .env("GOCACHE", kept.join("build"));
            command
        };
        run(&mut go(&["mod", "download", "-modcacherw"]))?;
        run(go(&["build", "-trimpath", "-o"]).arg(&program).arg(source))
            .context("the program does not compile")?;
        Ok(program)
    })
}

/// The program that writes and reads steadily.
pub(crate) fn steady() -> anyhow::Result<Command> {
    let program = program()?;
    let mut command = Command::new(program);
    command.arg("steady");
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn a_go_program_with_gocql_does_its_work() -> anyhow::Result<()> {
    let program = program()?;
    application::works(Command::new(program))
}

#[test]
#[ignore = "release tier: drivers"]
fn gocql_speaks_tls_and_logs_in() -> anyhow::Result<()> {
    let program = program()?;
    let mut command = Command::new(program);
    command.arg("secured");
    application::gets_in(command)
}
