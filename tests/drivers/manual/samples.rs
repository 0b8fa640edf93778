//! Runs the programs of the READMEs, the guide to drivers and `examples/drivers` against three nodes.

use super::{blocks, read, tutorial_schema};
use crate::clients::wait_for_native_port;
use crate::{go, java, node};
use anyhow::{Context, ensure};
use quorate_harness::tools::{cassandra_python, run};
use quorate_tests::{Setup, program, with_cluster};
use std::path::Path;
use std::process::Command;

/// Runs a program against the tutorial's schema. It must print the row that it wrote.
///
/// `source` is the program, or a page whose first Python or Rust block is the program. `command` gets
/// it as a file named `file`.
fn check(
    source: &str,
    file: &str,
    command: impl Fn(&Path) -> anyhow::Result<Command>,
) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        // The READMEs come before the tutorial, so their programs must create the schema themselves.
        if !source.ends_with("README.md") {
            let schema = tutorial_schema(cluster)?;
            run(program()?.args(["shell", "--host", &cluster.host(1), "-e", &schema]))?;
        }
        let sample = if source.ends_with(file) {
            read(source, cluster)?
        } else {
            let mut blocks = blocks(source, cluster)?.into_iter();
            let found = blocks.find(|block| matches!(block.language.as_str(), "python" | "rust"));
            found.context("the page has no program")?.text
        };
        let directory = tempfile::tempdir()?;
        let copy = directory.path().join(file);
        std::fs::write(&copy, sample)?;
        let output = String::from_utf8(run(&mut command(&copy)?)?.stdout)?;
        let has_row = |line: &str| line.contains("tea") && line.contains('2');
        ensure!(output.lines().any(has_row), "{source}: {output}");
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
        let (Some(name), Some(library)) = (text("/target/name"), text("/filenames/0")) else {
            continue;
        };
        let path = Path::new(library);
        let extension = path.extension().and_then(|extension| extension.to_str());
        if matches!(extension, Some("rlib" | "so")) {
            // Each crate has a directory of its own.
            let directory = path.parent().context("no directory")?;
            rustc.arg(format!("-Ldependency={}", directory.display()));
            if matches!(name, "quorate_client" | "scylla" | "tokio") {
                rustc.arg(format!("--extern={name}={library}"));
            }
        }
    }
    run(&mut rustc)?;
    Ok(Command::new(binary))
}

#[test]
fn readme_example_runs() -> anyhow::Result<()> {
    check("README.md", "example.py", python)
}

#[test]
#[ignore = "release tier: drivers"]
fn python_sample_runs() -> anyhow::Result<()> {
    check("docs/develop/drivers.md", "example.py", python)
}

#[test]
#[ignore = "release tier: drivers"]
fn java_sample_runs() -> anyhow::Result<()> {
    check("examples/drivers/java/Carts.java", "Carts.java", |source| {
        let mut command = Command::new("java");
        command.args(["-cp", &java::class_path()?]).arg(source);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn go_sample_runs() -> anyhow::Result<()> {
    check("examples/drivers/go/carts.go", "carts.go", |source| {
        go::build(source, "manual-sample").map(Command::new)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn node_sample_runs() -> anyhow::Result<()> {
    check("examples/drivers/node/carts.js", "carts.js", |source| {
        let mut command = Command::new("node");
        command.arg(source).env("NODE_PATH", node::modules()?);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn rust_samples_run() -> anyhow::Result<()> {
    check("examples/drivers/rust/carts.rs", "carts.rs", rust)?;
    check("crates/app/client/README.md", "example.rs", rust)
}
