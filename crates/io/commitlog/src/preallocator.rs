//! Preallocates the next segment while the current one fills, so that an append rarely waits.
//!
//! At most one segment is prepared ahead. A failure is reported when the segment is needed. A
//! transient failure (no disk space or file descriptors) is retried after a delay, during which
//! requests for the segment fail at once.

use crate::disk::Disk;
use crate::segment::{PrepareError, PreparedSegment, prepare};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Delay between attempts to create a segment that is needed.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(500);

type Outcome = Result<PreparedSegment, PrepareError>;

struct Request {
    id: u64,
    spare: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Preallocator {
    disk: Arc<dyn Disk>,
    preallocated_bytes: u32,
    ready: Option<PreparedSegment>,
    is_requested: bool,
    retry_delay: Duration,
    /// The time and error of the last attempt, if it failed transiently.
    failed: Option<(Instant, PrepareError)>,
    worker: Option<Worker>,
}

#[derive(Debug)]
struct Worker {
    /// `None` only during drop: closing the channel ends the thread.
    requests: Option<Sender<Request>>,
    outcomes: Receiver<Outcome>,
    thread: Option<JoinHandle<()>>,
}

impl Preallocator {
    /// Creates the preallocator. Without `own_thread`, segments are created on demand.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        preallocated_bytes: u32,
        own_thread: bool,
        retry_delay: Duration,
        ready: Option<PreparedSegment>,
    ) -> Self {
        let worker = own_thread
            .then(|| Worker::start(Arc::clone(&disk), preallocated_bytes))
            .flatten();
        Self {
            disk,
            preallocated_bytes,
            ready,
            is_requested: false,
            retry_delay,
            failed: None,
            worker,
        }
    }

    /// Starts preparing the next segment, unless it is ready or already requested.
    pub(crate) fn request(&mut self, next_id: &mut u64, spares: &mut Vec<u64>) {
        if self.ready.is_some() || self.is_requested {
            return;
        }
        if let Some(requests) = self
            .worker
            .as_ref()
            .and_then(|worker| worker.requests.as_ref())
        {
            let request = next_request(next_id, spares);
            self.is_requested = requests.send(request).is_ok();
        }
    }

    /// Returns the next segment, waiting until it is ready.
    pub(crate) fn take(&mut self, next_id: &mut u64, spares: &mut Vec<u64>) -> Outcome {
        if let Some(ready) = self.ready.take() {
            return Ok(ready);
        }
        if let Some((at, error)) = &self.failed
            && at.elapsed() < self.retry_delay
        {
            return Err(error.again());
        }
        if std::mem::take(&mut self.is_requested)
            && let Some(worker) = &self.worker
            && let Ok(outcome) = worker.outcomes.recv()
        {
            match outcome {
                // The failure may be old, so try again.
                Err(error) if error.is_transient => spares.extend(error.spare_left),
                Ok(_) | Err(_) => return outcome,
            }
        }
        let Request { id, spare } = next_request(next_id, spares);
        let outcome = prepare(self.disk.as_ref(), id, self.preallocated_bytes, spare);
        self.failed = None;
        if let Err(error) = &outcome
            && error.is_transient
        {
            spares.extend(error.spare_left);
            self.failed = Some((Instant::now(), error.again()));
        }
        outcome
    }
}

fn next_request(next_id: &mut u64, spares: &mut Vec<u64>) -> Request {
    let id = *next_id;
    *next_id += 1;
    Request {
        id,
        spare: spares.pop(),
    }
}

impl Worker {
    /// Starts the thread. Returns `None` if that fails; segments are then created on demand.
    fn start(disk: Arc<dyn Disk>, preallocated_bytes: u32) -> Option<Self> {
        let (requests, inbox) = channel::<Request>();
        let (outbox, outcomes) = channel();
        let make = move || {
            for Request { id, spare } in inbox {
                if outbox
                    .send(prepare(disk.as_ref(), id, preallocated_bytes, spare))
                    .is_err()
                {
                    return;
                }
            }
        };
        let started: io::Result<_> = thread::Builder::new()
            .name("commit-log-next".to_owned())
            .spawn(make);
        match started {
            Ok(thread) => Some(Self {
                requests: Some(requests),
                outcomes,
                thread: Some(thread),
            }),
            Err(error) => {
                tracing::warn!(%error, "failed to start the thread that preallocates commit log segments; writes may be slower");
                None
            }
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.requests = None;
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that prepares commit log segments panicked");
        }
    }
}
