//! Who is connected to a port, and who must go first.
//!
//! ```text
//!   accepted ──▶ newcomer ──introduces itself──▶ guest
//!                   └── too many newcomers: one goes
//! ```
//!
//! Newcomers have said nothing that is worth a connection yet. They never keep others out: whoever comes
//! after too many of them takes a place of the address that has most, the oldest first; and that only after
//! a moment, in which the others may say who they are. How long one may stay, and how much may be held for
//! it, is decided where its bytes are read.
//!
//! # Invariants
//!
//! * **DO1** There are never more guests than the door was made for.
//! * **DO2** No guest has to go for a newcomer. One whose password is being checked goes after all others of
//!   its address.

use crate::Cores;
use crate::cores::Seat;
use crate::socket::set_up;
use futures_util::task::AtomicWaker;
use socket2::SockRef;
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::fmt::Display;
use std::future::poll_fn;
use std::net::IpAddr;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::OnceLock;
use std::sync::PoisonError;
use std::sync::Weak;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::task::Poll;
use std::time::Duration;
use std::time::Instant;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::Semaphore;

/// How long a newcomer may take to introduce itself.
pub const INTRODUCED_WITHIN: Duration = Duration::from_secs(10);
/// Bytes that are taken of one before that.
pub const NEWCOMER_BYTES_MAX: usize = 64 << 10;
/// Newcomers that have to make room had so long to speak.
const HEARD_WITHIN: Duration = Duration::from_millis(200);
/// After an accept failed (no more file descriptors, as a rule).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How often the same refusal is said.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(10);
/// Refusals that are said in that time.
const REFUSALS_MAX: usize = 100;
/// Newcomers at once: a quarter as many as there may be guests, and no more than this.
const NEWCOMERS_MAX: usize = 1_024;
/// The listen backlog that a socket has by default.
const BACKLOG_MIN: usize = 128;

/// Counts the connections of a port. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub struct Door(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// What its port is called in the log.
    name: &'static str,
    /// Whose refusals were said lately, and when.
    refusals: Mutex<BTreeMap<(IpAddr, String), Instant>>,
    guests: Arc<Semaphore>,
    newcomers_max: usize,
    newcomers: Mutex<VecDeque<Arc<Newcomer>>>,
    cores: Cores,
}

/// One connection, from its first moment to its last. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub struct Visitor(Arc<Place>);

#[derive(Debug)]
struct Place {
    door: Door,
    newcomer: Arc<Newcomer>,
    /// Taken when it introduces itself.
    guest: OnceLock<OwnedSemaphorePermit>,
    seat: Seat,
}

/// See [`Visitor::proves`].
#[derive(Debug)]
pub struct Proving(Arc<Newcomer>);

impl Drop for Proving {
    fn drop(&mut self) {
        self.0.proving.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A [`Visitor`] that does not keep its place.
#[derive(Debug)]
pub struct WeakVisitor(Weak<Place>);

#[derive(Debug)]
struct Newcomer {
    address: IpAddr,
    /// Passwords that are being checked for it.
    proving: AtomicU32,
    is_sent_away: AtomicBool,
    /// Of whoever reads for it.
    waiting: AtomicWaker,
}

impl Door {
    /// A door for so many guests, who are served on these cores. `name` is what the log calls it.
    pub fn new(name: &'static str, guests_max: usize, cores: Cores) -> Self {
        Self(Arc::new(Inner {
            name,
            refusals: Mutex::default(),
            guests: Arc::new(Semaphore::new(guests_max)),
            newcomers_max: (guests_max / 4).clamp(1, NEWCOMERS_MAX),
            newcomers: Mutex::default(),
            cores,
        }))
    }

    pub(crate) fn cores(&self) -> &Cores {
        &self.0.cores
    }

    /// The queue is whole between any two statements: poisoning is passed over.
    fn newcomers(&self) -> MutexGuard<'_, VecDeque<Arc<Newcomer>>> {
        let newcomers = self.0.newcomers.lock();
        newcomers.unwrap_or_else(PoisonError::into_inner)
    }

    /// Sizes the listen backlog for the port's connection limit, up to 4,096. When the backlog is full,
    /// a client waits at least a second for its SYN to be sent again.
    ///
    /// A larger backlog would let a flood of silent connections delay other clients, because
    /// [`Door::accept`] slows down while too many handshakes are pending.
    pub fn set_backlog(&self, listener: &TcpListener) {
        let backlog = (4 * self.0.newcomers_max).max(BACKLOG_MIN);
        // On a socket that already listens, this only changes the backlog.
        if let Err(error) = SockRef::from(listener).listen(backlog as i32) {
            tracing::warn!(
                port = self.0.name,
                %error,
                "failed to raise the listen backlog; bursts of connections may be delayed"
            );
        }
    }

    /// Waits for the next connection and lets it in, after a moment if there are too many newcomers.
    pub async fn accept(&self, listener: &TcpListener) -> (TcpStream, SocketAddr, Visitor) {
        let (socket, peer) = loop {
            match listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => {
                    tracing::warn!(port = self.0.name, %error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        };
        set_up(&socket);
        let newcomers_max = self.0.newcomers_max;
        if self.newcomers().len() >= newcomers_max {
            let moment = HEARD_WITHIN / u32::try_from(newcomers_max).unwrap_or(u32::MAX);
            tokio::time::sleep(moment.max(Duration::from_millis(1))).await;
        }
        (socket, peer, self.let_in(peer.ip()))
    }

    fn let_in(&self, address: IpAddr) -> Visitor {
        let newcomer = Arc::new(Newcomer {
            address,
            proving: AtomicU32::new(0),
            is_sent_away: AtomicBool::new(false),
            waiting: AtomicWaker::new(),
        });
        let mut newcomers = self.newcomers();
        newcomers.push_back(Arc::clone(&newcomer));
        if newcomers.len() > self.0.newcomers_max
            && let Some(place) = least_welcome(&newcomers)
            && let Some(gone) = newcomers.remove(place)
        {
            gone.send_away();
        }
        drop(newcomers);
        Visitor(Arc::new(Place {
            door: self.clone(),
            newcomer,
            guest: OnceLock::new(),
            seat: self.0.cores.seat(),
        }))
    }

    fn forget(&self, newcomer: &Arc<Newcomer>) {
        self.newcomers().retain(|one| !Arc::ptr_eq(one, newcomer));
    }
}

/// The oldest of the address that has most, of two such the one whose oldest came first; one whose password is
/// being checked only when all others of its address are such.
fn least_welcome(newcomers: &VecDeque<Arc<Newcomer>>) -> Option<usize> {
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for newcomer in newcomers {
        *counts.entry(newcomer.address).or_default() += 1;
    }
    let most = counts.values().max()?;
    let has_most = |newcomer: &&Arc<Newcomer>| counts.get(&newcomer.address) == Some(most);
    let most = newcomers.iter().find(has_most)?.address;
    let of_most = || {
        let all = newcomers.iter().enumerate();
        all.filter(|(_, newcomer)| newcomer.address == most)
    };
    let is_idle = |newcomer: &Newcomer| newcomer.proving.load(Ordering::Relaxed) == 0;
    let idle = of_most().find(|(_, newcomer)| is_idle(newcomer));
    idle.or_else(|| of_most().next()).map(|(place, _)| place)
}

impl Newcomer {
    fn send_away(&self) {
        self.is_sent_away.store(true, Ordering::Release);
        self.waiting.wake();
    }
}

impl WeakVisitor {
    /// The visitor, if it is still there.
    pub fn upgrade(&self) -> Option<Visitor> {
        self.0.upgrade().map(Visitor)
    }
}

impl Visitor {
    /// Serves its socket, on the core that was chosen for it.
    pub fn serve<F>(&self, socket: TcpStream, serve: impl FnOnce(TcpStream) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.0.seat.serve(socket, serve);
    }

    /// Other cores that have nothing to do now.
    pub fn sleeping_cores(&self) -> impl Iterator<Item = &Handle> {
        self.0.seat.sleeping()
    }

    /// The number of that core.
    pub(crate) fn core(&self) -> usize {
        self.0.seat.number()
    }

    /// Says in the log that it was refused, and why: the same only now and then.
    pub fn note_refusal(&self, reason: impl Display) {
        let place = &*self.0;
        let door = &place.door.0;
        let (address, reason) = (place.newcomer.address, reason.to_string());
        let mut refusals = door.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.retain(|_, said| said.elapsed() < REFUSAL_INTERVAL);
        if refusals.len() >= REFUSALS_MAX || refusals.contains_key(&(address, reason.clone())) {
            return;
        }
        tracing::warn!(from = %address, port = door.name, reason, "rejected a connection");
        refusals.insert((address, reason), Instant::now());
    }

    /// A handle that does not keep its place.
    pub fn downgrade(&self) -> WeakVisitor {
        WeakVisitor(Arc::downgrade(&self.0))
    }

    /// Its password is being checked until this is dropped.
    pub fn proves(&self) -> Proving {
        let newcomer = Arc::clone(&self.0.newcomer);
        newcomer.proving.fetch_add(1, Ordering::Relaxed);
        Proving(newcomer)
    }

    /// Whether its password is being checked.
    pub fn is_proving(&self) -> bool {
        self.0.newcomer.proving.load(Ordering::Relaxed) > 0
    }

    /// Ends its connection, guest or not, where that is asked with [`Self::poll_sent_away`].
    pub fn send_away(&self) {
        self.0.newcomer.send_away();
    }

    /// The newcomer has said who it is. Gives back whether it may stay: there may be no room for one more
    /// guest, or it had to go a moment ago.
    pub fn introduce(&self) -> bool {
        let place = &*self.0;
        if place.guest.get().is_some() {
            return true;
        }
        // Several calls of one connection may come here at once.
        let mut newcomers = place.door.newcomers();
        if place.guest.get().is_some() {
            return true;
        }
        if place.newcomer.is_sent_away.load(Ordering::Relaxed) {
            return false;
        }
        let Ok(guest) = Arc::clone(&place.door.0.guests).try_acquire_owned() else {
            return false;
        };
        newcomers.retain(|one| !Arc::ptr_eq(one, &place.newcomer));
        let _ = place.guest.set(guest);
        drop(newcomers);
        place.newcomer.waiting.wake();
        true
    }

    /// Whether it has introduced itself.
    pub fn is_guest(&self) -> bool {
        self.0.guest.get().is_some()
    }

    /// Whether it has to go.
    pub fn is_sent_away(&self) -> bool {
        self.0.newcomer.is_sent_away.load(Ordering::Acquire)
    }

    /// Ready when it has to go. One task at a time may wait, and is woken too when the newcomer becomes
    /// a guest.
    pub fn poll_sent_away(&self, context: &mut Context<'_>) -> Poll<()> {
        self.0.newcomer.waiting.register(context.waker());
        if self.is_sent_away() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Completes when it has to go.
    pub async fn sent_away(&self) {
        poll_fn(|context| self.poll_sent_away(context)).await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.guest.get().is_none() {
            self.door.forget(&self.newcomer);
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

    fn must_go(visitor: &Visitor) -> bool {
        visitor.sent_away().now_or_never().is_some()
    }

    #[tokio::test]
    async fn backlog_holds_a_burst_of_connections_that_are_not_accepted_yet() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Door::new("test", 10_000, Cores::here()).set_backlog(&listener);
        let address = listener.local_addr().unwrap();
        // With a full backlog, `connect` would never complete.
        let connect = || tokio::time::timeout(Duration::from_secs(30), TcpStream::connect(address));
        let burst = (0..3 * BACKLOG_MIN).map(|_| connect());
        for connected in futures_util::future::join_all(burst).await {
            connected.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn the_oldest_newcomer_goes_first_and_a_guest_never() {
        let door = Door::new("test", 12, Cores::here());
        let guest = door.let_in(address(1));
        assert!(guest.introduce() && guest.introduce());
        let newcomers: Vec<Visitor> = (0..4).map(|_| door.let_in(address(1))).collect();
        let gone: Vec<bool> = newcomers.iter().map(must_go).collect();
        assert_eq!(gone, [true, false, false, false]);
        assert!(!must_go(&guest));
        drop(newcomers);
        assert_eq!(door.newcomers().len(), 0);
    }

    #[tokio::test]
    async fn the_address_that_has_most_newcomers_loses_one_first() {
        let door = Door::new("test", 16, Cores::here());
        let alone = door.let_in(address(1));
        let proving = door.let_in(address(2));
        let _proving = proving.proves();
        let many: Vec<Visitor> = (0..100).map(|_| door.let_in(address(2))).collect();
        assert!(!must_go(&alone) && !must_go(&proving));
        assert_eq!(many.iter().filter(|one| !must_go(one)).count(), 2);
    }

    #[tokio::test]
    async fn of_addresses_that_have_one_each_the_oldest_goes() {
        let door = Door::new("test", 16, Cores::here());
        let all: Vec<Visitor> = [3, 9, 1, 7, 5].map(|one| door.let_in(address(one))).into();
        let gone: Vec<bool> = all.iter().map(must_go).collect();
        assert_eq!(gone, [true, false, false, false, false]);
    }

    #[tokio::test]
    async fn whoever_had_to_go_does_not_become_a_guest() {
        let door = Door::new("test", 4, Cores::here());
        let first = door.let_in(address(1));
        let second = door.let_in(address(1));
        assert!(must_go(&first) && !first.introduce());
        assert!(second.introduce());
    }

    #[tokio::test]
    async fn a_full_house_takes_no_more_guests_until_one_has_left() {
        let door = Door::new("test", 1, Cores::here());
        let first = door.let_in(address(1));
        assert!(first.introduce());
        let second = door.let_in(address(1));
        assert!(!second.introduce() && !second.is_guest());
        drop(first);
        assert!(second.introduce());
    }
}
