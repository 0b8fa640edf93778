//! What clients may make a node hold: counted in bytes, against a share for each connection and a
//! whole for the node.
//!
//! Requests count, from the moment their length is known, and so do their answers, until they are
//! sent. A connection's first [`FREE_BYTES`] count for nobody else: while others hold all there is,
//! whoever asks little is still answered. That also keeps the node's counter, which all threads share,
//! out of most requests.
//!
//! # Invariants
//!
//! * **H1** What is held is given back when its [`Held`] is dropped, however the request ends.
//! * **H2** The node's counter is the sum of what each connection holds, each rounded down to whole
//!   [`FREE_BYTES`].

use quorate_types::RequestError;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicIsize;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// What a connection may always hold.
pub const FREE_BYTES: usize = 16 << 10;
/// What a connection may hold for several requests, at most.
const SHARE_BYTES_MAX: usize = 32 << 20;
/// A client that holds much while others find no room has so long to take [`SLOW_BYTES`] of it.
pub const SLOW_AFTER: Duration = Duration::from_secs(5);
/// See [`SLOW_AFTER`].
pub const SLOW_BYTES: usize = 256 << 10;
/// What the result of one request may take, at most.
pub const RESULT_BYTES_MAX: usize = 256 << 20;
/// The size that a page may always reach.
pub const PAGE_BYTES: usize = 4 << 20;
/// The size that a page may reach if the node has plenty of memory.
const LARGE_PAGE_BYTES: usize = 128 << 20;

/// What all clients of a node hold together.
#[derive(Debug)]
pub struct Memory {
    /// Signed because two threads of one connection can update it in another order than the connection's own
    /// counter, which makes it negative for a moment.
    used: AtomicIsize,
    bytes_max: usize,
    is_short: AtomicBool,
}

/// What one connection holds. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub struct Share(Arc<Account>);

#[derive(Debug)]
struct Account {
    memory: Arc<Memory>,
    used: AtomicUsize,
}

/// Bytes that a connection holds until this is dropped. The default is nobody's, and not counted.
#[derive(Debug, Default)]
pub struct Held {
    share: Option<Share>,
    bytes: usize,
}

/// The clients of the node hold all they may: there may be room a moment later, or on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "The node is overloaded: client requests need more than its limit of {bytes_max} bytes of memory; retry later"
)]
pub struct NoRoom {
    /// What all may take.
    pub bytes_max: usize,
}

impl From<NoRoom> for RequestError {
    fn from(no_room: NoRoom) -> Self {
        Self::Overloaded(no_room.to_string())
    }
}

impl Memory {
    /// A whole of so many bytes.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicIsize::new(0),
            bytes_max,
            is_short: AtomicBool::new(false),
        })
    }

    /// Tells whether the process is about to run out of memory: a connection then gets no more than is free.
    pub fn set_short(&self, is_short: bool) {
        self.is_short.store(is_short, Ordering::Relaxed);
    }

    /// See [`Memory::set_short`].
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// What all hold now, rounded down.
    pub fn used(&self) -> usize {
        usize::try_from(self.used.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// The share of a new connection.
    pub fn share(self: &Arc<Self>) -> Share {
        Share(Arc::new(Account {
            memory: Arc::clone(self),
            used: AtomicUsize::new(0),
        }))
    }
}

impl Share {
    /// What the connection holds.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// What the connection may hold for several requests: whoever holds so much begins no others.
    pub fn bytes_max(&self) -> usize {
        (self.0.memory.bytes_max / 8).min(SHARE_BYTES_MAX)
    }

    /// What the result of one request may take.
    pub fn result_bytes_max(&self) -> usize {
        (self.0.memory.bytes_max / 2).min(RESULT_BYTES_MAX)
    }

    /// Returns the size at which a page ends now, even if it has fewer rows than were asked for.
    ///
    /// A page may take a quarter of the clients' memory while half of that memory is free. The other
    /// half stays available for pages of the usual size.
    pub fn page_bytes_max(&self) -> usize {
        let memory = &self.0.memory;
        if memory.is_short() || memory.used() > memory.bytes_max / 2 {
            return PAGE_BYTES;
        }
        (memory.bytes_max / 4).clamp(PAGE_BYTES, LARGE_PAGE_BYTES)
    }

    /// Nothing yet, for what is still arriving: the node counts it, but it does not keep the connection from
    /// being read, or it would never be whole.
    pub fn arriving(&self) -> Held {
        self.0.memory.share().nothing()
    }

    /// Whether the node takes writes: they stay in memory after their answer.
    pub fn check_writable(&self) -> Result<(), RequestError> {
        if self.0.memory.is_short() {
            let why = "The node is close to its memory limit and is temporarily rejecting writes; retry later";
            return Err(RequestError::Overloaded(why.to_owned()));
        }
        Ok(())
    }

    /// Whether the connection holds no more than is free.
    pub fn is_modest(&self) -> bool {
        self.used() <= FREE_BYTES
    }

    /// Nothing yet, for this connection.
    pub fn nothing(&self) -> Held {
        Held {
            share: Some(self.clone()),
            bytes: 0,
        }
    }

    /// Holds so many bytes.
    pub fn hold(&self, bytes: usize) -> Result<Held, NoRoom> {
        let mut held = self.nothing();
        held.resize(bytes)?;
        Ok(held)
    }

    /// Whether others are refused while this connection holds more than is free.
    pub fn is_in_the_way(&self) -> bool {
        let memory = &self.0.memory;
        !self.is_modest() && memory.used() > memory.bytes_max / 8 * 7
    }

    /// Counts so many bytes more, also when there is no room for them.
    fn add(&self, bytes: usize) -> Result<(), NoRoom> {
        let account = &*self.0;
        let before = account.used.fetch_add(bytes, Ordering::Relaxed);
        let added = whole(before + bytes) - whole(before);
        if added == 0 {
            return Ok(());
        }
        let memory = &account.memory;
        let others = memory
            .used
            .fetch_add(added.cast_signed(), Ordering::Relaxed);
        let others = usize::try_from(others).unwrap_or(0);
        if memory.is_short() {
            return Err(NoRoom { bytes_max: others });
        }
        if others + added > memory.bytes_max {
            return Err(NoRoom {
                bytes_max: memory.bytes_max,
            });
        }
        Ok(())
    }

    fn subtract(&self, bytes: usize) {
        let account = &*self.0;
        let before = account.used.fetch_sub(bytes, Ordering::Relaxed);
        assert!(before >= bytes, "H1: only what is held is given back");
        let subtracted = whole(before) - whole(before - bytes);
        if subtracted > 0 {
            let used = &account.memory.used;
            used.fetch_sub(subtracted.cast_signed(), Ordering::Relaxed);
        }
    }
}

/// What of a connection's bytes the node counts (**H2**).
const fn whole(bytes: usize) -> usize {
    bytes / FREE_BYTES * FREE_BYTES
}

impl Held {
    /// Holds so many bytes instead. On an error it holds what it did before.
    pub fn resize(&mut self, bytes: usize) -> Result<(), NoRoom> {
        let Some(share) = &self.share else {
            return Ok(());
        };
        if bytes > self.bytes {
            let more = bytes - self.bytes;
            if let Err(no_room) = share.add(more) {
                share.subtract(more);
                return Err(no_room);
            }
        } else {
            share.subtract(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// As [`Self::resize`], whether there is room or not: for what is small, and there already.
    pub fn count(&mut self, bytes: usize) {
        if self.resize(bytes).is_err()
            && let Some(share) = &self.share
        {
            let _ = share.add(bytes - self.bytes);
            self.bytes = bytes;
        }
    }

    /// The bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes over what another one of the same connection holds.
    pub fn absorb(&mut self, mut other: Self) {
        if self.share.is_some() {
            self.bytes += std::mem::take(&mut other.bytes);
        }
    }
}

impl Drop for Held {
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
        racing.0.used.fetch_add(MIB, Ordering::Relaxed);
        racing.subtract(MIB);
        assert_eq!(memory.used(), 0);
        assert!(memory.share().hold(FREE_BYTES).is_ok());
    }

    #[test]
    fn what_was_held_is_given_back() {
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
    fn whoever_asks_little_finds_room_when_others_hold_everything() {
        let memory = Memory::new(8 * MIB);
        let greedy: Vec<Share> = (0..4).map(|_| memory.share()).collect();
        let held: Vec<Held> = greedy
            .iter()
            .map(|share| share.hold(2 * MIB).unwrap())
            .collect();
        let modest = memory.share();
        let full = NoRoom { bytes_max: 8 * MIB };
        assert_eq!(modest.hold(MIB).unwrap_err(), full);
        assert_eq!((modest.used(), used(&memory)), (0, 8 * MIB));
        let mut small = modest.hold(FREE_BYTES - 1).unwrap();
        assert_eq!(small.resize(FREE_BYTES).unwrap_err(), full);
        drop(held);
        assert!(small.resize(MIB).is_ok());
    }

    #[test]
    fn what_is_there_already_counts_also_when_there_is_no_room() {
        let memory = Memory::new(8 * MIB);
        let (greedy, modest) = (memory.share(), memory.share());
        let _all = greedy.hold(8 * MIB).unwrap();
        let mut small = modest.nothing();
        small.count(FREE_BYTES);
        assert_eq!(
            (modest.used(), used(&memory)),
            (FREE_BYTES, 8 * MIB + FREE_BYTES)
        );
        assert!(greedy.is_in_the_way() && !modest.is_in_the_way());
        drop(small);
        assert_eq!((modest.used(), used(&memory)), (0, 8 * MIB));
    }

    #[test]
    fn what_is_nobodys_is_not_counted() {
        let mut held = Held::default();
        held.resize(usize::MAX).unwrap();
        held.absorb(Held::default());
    }
}
