//! A bounded queue of JSON lines, and the thread that writes them to a rotating file.

use super::rotating_file::RotatingFile;
use anyhow::Context;
use quorate_diagnostics::logs::escape;
use quorate_types::sync::{IgnorePoison, lock};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The limit on queued and reserved bytes. Lines without a reservation may use half of it.
const QUEUE_BYTES_MAX: usize = 8 << 20;
const FILE_BYTES_MAX: u64 = 100 << 20;
/// The longest time for which a written line is not synced.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// The pause after a write, during which lines accumulate without waking the thread.
const WRITE_PAUSE: Duration = Duration::from_millis(10);
/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The lines that wait for the writer thread.
#[derive(Debug, Default)]
pub(super) struct LineQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    lines: String,
    /// The bytes that are reserved, queued or being written.
    used: usize,
    written: u64,
    has_failed: bool,
    is_closed: bool,
}

impl LineQueue {
    /// Reserves space for a line. Fails at once while the file cannot be written.
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let mut state = lock(&self.state);
        let fits = !state.has_failed && !state.is_closed && state.used + bytes <= QUEUE_BYTES_MAX;
        if fits {
            state.used += bytes;
        }
        fits
    }

    /// Queues a line in place of a reservation.
    pub(super) fn push(&self, json: &str, reserved: usize) {
        let line = escape(json);
        let mut state = lock(&self.state);
        state.used -= reserved;
        self.append(&mut state, &line);
    }

    /// Queues a line that has no reservation, and returns whether it fitted.
    pub(super) fn try_push(&self, json: &str) -> bool {
        let line = escape(json);
        let mut state = lock(&self.state);
        let fits = state.used + line.len() < QUEUE_BYTES_MAX / 2;
        if fits {
            self.append(&mut state, &line);
        }
        fits
    }

    /// Returns the number of lines that have been written to the file.
    pub(super) fn written(&self) -> u64 {
        lock(&self.state).written
    }

    fn append(&self, state: &mut QueueState, line: &str) {
        if state.lines.is_empty() {
            self.changed.notify_one();
        }
        state.used += line.len() + 1;
        state.lines.push_str(line);
        state.lines.push('\n');
    }

    /// Waits for lines, at most until `deadline`. Returns them, and whether the queue is closed.
    fn take(&self, deadline: Option<Instant>) -> (String, bool) {
        let is_idle = |state: &mut QueueState| state.lines.is_empty() && !state.is_closed;
        let state = lock(&self.state);
        let mut state = match deadline {
            None => self.changed.wait_while(state, is_idle).ignore_poison(),
            Some(deadline) => {
                let timeout = deadline.saturating_duration_since(Instant::now());
                self.changed
                    .wait_timeout_while(state, timeout, is_idle)
                    .ignore_poison()
                    .0
            }
        };
        (std::mem::take(&mut state.lines), state.is_closed)
    }

    /// Writes and syncs lines until the queue is closed.
    fn drain_into(&self, mut file: RotatingFile, setting: &str) {
        let mut sync_at = None;
        loop {
            let (lines, is_closed) = self.take(sync_at);
            if !lines.is_empty() {
                self.write(&mut file, &lines, setting);
                sync_at.get_or_insert_with(|| Instant::now() + SYNC_DELAY);
            }
            if sync_at
                .take_if(|at| is_closed || *at <= Instant::now())
                .is_some()
                && let Err(error) = file.sync()
            {
                tracing::error!(path = %file.path().display(), %error, "failed to sync {setting}; its last records may be lost");
            }
            if is_closed {
                return;
            }
            thread::sleep(WRITE_PAUSE);
        }
    }

    /// Appends lines to the file, and retries until that succeeds or the queue is closed.
    fn write(&self, file: &mut RotatingFile, lines: &str, setting: &str) {
        let mut has_failed = false;
        while let Err(error) = file.append(lines.as_bytes()) {
            let path = file.path().display();
            if lock(&self.state).is_closed {
                tracing::error!(%path, %error, "failed to write {setting} at shutdown; its queued records are lost");
                return;
            }
            if !has_failed {
                has_failed = true;
                lock(&self.state).has_failed = true;
                tracing::error!(%path, %error, "failed to write {setting}; will retry");
            }
            thread::sleep(RETRY_PAUSE);
        }
        let count = lines.lines().count() as u64;
        let mut state = lock(&self.state);
        state.used -= lines.len();
        state.written += count;
        state.has_failed = false;
        drop(state);
        if has_failed {
            tracing::info!("{setting} can be written again");
        }
    }
}

/// A writer thread. Dropping it writes and syncs the queued lines.
pub(crate) struct LineWriter {
    pub(super) queue: Arc<LineQueue>,
    thread: Option<JoinHandle<()>>,
}

impl LineWriter {
    /// Opens the file that `setting` names, and starts its thread.
    pub(super) fn start(setting: &'static str, path: &Path) -> anyhow::Result<Self> {
        let file = RotatingFile::open(path, FILE_BYTES_MAX)
            .with_context(|| format!("cannot open {setting} {}", path.display()))?;
        let queue = Arc::new(LineQueue::default());
        let lines = Arc::clone(&queue);
        let thread = thread::Builder::new()
            .name(setting.to_owned())
            .spawn(move || lines.drain_into(file, setting))
            .with_context(|| format!("cannot start the thread that writes {setting}"))?;
        Ok(Self {
            queue,
            thread: Some(thread),
        })
    }
}

impl Drop for LineWriter {
    fn drop(&mut self) {
        lock(&self.queue.state).is_closed = true;
        self.queue.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported a panic.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreserved_lines_leave_half_of_the_queue_for_reservations() {
        let (queue, line) = (LineQueue::default(), "x".repeat(1_023));
        let queued = (0..10_000).filter(|_| queue.try_push(&line)).count();
        assert_eq!(queued * 1_024, QUEUE_BYTES_MAX / 2);
        assert!(queue.reserve(QUEUE_BYTES_MAX / 2));
        assert!(!queue.reserve(1));
    }

    #[test]
    fn shutdown_writes_all_lines_in_order_and_frees_their_space() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let writer = LineWriter::start("audit_log", &path).unwrap();
        let queue = Arc::clone(&writer.queue);
        let lines: Vec<String> = (0..1_000).map(|number| number.to_string()).collect();
        for line in &lines {
            assert!(queue.reserve(100));
            queue.push(line, 100);
        }
        drop(writer);
        assert_eq!(
            std::fs::read_to_string(path).unwrap(),
            lines.join("\n") + "\n"
        );
        assert_eq!(queue.written(), 1_000);
        assert_eq!(lock(&queue.state).used, 0);
        assert!(!queue.reserve(1));
    }
}
