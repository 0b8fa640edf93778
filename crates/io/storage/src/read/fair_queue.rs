//! Decides which waiting job starts next. Flows take turns, and the jobs of one flow start in order of arrival,
//! except that those which finish earlier work come first.
//!
//! A running job cannot be interrupted, so turns alone would still make a new flow wait for the end of another's job.
//! Some slots are therefore reserved for flows that have no running job, and scans never hold all of those.

use std::collections::{BTreeMap, VecDeque};

/// The number of waiting jobs from which only flows with few of them are admitted. Twice as many is the hard limit.
const WAITING_MAX: usize = 4_096;
/// The number of jobs that a flow may queue although others have filled the queue.
const FEW_JOBS: usize = 32;

/// The identity of a flow.
pub(super) trait FlowKey: Ord + Copy {
    /// Returns whether the flow's jobs are scans, which are the longest.
    fn is_scan(self) -> bool;
}

/// The waiting jobs, and the number of running jobs, of each flow.
pub(super) struct FairQueue<K, J> {
    flows: BTreeMap<K, Backlog<J>>,
    /// The flows that have waiting jobs, in the order of their turns.
    turns: VecDeque<K>,
    waiting: usize,
    running: usize,
    running_scans: usize,
    slots: usize,
    reserved_slots: usize,
}

struct Backlog<J> {
    jobs: VecDeque<J>,
    /// The number of jobs at the front that were queued ahead of the others.
    ahead: usize,
    running: usize,
}

impl<K: FlowKey, J> FairQueue<K, J> {
    /// Creates a queue that runs `slots` jobs at once, including the `reserved_slots`.
    pub(super) const fn new(slots: usize, reserved_slots: usize) -> Self {
        Self {
            flows: BTreeMap::new(),
            turns: VecDeque::new(),
            waiting: 0,
            running: 0,
            running_scans: 0,
            slots,
            reserved_slots,
        }
    }

    /// Adds a job, or returns it if the queue is full.
    pub(super) fn push(&mut self, flow: K, job: J) -> Result<(), J> {
        self.insert(flow, job, false)
    }

    /// Like [`Self::push`], but the job precedes the ordinary jobs of its flow.
    pub(super) fn push_ahead(&mut self, flow: K, job: J) -> Result<(), J> {
        self.insert(flow, job, true)
    }

    fn insert(&mut self, flow: K, job: J, is_ahead: bool) -> Result<(), J> {
        let queued = self
            .flows
            .get(&flow)
            .map_or(0, |backlog| backlog.jobs.len());
        let limit = if queued < FEW_JOBS || is_ahead {
            2 * WAITING_MAX
        } else {
            WAITING_MAX
        };
        if self.waiting >= limit {
            return Err(job);
        }
        if queued == 0 {
            self.turns.push_back(flow);
        }
        let backlog = self.flows.entry(flow).or_insert_with(|| Backlog {
            jobs: VecDeque::new(),
            ahead: 0,
            running: 0,
        });
        if is_ahead {
            backlog.jobs.insert(backlog.ahead, job);
            backlog.ahead += 1;
        } else {
            backlog.jobs.push_back(job);
        }
        self.waiting += 1;
        Ok(())
    }

    /// Returns whether [`Self::start`] would return a job.
    pub(super) fn can_start(&self) -> bool {
        self.next_turn().is_some()
    }

    /// Takes the next job. It holds a slot until [`Self::finish`].
    pub(super) fn start(&mut self) -> Option<(K, J)> {
        let turn = self.next_turn()?;
        let flow = self.turns.remove(turn)?;
        let backlog = self.flows.get_mut(&flow)?;
        let job = backlog.jobs.pop_front()?;
        backlog.ahead = backlog.ahead.saturating_sub(1);
        if !backlog.jobs.is_empty() {
            self.turns.push_back(flow);
        }
        backlog.running += 1;
        self.running += 1;
        self.running_scans += usize::from(flow.is_scan());
        self.waiting -= 1;
        Some((flow, job))
    }

    /// Frees the slot of a job of `flow`.
    pub(super) fn finish(&mut self, flow: K) {
        if let Some(backlog) = self.flows.get_mut(&flow) {
            backlog.running -= 1;
            self.running -= 1;
            self.running_scans -= usize::from(flow.is_scan());
            if backlog.running == 0 && backlog.jobs.is_empty() {
                self.flows.remove(&flow);
            }
        }
    }

    fn next_turn(&self) -> Option<usize> {
        let free_slots = self.slots - self.running;
        if free_slots == 0 {
            return None;
        }
        let may_scan = self.reserved_slots == 0 || self.running_scans + 1 < self.slots;
        self.turns.iter().position(|flow| {
            if flow.is_scan() && !may_scan {
                return false;
            }
            free_slots > self.reserved_slots
                || self
                    .flows
                    .get(flow)
                    .is_some_and(|backlog| backlog.running == 0)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter;

    impl FlowKey for char {
        fn is_scan(self) -> bool {
            self.is_uppercase()
        }
    }

    impl FlowKey for usize {
        fn is_scan(self) -> bool {
            false
        }
    }

    fn push_all(queue: &mut FairQueue<char, ()>, flows: &str) {
        for flow in flows.chars() {
            queue.push(flow, ()).unwrap();
        }
    }

    fn start_all(queue: &mut FairQueue<char, ()>) -> String {
        iter::from_fn(|| queue.start())
            .map(|(flow, ())| flow)
            .collect()
    }

    #[test]
    fn flows_take_turns_and_are_removed_when_done() {
        let mut queue = FairQueue::new(1, 0);
        push_all(&mut queue, "aaaabbc");
        let mut order = String::new();
        while let Some((flow, ())) = queue.start() {
            assert!(!queue.can_start());
            order.push(flow);
            queue.finish(flow);
        }
        assert_eq!(order, "abcabaa");
        assert!(queue.flows.is_empty());
    }

    #[test]
    fn jobs_that_are_queued_ahead_keep_their_order() {
        let mut queue = FairQueue::new(4, 0);
        queue.push('a', 3).unwrap();
        queue.push_ahead('a', 1).unwrap();
        queue.push('a', 4).unwrap();
        queue.push_ahead('a', 2).unwrap();
        let order = iter::from_fn(|| queue.start()).map(|(_, job)| job);
        assert_eq!(order.collect::<Vec<_>>(), [1, 2, 3, 4]);
    }

    #[test]
    fn reserved_slots_go_to_flows_without_a_running_job() {
        let mut queue = FairQueue::new(4, 2);
        push_all(&mut queue, "aaaa");
        assert_eq!(start_all(&mut queue), "aa");
        push_all(&mut queue, "bbcde");
        assert_eq!(start_all(&mut queue), "bc");
        queue.finish('a');
        assert_eq!(start_all(&mut queue), "d");
        // A flow that was passed over keeps its turn, so new flows cannot starve it.
        queue.finish('a');
        assert_eq!(start_all(&mut queue), "a");
    }

    #[test]
    fn scans_of_many_flows_leave_one_slot_and_keep_their_turns() {
        let mut queue = FairQueue::new(4, 2);
        push_all(&mut queue, "ABCDE");
        assert_eq!(start_all(&mut queue), "ABC");
        push_all(&mut queue, "xy");
        assert_eq!(start_all(&mut queue), "x");
        queue.finish('A');
        assert_eq!(start_all(&mut queue), "D");
    }

    #[test]
    fn a_flow_that_fills_the_queue_does_not_lock_others_out() {
        let mut queue = FairQueue::new(1, 0);
        let mut fill = |flow: usize| iter::from_fn(|| queue.push(flow, ()).ok()).count();
        assert_eq!(fill(0), WAITING_MAX);
        assert_eq!(fill(1), FEW_JOBS);
        assert_eq!((2..1_000).map(fill).sum::<usize>(), WAITING_MAX - FEW_JOBS);
    }
}
