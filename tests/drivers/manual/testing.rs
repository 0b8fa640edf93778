//! Runs the examples of the page about testing. The Rust example is a module of this program, which saves a build.

mod carts;

use anyhow::{Context, ensure};
use quorate_harness::tools::cassandra_python;
use quorate_tests::{binary, program};
use std::fs;
use std::process::Command;
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/develop/testing.md");

/// Returns the code block that follows a file's name.
fn listing(file: &str) -> anyhow::Result<&'static str> {
    PAGE.split_once(&format!("`{file}`:\n\n```"))
        .and_then(|(_, rest)| rest.split_once('\n')?.1.split("```").next())
        .with_context(|| format!("the page does not list {file}"))
}

fn project(files: &[&str]) -> anyhow::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    for file in files {
        fs::write(directory.path().join(file), listing(file)?)?;
    }
    Ok(directory)
}

fn check(command: &mut Command, summary: &str) -> anyhow::Result<()> {
    let output = command.output()?;
    ensure!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains(summary),
        "{output:?}"
    );
    Ok(())
}

#[test]
fn pytest_example_passes() -> anyhow::Result<()> {
    let project = project(&["schema.cql", "conftest.py", "test_carts.py"])?;
    std::os::unix::fs::symlink(binary()?, project.path().join("quorate"))?;
    let mut pytest = Command::new(cassandra_python()?);
    pytest
        .args(["-m", "pytest"])
        .current_dir(project.path())
        .env_clear()
        .env("PATH", project.path());
    check(&mut pytest, " 2 passed")
}

#[test]
fn rust_example_passes() -> anyhow::Result<()> {
    assert_eq!(listing("tests/carts.rs")?, include_str!("testing/carts.rs"));
    let project = project(&["schema.cql"])?;
    let (dev, test) = PAGE
        .lines()
        .find_map(|line| line.strip_prefix("quorate ")?.split_once(" cargo test -- "))
        .context("the page does not run cargo test")?;
    let mut command = program()?;
    command
        .args(dev.split(' '))
        .arg(std::env::current_exe()?)
        .args([test, "testing::carts::"])
        .current_dir(project.path());
    check(&mut command, " 1 passed")
}
