//! The threads that serve connections, each with a runtime of its own.
//!
//! Decides on which one a connection is served: the one that has fewest. There it stays, so that nothing that is
//! asked over it has to change threads. Connections do not spread by themselves: whoever accepts them hands them out.
//! Who has much to do at once may ask which others sleep.

use std::future::Future;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use tokio::net::TcpStream;
use tokio::runtime::Handle;

/// The runtimes of a node. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub struct Cores(Arc<[Core]>);

#[derive(Debug)]
struct Core {
    runtime: Handle,
    connections: AtomicUsize,
}

/// The place of one connection at a core, until this is dropped.
#[derive(Debug)]
pub(crate) struct Seat {
    cores: Cores,
    number: usize,
}

impl Cores {
    /// These, at least one.
    pub fn new(runtimes: impl IntoIterator<Item = Handle>) -> Self {
        let core = |runtime| Core {
            runtime,
            connections: AtomicUsize::new(0),
        };
        Self(runtimes.into_iter().map(core).collect())
    }

    /// The runtime that this is called on, alone.
    ///
    /// # Panics
    /// Outside of a runtime.
    pub fn here() -> Self {
        Self::new([Handle::current()])
    }

    /// Each core's runtime.
    pub fn runtimes(&self) -> impl Iterator<Item = &Handle> {
        self.0.iter().map(|core| &core.runtime)
    }

    /// Runs one of these on each core until all have ended; the first error.
    ///
    /// # Errors
    /// Those of the futures.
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
                // Otherwise its runtime has ended.
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Err(_) => {}
            }
        }
        outcome
    }

    /// A seat at the core with the fewest connections.
    pub(crate) fn seat(&self) -> Seat {
        let of = |core: &Core| core.connections.load(Ordering::Relaxed);
        let cores = self.0.iter().enumerate();
        let least = cores.min_by_key(|(_, core)| of(core));
        let number = least.map_or(0, |(number, core)| {
            core.connections.fetch_add(1, Ordering::Relaxed);
            number
        });
        Seat {
            cores: self.clone(),
            number,
        }
    }
}

impl Seat {
    fn core(&self) -> Option<&Core> {
        self.cores.0.get(self.number)
    }

    /// The runtimes of the other cores whose threads sleep now.
    pub(crate) fn sleeping(&self) -> impl Iterator<Item = &Handle> {
        let others = self.cores.0.iter().enumerate();
        let others = others.filter(|(number, _)| *number != self.number);
        others
            .map(|(_, core)| &core.runtime)
            // Odd: it has gone to sleep once more than it woke.
            .filter(|runtime| runtime.metrics().worker_park_unpark_count(0) % 2 == 1)
    }

    /// Which core it is at.
    pub(crate) const fn number(&self) -> usize {
        self.number
    }

    /// Serves a socket there.
    pub(crate) fn serve<F>(
        &self,
        socket: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some(core) = self.core() else { return };
        // A socket is woken where it was registered.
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

impl Drop for Seat {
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
    async fn connections_go_where_there_are_fewest() {
        let cores = Cores::new([Handle::current(), Handle::current(), Handle::current()]);
        let mut seats: Vec<Seat> = (0..6).map(|_| cores.seat()).collect();
        let numbers = |seats: &[Seat]| seats.iter().map(Seat::number).collect::<Vec<_>>();
        assert_eq!(numbers(&seats), [0, 1, 2, 0, 1, 2]);
        // Both of core 1 go.
        seats.retain(|seat| seat.number() != 1);
        seats.extend((0..3).map(|_| cores.seat()));
        assert_eq!(numbers(&seats), [0, 2, 0, 2, 1, 1, 0]);
    }
}
