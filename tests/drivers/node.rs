//! A Node.js program with cassandra-driver does its work.

use crate::application;
use crate::clients::alone;
use crate::clients::run;
use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

/// What says which driver is installed.
const PACKAGE: &str = "package.json";

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/node")
}

/// The folder in the cache that has the driver, installed at the first run.
pub(crate) fn modules() -> anyhow::Result<PathBuf> {
    alone("node-driver", |kept| {
        let modules = kept.join("node_modules");
        let wanted = std::fs::read(sources().join(PACKAGE))?;
        let mut import = Command::new("node");
        import
            .args(["-e", "require('cassandra-driver')"])
            .env("NODE_PATH", &modules);
        let there = std::fs::read(kept.join(PACKAGE)).is_ok_and(|there| there == wanted);
        if there && run(&mut import).is_ok() {
            return Ok(modules);
        }
        std::fs::create_dir_all(kept)?;
        std::fs::write(kept.join(PACKAGE), wanted)?;
        run(Command::new("npm")
            .args(["install", "--no-package-lock", "--ignore-scripts"])
            .args(["--no-audit", "--no-fund", "--loglevel=error"])
            .current_dir(kept))?;
        run(&mut import)?;
        Ok(modules)
    })
}

/// One of our programs, which finds the driver.
pub(crate) fn program(name: &str) -> anyhow::Result<Command> {
    let modules = modules()?;
    let mut command = Command::new("node");
    command.arg(sources().join(name)).env("NODE_PATH", modules);
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn a_node_js_program_with_cassandra_driver_does_its_work() -> anyhow::Result<()> {
    let command = program("main.js")?;
    application::works(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn the_node_js_driver_speaks_tls_and_logs_in() -> anyhow::Result<()> {
    let command = program("secured.js")?;
    application::gets_in(command)
}
