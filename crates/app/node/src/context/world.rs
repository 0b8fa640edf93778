//! Everything the node's drivers need of the outside: clock, chance, peers, engine, small files.
//!
//! The drivers are generic over [`World`], so that the very same code runs under tokio with RocksDB
//! (wired in `crates/app/quorate`) and in the simulator with virtual time and an engine in memory.

use bytes::Bytes;
use quorate_data::EncodedMutation;
use quorate_engine::Engine;
use quorate_engine::EngineError;
use quorate_internode::Answered;
use quorate_internode::CallError;
use quorate_internode::Destination;
use quorate_internode::PeerRequest;
use quorate_internode::Standing;
use quorate_internode::Wanted;
use quorate_query::Sandbox;
use quorate_types::Monotonic;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The outside of one node. A clone is a handle to the same outside.
pub trait World: Clone + Send + Sync + 'static {
    /// Where this node's rows are.
    type Engine: Engine;

    /// The monotonic clock.
    fn monotonic(&self) -> Monotonic;

    /// The wall clock, microseconds since 1970.
    fn unix_micros(&self) -> i64;

    /// A random number.
    fn random(&self) -> u64;

    /// Waits.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static;

    /// Runs a task beside the caller until it ends or the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Asks a peer and waits for its reply, at most `timeout`.
    fn call(
        &self,
        to: Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + 'static;

    /// As [`World::call`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    fn call_then(
        &self,
        to: &Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
        wanted: Option<Wanted>,
        on_complete: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) {
        // Only saves work.
        drop(wanted);
        let call = self.call(to.clone(), standing, timeout, request);
        self.spawn(async move { on_complete(call.await) });
    }

    /// Applies a mutation to this node's own rows; `told` as in [`World::call_then`].
    fn apply_then(
        &self,
        mutation: EncodedMutation,
        on_complete: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) {
        let applied = self.engine().apply(mutation);
        self.spawn(async move { on_complete(applied.await) });
    }

    /// Tells a peer something and waits for nothing.
    fn send(&self, to: &Destination, standing: Standing, request: PeerRequest);

    /// The engine.
    fn engine(&self) -> &Self::Engine;

    /// How many more bytes of rows this node's disk takes, if that is known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Where user functions run; `None`: nowhere.
    fn sandbox(&self) -> Option<Arc<dyn Sandbox>> {
        None
    }

    /// A small durable file by name; `None` when it was never written.
    ///
    /// # Errors
    /// What the disk said.
    fn load_blob(&self, name: &str) -> Result<Option<Bytes>, String>;

    /// Replaces a small file, atomically and durably.
    fn persist_blob(
        &self,
        name: &str,
        bytes: Bytes,
    ) -> impl Future<Output = Result<(), String>> + Send;
}

/// 128 random bits.
pub(crate) fn random_bytes<W: World>(world: &W) -> [u8; 16] {
    let both = u128::from(world.random()) << 64 | u128::from(world.random());
    both.to_be_bytes()
}
