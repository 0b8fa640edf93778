//! Assigns connections to worker threads, each of which has its own runtime.
//!
//! The accepting task assigns a new connection to the worker with the fewest connections. The
//! connection stays there, so its requests need not change threads. A busy connection can look for
//! idle workers to offload requests to.

use std::future::Future;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

/// The runtimes of a node's worker threads. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Cores(Arc<[Core]>);

#[derive(Debug)]
struct Core {
    runtime: Handle,
    connections: AtomicUsize,
}

/// A connection's assignment to a worker. Counts towards the worker's load until dropped.
#[derive(Debug)]
pub(crate) struct WorkerAssignment {
    cores: Cores,
    number: usize,
}

impl Cores {
    /// Creates the set from `runtimes`, which must not be empty.
    pub fn new(runtimes: impl IntoIterator<Item = Handle>) -> Self {
        let core = |runtime| Core {
            runtime,
            connections: AtomicUsize::new(0),
        };
        Self(runtimes.into_iter().map(core).collect())
    }

    /// Creates a set that contains only the current runtime.
    ///
    /// # Panics
    /// Panics if called outside a runtime.
    pub fn here() -> Self {
        Self::new([Handle::current()])
    }

    /// Returns the runtime of each worker.
    pub fn runtimes(&self) -> impl Iterator<Item = &Handle> {
        self.0.iter().map(|core| &core.runtime)
    }

    /// Runs one future on each worker and waits for all of them.
    ///
    /// # Errors
    /// Returns the first error, in worker order.
    pub async fn run_on_each<F, E>(&self, futures: impl IntoIterator<Item = F>) -> Result<(), E>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let running = self.runtimes().zip(futures);
        let running: Vec<_> = running
            .map(|(runtime, future)| runtime.spawn(future))
            .collect();
        let mut outcome = Ok(());
        for running in running {
            match running.await {
                Ok(ended) => outcome = outcome.and(ended),
                // Any other join error means that the runtime has shut down.
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Err(_) => {}
            }
        }
        outcome
    }

    /// Assigns a connection to the worker with the fewest connections.
    pub(crate) fn assign(&self) -> WorkerAssignment {
        let of = |core: &Core| core.connections.load(Ordering::Relaxed);
        let cores = self.0.iter().enumerate();
        let least = cores.min_by_key(|(_, core)| of(core));
        let number = least.map_or(0, |(number, core)| {
            core.connections.fetch_add(1, Ordering::Relaxed);
            number
        });
        WorkerAssignment {
            cores: self.clone(),
            number,
        }
    }
}

impl WorkerAssignment {
    fn core(&self) -> Option<&Core> {
        self.cores.0.get(self.number)
    }

    /// Returns the runtimes of the other workers that are currently parked.
    pub(crate) fn idle_workers(&self) -> impl Iterator<Item = &Handle> {
        let others = self.cores.0.iter().enumerate();
        let others = others.filter(|(number, _)| *number != self.number);
        others
            .map(|(_, core)| &core.runtime)
            // An odd count means that the worker has parked once more than it has unparked.
            .filter(|runtime| runtime.metrics().worker_park_unpark_count(0) % 2 == 1)
    }

    /// Returns the index of the assigned worker.
    pub(crate) const fn number(&self) -> usize {
        self.number
    }

    /// Moves `socket` to the assigned worker and runs `serve` there.
    pub(crate) fn serve<F>(
        &self,
        socket: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some(core) = self.core() else { return };
        // Readiness events go to the runtime that registered the socket, so register it again.
        let socket = match socket.into_std() {
            Ok(socket) => socket,
            Err(error) => {
                return tracing::warn!(%error, "failed to hand a connection to a worker thread; closing it");
            }
        };
        core.runtime.spawn(async move {
            match TcpStream::from_std(socket) {
                Ok(socket) => serve(socket).await,
                Err(error) => tracing::warn!(%error, "failed to register a connection with a worker thread; closing it"),
            }
        });
    }
}

impl Drop for WorkerAssignment {
    fn drop(&mut self) {
        if let Some(core) = self.core() {
            core.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_are_assigned_to_least_loaded_worker() {
        let cores = Cores::new([Handle::current(), Handle::current(), Handle::current()]);
        let mut assignments: Vec<WorkerAssignment> = (0..6).map(|_| cores.assign()).collect();
        let numbers = |assignments: &[WorkerAssignment]| {
            assignments
                .iter()
                .map(WorkerAssignment::number)
                .collect::<Vec<_>>()
        };
        assert_eq!(numbers(&assignments), [0, 1, 2, 0, 1, 2]);
        // Close both connections of worker 1.
        assignments.retain(|assignment| assignment.number() != 1);
        assignments.extend((0..3).map(|_| cores.assign()));
        assert_eq!(numbers(&assignments), [0, 2, 0, 2, 1, 1, 0]);
    }
}
