//! Limits the connections of a port. Each connection holds a [`ConnectionPermit`] from the
//! port's [`ConnectionLimiter`].
//!
//! ```text
//!   accepted ──▶ pending ──authenticates──▶ established
//!                   └── too many pending: one is evicted
//! ```
//!
//! A connection is *pending* until it completes its handshake and login, and *established*
//! afterwards. Pending connections cannot lock other clients out: when there are too many, a new
//! one evicts the oldest from the address that has the most, after a short delay in which the
//! others can authenticate. The code that reads a pending connection enforces its time and size
//! limits.
//!
//! # Invariants
//!
//! * **DO1** The number of established connections never exceeds the limit.
//! * **DO2** A pending connection never evicts an established one. A connection whose password is
//!   being checked is evicted after all others from its address.

use crate::Cores;
use crate::cores::WorkerAssignment;
use crate::socket::configure_inbound;
use futures_util::task::AtomicWaker;
use quorate_types::sync::lock;
use socket2::SockRef;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Time limit for a pending connection to complete its handshake and login.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of bytes read from a pending connection.
pub const PENDING_BYTES_MAX: usize = 64 << 10;
/// Time that a pending connection gets to authenticate before a flood of new ones can evict it.
const EVICTION_GRACE: Duration = Duration::from_millis(200);
/// Delay after a failed accept, which usually means that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Minimum interval between log lines for the same address and rejection reason.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of rejections logged per interval.
const REFUSALS_MAX: usize = 100;
/// Upper bound on pending connections, which are otherwise limited to a quarter of the connection
/// limit.
const PENDING_MAX: usize = 1_024;
/// The listen backlog that a socket has by default.
const BACKLOG_MIN: usize = 128;

/// Limits the pending and established connections of a port. Clones share the same state.
#[derive(Debug, Clone)]
pub struct ConnectionLimiter(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The port's name in log messages.
    name: &'static str,
    /// Recently logged rejections by address and reason, with the time of logging.
    refusals: Mutex<BTreeMap<(IpAddr, String), Instant>>,
    slots: Arc<Semaphore>,
    pending_max: usize,
    pending: Mutex<VecDeque<Arc<ConnectionState>>>,
    cores: Cores,
}

/// A connection's permit, held from accept to close. Clones share the same state.
#[derive(Debug, Clone)]
pub struct ConnectionPermit(Arc<PermitInner>);

#[derive(Debug)]
struct PermitInner {
    limiter: ConnectionLimiter,
    state: Arc<ConnectionState>,
    /// The connection slot, acquired when the connection becomes established.
    slot: OnceLock<OwnedSemaphorePermit>,
    assignment: WorkerAssignment,
}

/// Marks a password check as in progress until dropped. See [`ConnectionPermit::begin_password_check`].
#[derive(Debug)]
pub struct PasswordCheck(Arc<ConnectionState>);

impl Drop for PasswordCheck {
    fn drop(&mut self) {
        self.0.password_checks.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A weak reference to a [`ConnectionPermit`], which does not keep the connection's slot.
#[derive(Debug)]
pub struct WeakConnectionPermit(Weak<PermitInner>);

#[derive(Debug)]
struct ConnectionState {
    address: IpAddr,
    /// Number of password checks in progress.
    password_checks: AtomicU32,
    was_evicted: AtomicBool,
    /// Wakes the task that reads the connection.
    waker: AtomicWaker,
}

impl ConnectionLimiter {
    /// Creates a limiter for `established_max` connections, served on `cores`. `name` identifies
    /// the port in log messages.
    pub fn new(name: &'static str, established_max: usize, cores: Cores) -> Self {
        Self(Arc::new(Inner {
            name,
            refusals: Mutex::default(),
            slots: Arc::new(Semaphore::new(established_max)),
            pending_max: (established_max / 4).clamp(1, PENDING_MAX),
            pending: Mutex::default(),
            cores,
        }))
    }

    pub(crate) fn cores(&self) -> &Cores {
        &self.0.cores
    }

    /// Locks the queue. Poisoning is ignored, because the queue is consistent between any two
    /// statements.
    fn pending(&self) -> MutexGuard<'_, VecDeque<Arc<ConnectionState>>> {
        lock(&self.0.pending)
    }

    /// Sizes the listen backlog for the port's connection limit, up to 4,096. When the backlog is full,
    /// a client waits at least a second for its SYN to be sent again.
    ///
    /// A larger backlog would let a flood of silent connections delay other clients, because
    /// [`ConnectionLimiter::accept`] slows down while too many handshakes are pending.
    pub fn set_backlog(&self, listener: &TcpListener) {
        let backlog = (4 * self.0.pending_max).max(BACKLOG_MIN);
        // On a socket that already listens, this only changes the backlog.
        if let Err(error) = SockRef::from(listener).listen(backlog as i32) {
            tracing::warn!(
                port = self.0.name,
                %error,
                "failed to raise the listen backlog; bursts of connections may be delayed"
            );
        }
    }

    /// Accepts the next connection. Adds a short delay if the limit on pending connections is
    /// reached.
    pub async fn accept(
        &self,
        listener: &TcpListener,
    ) -> (TcpStream, SocketAddr, ConnectionPermit) {
        let (socket, peer) = loop {
            match listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => {
                    tracing::warn!(port = self.0.name, %error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        };
        configure_inbound(&socket);
        let pending_max = self.0.pending_max;
        if self.pending().len() >= pending_max {
            let delay = EVICTION_GRACE / u32::try_from(pending_max).unwrap_or(u32::MAX);
            tokio::time::sleep(delay.max(Duration::from_millis(1))).await;
        }
        (socket, peer, self.register(peer.ip()))
    }

    fn register(&self, address: IpAddr) -> ConnectionPermit {
        let state = Arc::new(ConnectionState {
            address,
            password_checks: AtomicU32::new(0),
            was_evicted: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        let mut pending = self.pending();
        pending.push_back(Arc::clone(&state));
        if pending.len() > self.0.pending_max
            && let Some(index) = eviction_candidate(&pending)
            && let Some(evicted) = pending.remove(index)
        {
            evicted.evict();
        }
        drop(pending);
        ConnectionPermit(Arc::new(PermitInner {
            limiter: self.clone(),
            state,
            slot: OnceLock::new(),
            assignment: self.0.cores.assign(),
        }))
    }

    fn remove_pending(&self, state: &Arc<ConnectionState>) {
        self.pending().retain(|one| !Arc::ptr_eq(one, state));
    }
}

/// Returns the index of the connection to evict: the oldest from the address with the most pending
/// connections. Ties go to the address with the oldest connection. A connection whose password is
/// being checked is chosen only if that holds for all from its address.
fn eviction_candidate(pending: &VecDeque<Arc<ConnectionState>>) -> Option<usize> {
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for state in pending {
        *counts.entry(state.address).or_default() += 1;
    }
    let most = counts.values().max()?;
    let has_most = |state: &&Arc<ConnectionState>| counts.get(&state.address) == Some(most);
    let most = pending.iter().find(has_most)?.address;
    let of_most = || {
        let all = pending.iter().enumerate();
        all.filter(|(_, state)| state.address == most)
    };
    let is_idle = |state: &ConnectionState| state.password_checks.load(Ordering::Relaxed) == 0;
    let idle = of_most().find(|(_, state)| is_idle(state));
    idle.or_else(|| of_most().next()).map(|(index, _)| index)
}

impl ConnectionState {
    fn evict(&self) {
        self.was_evicted.store(true, Ordering::Release);
        self.waker.wake();
    }
}

impl WeakConnectionPermit {
    /// Returns the permit, unless it has been dropped.
    pub fn upgrade(&self) -> Option<ConnectionPermit> {
        self.0.upgrade().map(ConnectionPermit)
    }
}

impl ConnectionPermit {
    /// Runs `serve` with the socket on the connection's assigned worker.
    pub fn serve<F>(&self, socket: TcpStream, serve: impl FnOnce(TcpStream) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.0.assignment.serve(socket, serve);
    }

    /// Returns the other workers that are currently idle.
    pub fn idle_runtimes(&self) -> impl Iterator<Item = &Handle> {
        self.0.assignment.idle_workers()
    }

    /// Returns the index of the assigned worker.
    pub(crate) fn core(&self) -> usize {
        self.0.assignment.number()
    }

    /// Logs that the connection was rejected. Repeated rejections are rate-limited.
    pub fn log_rejection(&self, reason: impl Display) {
        let inner = &*self.0;
        let limiter = &inner.limiter.0;
        let (address, reason) = (inner.state.address, reason.to_string());
        let mut refusals = lock(&limiter.refusals);
        refusals.retain(|_, logged_at| logged_at.elapsed() < REFUSAL_INTERVAL);
        if refusals.len() >= REFUSALS_MAX || refusals.contains_key(&(address, reason.clone())) {
            return;
        }
        tracing::warn!(from = %address, port = limiter.name, reason, "rejected a connection");
        refusals.insert((address, reason), Instant::now());
    }

    /// Returns a weak reference, which does not keep the connection's slot.
    pub fn downgrade(&self) -> WeakConnectionPermit {
        WeakConnectionPermit(Arc::downgrade(&self.0))
    }

    /// Marks a password check as in progress until the returned guard is dropped.
    pub fn begin_password_check(&self) -> PasswordCheck {
        let state = Arc::clone(&self.0.state);
        state.password_checks.fetch_add(1, Ordering::Relaxed);
        PasswordCheck(state)
    }

    /// Returns whether a password check is in progress.
    pub fn is_checking_password(&self) -> bool {
        self.0.state.password_checks.load(Ordering::Relaxed) > 0
    }

    /// Evicts the connection, pending or established. Takes effect where [`Self::poll_evicted`]
    /// is polled.
    pub fn evict(&self) {
        self.0.state.evict();
    }

    /// Marks the connection as established. Returns `false` if the connection limit is reached or
    /// the connection has just been evicted.
    pub fn establish(&self) -> bool {
        let inner = &*self.0;
        if inner.slot.get().is_some() {
            return true;
        }
        // Check again under the lock: concurrent calls on one connection can get here.
        let mut pending = inner.limiter.pending();
        if inner.slot.get().is_some() {
            return true;
        }
        if inner.state.was_evicted.load(Ordering::Relaxed) {
            return false;
        }
        let Ok(slot) = Arc::clone(&inner.limiter.0.slots).try_acquire_owned() else {
            return false;
        };
        pending.retain(|one| !Arc::ptr_eq(one, &inner.state));
        let _ = inner.slot.set(slot);
        drop(pending);
        inner.state.waker.wake();
        true
    }

    /// Returns whether the connection is established.
    pub fn is_established(&self) -> bool {
        self.0.slot.get().is_some()
    }

    /// Returns whether the connection has been evicted.
    pub fn was_evicted(&self) -> bool {
        self.0.state.was_evicted.load(Ordering::Acquire)
    }

    /// Polls for eviction. Only one task may wait at a time; it is also woken when the connection
    /// becomes established.
    pub fn poll_evicted(&self, context: &mut Context<'_>) -> Poll<()> {
        self.0.state.waker.register(context.waker());
        if self.was_evicted() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Completes when the connection is evicted.
    pub async fn wait_for_eviction(&self) {
        poll_fn(|context| self.poll_evicted(context)).await;
    }
}

impl Drop for PermitInner {
    fn drop(&mut self) {
        if self.slot.get().is_none() {
            self.limiter.remove_pending(&self.state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn address(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn is_evicted(permit: &ConnectionPermit) -> bool {
        permit.wait_for_eviction().now_or_never().is_some()
    }

    #[tokio::test]
    async fn backlog_holds_a_burst_of_connections_that_are_not_accepted_yet() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        ConnectionLimiter::new("test", 10_000, Cores::here()).set_backlog(&listener);
        let address = listener.local_addr().unwrap();
        // With a full backlog, `connect` would never complete.
        let connect = || tokio::time::timeout(Duration::from_secs(30), TcpStream::connect(address));
        let burst = (0..3 * BACKLOG_MIN).map(|_| connect());
        for connected in futures_util::future::join_all(burst).await {
            connected.unwrap().unwrap();
        }
    }

    /// **DO2**.
    #[tokio::test]
    async fn eviction_takes_oldest_pending_and_spares_established() {
        let limiter = ConnectionLimiter::new("test", 12, Cores::here());
        let established = limiter.register(address(1));
        assert!(established.establish() && established.establish());
        let pending: Vec<ConnectionPermit> = (0..4).map(|_| limiter.register(address(1))).collect();
        let evicted: Vec<bool> = pending.iter().map(is_evicted).collect();
        assert_eq!(evicted, [true, false, false, false]);
        assert!(!is_evicted(&established));
        drop(pending);
        assert_eq!(limiter.pending().len(), 0);
    }

    #[tokio::test]
    async fn eviction_prefers_address_with_most_pending() {
        let limiter = ConnectionLimiter::new("test", 16, Cores::here());
        let alone = limiter.register(address(1));
        let logging_in = limiter.register(address(2));
        let _check = logging_in.begin_password_check();
        let many: Vec<ConnectionPermit> = (0..100).map(|_| limiter.register(address(2))).collect();
        assert!(!is_evicted(&alone) && !is_evicted(&logging_in));
        assert_eq!(many.iter().filter(|one| !is_evicted(one)).count(), 2);
    }

    #[tokio::test]
    async fn eviction_tie_takes_oldest_connection() {
        let limiter = ConnectionLimiter::new("test", 16, Cores::here());
        let all: Vec<ConnectionPermit> = [3, 9, 1, 7, 5]
            .map(|one| limiter.register(address(one)))
            .into();
        let evicted: Vec<bool> = all.iter().map(is_evicted).collect();
        assert_eq!(evicted, [true, false, false, false, false]);
    }

    #[tokio::test]
    async fn evicted_connection_cannot_be_established() {
        let limiter = ConnectionLimiter::new("test", 4, Cores::here());
        let first = limiter.register(address(1));
        let second = limiter.register(address(1));
        assert!(is_evicted(&first) && !first.establish());
        assert!(second.establish());
    }

    /// **DO1**.
    #[tokio::test]
    async fn connection_limit_rejects_until_a_slot_is_freed() {
        let limiter = ConnectionLimiter::new("test", 1, Cores::here());
        let first = limiter.register(address(1));
        assert!(first.establish());
        let second = limiter.register(address(1));
        assert!(!second.establish() && !second.is_established());
        drop(first);
        assert!(second.establish());
    }
}
