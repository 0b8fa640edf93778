//! Child processes that end with `quorate dev`, even if it is killed.
//!
//! Only a process itself can request Linux's parent-death signal. So each child starts as this program, requests the
//! signal, and then executes the real command.

use super::messages::say;
use crate::FAILURE;
use anyhow::{Context, ensure};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::{Pid, getppid};
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, ExitStatus};
use tokio::signal::unix::{SignalKind, signal};

pub(super) fn own_program() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot locate the quorate executable")
}

/// Returns a command for `program`, which receives `death_signal` when the spawning thread exits.
pub(super) fn command(program: impl AsRef<OsStr>, death_signal: Signal) -> anyhow::Result<Command> {
    let mut command = Command::new(own_program()?);
    command
        .args(["dev", "--internal-child"])
        .arg(std::process::id().to_string())
        .arg((death_signal as i32).to_string())
        .arg("--")
        .arg(program);
    Ok(command)
}

/// Replaces this process with the command. If that fails, returns the status that a shell would.
pub(super) fn execute(
    parent: i32,
    death_signal: i32,
    words: &[OsString],
) -> anyhow::Result<ExitCode> {
    let (program, arguments) = words.split_first().context("expected a command")?;
    set_pdeathsig(Signal::try_from(death_signal)?)?;
    // No signal is sent for a parent that exited before the request.
    ensure!(getppid().as_raw() == parent, "quorate dev has exited");
    SigSet::empty().thread_set_mask()?;
    let mut error = Command::new(program).args(arguments).exec();
    if program == "quorate" && error.kind() == io::ErrorKind::NotFound {
        // This program need not be installed on the PATH.
        error = Command::new(own_program()?).args(arguments).exec();
    }
    say(format_args!(
        "{FAILURE}cannot run {}: {error}",
        program.display()
    ));
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    Ok(ExitCode::from(if is_missing { 127 } else { 126 }))
}

/// Waits until a process has exited. It is safe to cancel the wait.
pub(super) async fn wait(process: &mut Child) -> io::Result<ExitStatus> {
    let mut exits = signal(SignalKind::child())?;
    loop {
        if let Some(status) = process.try_wait()? {
            return Ok(status);
        }
        exits.recv().await;
    }
}

/// Sends a signal, unless the process has exited and its ID may have been reused.
pub(super) fn send(process: &mut Child, signal: Signal) {
    if !matches!(process.try_wait(), Ok(None)) {
        return;
    }
    let id = Pid::from_raw(process.id() as i32);
    // A paused process must continue in order to react.
    if let Err(error) = kill(id, signal).and_then(|()| kill(id, Signal::SIGCONT)) {
        say(format_args!(
            "cannot send {signal} to process {id}: {error}"
        ));
    }
}
