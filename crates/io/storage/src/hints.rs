//! Hint storage: keeps mutations for nodes that missed them.
//!
//! This module stores hints on disk and deletes their files after delivery. `core/coordinator` and `app/node` decide
//! when to store and send a hint. One thread does all the I/O, so hints that are queued during a sync share the next
//! one.
//!
//! ```text
//! hints/<host id>/00000000000000000007.hints   records: created (8) · gc_grace (4) · mutation
//! hints/<host id>/delivered                    file (8) · offset (8): all before it was delivered
//! ```
//!
//! # Invariants
//!
//! * **E7** A hint is acknowledged only after it is synced, and is kept until it is delivered or discarded.

mod files;
mod worker;

use crate::{EngineConfig, error};
use bytes::{Bytes, BytesMut};
use quorate_engine::{EngineError, Hint, HintPosition, HintSummary};
use quorate_types::sync::lock;
use quorate_types::{HostId, ProtocolBug};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::thread::JoinHandle;
use tokio::sync::oneshot;
use worker::HintWorker;

/// The maximum number of jobs queued for the hint thread.
const QUEUE_MAX: usize = 8_192;
/// The size of the fields that precede the mutation in a record.
const HEADER_BYTES: usize = 12;

/// Encodes a hint as a file record.
fn encode(hint: &Hint) -> Bytes {
    let mut record = BytesMut::with_capacity(HEADER_BYTES + hint.mutation.len());
    record.extend_from_slice(&hint.created_millis.to_be_bytes());
    record.extend_from_slice(&hint.gc_grace_secs.to_be_bytes());
    record.extend_from_slice(&hint.mutation);
    record.freeze()
}

/// Reads [`encode`]; `None` for a record that is too short to be a hint.
fn decode(record: &Bytes) -> Option<Hint> {
    let (created, rest) = record.split_first_chunk::<8>()?;
    let (gc_grace, mutation) = rest.split_first_chunk::<4>()?;
    Some(Hint {
        created_millis: u64::from_be_bytes(*created),
        gc_grace_secs: u32::from_be_bytes(*gc_grace),
        mutation: record.slice_ref(mutation),
    })
}

type Reply<T> = oneshot::Sender<Result<T, EngineError>>;

/// A request to the hint thread.
enum HintJob {
    Store {
        target: HostId,
        created_millis: u64,
        record: Bytes,
        done: Reply<()>,
    },
    Read {
        target: HostId,
        bytes_max: usize,
        done: Reply<Vec<(HintPosition, Hint)>>,
    },
    Delivered {
        target: HostId,
        up_to: HintPosition,
        done: Reply<()>,
    },
    Discard {
        target: HostId,
        done: Reply<()>,
    },
}

type Summaries = Arc<Mutex<BTreeMap<HostId, HintSummary>>>;

/// The engine's handle to the hint thread.
pub(crate) struct Hints {
    jobs: Mutex<Option<mpsc::SyncSender<HintJob>>>,
    queued_bytes: Arc<AtomicUsize>,
    queue_bytes_max: usize,
    summaries: Summaries,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Hints {
    /// Loads the existing hint files and starts the thread.
    pub(crate) fn open(config: &EngineConfig) -> Result<Self, EngineError> {
        let summaries = Summaries::default();
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let directory = config.hints_directory();
        if config.is_injected(ProtocolBug::DropHints) {
            drop(std::fs::remove_dir_all(&directory));
        }
        let mut worker = HintWorker::open(
            directory.clone(),
            config.key.clone(),
            config.hints.file_bytes_max,
            Arc::clone(&summaries),
            Arc::clone(&queued_bytes),
        )?;
        let (jobs, queue) = mpsc::sync_channel(QUEUE_MAX);
        let thread = thread::Builder::new()
            .name("hints".to_owned())
            .spawn(move || worker.run(&queue))
            .map_err(|error| error::io("start the thread for", &directory, &error))?;
        Ok(Self {
            jobs: Mutex::new(Some(jobs)),
            queue_bytes_max: config.memory.queue_bytes,
            queued_bytes,
            summaries,
            thread: Mutex::new(Some(thread)),
        })
    }

    pub(crate) fn store(
        &self,
        target: HostId,
        hint: &Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        let record = encode(hint);
        let created_millis = hint.created_millis;
        self.request(record.len(), move |done| HintJob::Store {
            target,
            created_millis,
            record,
            done,
        })
    }

    pub(crate) fn read(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<(HintPosition, Hint)>, EngineError>> + Send + use<> {
        self.request(0, move |done| HintJob::Read {
            target,
            bytes_max,
            done,
        })
    }

    pub(crate) fn delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        self.request(0, move |done| HintJob::Delivered {
            target,
            up_to,
            done,
        })
    }

    pub(crate) fn discard(
        &self,
        target: HostId,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        self.request(0, move |done| HintJob::Discard { target, done })
    }

    pub(crate) fn summary(&self) -> Vec<HintSummary> {
        let summaries = lock(&self.summaries);
        summaries.values().cloned().collect()
    }

    /// Lets the thread finish what is queued, and waits for it.
    pub(crate) fn close(&self) {
        drop(lock(&self.jobs).take());
        let thread = lock(&self.thread).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the hint thread panicked");
        }
    }

    fn request<T, J>(
        &self,
        bytes: usize,
        job: J,
    ) -> impl Future<Output = Result<T, EngineError>> + Send + use<T, J>
    where
        T: Send + 'static,
        J: FnOnce(Reply<T>) -> HintJob,
    {
        let (done, answer) = oneshot::channel();
        let submitted = self.submit(bytes, job(done));
        async move {
            submitted?;
            answer.await.unwrap_or(Err(EngineError::Closed))
        }
    }

    fn submit(&self, bytes: usize, job: HintJob) -> Result<(), EngineError> {
        const FULL: EngineError =
            EngineError::Overloaded("too many hints are waiting to be written to disk");
        let jobs = lock(&self.jobs);
        let jobs = jobs.as_ref().ok_or(EngineError::Closed)?;
        let queued = self.queued_bytes.fetch_add(bytes, Relaxed);
        let sent = if queued > 0 && queued.saturating_add(bytes) > self.queue_bytes_max {
            Err(FULL)
        } else {
            jobs.try_send(job).map_err(|error| match error {
                mpsc::TrySendError::Full(_) => FULL,
                mpsc::TrySendError::Disconnected(_) => EngineError::Closed,
            })
        };
        if sent.is_err() {
            self.queued_bytes.fetch_sub(bytes, Relaxed);
        }
        sent
    }
}

#[cfg(test)]
mod tests;
