//! Tests a Python client that uses only grpcio and the proto files.

use crate::clients::run_client;
use crate::ordinary_role::{LOGIN, ROLE, with_ordinary_role};
use anyhow::Context;
use quorate_harness::tools::{python, run};
use quorate_tests::Setup;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The PyPI package that the script needs.
const PACKAGE: &str = "grpcio-tools";
/// The modules that must be importable.
const IMPORTS: &str = "grpc, grpc_tools.protoc, google.protobuf";

/// Returns a Python interpreter that has gRPC and `protoc`.
pub(crate) fn grpc_python() -> anyhow::Result<PathBuf> {
    python("python-driver", &[PACKAGE], IMPORTS)
}

#[test]
fn python_client_needs_only_grpcio_and_the_proto_files() -> anyhow::Result<()> {
    let python = grpc_python()?;
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let stubs = tempfile::tempdir()?;
    let proto = checkout.join("proto");
    let generated = run(Command::new(&python)
        .args(["-m", "grpc_tools.protoc", "-I"])
        .arg(&proto)
        .arg(format!("--python_out={}", stubs.path().display()))
        .arg(format!("--grpc_python_out={}", stubs.path().display()))
        .args(["quorate/v1/quorate.proto", "quorate/v1/admin.proto"].map(|name| proto.join(name))));
    generated.context("the stubs cannot be generated")?;

    // The script also calls `Status`.
    let setup = Setup::nodes(3).set(&format!("monitor_role={ROLE}"));
    with_ordinary_role(setup, async |cluster| {
        let mut command = Command::new(&python);
        command
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/python/driver.py"))
            .envs(LOGIN)
            .env("PYTHONPATH", stubs.path())
            .env("PYTHONDONTWRITEBYTECODE", "1");
        for number in 1..=3 {
            command.arg(cluster.client_address(number)?);
        }
        run_client(cluster, command).await.map(drop)
    })
}
