//! Decides whether TRUNCATE may delete a table's outboxes.

use quorate_types::{Deadline, HostId, Monotonic};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a drain that has enough nodes waits for the other live ones.
const GRACE: Duration = Duration::from_secs(2);

/// Collects the nodes' confirmations that their outboxes are empty, while the table's writes are paused.
///
/// A majority is not enough: after a movement, it can lack an acknowledged change. Every node that has reported a change
/// must therefore confirm too.
#[derive(Debug)]
pub struct Drain<F> {
    hosts: Vec<HostId>,
    is_enough: F,
    drained: BTreeSet<HostId>,
    holders: BTreeSet<HostId>,
    deadline: Deadline,
}

impl<F: Fn(&BTreeSet<HostId>) -> bool> Drain<F> {
    /// Starts a drain of `hosts`. `is_enough` returns whether a set of them suffices for every range.
    pub fn new(hosts: Vec<HostId>, deadline: Deadline, is_enough: F) -> Self {
        Self {
            hosts,
            is_enough,
            drained: BTreeSet::new(),
            holders: BTreeSet::new(),
            deadline,
        }
    }

    /// Returns the time at which to stop waiting for replies.
    pub fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// Notes that a stream cannot publish. Only outboxes that are already empty can confirm, so the wait is short.
    pub fn on_stalled(&mut self, now: Monotonic) {
        self.shorten(now);
    }

    /// Notes that a node has unpublished changes.
    pub fn on_changes(&mut self, host: HostId) {
        self.holders.insert(host);
    }

    /// Notes that a node's outboxes are empty. Returns whether the drain is complete.
    pub fn on_drained(
        &mut self,
        host: HostId,
        now: Monotonic,
        is_up: impl Fn(HostId) -> bool,
    ) -> bool {
        self.drained.insert(host);
        if (self.is_enough)(&self.drained) {
            self.shorten(now);
        }
        self.may_truncate()
            && self
                .hosts
                .iter()
                .all(|host| self.drained.contains(host) || !is_up(*host))
    }

    /// Returns whether the replies so far allow the outboxes to be deleted.
    pub fn may_truncate(&self) -> bool {
        (self.is_enough)(&self.drained) && self.holders.is_subset(&self.drained)
    }

    fn shorten(&mut self, now: Monotonic) {
        self.deadline.0 = self.deadline.0.min(now.after(GRACE));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn at(second: u64) -> Monotonic {
        Monotonic::default().after(Duration::from_secs(second))
    }

    fn two_of_three() -> Drain<impl Fn(&BTreeSet<HostId>) -> bool> {
        Drain::new((1..=3).map(host).collect(), Deadline(at(60)), |drained| {
            drained.len() >= 2
        })
    }

    #[test]
    fn majority_waits_briefly_for_a_live_node() {
        let mut drain = two_of_three();
        assert!(!drain.on_drained(host(1), at(1), |_| true));
        assert_eq!((drain.may_truncate(), drain.deadline().0), (false, at(60)));
        assert!(!drain.on_drained(host(2), at(5), |_| true));
        assert_eq!((drain.may_truncate(), drain.deadline().0), (true, at(7)));
        assert!(drain.on_drained(host(3), at(6), |_| true));
    }

    #[test]
    fn node_that_is_down_is_needed_only_if_it_reported_a_change() {
        for has_reported in [false, true] {
            let mut drain = two_of_three();
            let is_up = |other| other != host(3);
            if has_reported {
                drain.on_changes(host(3));
            }
            assert!(!drain.on_drained(host(1), at(1), is_up));
            assert_eq!(drain.on_drained(host(2), at(1), is_up), !has_reported);
            assert_eq!(drain.may_truncate(), !has_reported);
            assert!(drain.on_drained(host(3), at(2), is_up));
        }
    }

    #[test]
    fn stalled_stream_shortens_the_wait_and_never_extends_it() {
        let mut drain = two_of_three();
        drain.on_stalled(at(59));
        assert_eq!(drain.deadline().0, at(60));
        drain.on_stalled(at(1));
        assert_eq!(drain.deadline().0, at(3));
    }
}
