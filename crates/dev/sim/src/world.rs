//! The simulator's implementation of `World`: the clocks, network and storage of one incarnation of a node.

use crate::disk::Disk;
use crate::engine::SimEngine;
use crate::executor::{Executor, Group};
use crate::network::{Network, Sender};
use crate::rng::Rng;
use crate::store::{REPOSITORY, SimStore};
use bytes::Bytes;
use quorate_internode::{Answered, CallError, Destination, MessageHeader, PeerRequest};
use quorate_node::{BlobError, World};
use quorate_repository::{RepositoryAccess, RepositoryError};
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::future::Future;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The true time at the start of a run, in microseconds since 1970.
pub const WALL_BEGIN_MICROS: i64 = 1_750_000_000_000_000;

/// The maximum difference between a wall clock and the true time.
pub const CLOCK_ERROR_MAX: Duration = Duration::from_millis(100);

/// A node's wall clock, with an offset and a drift.
#[derive(Debug, Default)]
pub struct WallClock {
    offset_micros: AtomicI64,
    drift_per_million: AtomicI64,
    /// A gross error, to which [`CLOCK_ERROR_MAX`] does not apply.
    ahead_micros: AtomicI64,
}

impl WallClock {
    /// Sets the offset and the drift. The clock jumps if they change.
    pub fn set(&self, offset_micros: i64, drift_per_million: i64) {
        self.offset_micros.store(offset_micros, Ordering::Relaxed);
        self.drift_per_million
            .store(drift_per_million, Ordering::Relaxed);
    }

    /// Sets the gross error, which is negative for a clock that is behind.
    pub(crate) fn set_gross_error(&self, micros: i64) {
        self.ahead_micros.store(micros, Ordering::Relaxed);
    }

    pub(crate) fn is_grossly_wrong(&self) -> bool {
        self.ahead_micros.load(Ordering::Relaxed) != 0
    }

    /// Returns the clock's reading at the given virtual time.
    pub fn read(&self, now_micros: u64) -> i64 {
        let now = i64::try_from(now_micros).unwrap_or(i64::MAX);
        let drift = now / 1_000_000 * self.drift_per_million.load(Ordering::Relaxed);
        let most = CLOCK_ERROR_MAX.as_micros() as i64;
        let error = self.offset_micros.load(Ordering::Relaxed) + drift;
        WALL_BEGIN_MICROS
            + now
            + error.clamp(-most, most)
            + self.ahead_micros.load(Ordering::Relaxed)
    }
}

/// The environment of one incarnation of a node. Clones share the same state.
#[derive(Clone)]
pub struct SimWorld(Arc<Incarnation>);

/// The components of one incarnation.
pub(crate) struct Incarnation {
    pub(crate) executor: Executor,
    pub(crate) group: Group,
    pub(crate) network: Network,
    pub(crate) store: SimStore,
    pub(crate) sender: Sender,
    pub(crate) engine: SimEngine,
    pub(crate) disk: Arc<Mutex<Disk>>,
    pub(crate) clock: Arc<WallClock>,
    pub(crate) began_micros: u64,
    pub(crate) random: Mutex<Rng>,
}

impl SimWorld {
    pub(crate) fn new(incarnation: Incarnation) -> Self {
        Self(Arc::new(incarnation))
    }
}

impl World for SimWorld {
    type Engine = SimEngine;

    const SURVIVES_PANICS: bool = false;

    fn monotonic(&self) -> Monotonic {
        Monotonic(self.0.executor.now_micros() - self.0.began_micros)
    }

    fn unix_micros(&self) -> i64 {
        self.0.clock.read(self.0.executor.now_micros())
    }

    fn random(&self) -> u64 {
        lock(&self.0.random).draw()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.0.executor.sleep(duration)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.executor.spawn(self.0.group, task);
    }

    fn call(
        &self,
        to: Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + 'static {
        let incarnation = &self.0;
        incarnation
            .network
            .call(&incarnation.sender, &to, header, timeout, request)
    }

    fn send(&self, to: &Destination, header: MessageHeader, request: PeerRequest) {
        self.0.network.send(&self.0.sender, to, header, &request);
    }

    fn engine(&self) -> &SimEngine {
        &self.0.engine
    }

    fn repository(&self, name: &str) -> Option<Result<RepositoryAccess, RepositoryError>> {
        (name == REPOSITORY).then(|| Ok(self.0.store.access()))
    }

    fn load_blob(&self, name: &str) -> Result<Option<Bytes>, BlobError> {
        Ok(lock(&self.0.disk).blobs.get(name).cloned())
    }

    async fn persist_blob(&self, name: &str, bytes: Bytes) -> Result<(), BlobError> {
        let written = self.0.engine.persist_blob(name, bytes).await;
        written.map_err(|error| BlobError::Engine(Box::new(error)))
    }
}
