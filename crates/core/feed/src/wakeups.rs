//! Decides which streams a sequencer polls, and on which nodes, from format level 6.
//!
//! A node sends a *wakeup* to the replicas of a stream's log while it has changes for that stream, or a consumer that waits
//! for its head. A stream without a recent wakeup is *idle*, and has no passes. Its horizon advances only in a pass, so a
//! lost wakeup can delay a change, but not hide it (**CF4**).

use quorate_data::outbox::OutboxPage;
use quorate_types::{Epoch, HostId, Monotonic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval at which a node repeats a wakeup.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a wakeup lasts. It outlasts the loss of the next one, but ends before a successor would step in.
const LIFETIME: Duration = Duration::from_secs(3);

/// The wakeups that one node has sent and received for one stream.
#[derive(Debug, Clone, Default)]
pub struct Wakeups {
    sent_at: Option<Monotonic>,
    received_at: BTreeMap<HostId, Monotonic>,
}

impl Wakeups {
    /// Returns whether a node that needs a pass must send a wakeup now, and assumes that it does.
    pub fn take_due(&mut self, now: Monotonic) -> bool {
        let is_due = self.sent_at.is_none_or(|time| now.since(time) >= INTERVAL);
        if is_due {
            self.sent_at = Some(now);
        }
        is_due
    }

    /// Notes a wakeup from a node, which may be this one.
    pub fn on_received(&mut self, from: HostId, now: Monotonic) {
        self.received_at.insert(from, now);
    }

    /// Returns the nodes whose wakeups still last. The stream is idle if there is none.
    pub fn senders(&mut self, now: Monotonic) -> Vec<HostId> {
        self.received_at
            .retain(|_, time| now.since(*time) < LIFETIME);
        self.received_at.keys().copied().collect()
    }
}

/// The nodes that may hold changes of one stream: its replicas, and any other until it has shown an empty outbox. A range
/// movement leaves changes on former replicas, so every node must show that again in each epoch.
#[derive(Debug, Clone, Default)]
pub struct Holders {
    epoch: Epoch,
    replicas: BTreeSet<HostId>,
    excluded: BTreeSet<HostId>,
}

impl Holders {
    /// Takes the epoch of a pass. `replicas` returns the nodes that every pass in that epoch asks.
    pub fn on_pass(&mut self, epoch: Epoch, replicas: impl FnOnce() -> BTreeSet<HostId>) {
        if epoch != self.epoch {
            *self = Self {
                epoch,
                replicas: replicas(),
                excluded: BTreeSet::new(),
            };
        }
    }

    /// Takes the page that a node has sent for a pass in `epoch`.
    pub fn on_page(&mut self, host: HostId, epoch: Epoch, page: &OutboxPage) {
        if !page.changes.is_empty() {
            self.excluded.remove(&host);
        } else if epoch == self.epoch && !self.replicas.contains(&host) {
            self.excluded.insert(host);
        }
    }

    /// Returns whether a pass asks a node even without its wakeup.
    pub fn includes(&self, host: HostId) -> bool {
        !self.excluded.contains(&host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(number: u128) -> HostId {
        HostId(uuid::Uuid::from_u128(number))
    }

    #[test]
    fn wakeup_is_repeated_before_it_ends() {
        let at = |millis| Monotonic::default().after(Duration::from_millis(millis));
        let mut wakeups = Wakeups::default();
        assert_eq!(
            [0, 999, 1_000].map(|millis| wakeups.take_due(at(millis))),
            [true, false, true]
        );
        wakeups.on_received(host(1), at(0));
        assert_eq!(wakeups.senders(at(2_999)), [host(1)]);
        assert!(wakeups.senders(at(3_000)).is_empty());
    }

    #[test]
    fn node_without_a_replica_is_asked_until_it_is_empty_in_the_current_epoch() {
        let [replica, other] = [1, 2].map(host);
        let empty = OutboxPage::default();
        let mut holders = Holders::default();
        holders.on_pass(Epoch(2), || [replica].into());
        holders.on_page(other, Epoch(1), &empty);
        assert!(holders.includes(other));
        for sender in [replica, other] {
            holders.on_page(sender, Epoch(2), &empty);
        }
        holders.on_pass(Epoch(2), BTreeSet::new);
        assert!(holders.includes(replica) && !holders.includes(other));
        holders.on_pass(Epoch(3), || [replica].into());
        assert!(holders.includes(other));
    }
}
