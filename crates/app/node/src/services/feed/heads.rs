//! The newest known head of each stream, which tells consumers when to read, and the signs that the stream needs or has
//! a sequencer.

use quorate_feed::{Head, Succession, Wakeups};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, Monotonic, TableId};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;

/// The age at which a head is read again, because a sequencer can fail between an append and its announcement.
pub(super) const HEAD_AGE_MAX: Duration = Duration::from_secs(2);

/// A log table and one of its streams.
pub(crate) type StreamId = (TableId, u8);

#[derive(Default)]
pub(crate) struct Heads {
    streams: Mutex<BTreeMap<StreamId, Known>>,
    /// Notifies all waiters when a head advances.
    pub(crate) advanced: Notify,
    /// Notifies the sequencer when another node has sent wakeups.
    pub(super) woken: Notify,
}

#[derive(Default)]
struct Known {
    /// The head, and the time at which it was last confirmed.
    head: Option<(Head, Monotonic)>,
    /// The earliest horizon that a consumer waits for.
    wanted: Option<u64>,
    /// The time at which a consumer last asked for a head.
    requested_at: Option<Monotonic>,
    succession: Succession,
    wakeups: Wakeups,
}

impl Known {
    fn is_awaited(&self, now: Monotonic) -> bool {
        self.requested_at
            .is_some_and(|time| now.since(time) < HEAD_AGE_MAX)
    }
}

impl Heads {
    /// Records a decided head.
    pub(super) fn note(&self, stream: StreamId, head: Head, now: Monotonic) {
        let mut streams = lock(&self.streams);
        let known = streams.entry(stream).or_default();
        known.wanted.take_if(|wanted| *wanted <= head.horizon);
        let earlier = known.head.map(|(earlier, _)| earlier.time);
        if earlier <= Some(head.time) {
            known.head = Some((head, now));
        }
        drop(streams);
        if earlier < Some(head.time) {
            self.advanced.notify_waiters();
        }
    }

    /// Returns the head of a stream, if it was confirmed recently.
    pub(crate) fn recent(&self, stream: StreamId, now: Monotonic) -> Option<Head> {
        let (head, confirmed_at) = lock(&self.streams).get(&stream)?.head?;
        (now.since(confirmed_at) < HEAD_AGE_MAX).then_some(head)
    }

    /// Returns the horizon of a stream's last known head.
    pub(super) fn last_horizon(&self, stream: StreamId) -> u64 {
        let head = lock(&self.streams)
            .get(&stream)
            .and_then(|known| known.head);
        head.map_or(0, |(head, _)| head.horizon)
    }

    /// Returns the epoch of the last TRUNCATE that a stream is known to have passed.
    pub(super) fn last_truncation(&self, stream: StreamId) -> Epoch {
        let head = lock(&self.streams)
            .get(&stream)
            .and_then(|known| known.head);
        head.map_or(Epoch::NONE, |(head, _)| head.truncation.epoch)
    }

    /// Asks the sequencer for one head whose horizon and time reach `micros`. The caller repeats this while it waits.
    pub(crate) fn request(&self, stream: StreamId, micros: u64, now: Monotonic) {
        let mut streams = lock(&self.streams);
        let known = streams.entry(stream).or_default();
        known.requested_at = Some(now);
        let wanted = known.wanted.get_or_insert(micros);
        *wanted = micros.min(*wanted);
    }

    /// Returns whether a consumer on this node has recently asked for a head.
    pub(super) fn is_awaited(&self, stream: StreamId, now: Monotonic) -> bool {
        lock(&self.streams)
            .get(&stream)
            .is_some_and(|known| known.is_awaited(now))
    }

    /// Returns whether this node must send a wakeup now, for its changes or for a consumer.
    pub(super) fn take_due_wakeup(
        &self,
        stream: StreamId,
        has_changes: bool,
        now: Monotonic,
    ) -> bool {
        let mut streams = lock(&self.streams);
        let known = streams.entry(stream).or_default();
        (has_changes || known.is_awaited(now)) && known.wakeups.take_due(now)
    }

    /// Records that a node, which may be this one, needs a pass.
    pub(super) fn note_wakeup(&self, stream: StreamId, from: HostId, now: Monotonic) {
        let mut streams = lock(&self.streams);
        let known = streams.entry(stream).or_default();
        known.wakeups.on_received(from, now);
    }

    /// Returns the nodes that need a pass. If there is none, the time does not count against this node's predecessors.
    pub(super) fn wakers(&self, stream: StreamId, now: Monotonic) -> Vec<HostId> {
        let mut streams = lock(&self.streams);
        let known = streams.entry(stream).or_default();
        let senders = known.wakeups.senders(now);
        if senders.is_empty() {
            known.succession.on_idle(now);
        }
        senders
    }

    /// Records that a sequencer has asked for this node's outbox.
    pub(super) fn note_pull(&self, stream: StreamId, from: HostId, now: Monotonic) {
        lock(&self.streams)
            .entry(stream)
            .or_default()
            .succession
            .on_pull(from, now);
    }

    /// Returns whether none of this node's predecessors acts as the sequencer of a stream.
    pub(super) fn is_turn(
        &self,
        stream: StreamId,
        predecessors: Vec<HostId>,
        now: Monotonic,
    ) -> bool {
        lock(&self.streams)
            .entry(stream)
            .or_default()
            .succession
            .is_turn(predecessors, now)
    }

    /// Returns whether a pass with this horizon would satisfy a request, and forgets the request if so.
    pub(super) fn take_request(&self, stream: StreamId, horizon: u64) -> bool {
        let mut streams = lock(&self.streams);
        streams
            .get_mut(&stream)
            .is_some_and(|known| known.wanted.take_if(|wanted| *wanted <= horizon).is_some())
    }

    pub(super) fn retain(&self, exists: impl Fn(TableId) -> bool) {
        lock(&self.streams).retain(|(log, _), _| exists(*log));
    }
}
