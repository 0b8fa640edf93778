//! A bounded queue of JSON lines, and the thread that writes them to their destination.

use super::destination::Destination;
use super::rotating_file::RotatingFile;
use anyhow::Context;
use quorate_diagnostics::logs::escape;
use quorate_types::sync::{IgnorePoison, lock};
use std::io::ErrorKind;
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
/// The time for which a shutdown waits for a slow destination.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// The error of the last write, if it failed.
    failure: Option<String>,
    closed_at: Option<Instant>,
}

impl LineQueue {
    /// Reserves space for a line. Fails at once while the destination cannot be written.
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let mut state = lock(&self.state);
        let fits = state.failure.is_none()
            && state.closed_at.is_none()
            && state.used + bytes <= QUEUE_BYTES_MAX;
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

    /// Returns the number of lines that have been written to the destination.
    pub(super) fn written(&self) -> u64 {
        lock(&self.state).written
    }

    /// Returns the destination and the error, while writes fail.
    pub(super) fn failure(&self) -> Option<String> {
        lock(&self.state).failure.clone()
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
        let is_idle = |state: &mut QueueState| state.lines.is_empty() && state.closed_at.is_none();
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
        (std::mem::take(&mut state.lines), state.closed_at.is_some())
    }

    /// Writes and syncs lines until the queue is closed.
    fn drain_into(&self, destination: &mut dyn Destination, setting: &str) {
        let mut sync_at = None;
        loop {
            let (lines, is_closed) = self.take(sync_at);
            if !lines.is_empty() {
                self.write(destination, lines.as_bytes(), setting);
                sync_at.get_or_insert_with(|| Instant::now() + SYNC_DELAY);
            }
            if sync_at
                .take_if(|at| is_closed || *at <= Instant::now())
                .is_some()
                && let Err(error) = destination.sync()
            {
                tracing::error!(path = %destination, %error, "failed to sync {setting}; its last records may be lost");
            }
            if is_closed {
                return;
            }
            thread::sleep(WRITE_PAUSE);
        }
    }

    /// Writes lines, and retries until that succeeds. Once the queue is closed, gives up after an error or a timeout.
    fn write(&self, destination: &mut dyn Destination, mut lines: &[u8], setting: &str) {
        while !lines.is_empty() {
            let result = destination.write_some(lines);
            let closed_at = lock(&self.state).closed_at;
            match result {
                Ok(bytes) => {
                    let (written, rest) = lines.split_at(bytes);
                    lines = rest;
                    if self.count_written(written) {
                        tracing::info!("{setting} can be written again");
                    }
                    if !lines.is_empty()
                        && closed_at.is_some_and(|at| at.elapsed() >= CLOSE_TIMEOUT)
                    {
                        let lost = self.abandon(lines);
                        tracing::error!(path = %destination, lost, "{setting} is too slow for the shutdown; its queued records are lost");
                        return;
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if closed_at.is_some() => {
                    let lost = self.abandon(lines);
                    tracing::error!(path = %destination, %error, lost, "failed to write {setting} at shutdown; its queued records are lost");
                    return;
                }
                Err(error) => {
                    let failure = format!("{destination}: {error}");
                    let previous_failure = lock(&self.state).failure.replace(failure);
                    if previous_failure.is_none() {
                        tracing::error!(path = %destination, %error, "failed to write {setting}; will retry");
                    }
                    thread::sleep(RETRY_PAUSE);
                }
            }
        }
    }

    /// Frees the space of written bytes. Returns whether they end a failure.
    fn count_written(&self, written: &[u8]) -> bool {
        let count = line_count(written);
        let mut state = lock(&self.state);
        state.used -= written.len();
        state.written += count;
        state.failure.take().is_some()
    }

    /// Discards the queued lines, and returns their number together with that of `unwritten`.
    fn abandon(&self, unwritten: &[u8]) -> u64 {
        let queued = std::mem::take(&mut lock(&self.state).lines);
        line_count(unwritten) + line_count(queued.as_bytes())
    }
}

/// Returns the number of lines that end in `bytes`.
fn line_count(bytes: &[u8]) -> u64 {
    bytes.split(|byte| *byte == b'\n').count() as u64 - 1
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
        Self::start_with(setting, file)
    }

    /// Starts the thread that writes to the destination that `setting` names.
    pub(super) fn start_with(
        setting: &'static str,
        mut destination: impl Destination,
    ) -> anyhow::Result<Self> {
        let queue = Arc::new(LineQueue::default());
        let lines = Arc::clone(&queue);
        let thread = thread::Builder::new()
            .name(setting.to_owned())
            .spawn(move || lines.drain_into(&mut destination, setting))
            .with_context(|| format!("cannot start the thread that writes {setting}"))?;
        Ok(Self {
            queue,
            thread: Some(thread),
        })
    }
}

impl Drop for LineWriter {
    fn drop(&mut self) {
        lock(&self.queue.state).closed_at = Some(Instant::now());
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
    use std::sync::mpsc::{Receiver, sync_channel};
    use std::{fmt, io};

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

    /// A destination that performs one instruction of the test for each write: it accepts that many bytes, or fails.
    struct Scripted {
        instructions: Receiver<Option<usize>>,
        received: Arc<Mutex<Vec<u8>>>,
    }

    impl Destination for Scripted {
        fn write_some(&mut self, lines: &[u8]) -> io::Result<usize> {
            let bytes = self
                .instructions
                .recv()
                .ok()
                .flatten()
                .ok_or(ErrorKind::BrokenPipe)?;
            lock(&self.received).extend_from_slice(&lines[..bytes]);
            Ok(bytes)
        }
    }

    impl fmt::Display for Scripted {
        fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("scripted")
        }
    }

    #[test]
    fn failed_write_refuses_reservations_and_resumes_without_repeating_a_byte() {
        // Each `send` returns when the thread has begun its next write.
        let (instruct, instructions) = sync_channel(0);
        let received = Arc::new(Mutex::new(Vec::new()));
        let destination = Scripted {
            instructions,
            received: Arc::clone(&received),
        };
        let writer = LineWriter::start_with("audit_stdout", destination).unwrap();
        let queue = Arc::clone(&writer.queue);
        assert!(queue.try_push("record"));
        for instruction in [Some(2), None, None] {
            instruct.send(instruction).unwrap();
        }
        assert!(!queue.reserve(1));
        assert_eq!(queue.failure().as_deref(), Some("scripted: broken pipe"));
        for instruction in [Some(1), Some(4)] {
            instruct.send(instruction).unwrap();
        }
        assert!(queue.reserve(1));
        assert_eq!(queue.failure(), None);

        // From now on each write fails, which must not hold up the shutdown.
        drop(instruct);
        queue.push("lost", 1);
        drop(writer);
        assert_eq!(*lock(&received), b"record\n");
        assert_eq!(queue.written(), 1);
    }
}
