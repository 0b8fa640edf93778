//! A fair queue for password checks. Permits rotate among client addresses, and among the names tried from one address.

use quorate_types::sync::lock;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use tokio::sync::oneshot;

/// The maximum number of waiters for one name from one address.
const OF_NAME_MAX: usize = 4;
/// The maximum number of waiters from one address.
const OF_ADDRESS_MAX: usize = 256;
/// The maximum number of concurrent checks, however many cores there are.
const AT_ONCE_MAX: usize = 4;

/// Returns the number of concurrent checks. It leaves a core, if possible, for clients that have logged in.
pub(crate) fn at_once_max() -> usize {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    cores.saturating_sub(1).clamp(1, AT_ONCE_MAX)
}

/// The queue for permits. A clone is another handle to the same queue.
#[derive(Debug, Clone)]
pub(super) struct Permits(Arc<Mutex<Queue>>);

#[derive(Debug)]
struct Queue {
    /// The number of unused permits.
    free: usize,
    waiting: Round<IpAddr, Round<u8, VecDeque<oneshot::Sender<Permit>>>>,
}

/// A map whose entries are served in round-robin order.
#[derive(Debug)]
struct Round<K, V> {
    all: BTreeMap<K, V>,
    /// The key that was served last.
    last: Option<K>,
}

impl<K, V> Default for Round<K, V> {
    fn default() -> Self {
        Self {
            all: BTreeMap::new(),
            last: None,
        }
    }
}

impl<K: Ord + Copy, V> Round<K, V> {
    /// Takes from the entry after the last one served, and removes the entry if that empties it.
    fn next<T>(&mut self, take: impl FnOnce(&mut V) -> (Option<T>, bool)) -> Option<T> {
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.all.range((after, Bound::Unbounded)).next();
        let key = *next.or_else(|| self.all.iter().next())?.0;
        self.last = Some(key);
        let (taken, is_empty) = take(self.all.get_mut(&key)?);
        if is_empty {
            self.all.remove(&key);
        }
        taken
    }
}

/// The right to check one password, until it is dropped.
#[derive(Debug)]
pub(super) struct Permit(Option<Permits>);

impl Permits {
    pub(super) fn new(at_once_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue {
            free: at_once_max,
            waiting: Round::default(),
        })))
    }

    /// Locks the queue. Nothing panics while the lock is held.
    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.0)
    }

    /// Waits for a permit. Returns `None` if the queue is full, unless the client `has_logged_in`.
    pub(super) async fn take(&self, from: IpAddr, name: u8, has_logged_in: bool) -> Option<Permit> {
        let permit = {
            let mut queue = self.queue();
            if queue.free > 0 {
                queue.free -= 1;
                return Some(Permit(Some(self.clone())));
            }
            let names = queue.waiting.all.entry(from).or_default();
            // Cancelled waiters do not count.
            for of_name in names.all.values_mut() {
                of_name.retain(|waiting| !waiting.is_closed());
            }
            let of_address: usize = names.all.values().map(VecDeque::len).sum();
            let of_name = names.all.entry(name).or_default();
            let is_full = of_name.len() >= OF_NAME_MAX || of_address >= OF_ADDRESS_MAX;
            if is_full && !has_logged_in {
                return None;
            }
            let (give, permit) = oneshot::channel();
            of_name.push_back(give);
            permit
        };
        permit.await.ok()
    }

    fn next(&self) -> Option<oneshot::Sender<Permit>> {
        let mut queue = self.queue();
        while !queue.waiting.all.is_empty() {
            let next = queue.waiting.next(|names| {
                let next = names.next(|waiting| (waiting.pop_front(), waiting.is_empty()));
                (next, names.all.is_empty())
            });
            if next.is_some() {
                return next;
            }
        }
        queue.free += 1;
        None
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Some(permits) = self.0.take() else {
            return;
        };
        while let Some(next) = permits.next() {
            match next.send(Self(Some(permits.clone()))) {
                Ok(()) => return,
                // The waiter was cancelled, so the permit goes to the next one.
                Err(mut unwanted) => unwanted.0 = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use std::net::Ipv4Addr;

    impl Permits {
        /// Takes all permits, and fills the queue of an address.
        pub(crate) fn fill(&self, from: IpAddr) -> impl Sized + use<> {
            let mut permits = Vec::new();
            while self.queue().free > 0 {
                permits.push(self.take(from, 0, false).now_or_never().unwrap().unwrap());
            }
            let mut waiting: Vec<BoxFuture<'static, Option<Permit>>> = Vec::new();
            for name in 0..=u8::MAX {
                let all = self.clone();
                let mut one = async move { all.take(from, name, false).await }.boxed();
                assert!(
                    (&mut one)
                        .now_or_never()
                        .is_none_or(|permit| permit.is_none())
                );
                waiting.push(one);
            }
            // Drop the waiters first, because the permits would otherwise pass to them.
            (waiting, permits)
        }
    }

    fn address(last: u8) -> IpAddr {
        Ipv4Addr::new(10, 0, 0, last).into()
    }

    /// Returns the waiters in the order in which they get permits.
    fn order(waiting: &[(u8, u8)]) -> Vec<(u8, u8)> {
        let permits = Permits::new(1);
        let mut permit = permits
            .take(address(0), 0, false)
            .now_or_never()
            .unwrap()
            .unwrap();
        let mut waiting: Vec<_> = waiting
            .iter()
            .map(|&(from, name)| {
                let all = permits.clone();
                let mut one = async move { all.take(address(from), name, false).await }.boxed();
                assert!((&mut one).now_or_never().is_none());
                ((from, name), one)
            })
            .collect();
        let mut order = Vec::new();
        while !waiting.is_empty() {
            drop(permit);
            let ready = waiting
                .iter_mut()
                .enumerate()
                .find_map(|(index, (_, one))| {
                    let taken = one.now_or_never()?;
                    Some((index, taken.unwrap()))
                });
            let (index, next) = ready.unwrap();
            order.push(waiting.remove(index).0);
            permit = next;
        }
        order
    }

    #[test]
    fn permits_rotate_among_addresses_and_among_the_names_of_an_address() {
        let flood = [(1, 7); 4];
        let others = [(1, 3), (2, 7), (3, 1)];
        let order = order(&[&flood[..], &others].concat());
        assert_eq!(
            order,
            [(1, 3), (2, 7), (3, 1), (1, 7), (1, 7), (1, 7), (1, 7)]
        );
    }

    #[test]
    fn one_address_cannot_fill_the_queue_of_another_nor_one_name_that_of_another() {
        let permits = Permits::new(1);
        let _permit = permits
            .take(address(1), 0, false)
            .now_or_never()
            .unwrap()
            .unwrap();
        let mut waiting = Vec::new();
        let mut waits = |from, name| {
            let all = permits.clone();
            let mut one = async move { all.take(address(from), name, false).await }.boxed();
            let waits = (&mut one).now_or_never().is_none();
            waiting.push(one);
            waits
        };
        let of_name = (0..10).filter(|_| waits(1, 0)).count();
        assert_eq!(of_name, OF_NAME_MAX);
        assert!(waits(1, 1) && waits(2, 0));
    }

    #[test]
    fn cancelled_waiters_are_skipped() {
        let permits = Permits::new(1);
        let permit = permits
            .take(address(1), 0, false)
            .now_or_never()
            .unwrap()
            .unwrap();
        for name in (0..=u8::MAX).chain([0; 10]) {
            assert!(
                permits
                    .take(address(1), name, false)
                    .now_or_never()
                    .is_none()
            );
        }
        drop(permit);
        assert_eq!(permits.queue().free, 1);
    }
}
