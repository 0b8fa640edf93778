//! Memory accounting for client requests, with a budget for the node and a share for each connection.
//!
//! `Memory` is the node's budget, `Share` is one connection's account, and [`Reservation`] is a reservation. A
//! request is counted from the moment its length is known, and its response until it is sent.
//!
//! A connection's first [`FREE_BYTES`] are not charged to the node, so small requests are still served when
//! other connections have exhausted the budget. This also keeps most requests from touching the node's
//! counter, which all threads share.
//!
//! Each request also has a counter of its own ([`Share::for_request`]). It distinguishes a request that has to wait for
//! others from one that no retry can fit.
//!
//! Change feeds stay open and read without being asked, so `feeds.rs` limits their part of the budget.
//!
//! # Invariants
//!
//! * **H1** A reservation is released when its [`Reservation`] is dropped, however the request ends.
//! * **H2** The node's counter is the sum of the connections' counters, each rounded down to a multiple of
//!   [`FREE_BYTES`].

mod feeds;

use feeds::{FeedUsage, Purpose};
use quorate_query::EVALUATION_BYTES_MAX;
use quorate_types::RequestError;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The free allowance: a connection can reserve up to this size without charging the node's budget.
pub const FREE_BYTES: usize = 16 << 10;
/// The maximum memory of one connection for concurrent requests.
const SHARE_BYTES_MAX: usize = 32 << 20;
/// The time in which a client must read [`SLOW_BYTES`] if it holds much memory while other clients are being
/// rejected.
pub const SLOW_AFTER: Duration = Duration::from_secs(5);
/// See [`SLOW_AFTER`].
pub const SLOW_BYTES: usize = 256 << 10;
/// The maximum size of one request's result.
pub const RESULT_BYTES_MAX: usize = 256 << 20;
/// The size that a page may always reach.
pub const PAGE_BYTES: usize = 4 << 20;
/// The size that a page may reach if the node has plenty of memory.
const LARGE_PAGE_BYTES: usize = 128 << 20;

/// The memory budget that all clients of a node share.
#[derive(Debug)]
pub struct Memory {
    /// Signed because two threads of one connection can update it in another order than the connection's own
    /// counter, which makes it negative for a moment.
    used: AtomicIsize,
    bytes_max: usize,
    is_short: AtomicBool,
    is_critical: AtomicBool,
    feeds: FeedUsage,
}

/// One connection's share of the memory budget. Clones refer to the same account.
#[derive(Debug, Clone)]
pub struct Share(Arc<Scope>);

#[derive(Debug)]
struct Scope {
    account: Arc<Account>,
    /// The bytes of the one request that uses this share, or `None` if the whole connection uses it.
    request_bytes: Option<AtomicUsize>,
}

#[derive(Debug)]
struct Account {
    memory: Arc<Memory>,
    used: AtomicUsize,
    purpose: Purpose,
    /// The separate account for the pages of the connection's change feeds.
    feed_pages: OnceLock<Share>,
}

/// A memory reservation, released on drop. The default value belongs to no connection and is not counted.
#[derive(Debug, Default)]
pub struct Reservation {
    share: Option<Share>,
    bytes: usize,
}

/// The error for an exhausted client memory budget. Except for `TooLarge`, a retry may succeed later or on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MemoryExhausted {
    /// Requests have used up the budget.
    #[error(
        "The node is overloaded: client requests need more than its limit of {bytes_max} bytes of memory; retry later"
    )]
    Budget {
        /// The size of the budget in bytes.
        bytes_max: usize,
    },
    /// The request would exceed the budget even if it were the only one.
    #[error(
        "The request alone needs more than {bytes_max} bytes of memory, the limit client_memory_bytes: use fewer or smaller values, or split the request"
    )]
    TooLarge {
        /// The size of the budget in bytes.
        bytes_max: usize,
    },
    /// The process as a whole is short of memory.
    #[error(
        "The node is close to its memory limit and is temporarily rejecting large requests; retry later"
    )]
    Process,
    /// Open change feeds have used up their part of the budget.
    #[error(
        "Too many change feeds are open on this node: they may take {bytes_max} bytes, a quarter of client_memory_bytes; close some, or use another node"
    )]
    Subscriptions {
        /// The size of that part in bytes.
        bytes_max: usize,
    },
    /// Pages of change feeds have used up their part of the budget.
    #[error(
        "The node is overloaded: unsent pages of change feeds hold more than their limit of {bytes_max} bytes of memory; retry later"
    )]
    FeedPages {
        /// The size of that part in bytes.
        bytes_max: usize,
    },
}

impl From<MemoryExhausted> for RequestError {
    fn from(exhausted: MemoryExhausted) -> Self {
        match exhausted {
            MemoryExhausted::TooLarge { .. } => Self::Invalid(exhausted.to_string()),
            _ => Self::Overloaded(exhausted.to_string()),
        }
    }
}

impl Memory {
    /// Creates a budget of `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicIsize::new(0),
            bytes_max,
            is_short: AtomicBool::new(false),
            is_critical: AtomicBool::new(false),
            feeds: FeedUsage::default(),
        })
    }

    /// Sets whether the process is about to run out of memory. While it is, connections are limited to their
    /// free allowance.
    pub fn set_short(&self, is_short: bool) {
        self.is_short.store(is_short, Ordering::Relaxed);
    }

    /// Sets whether the shortage has grown although only small requests are accepted. No write is accepted then.
    pub fn set_critical(&self, is_critical: bool) {
        self.is_critical.store(is_critical, Ordering::Relaxed);
    }

    /// See [`Memory::set_short`].
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Returns the bytes reserved by all connections, each rounded down (**H2**).
    pub fn used(&self) -> usize {
        usize::try_from(self.used.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Creates the share of a new connection.
    pub fn share(self: &Arc<Self>) -> Share {
        self.account(Purpose::Requests)
    }

    fn account(self: &Arc<Self>, purpose: Purpose) -> Share {
        let account = Arc::new(Account {
            memory: Arc::clone(self),
            used: AtomicUsize::new(0),
            purpose,
            feed_pages: OnceLock::new(),
        });
        Share(Arc::new(Scope {
            account,
            request_bytes: None,
        }))
    }
}

impl Share {
    /// Returns the share of one request of this connection, whose message already holds `message_bytes`.
    #[inline]
    #[must_use]
    pub fn for_request(&self, message_bytes: usize) -> Self {
        Self(Arc::new(Scope {
            account: Arc::clone(&self.0.account),
            request_bytes: Some(AtomicUsize::new(message_bytes)),
        }))
    }

    /// Returns whether an error is that of a request whose reservations together exceed the budget. The request may
    /// still succeed if it does less at once.
    #[cold]
    pub fn is_too_large(&self, error: &RequestError) -> bool {
        let bytes_max = self.0.account.memory.bytes_max;
        *error == RequestError::from(MemoryExhausted::TooLarge { bytes_max })
    }

    /// Returns a number that identifies the connection while it is open. Two connections rarely have the same.
    pub fn connection_id(&self) -> u32 {
        (Arc::as_ptr(&self.0.account).addr() / size_of::<Account>()) as u32
    }

    /// Returns the bytes reserved by the connection.
    #[inline]
    pub fn used(&self) -> usize {
        self.0.account.used.load(Ordering::Relaxed)
    }

    /// Returns the connection's limit for concurrent requests. At the limit, it starts no further request.
    #[inline]
    pub fn bytes_max(&self) -> usize {
        (self.0.account.memory.bytes_max / 8).min(SHARE_BYTES_MAX)
    }

    /// Returns the maximum size of one request's result.
    #[inline]
    pub fn result_bytes_max(&self) -> usize {
        (self.0.account.memory.bytes_max / 2).min(RESULT_BYTES_MAX)
    }

    /// Returns the maximum size of the values that one step of a request builds.
    pub fn evaluation_bytes_max(&self) -> usize {
        (self.0.account.memory.bytes_max / 4 * 3).min(EVALUATION_BYTES_MAX)
    }

    /// Returns the size at which a page ends now, even if it has fewer rows than were asked for.
    ///
    /// A page may take a quarter of the clients' memory while half of that memory is free. The other
    /// half stays available for pages of the usual size.
    #[inline]
    pub fn page_bytes_max(&self) -> usize {
        let memory = &self.0.account.memory;
        if memory.is_short() || memory.used() > memory.bytes_max / 2 {
            return PAGE_BYTES;
        }
        (memory.bytes_max / 4).clamp(PAGE_BYTES, LARGE_PAGE_BYTES)
    }

    /// Returns an empty reservation for a request that is still arriving. It is charged to the node but not to
    /// this connection, because the connection must still be read for the request to complete.
    pub fn arriving(&self) -> Reservation {
        self.0.account.memory.share().nothing()
    }

    /// Fails if the node is critically short of memory, because writes stay in memory after they are acknowledged.
    #[inline]
    pub fn check_writable(&self) -> Result<(), RequestError> {
        if self.0.account.memory.is_critical.load(Ordering::Relaxed) {
            let message = "The node is close to its memory limit and is temporarily rejecting writes; retry later";
            return Err(RequestError::Overloaded(message.to_owned()));
        }
        Ok(())
    }

    /// Returns whether the connection is within its free allowance.
    #[inline]
    pub fn is_within_free_allowance(&self) -> bool {
        self.used() <= FREE_BYTES
    }

    /// Returns an empty reservation for this connection.
    #[inline]
    pub fn nothing(&self) -> Reservation {
        Reservation {
            share: Some(self.clone()),
            bytes: 0,
        }
    }

    /// Reserves `bytes`, or fails if the node's budget is exhausted.
    #[inline]
    pub fn hold(&self, bytes: usize) -> Result<Reservation, MemoryExhausted> {
        let mut held = self.nothing();
        held.resize(bytes)?;
        Ok(held)
    }

    /// Returns whether this connection exceeds its free allowance while the node's budget is nearly exhausted,
    /// or that of change feeds, so that it may cause other requests to be rejected.
    pub fn is_blocking_others(&self) -> bool {
        let memory = &self.0.account.memory;
        let is_exhausted = memory.used() > memory.bytes_max / 8 * 7;
        let pages = self.0.account.feed_pages.get();
        let has_pages = pages.is_some_and(|pages| !pages.is_within_free_allowance());
        if has_pages {
            is_exhausted || !self.may_start_feed_page()
        } else {
            is_exhausted && !self.is_within_free_allowance()
        }
    }

    /// Adds `bytes` to the counters. They are added even if the budget is exceeded and an error is returned.
    fn add(&self, bytes: usize) -> Result<(), MemoryExhausted> {
        let account = &*self.0.account;
        if let Some(counter) = account.feed_counter() {
            counter.fetch_add(bytes, Ordering::Relaxed);
        }
        if let Some(counter) = &self.0.request_bytes {
            counter.fetch_add(bytes, Ordering::Relaxed);
        }
        let before = account.used.fetch_add(bytes, Ordering::Relaxed);
        let added = round_down(before + bytes) - round_down(before);
        if added == 0 {
            return Ok(());
        }
        let memory = &account.memory;
        let others = memory
            .used
            .fetch_add(added.cast_signed(), Ordering::Relaxed);
        let others = usize::try_from(others).unwrap_or(0);
        if memory.is_short() {
            return Err(MemoryExhausted::Process);
        }
        if others + added > memory.bytes_max {
            return Err(MemoryExhausted::Budget {
                bytes_max: memory.bytes_max,
            });
        }
        Ok(())
    }

    fn subtract(&self, bytes: usize) {
        let account = &*self.0.account;
        if let Some(counter) = account.feed_counter() {
            counter.fetch_sub(bytes, Ordering::Relaxed);
        }
        if let Some(counter) = &self.0.request_bytes {
            counter.fetch_sub(bytes, Ordering::Relaxed);
        }
        let before = account.used.fetch_sub(bytes, Ordering::Relaxed);
        assert!(before >= bytes, "H1: only what is held is given back");
        let subtracted = round_down(before) - round_down(before - bytes);
        if subtracted > 0 {
            let used = &account.memory.used;
            used.fetch_sub(subtracted.cast_signed(), Ordering::Relaxed);
        }
    }
}

/// Returns the part of a connection's bytes that is charged to the node (**H2**).
const fn round_down(bytes: usize) -> usize {
    bytes / FREE_BYTES * FREE_BYTES
}

impl Reservation {
    /// Changes the reservation to `bytes`. On error, the reservation is unchanged.
    #[inline]
    pub fn resize(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let Some(share) = &self.share else {
            return Ok(());
        };
        if bytes > self.bytes {
            let more = bytes - self.bytes;
            if let Err(exhausted) = share.add(more) {
                share.subtract(more);
                return Err(self.refusal(more, exhausted));
            }
        } else {
            share.subtract(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Returns the error for a failure to grow by `more` bytes.
    #[cold]
    fn refusal(&self, more: usize, exhausted: MemoryExhausted) -> MemoryExhausted {
        let bytes_max = self.budget_bytes();
        if round_down(self.request_bytes() + more) > bytes_max {
            return MemoryExhausted::TooLarge { bytes_max };
        }
        exhausted
    }

    fn budget_bytes(&self) -> usize {
        let share = self.share.as_ref();
        share.map_or(usize::MAX, |share| share.0.account.memory.bytes_max)
    }

    /// Returns the size of all reservations of this one's request, or its own size if it belongs to no request.
    fn request_bytes(&self) -> usize {
        let share = self.share.as_ref();
        let counter = share.and_then(|share| share.0.request_bytes.as_ref());
        counter.map_or(self.bytes, |counter| counter.load(Ordering::Relaxed))
    }

    /// Returns the size up to which this reservation and the others of its request leave an eighth of the budget free.
    pub fn fair_bytes_max(&self) -> usize {
        let others = self.request_bytes().saturating_sub(self.bytes);
        (self.budget_bytes() / 8 * 7).saturating_sub(others)
    }

    /// Like [`Self::resize`], but succeeds even beyond the budget. For small buffers that are already
    /// allocated.
    pub fn count(&mut self, bytes: usize) {
        if self.resize(bytes).is_err()
            && let Some(share) = &self.share
        {
            let _ = share.add(bytes - self.bytes);
            self.bytes = bytes;
        }
    }

    /// Returns the size of the reservation.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Merges another reservation of the same connection into this one. If this one belongs to a request, the other
    /// must belong to the same.
    #[inline]
    pub fn absorb(&mut self, mut other: Self) {
        if self.share.is_some() {
            self.bytes += std::mem::take(&mut other.bytes);
        }
    }
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        if let Some(share) = self.share.as_ref().filter(|_| self.bytes > 0) {
            share.subtract(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn used(memory: &Memory) -> usize {
        usize::try_from(memory.used.load(Ordering::Relaxed)).unwrap()
    }

    #[test]
    fn a_release_that_overtakes_an_addition_rejects_no_request() {
        let memory = Memory::new(64 * MIB);
        let racing = memory.share();
        // The first half of `add`, interrupted by a release on another thread.
        racing.0.account.used.fetch_add(MIB, Ordering::Relaxed);
        racing.subtract(MIB);
        assert_eq!(memory.used(), 0);
        assert!(memory.share().hold(FREE_BYTES).is_ok());
    }

    /// **H2**.
    #[test]
    fn dropped_reservations_release_their_memory() {
        let memory = Memory::new(64 * MIB);
        let (one, other) = (memory.share(), memory.share());
        let mut first = one.hold(MIB).unwrap();
        let second = other.hold(FREE_BYTES + 1).unwrap();
        assert_eq!((one.used(), other.used()), (MIB, FREE_BYTES + 1));
        assert_eq!(used(&memory), MIB + FREE_BYTES);
        first.resize(10).unwrap();
        drop(second);
        assert_eq!((one.used(), other.used(), used(&memory)), (10, 0, 0));
        let mut all = one.hold(2 * MIB).unwrap();
        all.absorb(first);
        assert_eq!(one.used(), 2 * MIB + 10);
        drop(all);
        assert_eq!((one.used(), used(&memory)), (0, 0));
    }

    #[test]
    fn small_reservation_succeeds_when_node_budget_is_exhausted() {
        let memory = Memory::new(8 * MIB);
        let large: Vec<Share> = (0..4).map(|_| memory.share()).collect();
        let held: Vec<Reservation> = large
            .iter()
            .map(|share| share.hold(2 * MIB).unwrap())
            .collect();
        let light = memory.share();
        let full = MemoryExhausted::Budget { bytes_max: 8 * MIB };
        assert_eq!(light.hold(MIB).unwrap_err(), full);
        assert_eq!((light.used(), used(&memory)), (0, 8 * MIB));
        let mut small = light.hold(FREE_BYTES - 1).unwrap();
        assert_eq!(small.resize(FREE_BYTES).unwrap_err(), full);
        drop(held);
        assert!(small.resize(MIB).is_ok());
    }

    #[test]
    fn request_is_overloaded_only_if_it_would_fit_alone() {
        let memory = Memory::new(8 * MIB);
        let (connection, bytes_max) = (memory.share(), 8 * MIB);
        let too_large = MemoryExhausted::TooLarge { bytes_max };
        assert_eq!(connection.hold(9 * MIB).unwrap_err(), too_large);
        let message = connection.hold(2 * MIB).unwrap();
        let request = connection.for_request(message.bytes());
        let first = request.hold(3 * MIB).unwrap();
        assert_eq!(request.nothing().fair_bytes_max(), 2 * MIB);
        let other = connection.for_request(0).hold(2 * MIB).unwrap();
        let busy = RequestError::from(request.hold(3 * MIB).unwrap_err());
        assert!(matches!(busy, RequestError::Overloaded(_)) && !request.is_too_large(&busy));
        let never = RequestError::from(request.hold(4 * MIB).unwrap_err());
        assert!(matches!(never, RequestError::Invalid(_)) && request.is_too_large(&never));
        drop((first, other));
        assert!(request.hold(6 * MIB).is_ok());
        memory.set_short(true);
        assert_eq!(request.hold(7 * MIB).unwrap_err(), too_large);
    }

    #[test]
    fn count_accounts_for_bytes_beyond_the_budget() {
        let memory = Memory::new(8 * MIB);
        let (large, light) = (memory.share(), memory.share());
        let _all = large.hold(8 * MIB).unwrap();
        let mut small = light.nothing();
        small.count(FREE_BYTES);
        assert_eq!(
            (light.used(), used(&memory)),
            (FREE_BYTES, 8 * MIB + FREE_BYTES)
        );
        assert!(large.is_blocking_others() && !light.is_blocking_others());
        drop(small);
        assert_eq!((light.used(), used(&memory)), (0, 8 * MIB));
    }

    #[test]
    fn shortage_of_process_memory_is_not_reported_as_a_budget() {
        let memory = Memory::new(8 * MIB);
        memory.set_short(true);
        let error = memory.share().hold(MIB).unwrap_err().to_string();
        assert!(error.contains("close to its memory limit"), "{error}");
    }

    #[test]
    fn small_writes_are_accepted_until_the_shortage_is_critical() {
        let memory = Memory::new(8 * MIB);
        let share = memory.share();
        memory.set_short(true);
        assert!(share.hold(100).is_ok() && share.check_writable().is_ok());
        memory.set_critical(true);
        let refused = share.check_writable();
        assert!(matches!(refused, Err(RequestError::Overloaded(_))));
    }

    #[test]
    fn default_reservation_is_not_accounted() {
        let mut held = Reservation::default();
        held.resize(usize::MAX).unwrap();
        held.absorb(Reservation::default());
    }
}
