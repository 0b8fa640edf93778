//! `--temporary`: a data directory that is deleted however `quorate dev` ends.
//!
//! A helper process deletes it when a pipe from `quorate dev` closes. The helper has a process group of its own and
//! inherits the blocked stop signals, so it survives the signals that end `quorate dev` and its group.

use super::messages::say;
use super::node_files::ForeignFile;
use super::{child, directory};
use anyhow::Context;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{io, thread};

/// A new directory. Dropping the value waits until the directory is deleted.
pub(super) struct TemporaryDirectory {
    path: PathBuf,
    helper: Child,
}

impl TemporaryDirectory {
    pub(super) fn create() -> anyhow::Result<Self> {
        let name = format!("quorate-dev-{:016x}", rand::random::<u64>());
        let path = std::path::absolute(std::env::temp_dir().join(name))?;
        // The helper starts first, so that the directory never exists without it.
        let helper = Command::new(child::own_program()?)
            .args(["dev", "--internal-cleanup"])
            .arg(&path)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .context("cannot start the process that deletes the temporary directory")?;
        let directory = Self { path, helper };
        DirBuilder::new()
            .mode(0o700)
            .create(&directory.path)
            .with_context(|| {
                format!(
                    "cannot create {} (TMPDIR selects another parent directory)",
                    directory.path.display()
                )
            })?;
        Ok(directory)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        // Waiting closes the pipe. The helper reports its own errors.
        let _ = self.helper.wait();
    }
}

/// The helper process: waits for the end of standard input and of the nodes, and deletes their files.
pub(super) fn clean_up(path: &Path) -> anyhow::Result<()> {
    io::copy(&mut io::stdin(), &mut io::sink())?;
    while directory::has_running_node(path) {
        thread::sleep(Duration::from_millis(20));
    }
    let reason = match directory::remove_nodes(path).map(|()| fs::remove_dir(path)) {
        Err(error) => match error.downcast_ref::<ForeignFile>() {
            Some(ForeignFile(file)) => format!("Quorate did not create {}", file.display()),
            None => format!("{error:#}"),
        },
        Ok(Err(error)) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
            "it contains files that Quorate did not create".to_owned()
        }
        Ok(Err(error)) if error.kind() != io::ErrorKind::NotFound => error.to_string(),
        Ok(_) => return Ok(()),
    };
    say(format_args!(
        "warning: {} was kept: {reason}; delete the directory when you no longer need it",
        path.display()
    ));
    Ok(())
}
