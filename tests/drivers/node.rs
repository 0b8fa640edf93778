//! Tests a Node.js program that uses cassandra-driver.

use crate::application;
use quorate_harness::tools::{run, with_cache_lock};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The manifest that names the driver's version.
const PACKAGE: &str = "package.json";

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/node")
}

/// Returns the cached `node_modules` directory, installing the driver on the first run.
pub(crate) fn modules() -> anyhow::Result<PathBuf> {
    with_cache_lock("node-driver", |kept| {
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

/// Returns the command that runs a program in `drivers/node` with the cached driver.
pub(crate) fn program(name: &str) -> anyhow::Result<Command> {
    let modules = modules()?;
    let mut command = Command::new("node");
    command.arg(sources().join(name)).env("NODE_PATH", modules);
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn node_js_driver_application_succeeds() -> anyhow::Result<()> {
    let command = program("main.js")?;
    application::check_program(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn node_js_driver_connects_with_tls_and_password() -> anyhow::Result<()> {
    let command = program("secured.js")?;
    application::check_secured(command)
}
