//! Lets tests combine tokio's paused clock with real sockets.

use std::sync::mpsc;
use std::time::Duration;

/// Turns a hang into a failure. No test depends on its value.
pub const HANG_LIMIT: Duration = Duration::from_mins(2);

/// Keeps the paused clock of the current runtime from advancing automatically.
///
/// Tokio advances a paused clock whenever the runtime is idle, which includes waiting for a
/// socket, so every timeout would expire at once. While this guard exists, only
/// `tokio::time::advance` moves the clock. The guard expires after [`HANG_LIMIT`] of real time,
/// so that a test that is stuck runs into its timeouts.
#[derive(Debug)]
#[must_use = "the clock is held only until the guard is dropped"]
pub struct ClockGuard {
    _release: mpsc::Sender<()>,
}

/// Returns a [`ClockGuard`]. Call it in a `#[tokio::test(start_paused = true)]`.
pub fn hold_clock() -> ClockGuard {
    let (release, released) = mpsc::channel();
    // Tokio does not advance the clock while a blocking task is running.
    tokio::task::spawn_blocking(move || released.recv_timeout(HANG_LIMIT));
    ClockGuard { _release: release }
}
