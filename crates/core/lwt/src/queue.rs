//! The requests of one partition on its leader, in the order in which rounds take them.
//!
//! Requests that wait for a lock stay here, outside any round, so that they never delay the Finish that releases it.
//! They are served in the order of arrival.

use crate::batch::batch_len;
use crate::steps::{ends_transactions, waits_for};
use quorate_data::paxos_state::{LeaderRequest, Lock, Step};
use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of requests that are queued for one partition, apart from those that end transactions.
const QUEUED_MAX: usize = 1_024;

/// The longest time for which a Forget waits for others. Replicas look for abandoned records only after a second.
pub const FORGET_DELAY: Duration = Duration::from_millis(200);

/// A partition's queue. `T` is a handle of a request.
#[derive(Debug)]
pub struct PartitionQueue<T> {
    /// The requests that end transactions.
    urgent: VecDeque<T>,
    ordered: VecDeque<T>,
    /// The lock that the last round found. Another leader may have released it since.
    held: Option<Lock>,
}

impl<T> Default for PartitionQueue<T> {
    fn default() -> Self {
        Self {
            urgent: VecDeque::new(),
            ordered: VecDeque::new(),
            held: None,
        }
    }
}

/// A handle of a request in a [`PartitionQueue`].
pub trait Queued {
    /// Returns the request.
    fn request(&self) -> &LeaderRequest;
}

impl Queued for LeaderRequest {
    fn request(&self) -> &LeaderRequest {
        self
    }
}

impl<T: Queued> Queued for std::sync::Arc<T> {
    fn request(&self) -> &LeaderRequest {
        T::request(self)
    }
}

impl<T: Queued> PartitionQueue<T> {
    /// Adds a request. Returns `false` if the queue is full.
    pub fn push(&mut self, queued: T) -> bool {
        if ends_transactions(&queued.request().kind) && queued.request().kind.step().is_some() {
            self.urgent.push_back(queued);
        } else if self.ordered.len() < QUEUED_MAX {
            self.ordered.push_back(queued);
        } else {
            return false;
        }
        true
    }

    /// Removes the requests that no longer need a round.
    pub fn retain(&mut self, mut is_open: impl FnMut(&T) -> bool) {
        self.urgent.retain(&mut is_open);
        self.ordered.retain(is_open);
    }

    /// Returns whether all requests are Forgets that have the time to wait for [`FORGET_DELAY`]. There must be one.
    pub fn has_only_forgets(&self) -> bool {
        let can_wait = |queued: &T| {
            let request = queued.request();
            matches!(request.kind.step(), Some(Step::Forget { .. }))
                && Duration::from_micros(request.timeout_micros) >= 2 * FORGET_DELAY
        };
        self.ordered.is_empty() && !self.urgent.is_empty() && self.urgent.iter().all(can_wait)
    }

    /// Returns the lock that the queued requests wait for, if there are any.
    pub fn awaited_lock(&self) -> Option<&Lock> {
        self.held.as_ref().filter(|_| !self.ordered.is_empty())
    }

    /// Returns the requests that wait for the lock.
    pub fn waiters(&self) -> impl Iterator<Item = &T> {
        self.held.iter().flat_map(|held| {
            let all = self.ordered.iter();
            all.filter(move |queued| waits_for(&queued.request().kind, held))
        })
    }

    /// Records the end of a batch: the requests that found the partition locked, and its lock.
    pub fn on_served(&mut self, blocked: Vec<T>, held: Option<Lock>) {
        for queued in blocked.into_iter().rev() {
            self.ordered.push_front(queued);
        }
        self.held = held;
    }

    /// Lets the first waiters run a round, which finds out whether the lock is still held.
    pub fn probe(&mut self) {
        self.held = None;
    }

    /// Takes the requests for the next round. There are none if the queue is empty or all of them wait.
    pub fn take_batch(&mut self) -> Vec<T> {
        let Some(held) = &self.held else {
            return self.take_prefix(self.through_first_lock());
        };
        let is_released = self.urgent.iter().any(|queued| {
            matches!(queued.request().kind.step(), Some(Step::Finish { attempt, .. }) if *attempt == held.attempt)
        });
        if is_released {
            // The next waiters share the round of the Finish. A read sees the state before its round, where it would
            // find the lock, so it starts the following round instead. Otherwise a chain of locks would starve it.
            let first_read = self
                .ordered
                .iter()
                .position(|one| one.request().kind.is_read());
            return self.take_prefix(
                self.through_first_lock()
                    .min(first_read.unwrap_or(usize::MAX)),
            );
        }
        let passes = |queued: &T| !waits_for(&queued.request().kind, held);
        if !self.ordered.iter().any(passes) {
            return self.take_prefix(0);
        }
        let (mut passing, waiting): (VecDeque<T>, VecDeque<T>) =
            self.ordered.drain(..).partition(passes);
        let count = passing.len();
        passing.extend(waiting);
        self.ordered = passing;
        self.take_prefix(count)
    }

    /// Returns the number of ordered requests up to and including the first Lock. Later ones would find it locked.
    fn through_first_lock(&self) -> usize {
        let is_lock = |queued: &T| matches!(queued.request().kind.step(), Some(Step::Lock { .. }));
        self.ordered
            .iter()
            .position(is_lock)
            .map_or(usize::MAX, |at| at + 1)
    }

    /// Takes the urgent requests and up to `ordered_max` others, as far as they can share a round.
    fn take_prefix(&mut self, ordered_max: usize) -> Vec<T> {
        let candidates = self
            .urgent
            .iter()
            .chain(self.ordered.iter().take(ordered_max));
        let count = batch_len(candidates.map(T::request));
        let urgent = count.min(self.urgent.len());
        self.urgent
            .drain(..urgent)
            .chain(self.ordered.drain(..count - urgent))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{finish, id, lock, lock_step, serial_read, step, write};

    fn batch(queue: &mut PartitionQueue<LeaderRequest>) -> Vec<u64> {
        queue
            .take_batch()
            .iter()
            .map(|request| request.id.micros)
            .collect()
    }

    fn locked_by(attempt: u64, waiters: Vec<LeaderRequest>) -> PartitionQueue<LeaderRequest> {
        let mut queue = PartitionQueue::default();
        queue.on_served(waiters, Some(lock(attempt, true)));
        queue
    }

    #[test]
    fn waiters_follow_the_finish_in_order_up_to_the_next_lock() {
        let mut queue = locked_by(1, vec![write(2), lock_step(3, true), lock_step(4, true)]);
        assert!(batch(&mut queue).is_empty() && queue.awaited_lock().is_some());
        queue.push(finish(10, 9));
        assert_eq!(
            batch(&mut queue),
            [10],
            "the Finish of another attempt releases nothing"
        );
        queue.push(finish(11, 1));
        assert_eq!(batch(&mut queue), [11, 2, 3]);
    }

    #[test]
    fn read_is_not_starved_by_a_chain_of_locks() {
        let mut queue = locked_by(1, vec![serial_read(2), lock_step(3, true)]);
        queue.push(finish(10, 1));
        assert_eq!(batch(&mut queue), [10]);
        queue.on_served(Vec::new(), None);
        assert_eq!(batch(&mut queue), [2, 3]);
    }

    #[test]
    fn holder_and_locks_that_do_not_wait_pass_the_waiters() {
        let mut queue = locked_by(1, vec![write(2), lock_step(1, true)]);
        assert_eq!(batch(&mut queue), [1]);
        queue.push(lock_step(3, false));
        assert_eq!(batch(&mut queue), [3]);
        queue.probe();
        assert_eq!(batch(&mut queue), [2]);
    }

    #[test]
    fn forget_waits_only_if_it_is_alone_and_has_time() {
        let forget = |timeout_micros| LeaderRequest {
            timeout_micros,
            ..step(1, Step::Forget { attempt: id(1) })
        };
        for (requests, waits) in [
            (vec![], false),
            (vec![forget(1_000_000)], true),
            (vec![forget(300_000)], false),
            (vec![forget(1_000_000), serial_read(2)], false),
            (vec![forget(1_000_000), finish(2, 1)], false),
        ] {
            let mut queue = PartitionQueue::default();
            for request in requests {
                queue.push(request);
            }
            assert_eq!(queue.has_only_forgets(), waits);
        }
    }

    #[test]
    fn full_queue_still_admits_a_finish() {
        let mut queue = locked_by(1, (0..QUEUED_MAX as u64).map(write).collect());
        assert!(!queue.push(write(5_000)));
        assert!(queue.push(finish(5_001, 1)));
    }
}
