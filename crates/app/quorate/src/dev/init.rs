//! `--init`: runs CQL scripts in the shell, once for each data directory.
//!
//! A file in the first node's directory records that the scripts have started, and is renamed when they have
//! finished. A half-initialized cluster is therefore never mistaken for a complete one.

use super::directory::node_directory;
use super::messages::say;
use super::node_files::{INIT_DONE, INIT_STARTED};
use super::plan::Plan;
use super::report::{Description, Progress};
use super::{child, command};
use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use nix::unistd::{AccessFlags, access};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

/// Fails if a script cannot be read. It is not opened, because it may be a pipe.
pub(super) fn check_readable(scripts: &[PathBuf]) -> anyhow::Result<()> {
    for script in scripts {
        access(script, AccessFlags::R_OK)
            .map_err(io::Error::from)
            .with_context(|| format!("cannot read the script {}", script.display()))?;
        ensure!(
            !script.is_dir(),
            "the script {} is a directory",
            script.display()
        );
    }
    Ok(())
}

/// Returns whether the scripts have yet to run. Fails if an earlier attempt did not finish.
pub(super) fn is_due(scripts: &[PathBuf], directory: &Path) -> anyhow::Result<bool> {
    let node = node_directory(directory, 1);
    let directory = directory.display();
    if node.join(INIT_STARTED).exists() {
        let problem = format!("an earlier --init did not finish in {directory}");
        ensure!(
            scripts.is_empty(),
            "{problem}; start again with --fresh, or omit --init to use the data as it is"
        );
        say(format_args!("warning: {problem}"));
    }
    if !scripts.is_empty() && node.join(INIT_DONE).exists() {
        say(format_args!(
            "skipping --init, which has already run in {directory}; use --fresh to start again"
        ));
        return Ok(false);
    }
    Ok(!scripts.is_empty())
}

/// Runs the scripts in order, up to the first statement that fails.
pub(super) async fn run(
    scripts: &[PathBuf],
    plan: &Plan,
    cluster: &Description,
) -> anyhow::Result<()> {
    let node = node_directory(&plan.directory, 1);
    let cannot_record = || format!("cannot record the state of --init in {}", node.display());
    File::create_new(node.join(INIT_STARTED)).with_context(cannot_record)?;
    for script in scripts {
        run_script(script, plan, cluster).await?;
    }
    fs::rename(node.join(INIT_STARTED), node.join(INIT_DONE)).with_context(cannot_record)
}

async fn run_script(script: &Path, plan: &Plan, cluster: &Description) -> anyhow::Result<()> {
    // ALL makes the rows visible to every read. So does ONE on a single node, whatever the replication factor.
    let level = if cluster.nodes.len() == 1 {
        "ONE"
    } else {
        "ALL"
    };
    let mut command = child::command(child::own_program()?, Signal::SIGKILL)?;
    command
        .args(["shell", "--consistency", level])
        // The shell's own limits would only make a slow machine fail.
        .args(["--connect-timeout", "600", "--request-timeout", "600"])
        .arg("--file")
        .arg(script)
        .stdout(io::stderr());
    command::set_environment(&mut command, plan, cluster)?;
    let mut shell = Shell(command.spawn().context("cannot start the shell")?);
    let name = format!("the script {}", script.display());
    let mut progress = Progress::new(None);
    let status = loop {
        match tokio::time::timeout(Duration::from_secs(1), child::wait(&mut shell.0)).await {
            Ok(status) => break status?,
            Err(_) => progress.report(&name),
        }
    };
    ensure!(status.success(), "{name} failed ({status})");
    Ok(())
}

/// A shell process that is killed if the start is interrupted.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        child::send(&mut self.0, Signal::SIGKILL);
    }
}
