//! Runs the programs of the README and the driver pages against three nodes.

use super::blocks;
use crate::clients::wait_for_native_port;
use crate::{go, java, node};
use anyhow::{Context, ensure};
use quorate_harness::tools::{cassandra_python, run};
use quorate_tests::{Setup, program, with_cluster};
use std::path::Path;
use std::process::Command;

const DRIVERS: &str = "docs/develop/drivers.md";

/// Runs each block of a page that has `marker`, which tells complete programs from fragments. `command` gets the
/// program as a file named `file`. Each program must print the row that it wrote.
fn check(
    page: &str,
    marker: &str,
    file: &str,
    command: impl Fn(&Path) -> anyhow::Result<Command>,
) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        let blocks = blocks(page, cluster)?;
        for schema in blocks.iter().filter(|block| block.language == "sql") {
            run(program()?.args(["shell", "--host", &cluster.host(1), "-e", &schema.text]))?;
        }
        let samples: Vec<_> = blocks
            .iter()
            .filter(|block| block.text.contains(marker))
            .collect();
        ensure!(!samples.is_empty(), "{page} has no program with {marker}");
        for sample in samples {
            let directory = tempfile::tempdir()?;
            let source = directory.path().join(file);
            std::fs::write(&source, &sample.text)?;
            let output = String::from_utf8(run(&mut command(&source)?)?.stdout)?;
            let has_row = |line: &str| line.contains("tea") && line.contains('2');
            ensure!(output.lines().any(has_row), "{page}: {output}");
        }
        Ok(())
    })
}

fn python(source: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(cassandra_python()?);
    command.arg(source);
    Ok(command)
}

/// Compiles a program against the libraries that were built for the workspace's tests.
fn rust(source: &Path) -> anyhow::Result<Command> {
    let built =
        run(quorate_harness::cargo().args(["test-programs", "--no-run", "--message-format=json"]))?;
    let binary = source.with_extension("");
    let mut rustc = Command::new("rustc");
    rustc
        .args(["--edition=2024", "-o"])
        .arg(&binary)
        .arg(source);
    for line in String::from_utf8(built.stdout)?.lines() {
        let message: serde_json::Value = serde_json::from_str(line)?;
        let text = |pointer| message.pointer(pointer).and_then(serde_json::Value::as_str);
        if let (Some(name @ ("quorate_client" | "scylla" | "tokio")), Some(library)) =
            (text("/target/name"), text("/filenames/0"))
            && Path::new(library)
                .extension()
                .is_some_and(|extension| extension == "rlib")
        {
            let directory = Path::new(library).parent().context("no directory")?;
            rustc.arg(format!("--extern={name}={library}"));
            rustc.arg(format!("-Ldependency={}", directory.display()));
        }
    }
    run(&mut rustc)?;
    Ok(Command::new(binary))
}

#[test]
fn readme_example_runs() -> anyhow::Result<()> {
    check("README.md", ".connect()", "example.py", python)
}

#[test]
#[ignore = "release tier: drivers"]
fn python_sample_runs() -> anyhow::Result<()> {
    check(DRIVERS, "cluster.connect()", "example.py", python)
}

#[test]
#[ignore = "release tier: drivers"]
fn java_sample_runs() -> anyhow::Result<()> {
    check(DRIVERS, "public class Example", "Example.java", |source| {
        let mut command = Command::new("java");
        command.args(["-cp", &java::class_path()?]).arg(source);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn go_sample_runs() -> anyhow::Result<()> {
    check(DRIVERS, "package main", "example.go", |source| {
        go::build(source, "manual-sample").map(Command::new)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn node_sample_runs() -> anyhow::Result<()> {
    check(DRIVERS, "async function main", "example.js", |source| {
        let mut command = Command::new("node");
        command.arg(source).env("NODE_PATH", node::modules()?);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn rust_samples_run() -> anyhow::Result<()> {
    check(DRIVERS, "#[tokio::main]", "example.rs", rust)?;
    check(
        "crates/app/client/README.md",
        "#[tokio::main]",
        "example.rs",
        rust,
    )
}
