//! The [`World`] trait: clocks, randomness, tasks, the network, the storage engine and small durable files (*blobs*).
//!
//! All services are generic over it, so the same code runs on tokio with RocksDB (see `crates/app/server`) and in the
//! simulator with virtual time and an in-memory engine.

use bytes::Bytes;
use quorate_data::EncodedMutation;
use quorate_diagnostics::audit::AuditLog;
use quorate_diagnostics::logs::LogControl;
use quorate_diagnostics::spans::SpanSink;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_internode::{
    Answered, CallError, ConnectionFailure, ConnectionTraffic, Destination, MessageHeader,
    PeerRequest, RequestOwner,
};
use quorate_query::Sandbox;
use quorate_repository::{RepositoryAccess, RepositoryError};
use quorate_types::{Endpoint, HostId, Monotonic};
use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The identity of a data directory. It stays the same across restarts, but should differ for a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskId {
    /// A hash of the directory's inode and of the serial number of its volume.
    pub directory: u32,
    /// A hash of the volume's device-mapper UUID, which is empty for other volumes.
    pub volume: u32,
}

/// A failure to read or write a blob.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BlobError {
    /// The file cannot be read, or is corrupt.
    #[error("cannot read the file '{name}' in the data directory: {reason}")]
    Read {
        /// The name of the blob.
        name: String,
        /// The text of the I/O error.
        reason: String,
        /// Whether the disk is at fault, and not for example a permission or a lack of space.
        is_disk_fault: bool,
    },
    /// The file cannot be replaced durably.
    #[error("cannot write the file '{name}' in the data directory: {reason}")]
    Write {
        /// The name of the blob.
        name: String,
        /// The text of the I/O error.
        reason: String,
        /// Whether the disk is at fault, and not for example a permission or a lack of space.
        is_disk_fault: bool,
    },
    /// The environment stores blobs through its engine, as the simulator does, and the engine failed.
    #[error(transparent)]
    Engine(Box<EngineError>),
}

impl BlobError {
    /// Returns the error for a failed read of the blob `name`.
    pub fn read(name: &str, reason: impl Display) -> Self {
        Self::Read {
            name: name.to_owned(),
            reason: reason.to_string(),
            is_disk_fault: false,
        }
    }

    /// Returns the error for a failed write of the blob `name`.
    pub fn write(name: &str, reason: impl Display) -> Self {
        Self::Write {
            name: name.to_owned(),
            reason: reason.to_string(),
            is_disk_fault: false,
        }
    }

    /// Records whether the disk is at fault for a failed read or write.
    #[must_use]
    pub fn with_disk_fault(mut self, is_fault: bool) -> Self {
        if let Self::Read { is_disk_fault, .. } | Self::Write { is_disk_fault, .. } = &mut self {
            *is_disk_fault = is_fault;
        }
        self
    }

    /// Returns whether the disk is at fault.
    pub fn is_disk_fault(&self) -> bool {
        match self {
            Self::Read { is_disk_fault, .. } | Self::Write { is_disk_fault, .. } => *is_disk_fault,
            Self::Engine(error) => error.is_disk_fault(),
        }
    }
}

/// The environment of one node. A clone is another handle to the same environment.
pub trait World: Clone + Send + Sync + 'static {
    /// The storage engine.
    type Engine: Engine;

    /// Whether the node handles a panic in a background job. The simulator lets it fail the run instead.
    const SURVIVES_PANICS: bool = true;

    /// Returns the monotonic time.
    fn monotonic(&self) -> Monotonic;

    /// Returns the wall clock time in microseconds since 1970.
    fn unix_micros(&self) -> i64;

    /// Returns a random number.
    fn random(&self) -> u64;

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static;

    /// Like [`Self::sleep`], for a timer that most requests start and then cancel.
    fn request_timer(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.sleep(duration)
    }

    /// Completes after the thread has run its other tasks, including those for which input has arrived.
    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        self.sleep(Duration::ZERO)
    }

    /// Runs a task concurrently until it finishes or the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Sends a request to a peer and waits for the reply for at most `timeout`.
    fn call(
        &self,
        to: Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + 'static;

    /// Like [`World::call`], but calls `on_complete` once, on any thread. The callback must not block.
    fn call_then(
        &self,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        owner: Option<RequestOwner>,
        on_complete: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) {
        // `owner` is only an optimization.
        drop(owner);
        let call = self.call(to.clone(), header, timeout, request);
        self.spawn(async move { on_complete(call.await) });
    }

    /// Applies a mutation to the local engine. `on_complete` is called as in [`World::call_then`].
    /// Its second argument is the mutation, if the engine may hold newer data for it.
    ///
    /// The write is visible before its callback runs. Only the callbacks of Paxos state run in the order of the writes.
    fn apply_with_callback(
        &self,
        mutation: EncodedMutation,
        on_complete: impl FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send + 'static,
    ) {
        let applied = self.engine().apply(mutation);
        self.spawn(async move { on_complete(applied.await, None) });
    }

    /// Sends a one-way message to a peer.
    fn send(&self, to: &Destination, header: MessageHeader, request: PeerRequest);

    /// Returns the peer and the counters of each open data connection.
    fn peer_connections(&self) -> Vec<(HostId, ConnectionTraffic)> {
        Vec::new()
    }

    /// Returns the last failure to connect to a peer's address, if it is recent.
    fn connection_failure(&self, _address: &Endpoint) -> Option<ConnectionFailure> {
        None
    }

    /// Returns the storage engine.
    fn engine(&self) -> &Self::Engine;

    /// Runs long work on the replies of a read where it does not delay other requests.
    fn process_replies<T: Send + 'static>(
        &self,
        _origin: ReadOrigin,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, EngineError>> + Send {
        std::future::ready(Ok(work()))
    }

    /// Returns how many more bytes of data the disk can store, if known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns the sandbox for user-defined functions, or `None` if they are disabled.
    fn sandbox(&self) -> Option<Arc<dyn Sandbox>> {
        None
    }

    /// Returns the store and keys of a backup repository, or `None` if no repository has this name.
    fn repository(&self, _name: &str) -> Option<Result<RepositoryAccess, RepositoryError>> {
        None
    }

    /// Returns the identity of the data directory.
    fn disk_id(&self) -> Option<DiskId> {
        None
    }

    /// Returns the recent entries and the filter of the process's log, if it has one.
    fn log_control(&self) -> Option<&dyn LogControl> {
        None
    }

    /// Returns the audit log, or `None` if it is off.
    fn audit_log(&self) -> Option<&AuditLog> {
        None
    }

    /// Returns the span log, or `None` if it is off.
    fn span_log(&self) -> Option<&dyn SpanSink> {
        None
    }

    /// Reads a small durable file. Returns `None` if it was never written.
    ///
    /// # Errors
    /// [`BlobError::Read`].
    fn load_blob(&self, name: &str) -> Result<Option<Bytes>, BlobError>;

    /// Replaces a small file, atomically and durably.
    fn persist_blob(
        &self,
        name: &str,
        bytes: Bytes,
    ) -> impl Future<Output = Result<(), BlobError>> + Send;
}

/// Returns 128 random bits.
pub(crate) fn random_bytes<W: World>(world: &W) -> [u8; 16] {
    let both = u128::from(world.random()) << 64 | u128::from(world.random());
    both.to_be_bytes()
}
