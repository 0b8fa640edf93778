//! The signals that end `quorate dev`. They are read from a signalfd, which also reports their origin.

use anyhow::Context;
use nix::libc::SI_KERNEL;
use nix::sys::signal::Signal;
use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};
use std::thread;
use tokio::sync::{Mutex, mpsc};

/// A received signal.
pub(super) struct StopSignal {
    pub(super) signal: Signal,
    /// Whether a key such as Ctrl-C caused it. The terminal sends those to the whole process group.
    pub(super) is_from_keyboard: bool,
}

/// The queue of blocked signals.
pub(super) struct Signals(Mutex<mpsc::UnboundedReceiver<siginfo>>);

impl Signals {
    /// Blocks the signals in this thread. New threads and child processes inherit the mask.
    pub(super) fn block() -> anyhow::Result<Self> {
        let mut mask = Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM;
        if !ignores_hangup() {
            mask.add(Signal::SIGHUP);
        }
        mask.thread_set_mask()?;
        let mut queue = SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC)
            .context("cannot listen for signals")?;
        let (sender, receiver) = mpsc::unbounded_channel();
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || queue.try_for_each(|info| sender.send(info).ok()))
            .context("cannot start the signal thread")?;
        Ok(Self(Mutex::new(receiver)))
    }

    /// Waits for the next signal. It is safe to cancel the wait.
    pub(super) async fn next(&self) -> anyhow::Result<StopSignal> {
        let info = self
            .0
            .lock()
            .await
            .recv()
            .await
            .context("cannot read signals")?;
        let signal = Signal::try_from(info.ssi_signo as i32)?;
        Ok(StopSignal {
            signal,
            is_from_keyboard: info.ssi_code == SI_KERNEL && signal != Signal::SIGHUP,
        })
    }
}

/// Returns whether SIGHUP is ignored, as under `nohup`.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        // The lowest bit of the mask stands for SIGHUP.
        .is_some_and(|mask| mask & 1 == 1)
}
