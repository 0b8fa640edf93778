//! Runs the manual's gRPC programs against a secured cluster, with stubs generated from all proto files.

use super::{blocks, tutorial_schema};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use crate::python::grpc_python;
use anyhow::{Context, ensure};
use quorate_harness::tools::{run, with_cache_lock};
use quorate_tests::{Setup, go, program};
use std::fs;
use std::path::Path;
use std::process::Command;

const PAGE: &str = "examples/grpc/README.md";

/// Returns a `protoc` command for the public proto files, which runs in `directory`.
fn protoc(directory: &Path) -> anyhow::Result<Command> {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto");
    let mut command = Command::new(grpc_python()?);
    command
        .current_dir(directory)
        .args(["-m", "grpc_tools.protoc", "-I"])
        .arg(&proto);
    for file in fs::read_dir(proto.join("quorate/v1"))? {
        command.arg(file?.path());
    }
    Ok(command)
}

/// Runs the page's program in a language. `command` gets its source text.
fn check(
    language: &str,
    command: impl FnOnce(&str) -> anyhow::Result<Command>,
) -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(3).secured(), async |cluster| {
        let blocks = blocks(PAGE, cluster)?;
        let text_in = |language: &str| {
            let block = blocks.iter().find(|block| block.language == language);
            block
                .map(|block| block.text.as_str())
                .context("no such block")
        };
        let environment = [
            ("QUORATE_HOST", cluster.client_address(1)?),
            (
                "QUORATE_TLS_AUTHORITY",
                cluster.security()?.authority().display().to_string(),
            ),
            ("QUORATE_USERNAME", ROLE.to_owned()),
            ("QUORATE_PASSWORD", PASSWORD.to_owned()),
        ];
        run(program()?
            .args(["shell", "-e", &tutorial_schema(cluster)?])
            .envs(environment.clone()))?;
        let output = run(command(text_in(language)?)?.envs(environment))?;
        let output = String::from_utf8(output.stdout)?;
        let has_receipt = |line: &&str| line.starts_with("ok ") && line.contains("of 3 replicas");
        ensure!(output.lines().filter(has_receipt).count() == 3, "{output}");
        ensure!(output.ends_with("\njam 2\nmilk 2\ntea 2\n"), "{output}");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn python_grpc_sample_runs() -> anyhow::Result<()> {
    let project = tempfile::tempdir()?;
    run(protoc(project.path())?.args(["--python_out=.", "--grpc_python_out=."]))?;
    check("python", |source| {
        let mut command = Command::new(grpc_python()?);
        command.current_dir(&project).args(["-c", source]);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: drivers"]
fn go_grpc_sample_runs() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let project = directory.path();
    let versions = Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/go_grpc");
    for file in ["go.mod", "go.sum"] {
        fs::copy(versions.join(file), project.join(file))?;
    }
    let build = |arguments: &[&str]| {
        with_cache_lock("go-driver", |cache| {
            run(go::command(cache, project)
                .args(["build", "-trimpath", "-modcacherw"])
                .args(arguments))
        })
    };
    build(&["-o", "bin/", "tool"])?;
    run(protoc(project)?
        .args([
            "--plugin=bin/protoc-gen-go",
            "--plugin=bin/protoc-gen-go-grpc",
        ])
        .args(["--go_out=.", "--go-grpc_out=."]))?;
    build(&["./quorate/v1"])?;
    check("go", |source| {
        fs::write(project.join("main.go"), source)?;
        build(&["."])?;
        Ok(Command::new(project.join("example")))
    })
}
