//! Tests the libraries in `clients`, and runs `libraries/scenarios.py` against them, the Rust driver, and the recipes
//! for Go and Node.js.

mod program;

use crate::node;
use anyhow::ensure;
use quorate_harness::tools::run;
use quorate_tests::binary;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Returns the path of a file below `tests/drivers`.
fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("drivers")
        .join(file)
}

/// Returns a directory in which `libraries/build.sh` has built `package`.
fn build(package: &str) -> anyhow::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    run(Command::new(source("libraries/build.sh"))
        .arg(package)
        .arg(directory.path()))?;
    Ok(directory)
}

/// Runs a command that finds the server under test on its path.
fn check(command: &mut Command) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::os::unix::fs::symlink(binary()?, directory.path().join("quorate"))?;
    let mut path = directory.path().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    // The server would read the test runner's variables as settings.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    let output = command.env("PATH", path).output()?;
    ensure!(
        output.status.success(),
        "{command:?}: {}\n{}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn python(installation: &TempDir) -> PathBuf {
    installation.path().join("venv/bin/python")
}

/// Returns the command that runs the scenarios. The program and its arguments follow.
fn scenarios(installation: &TempDir) -> Command {
    let mut command = Command::new(python(installation));
    command.arg(source("libraries/scenarios.py"));
    command
}

#[test]
#[ignore = "release tier: drivers"]
fn python_library_installs_from_git_and_passes_its_tests() -> anyhow::Result<()> {
    let installation = build("git")?;
    check(
        Command::new(python(&installation))
            .args(["-m", "pytest", "source/clients/python/tests"])
            .current_dir(installation.path()),
    )
}

#[test]
#[ignore = "release tier: drivers"]
fn java_library_passes_its_tests() -> anyhow::Result<()> {
    let jars = build("jar")?;
    check(
        Command::new("mvn")
            .args(["-q", "-B", "test"])
            .current_dir(jars.path().join("source/clients/java")),
    )
}

#[test]
#[ignore = "release tier: drivers"]
fn python_library_passes_the_scenarios() -> anyhow::Result<()> {
    let installation = build("wheel")?;
    check(
        scenarios(&installation)
            .arg(python(&installation))
            .arg(source("libraries/program.py")),
    )
}

#[test]
#[ignore = "release tier: drivers"]
fn java_library_passes_the_scenarios() -> anyhow::Result<()> {
    let installation = build("wheel")?;
    let jars = build("jar")?;
    let class_path = format!("{0}/jars:{0}/jars/*", jars.path().display());
    check(scenarios(&installation).args(["java", "-Xmx256m", "-cp", &class_path, "Program"]))
}

#[test]
#[ignore = "release tier: drivers"]
fn rust_driver_passes_the_scenarios() -> anyhow::Result<()> {
    let installation = build("wheel")?;
    check(
        scenarios(&installation)
            .arg(std::env::current_exe()?)
            .args(["--ignored", "--nocapture", "libraries::program::"]),
    )
}

#[test]
#[ignore = "release tier: drivers"]
fn go_recipes_pass_the_scenarios() -> anyhow::Result<()> {
    let installation = build("wheel")?;
    let module = tempfile::tempdir()?;
    for file in ["go.mod", "go.sum", "consistency.go", "feed.go", "once.go"] {
        let recipe = source("../../examples/drivers/go").join(file);
        fs::copy(recipe, module.path().join(file))?;
    }
    let main = include_str!("go/scenarios.go").replace("//go:build ignore", "");
    fs::write(module.path().join("main.go"), main)?;
    let module_path = module.path().to_string_lossy();
    let program = quorate_tests::go::build(&module_path, Path::new("."), "scenarios")?;
    check(scenarios(&installation).args([OsStr::new("--without-consumers"), program.as_os_str()]))
}

#[test]
#[ignore = "release tier: drivers"]
fn node_js_recipes_pass_the_scenarios() -> anyhow::Result<()> {
    let installation = build("wheel")?;
    check(
        scenarios(&installation)
            .args(["--without-consumers", "node"])
            .arg(source("libraries/program.js"))
            .env("NODE_PATH", node::modules()?),
    )
}
