//! COPY with JSON Lines and Parquet. The scenarios are in `files.py`, which uses pyarrow as an independent
//! reader and writer.

use crate::support::finish;
use quorate_harness::tools::python;
use quorate_tests::{Setup, with_cluster};
use std::process::Stdio;
use tokio::process::Command;

const PYARROW_VERSION: &str = "27.0.0";

#[test]
fn copy_exchanges_files_with_pyarrow() -> anyhow::Result<()> {
    let package = format!("pyarrow=={PYARROW_VERSION}");
    let python = python(
        &format!("pyarrow-{PYARROW_VERSION}"),
        &[&package],
        "pyarrow.parquet",
    )?;
    with_cluster(Setup::nodes(1), async |cluster| {
        let directory = tempfile::tempdir()?;
        let child = Command::new(python)
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/migration/files.py"))
            .arg(quorate_harness::binary()?)
            .arg(cluster.client_address(1)?)
            .current_dir(&directory)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        finish(child, 0).await?.mentions(&["\nOK\n"])
    })
}
