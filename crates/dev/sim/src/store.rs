//! The object store that all nodes share. Requests have latency, and take effect even if their sender has crashed
//! meanwhile. During the faults, the store has outages, stalls, and failures of requests that it has carried out.

use crate::bugs::InjectedBug;
use crate::executor::{Executor, Group};
use crate::rng::Rng;
use bytes::Bytes;
use quorate_repository::{
    InlineRuntime, MemoryStore, RepositoryAccess, Store, StoreError, StoreResult,
};
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The name of the only repository.
pub(crate) const REPOSITORY: &str = "shared";
/// The probabilities that a request starts an outage, stalls, or loses its response.
const OUTAGE_CHANCE: f64 = 0.002;
const STALL_CHANCE: f64 = 0.002;
const LOST_RESPONSE_CHANCE: f64 = 0.01;
/// The longest outage or stall.
const FAULT_MICROS_MAX: u64 = 2_000_000;
/// The interval at which a held request checks whether it may proceed.
const HOLD_INTERVAL: Duration = Duration::from_millis(50);

/// The simulated store. Clones share the same state.
#[derive(Clone)]
pub(crate) struct SimStore {
    executor: Executor,
    injected: Option<InjectedBug>,
    objects: Arc<MemoryStore>,
    state: Arc<Mutex<State>>,
}

struct State {
    rng: Rng,
    is_faulty: bool,
    outage_ends_micros: u64,
    /// The nodes whose archives are held.
    held_archives: Vec<HostId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Outage,
    LostResponse,
}

impl State {
    /// Draws the latency and the fault of a request.
    fn draw(&mut self, now_micros: u64) -> (Duration, Option<Fault>) {
        let latency = Duration::from_micros(self.rng.log_uniform(200.0, 10_000.0) as u64);
        if !self.is_faulty {
            return (latency, None);
        }
        if self.rng.chance(OUTAGE_CHANCE) {
            self.outage_ends_micros = now_micros + self.rng.below(FAULT_MICROS_MAX);
        }
        if now_micros < self.outage_ends_micros {
            (latency, Some(Fault::Outage))
        } else if self.rng.chance(STALL_CHANCE) {
            (
                Duration::from_micros(self.rng.below(FAULT_MICROS_MAX)),
                None,
            )
        } else {
            (
                latency,
                self.rng
                    .chance(LOST_RESPONSE_CHANCE)
                    .then_some(Fault::LostResponse),
            )
        }
    }
}

impl SimStore {
    pub(crate) fn new(executor: Executor, seed: u64, injected: Option<InjectedBug>) -> Self {
        let state = State {
            rng: Rng::stream(seed, "store", 0),
            is_faulty: false,
            outage_ends_micros: 0,
            held_archives: Vec::new(),
        };
        Self {
            executor,
            injected,
            objects: Arc::default(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Starts or stops the faults.
    pub(crate) fn set_faulty(&self, is_faulty: bool) {
        lock(&self.state).is_faulty = is_faulty;
    }

    /// Delays the requests for the log objects of these nodes, until a later call omits them.
    pub(crate) fn hold_archives(&self, hosts: Vec<HostId>) {
        lock(&self.state).held_archives = hosts;
    }

    fn is_held(&self, name: &str) -> bool {
        lock(&self.state)
            .held_archives
            .iter()
            .any(|host| name.contains(&format!("/{host}/")))
    }

    /// Returns a node's access to the repository.
    pub(crate) fn access(&self) -> RepositoryAccess {
        let state = self.state.clone();
        RepositoryAccess {
            name: REPOSITORY.to_owned(),
            store: Arc::new(self.clone()),
            runtime: Arc::new(InlineRuntime(move || lock(&state).rng.draw())),
            keys: Vec::new(),
        }
    }

    fn request<T: Send + 'static>(
        &self,
        name: &str,
        operation: impl FnOnce(&MemoryStore, &str) -> StoreResult<T> + Send + 'static,
    ) -> StoreResult<T> {
        let (latency, fault) = lock(&self.state).draw(self.executor.now_micros());
        let store = self.clone();
        let name = name.to_owned();
        let delay = self.executor.sleep(latency);
        let (reply, response) = oneshot::channel();
        self.executor.spawn(Group::WORLD, async move {
            delay.await;
            while store.is_held(&name) {
                store.executor.sleep(HOLD_INTERVAL).await;
            }
            if fault != Some(Fault::Outage) {
                let result = operation(&store.objects, &name).await;
                if fault.is_none() {
                    // The sender may have crashed.
                    let _ = reply.send(result);
                }
            }
        });
        Box::pin(async {
            response
                .await
                .map_err(|_| StoreError::Unavailable("no response".to_owned()))?
        })
    }
}

impl Store for SimStore {
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        let may_be_lost =
            self.injected == Some(InjectedBug::ManifestWithoutData) && name.starts_with("data/");
        if may_be_lost && lock(&self.state).rng.chance(0.1) {
            return Box::pin(async { Ok(()) });
        }
        self.request(name, |objects, name| objects.put(name, bytes))
    }

    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        self.request(name, |objects, name| objects.put_if_absent(name, bytes))
    }

    fn get(&self, name: &str) -> StoreResult<Bytes> {
        self.request(name, MemoryStore::get)
    }

    fn size(&self, name: &str) -> StoreResult<u64> {
        self.request(name, MemoryStore::size)
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.request(directory, MemoryStore::list)
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.request(name, MemoryStore::delete)
    }
}
