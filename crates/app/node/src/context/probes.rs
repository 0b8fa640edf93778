//! Sends the probes from which [`Silence`] learns which nodes do not answer, and delays the replies of a stuck node.
//! The probes also time the links to the peers.

use super::clocks::Clock;
use super::cluster::ClusterView;
use super::in_progress::Requests;
use super::live_settings::LiveSettings;
use super::peer_calls::PeerCalls;
use super::peers::Peers;
use super::silence::Silence;
use crate::{NodeConfig, World};
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_diagnostics::links::{Link, RoundTrips};
use quorate_engine::prelude::*;
use quorate_gossip::Message;
use quorate_internode::PeerRequest;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, Monotonic};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long a probe waits at least. Such a late reply no longer ends a silence.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a probe checks whether the commit log has made progress.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Probes the nodes, including this one.
pub(crate) struct Prober<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    live: Arc<LiveSettings<W>>,
    clock: Arc<Clock<W>>,
    silence: Arc<Silence>,
    peers: Arc<Peers<W>>,
    calls: Arc<PeerCalls<W>>,
    requests: Arc<Requests>,
    cluster: Arc<ClusterView>,
    round_trips: Mutex<RoundTrips>,
}

impl<W: World> Prober<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each part that it uses"
    )]
    pub(super) fn new(
        world: &W,
        config: &Arc<NodeConfig>,
        live: &Arc<LiveSettings<W>>,
        clock: &Arc<Clock<W>>,
        silence: &Arc<Silence>,
        peers: &Arc<Peers<W>>,
        calls: &Arc<PeerCalls<W>>,
        requests: &Arc<Requests>,
    ) -> Arc<Self> {
        Arc::new(Self {
            world: world.clone(),
            config: config.clone(),
            live: live.clone(),
            clock: clock.clone(),
            silence: silence.clone(),
            peers: peers.clone(),
            calls: calls.clone(),
            requests: requests.clone(),
            cluster: peers.cluster.clone(),
            round_trips: Mutex::default(),
        })
    }

    /// Returns the recent round trips to a peer, if it has answered a probe lately.
    pub(crate) fn link(&self, host: HostId, now: Monotonic) -> Option<Link> {
        lock(&self.round_trips).link(host, now)
    }

    /// Probes a peer now. Returns whether it is found silent before it replies.
    pub(crate) async fn turns_silent(&self, host: HostId, deadline: Deadline) -> bool {
        let call = pin!(self.calls.ask_peer(host, probe_request(), deadline));
        self.silence
            .unless(call, || self.silence.contains(host))
            .await
            .is_none()
    }

    /// Waits for `work`, which needs a peer. Returns `None` instead if the peer is hung, or once it is.
    pub(crate) async fn unless_hung<T>(
        &self,
        host: HostId,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let silence = &self.silence;
        let mut work = pin!(work);
        if let Some(result) = silence
            .unless(work.as_mut(), || silence.contains(host))
            .await
        {
            return Some(result);
        }
        while !silence.is_hung(host) {
            let pause = pin!(self.world.sleep(self.config.probe_interval));
            if let Either::Left((result, _)) = select(work.as_mut(), pause).await {
                return Some(result);
            }
        }
        None
    }

    /// Sends rounds of probes until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut silent = Vec::new();
        while !self.requests.is_stopping() {
            let now = self.world.monotonic();
            self.silence.time_round(now, self.config.probe_interval);
            let hosts: Vec<HostId> = self
                .cluster
                .current_metadata()
                .present_nodes()
                .map(|node| node.host_id)
                .filter(|host| {
                    *host == self.cluster.me() || !self.peers.up_for(*host, now).is_zero()
                })
                .collect();
            self.forget_former_members();
            let round = self.silence.begin_round(&hosts, self.cluster.me());
            self.log_changes(&silent, &round.silent);
            silent = round.silent;
            // Gossip from a third node can mark a node down before it has missed enough probes.
            self.silence
                .publish([&silent[..], &round.departed].concat());
            self.suspend_hung_peers(&silent);
            for host in round.targets {
                self.inform(host);
                self.probe(host, round.number);
            }
            self.world.sleep(self.config.probe_interval).await;
        }
    }

    /// Treats the hung peers of an isolated node as down until the next round has passed. Its requests would time out,
    /// whereas `Unavailable` makes every driver try another node.
    fn suspend_hung_peers(&self, silent: &[HostId]) {
        // A link that is slow, but fast enough for writes, still serves clients.
        let outlasts_writes = |host| {
            let rounds = self.silence.detector().unanswered(host);
            let waited = self.config.probe_interval.saturating_mul(rounds as u32);
            waited > self.live.longer_write_timeout()
        };
        let mut hung = silent.to_vec();
        hung.retain(|host| {
            *host != self.cluster.me() && self.silence.is_hung(*host) && outlasts_writes(*host)
        });
        if hung.is_empty() || !self.peers.is_isolated() {
            return;
        }
        let now = self.world.monotonic();
        for host in hung {
            self.silence.note_missed_write(host, now);
            let until = now.after(2 * self.config.probe_interval);
            self.peers.suspend(host, until);
        }
    }

    fn forget_former_members(&self) {
        let metadata = self.cluster.current_metadata();
        lock(&self.round_trips).retain(|host| metadata.nodes.contains_key(&host));
    }

    fn log_changes(&self, before: &[HostId], silent: &[HostId]) {
        for host in silent.iter().filter(|host| !before.contains(host)) {
            tracing::info!(
                node = self.cluster.named(*host),
                "a node or its disk does not answer in time; requests avoid it until it does"
            );
        }
        for host in before.iter().filter(|host| !silent.contains(host)) {
            tracing::info!(
                node = self.cluster.named(*host),
                "a silent node answers again, or has been marked down"
            );
        }
    }

    /// Tells a node that it may have missed writes, if it has yet to learn that.
    fn inform(&self, host: HostId) {
        let Some(missed) = self.silence.missed_write(host) else {
            return;
        };
        let request = PeerRequest::Gossip {
            progress: None,
            from: self.cluster.identity().internode.clone(),
            wall_micros: self.clock.gossiped_micros(),
            message: Message::Echo,
        };
        let deadline = Deadline(self.world.monotonic().after(PROBE_TIMEOUT));
        let reply = self.calls.ask_peer(host, request, deadline);
        let silence = Arc::clone(&self.silence);
        self.world.spawn(async move {
            if reply.await.is_ok() {
                silence.note_informed(host, missed);
            }
        });
    }

    fn probe(self: &Arc<Self>, host: HostId, round: u64) {
        let prober = self.clone();
        if host == self.cluster.me() {
            self.world.spawn(async move {
                prober.wait_for_disk().await;
                prober.silence.detector().on_reply(host, round);
            });
        } else if let Some(to) = self.cluster.route_to(host) {
            let request = probe_request();
            let header = self.calls.message_header();
            let timeout = PROBE_TIMEOUT.max(self.live.longer_write_timeout());
            let sent = self.world.monotonic();
            self.world
                .call_then(&to, header, timeout, request, None, move |reply| {
                    if let Ok(answered) = reply {
                        prober.silence.detector().on_reply(host, round);
                        let now = prober.world.monotonic();
                        // The peer delays its reply while its disk is busy, which is not the network's doing.
                        let micros = (now.since(sent).as_micros() as u64)
                            .saturating_sub(answered.trailer.service_micros.into());
                        lock(&prober.round_trips).record(host, now, micros);
                    }
                });
        }
    }

    /// Delays the reply to a probe while the commit log or the metadata log is stuck, which makes this node silent.
    pub(crate) async fn wait_for_disk(&self) {
        let engine = self.world.engine();
        let ends = self.world.monotonic().after(PROBE_TIMEOUT);
        let batches = engine.batches_if_waiting();
        let mut waited = Duration::ZERO;
        while self.world.monotonic() < ends
            && (batches.is_some() && engine.batches_if_waiting() == batches
                || engine.current_sync_duration() > waited
                || self.silence.metadata_write_duration(self.world.monotonic()) > waited)
        {
            self.world.sleep(LOG_POLL_INTERVAL).await;
            waited += LOG_POLL_INTERVAL;
        }
    }
}

/// Every release replies to a read without a command, if only with an error, so probes need no format level.
const fn probe_request() -> PeerRequest {
    PeerRequest::ReadDigest(Bytes::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::silence::ALWAYS_PROBED_MAX;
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
            context.world.spawn(context.prober.clone().run());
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
                node.context()
                    .silence
                    .publish(silent.iter().copied().map(host).collect());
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
