//! Probes nodes, and tells requests which of them are silent. [`SilenceDetector`] has the rule.
//!
//! A silent node is the last choice, but is not treated as down. A false alarm therefore makes no consistency level
//! unavailable and causes no hints. Only a node that is isolated treats its hung peers as down.
//!
//! A node that was down learns from gossip's `Echo` that it may have missed writes. A silent node that a write has
//! stopped waiting for is sent the same message with each probe, until it replies.

use super::NodeContext;
use super::links::is_isolated;
use crate::World;
use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_coordinator::{ProbeRound, SilenceDetector};
use quorate_engine::prelude::*;
use quorate_gossip::Message;
use quorate_internode::PeerRequest;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, Monotonic};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// With more live nodes than this, a node probes only the peers that it uses.
pub(crate) const ALWAYS_PROBED_MAX: usize = 12;
/// How long a probe waits at least. Such a late reply no longer ends a silence.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a probe checks whether the commit log has made progress.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(50);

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

    fn begin_round(&self, live: &[HostId], me: HostId) -> ProbeRound {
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

    /// Notes that a write may succeed without a node, which must be told so.
    pub(crate) fn note_missed_write(&self, host: HostId, now: Monotonic) {
        self.uninformed.rcu(|uninformed| {
            let mut uninformed = BTreeMap::clone(uninformed);
            uninformed.insert(host, now);
            uninformed
        });
    }

    /// Notes that a node has been told, unless it has missed another write since the one at `missed`.
    fn note_informed(&self, host: HostId, missed: Monotonic) {
        self.uninformed.rcu(|uninformed| {
            let mut uninformed = BTreeMap::clone(uninformed);
            uninformed.retain(|other, last| (*other, *last) != (host, missed));
            uninformed
        });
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

impl<W: World> NodeContext<W> {
    /// Probes a peer now. Returns whether it is found silent before it replies.
    pub(crate) async fn turns_silent(self: &Arc<Self>, host: HostId, deadline: Deadline) -> bool {
        let call = pin!(self.ask_peer(host, probe_request(), deadline));
        self.silence
            .unless(call, || self.silence.contains(host))
            .await
            .is_none()
    }
}

/// Waits for `work`, which needs a peer. Returns `None` instead if the peer is hung, or once it is.
pub(crate) async fn unless_hung<W: World, T>(
    context: &NodeContext<W>,
    host: HostId,
    work: impl Future<Output = T>,
) -> Option<T> {
    let silence = &context.silence;
    let mut work = pin!(work);
    if let Some(result) = silence
        .unless(work.as_mut(), || silence.contains(host))
        .await
    {
        return Some(result);
    }
    while !silence.is_hung(host) {
        let pause = pin!(context.world.sleep(context.config.probe_interval));
        if let Either::Left((result, _)) = select(work.as_mut(), pause).await {
            return Some(result);
        }
    }
    None
}

/// Every release replies to a read without a command, if only with an error, so probes need no format level.
const fn probe_request() -> PeerRequest {
    PeerRequest::ReadDigest(Bytes::new())
}

/// Sends rounds of probes until the node stops.
pub(crate) async fn probe_rounds<W: World>(context: Arc<NodeContext<W>>) {
    let mut silent = Vec::new();
    while !context.requests.is_stopping() {
        let now = context.now();
        let hosts: Vec<HostId> = context
            .current_metadata()
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| *host == context.me() || !context.liveness.up_for(*host, now).is_zero())
            .collect();
        let round = context.silence.begin_round(&hosts, context.me());
        log_changes(&context, &silent, &round.silent);
        silent = round.silent;
        // Gossip from a third node can mark a node down before it has missed enough probes.
        publish(&context, [&silent[..], &round.departed].concat());
        suspend_hung_peers(&context, &silent);
        for host in round.targets {
            inform(&context, host);
            probe(&context, host, round.number);
        }
        context.world.sleep(context.config.probe_interval).await;
    }
}

/// Treats the hung peers of an isolated node as down until the next round has passed. Its requests would time out,
/// whereas `Unavailable` makes every driver try another node.
fn suspend_hung_peers<W: World>(context: &NodeContext<W>, silent: &[HostId]) {
    // A link that is slow, but fast enough for writes, still serves clients.
    let outlasts_writes = |host| {
        let rounds = context.silence.detector().unanswered(host);
        let waited = context.config.probe_interval.saturating_mul(rounds as u32);
        waited > context.live.longer_write_timeout()
    };
    let mut hung = silent.to_vec();
    hung.retain(|host| {
        *host != context.me() && context.silence.is_hung(*host) && outlasts_writes(*host)
    });
    if hung.is_empty() || !is_isolated(context) {
        return;
    }
    let now = context.now();
    for host in hung {
        context.silence.note_missed_write(host, now);
        let until = now.after(2 * context.config.probe_interval);
        context.liveness.suspend(host, until);
    }
}

fn log_changes<W: World>(context: &NodeContext<W>, before: &[HostId], silent: &[HostId]) {
    for host in silent.iter().filter(|host| !before.contains(host)) {
        tracing::info!(
            node = context.cluster.named(*host),
            "a node or its disk does not answer in time; requests avoid it until it does"
        );
    }
    for host in before.iter().filter(|host| !silent.contains(host)) {
        tracing::info!(
            node = context.cluster.named(*host),
            "a silent node answers again, or has been marked down"
        );
    }
}

/// Replaces the silent nodes, and wakes the requests that wait for one.
pub(crate) fn publish<W: World>(context: &NodeContext<W>, silent: Vec<HostId>) {
    let silence = &context.silence;
    if **silence.hosts.load() == silent && silence.is_empty() == silent.is_empty() {
        return;
    }
    let has_hosts = !silent.is_empty();
    silence.hosts.store(Arc::new(silent));
    silence.has_hosts.store(has_hosts, Ordering::Release);
    silence.changed.notify_waiters();
}

/// Tells a node that it may have missed writes, if it has yet to learn that.
fn inform<W: World>(context: &Arc<NodeContext<W>>, host: HostId) {
    let Some(missed) = context.silence.uninformed.load().get(&host).copied() else {
        return;
    };
    let request = PeerRequest::Gossip {
        progress: None,
        from: context.identity().internode.clone(),
        wall_micros: context.clock.gossiped_micros(),
        message: Message::Echo,
    };
    let deadline = Deadline(context.now().after(PROBE_TIMEOUT));
    let reply = context.ask_peer(host, request, deadline);
    let silence = Arc::clone(&context.silence);
    context.world.spawn(async move {
        if reply.await.is_ok() {
            silence.note_informed(host, missed);
        }
    });
}

fn probe<W: World>(context: &Arc<NodeContext<W>>, host: HostId, round: u64) {
    let prober = context.clone();
    if host == context.me() {
        context.world.spawn(async move {
            wait_for_disk(&prober).await;
            prober.silence.detector().on_reply(host, round);
        });
    } else if let Some(to) = context.cluster.route_to(host) {
        let request = probe_request();
        let header = context.message_header();
        let timeout = PROBE_TIMEOUT.max(context.live.longer_write_timeout());
        context
            .world
            .call_then(&to, header, timeout, request, None, move |reply| {
                if reply.is_ok() {
                    prober.silence.detector().on_reply(host, round);
                }
            });
    }
}

/// Delays the reply to a probe while the commit log or the metadata log is stuck, which makes this node silent.
pub(crate) async fn wait_for_disk<W: World>(context: &NodeContext<W>) {
    let engine = context.engine();
    let ends = context.now().after(PROBE_TIMEOUT);
    let batches = engine.batches_if_waiting();
    let mut waited = Duration::ZERO;
    while context.now() < ends
        && (batches.is_some() && engine.batches_if_waiting() == batches
            || engine.current_sync_duration() > waited
            || context.silence.metadata_write_duration(context.now()) > waited)
    {
        context.world.sleep(LOG_POLL_INTERVAL).await;
        waited += LOG_POLL_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, with_nodes};
    use quorate_types::ConsistencyLevel::{All, Quorum};

    const SELECT: &str = "SELECT v FROM ks.t WHERE k = 1";

    #[test]
    fn large_cluster_sends_no_idle_probes_and_still_avoids_a_silent_leader() {
        let nodes = ALWAYS_PROBED_MAX as u32 + 1;
        with_nodes(nodes, async |cluster| {
            cluster.create_table(3, 86_400);
            cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
            let context = cluster.node(1).context().clone();
            context.world.spawn(probe_rounds(context.clone()));
            for silent in 2..=nodes {
                cluster.sleep(Duration::from_secs(5)).await;
                assert!((2..=nodes).all(|peer| context.silence.is_unprobed(host(peer))));
                cluster.silence(silent, true);
                for key in 0..2 {
                    let add = format!("UPDATE ks.n SET c = c + 1 WHERE k = {key}");
                    cluster.execute(1, &add, Quorum).await.unwrap();
                }
                cluster.silence(silent, false);
            }
        });
    }

    #[test]
    fn first_read_retries_speculatively_without_probes_or_samples() {
        for slow in [2, 3] {
            with_nodes(3, async |cluster| {
                cluster.create_table(3, 86_400);
                cluster.silence(slow, true);
                cluster.execute(1, SELECT, Quorum).await.unwrap();
            });
        }
    }

    #[test]
    fn false_alarm_fails_no_request_and_stores_no_hint() {
        with_nodes(3, async |cluster| {
            cluster.create_table(3, 86_400);
            cluster.set_latency(Duration::from_millis(100));
            let node = cluster.node(1);
            for silent in [&[2][..], &[2, 3], &[1, 2, 3]] {
                publish(node.context(), silent.iter().copied().map(host).collect());
                for text in [
                    SELECT,
                    "UPDATE ks.t SET v = 1 WHERE k = 1 IF v != 2",
                    "BEGIN BATCH DELETE FROM ks.t WHERE k = 2; DELETE FROM ks.t WHERE k = 3; APPLY BATCH",
                ] {
                    cluster.execute(1, text, All).await.expect(text);
                }
            }
            assert_eq!(node.engine().hints_for(host(2)), 0);
        });
    }
}
