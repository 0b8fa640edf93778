//! Compares what `quorate dev` passes to its command: environment variables, and the JSON that describes the nodes.

use super::baseline::{self, Facts};
use super::json_shape::shape;
use anyhow::ensure;
use quorate_tests::program;
use std::process::Stdio;

#[test]
fn dev_passes_its_released_variables_and_keys() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let output = program()?
        .args(["dev", "--free-ports", "--temporary", "--", "/usr/bin/env"])
        .current_dir(&directory)
        .env_clear()
        .env("TMPDIR", directory.path())
        .stdin(Stdio::null())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let mut facts = Facts::new();
    let lines = str::from_utf8(&output.stdout)?.lines();
    for (name, value) in lines.filter_map(|line| line.split_once('=')) {
        if name.starts_with("QUORATE_") {
            facts.insert(format!("{name} is set"));
        }
        if name == "QUORATE_DEV_JSON" {
            facts.extend(shape(name, value)?);
        }
    }
    baseline::check("dev", &facts)
}
