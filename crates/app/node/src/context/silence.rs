//! Tells requests which nodes are silent. [`SilenceDetector`] has the rule, and `probes.rs` sends the probes.
//!
//! A silent node is the last choice, but is not treated as down. A false alarm therefore makes no consistency level
//! unavailable and causes no hints. Only a node that is isolated treats its hung peers as down.
//!
//! A node that was down learns from gossip's `Echo` that it may have missed writes. A silent node that a write has
//! stopped waiting for is sent the same message with each probe, until it replies.

use arc_swap::ArcSwap;
use futures_util::future::{Either, select};
use quorate_coordinator::{ProbeRound, SilenceDetector};
use quorate_internode::PeerRequest;
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// With more live nodes than this, a node probes only the peers that it uses.
pub(crate) const ALWAYS_PROBED_MAX: usize = 12;

/// The silent nodes. They include this node if its commit log is stuck.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    detector: Mutex<SilenceDetector>,
    hosts: ArcSwap<Vec<HostId>>,
    /// Whether `hosts` may have an entry. Requests in a healthy cluster read only this.
    has_hosts: AtomicBool,
    changed: Notify,
    /// Whether there are too many nodes to probe them all.
    is_selective: AtomicBool,
    /// In that case, whether each live node has been called since the last round.
    used: ArcSwap<BTreeMap<HostId, AtomicBool>>,
    /// The start of the write to the metadata log that is in progress.
    metadata_write: Mutex<Option<Monotonic>>,
    /// The nodes that have yet to learn that they may have missed writes, each with the time of the last such write.
    uninformed: ArcSwap<BTreeMap<HostId, Monotonic>>,
    /// The time by which the next round must begin unless this node is paused. Zero before the first round.
    round_due: AtomicU64,
    /// The latest such time that an earlier round has missed.
    missed_round: AtomicU64,
}

/// Marks a write to the metadata log as in progress until it is dropped.
pub(crate) struct MetadataWrite<'a>(&'a Silence);

impl Drop for MetadataWrite<'_> {
    fn drop(&mut self) {
        *lock(&self.0.metadata_write) = None;
    }
}

impl Silence {
    /// Times a write to the metadata log. If it stalls, requests wait for its epoch and never reach the commit log,
    /// which therefore looks healthy.
    pub(crate) fn begin_metadata_write(&self, now: Monotonic) -> MetadataWrite<'_> {
        *lock(&self.metadata_write) = Some(now);
        MetadataWrite(self)
    }

    /// Returns how long the current write to the metadata log has taken, or zero if there is none.
    pub(super) fn metadata_write_duration(&self, now: Monotonic) -> Duration {
        lock(&self.metadata_write).map_or(Duration::ZERO, |began| now.since(began))
    }

    pub(crate) fn detector(&self) -> MutexGuard<'_, SilenceDetector> {
        lock(&self.detector)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_hosts.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn contains(&self, host: HostId) -> bool {
        !self.is_empty() && self.hosts.load().contains(&host)
    }

    /// Returns whether a node has been silent for so long that background work should continue without it. Gossip may
    /// never mark it down, because its heartbeats can still arrive through other nodes.
    pub(crate) fn is_hung(&self, host: HostId) -> bool {
        self.contains(host) && self.detector().is_hung(host)
    }

    /// Notes a call to a peer, so that it is probed.
    #[inline]
    pub(super) fn note_call(&self, host: HostId, request: &PeerRequest) {
        // Barriers go to all nodes, also in an idle cluster.
        if self.is_selective.load(Ordering::Relaxed) && !matches!(request, PeerRequest::Lag(_)) {
            self.mark_used(host);
        }
    }

    fn mark_used(&self, host: HostId) {
        // Reading first keeps the threads from contending for the cache line.
        if let Some(is_used) = self.used.load().get(&host)
            && !is_used.load(Ordering::Relaxed)
        {
            is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether a node may have stopped answering long ago without being silent.
    pub(crate) fn is_unprobed(&self, host: HostId) -> bool {
        self.is_selective.load(Ordering::Relaxed) && !self.detector().has_answered_recently(host)
    }

    pub(super) fn begin_round(&self, live: &[HostId], me: HostId) -> ProbeRound {
        let is_selective = live.len() > ALWAYS_PROBED_MAX;
        let used = self.used.load_full();
        if is_selective && !used.keys().eq(live) {
            let unused = live.iter().map(|host| (*host, AtomicBool::new(false)));
            self.used.store(Arc::new(unused.collect()));
        }
        self.is_selective.store(is_selective, Ordering::Relaxed);
        self.detector().begin_round(live, |host| {
            !is_selective
                || host == me
                || used
                    .get(&host)
                    .is_none_or(|is_used| is_used.swap(false, Ordering::Relaxed))
        })
    }

    /// Notes that a round begins `now`. Peers need two intervals to find this node silent, so a shorter gap is no pause.
    pub(super) fn time_round(&self, now: Monotonic, interval: Duration) {
        let missed = self.last_pause(now);
        self.missed_round.store(missed.0, Ordering::Release);
        let due = now.after(interval.saturating_mul(2));
        self.round_due.store(due.0, Ordering::Release);
    }

    /// Returns a time within this node's latest pause, or zero. The result does not depend on whether the prober has run
    /// since, because the requests that have waited for the node may run first.
    #[inline]
    pub(crate) fn last_pause(&self, now: Monotonic) -> Monotonic {
        let due = Monotonic(self.round_due.load(Ordering::Acquire));
        if now > due {
            return due;
        }
        Monotonic(self.missed_round.load(Ordering::Acquire))
    }

    /// Notes that a write may succeed without a node, which must be told so.
    pub(crate) fn note_missed_write(&self, host: HostId, now: Monotonic) {
        self.uninformed.rcu(|uninformed| {
            let mut uninformed = BTreeMap::clone(uninformed);
            uninformed.insert(host, now);
            uninformed
        });
    }

    /// Notes that a node has been told, unless it has missed another write since the one at `missed`.
    pub(super) fn note_informed(&self, host: HostId, missed: Monotonic) {
        self.uninformed.rcu(|uninformed| {
            let mut uninformed = BTreeMap::clone(uninformed);
            uninformed.retain(|other, last| (*other, *last) != (host, missed));
            uninformed
        });
    }

    /// Returns the time of the last write that a node may have missed without knowing it.
    pub(super) fn missed_write(&self, host: HostId) -> Option<Monotonic> {
        self.uninformed.load().get(&host).copied()
    }

    /// Returns whether a node has yet to learn that it may have missed a write.
    pub(crate) fn is_uninformed(&self, host: HostId) -> bool {
        self.uninformed.load().contains_key(&host)
    }

    /// Ends the silence of a node that was down, without waiting for the next round.
    pub(crate) fn on_peer_up(&self, host: HostId) {
        // It has answered gossip's own `Echo`.
        if let Some(missed) = self.uninformed.load().get(&host) {
            self.note_informed(host, *missed);
        }
        self.hosts.rcu(|hosts| {
            hosts
                .iter()
                .copied()
                .filter(|other| *other != host)
                .collect::<Vec<_>>()
        });
    }

    /// Replaces the silent nodes, and wakes the requests that wait for one.
    pub(crate) fn publish(&self, silent: Vec<HostId>) {
        if **self.hosts.load() == silent && self.is_empty() == silent.is_empty() {
            return;
        }
        let has_hosts = !silent.is_empty();
        self.hosts.store(Arc::new(silent));
        self.has_hosts.store(has_hosts, Ordering::Release);
        self.changed.notify_waiters();
    }

    pub(crate) fn hosts(&self) -> Vec<HostId> {
        self.hosts.load().to_vec()
    }

    /// Waits for `work`. Returns `None` instead once some node is silent and `has_better_choice` holds.
    pub(crate) fn unless<T>(
        &self,
        work: Pin<&mut impl Future<Output = T>>,
        has_better_choice: impl Fn() -> bool,
    ) -> impl Future<Output = Option<T>> {
        self.unless_or_links(work, move || !self.is_empty() && has_better_choice())
    }

    /// Completes when the silent nodes or a node's links change.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    /// Wakes the callers of [`Self::unless_or_links`], because a node's links have changed.
    pub(crate) fn note_changed_links(&self) {
        self.changed.notify_waiters();
    }

    /// Like [`Self::unless`], but also calls `has_better_choice` while no node is silent, and when links change.
    pub(crate) async fn unless_or_links<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = T>>,
        has_better_choice: impl Fn() -> bool,
    ) -> Option<T> {
        loop {
            let changed = pin!(self.changed.notified());
            if has_better_choice() {
                return None;
            }
            if let Either::Left((result, _)) = select(work.as_mut(), changed).await {
                return Some(result);
            }
        }
    }
}
