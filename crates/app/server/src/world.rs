//! The production implementation of `World`: tokio's clock and tasks, network connections to peers,
//! and the disk engine.

use crate::logs::Logs;
use crate::request_timer::RequestTimer;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use nix::time::ClockId;
use quorate_backup_stores::RepositorySettings;
use quorate_data::EncodedMutation;
use quorate_diagnostics::audit::AuditLog;
use quorate_diagnostics::logs::LogControl;
use quorate_diagnostics::spans::SpanSink;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_internode::{
    Answered, CallError, ConnectionFailure, ConnectionTraffic, Destination, MessageHeader,
    PeerRequest, Peers, RequestOwner,
};
use quorate_node::{BlobError, DiskId, World};
use quorate_query::Sandbox;
use quorate_repository::{RepositoryAccess, RepositoryError};
use quorate_storage::{BlobStore, DiskEngine, is_disk_fault};
use quorate_types::{Endpoint, HostId, Monotonic};
use quorate_wasm::Interpreter;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The cluster time follows this clock. Unlike `CLOCK_MONOTONIC`, it advances while the machine is suspended.
const MONOTONIC_CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;

/// The environment of this process's node.
#[derive(Clone)]
pub(crate) struct RealWorld {
    started_micros: i64,
    engine: DiskEngine,
    blobs: BlobStore,
    disk_id: Option<DiskId>,
    peers: Peers,
    runtime: Handle,
    sandbox: Option<Arc<dyn Sandbox>>,
    repositories: Arc<BTreeMap<String, RepositorySettings>>,
    logs: Arc<Logs>,
}

impl RealWorld {
    /// Creates the environment. Must be called in the main thread's runtime.
    pub(crate) fn new(
        engine: DiskEngine,
        blobs: BlobStore,
        disk_id: Option<DiskId>,
        peers: Peers,
        sandbox: Option<Interpreter>,
        repositories: BTreeMap<String, RepositorySettings>,
        logs: Logs,
    ) -> Self {
        Self {
            started_micros: micros_of(MONOTONIC_CLOCK),
            engine,
            blobs,
            disk_id,
            peers,
            runtime: Handle::current(),
            sandbox: sandbox.map(|sandbox| Arc::new(sandbox) as _),
            repositories: Arc::new(repositories),
            logs: Arc::new(logs),
        }
    }

    pub(crate) fn logs(&self) -> &Logs {
        &self.logs
    }
}

/// Reads a clock. The arithmetic of `std::time` would cost more than the reading, ten times in each request.
fn micros_of(clock: ClockId) -> i64 {
    let time = clock.now().expect("Linux has this clock");
    time.tv_sec() * 1_000_000 + time.tv_nsec() / 1_000
}

/// Reads a blob, with the result type that the node expects.
pub(crate) fn load_blob(blobs: &BlobStore, name: &str) -> Result<Option<Bytes>, BlobError> {
    match blobs.load(name) {
        Ok(bytes) => Ok(bytes.map(Bytes::from)),
        Err(error) => Err(BlobError::read(name, &error).with_disk_fault(is_disk_fault(&error))),
    }
}

impl World for RealWorld {
    type Engine = DiskEngine;

    fn monotonic(&self) -> Monotonic {
        Monotonic((micros_of(MONOTONIC_CLOCK) - self.started_micros).unsigned_abs())
    }

    fn unix_micros(&self) -> i64 {
        micros_of(ClockId::CLOCK_REALTIME).max(0)
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        tokio::time::sleep(duration)
    }

    fn request_timer(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        RequestTimer::after(duration)
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        tokio::task::yield_now()
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Without the box, tokio's task machinery would be compiled again for each of hundreds of types.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        // The log's thread has no runtime.
        match Handle::try_current() {
            Ok(runtime) => runtime.spawn(task),
            Err(_) => self.runtime.spawn(task),
        };
    }

    fn call(
        &self,
        to: Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + 'static {
        self.peers.call(&to, header, timeout, request)
    }

    fn call_then(
        &self,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        owner: Option<RequestOwner>,
        on_complete: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) {
        self.peers
            .call_then(to, header, timeout, request, owner, on_complete);
    }

    fn apply_with_callback(
        &self,
        mutation: EncodedMutation,
        on_complete: impl FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send + 'static,
    ) {
        self.engine.apply_with_callback(mutation, on_complete);
    }

    fn send(&self, to: &Destination, header: MessageHeader, request: PeerRequest) {
        self.peers.send(to, header, request);
    }

    fn peer_connections(&self) -> Vec<(HostId, ConnectionTraffic)> {
        self.peers.connections()
    }

    fn connection_failure(&self, address: &Endpoint) -> Option<ConnectionFailure> {
        self.peers.last_failure(address)
    }

    fn engine(&self) -> &DiskEngine {
        &self.engine
    }

    fn process_replies<T: Send + 'static>(
        &self,
        origin: ReadOrigin,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, EngineError>> + Send {
        self.engine().process_replies(origin, work)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.engine.free_bytes()
    }

    fn sandbox(&self) -> Option<Arc<dyn Sandbox>> {
        self.sandbox.clone()
    }

    fn repository(&self, name: &str) -> Option<Result<RepositoryAccess, RepositoryError>> {
        self.repositories
            .get(name)
            .map(|settings| settings.open(name))
    }

    fn disk_id(&self) -> Option<DiskId> {
        self.disk_id
    }

    fn log_control(&self) -> Option<&dyn LogControl> {
        Some(&self.logs.process)
    }

    #[inline]
    fn audit_log(&self) -> Option<&AuditLog> {
        self.logs.audit.as_ref()
    }

    fn span_log(&self) -> Option<&dyn SpanSink> {
        let file = self.logs.spans.as_ref()?;
        Some(file)
    }

    fn load_blob(&self, name: &str) -> Result<Option<Bytes>, BlobError> {
        load_blob(&self.blobs, name)
    }

    async fn persist_blob(&self, name: &str, bytes: Bytes) -> Result<(), BlobError> {
        let written = self.blobs.persist(name, bytes.to_vec()).await;
        written
            .map_err(|error| BlobError::write(name, &error).with_disk_fault(is_disk_fault(&error)))
    }
}
