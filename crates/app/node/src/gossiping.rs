//! The gossip's driver: a round each interval, and messages as they come.

use crate::Condition;
use crate::Node;
use crate::World;
use crate::fence::Cause;
use bytes::Bytes;
use quorate_engine::Engine;
use quorate_gossip::ApplicationState;
use quorate_gossip::Effect;
use quorate_gossip::Generation;
use quorate_gossip::Message;
use quorate_gossip::WallSeconds;
use quorate_internode::PeerRequest;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two rounds while a node that starts looks for its peers.
pub(crate) const SETTLE_ROUND: Duration = Duration::from_millis(50);

/// The blob with the generation of this node's last life.
pub(crate) const GENERATION_BLOB: &str = "generation";

impl<W: World> Node<W> {
    /// A round each interval, for ever.
    pub(crate) async fn gossip_rounds(self) {
        loop {
            self.gossip_round();
            self.world().sleep(self.config().gossip_interval).await;
        }
    }

    /// Gossips until every node that the metadata knows is up, so that a node that serves its first
    /// request knows whom to ask; nodes that are really down are waited for only so long.
    pub(crate) async fn settle_gossip(&self) {
        let ends = self
            .now()
            .after(SETTLE_ROUND * 10 + self.config().gossip_interval * 2);
        while self.now() < ends {
            let metadata = self.current_metadata();
            if metadata
                .present_nodes()
                .all(|node| self.gossip().is_up(node.host_id))
            {
                return;
            }
            self.gossip_round();
            self.world().sleep(SETTLE_ROUND).await;
        }
    }

    /// Whom to ask when nobody is known to be up: after a restart the nodes that the metadata names,
    /// since this node may be its own only seed.
    fn gossip_seeds(&self) -> Vec<Endpoint> {
        let mut seeds = self.config().seeds.clone();
        if !self.gossip().peers().any(|(_, _, verdict)| verdict.up) {
            let metadata = self.current_metadata();
            let others = metadata
                .present_nodes()
                .filter(|node| node.host_id != self.me());
            seeds.extend(others.map(|node| node.internode.clone()));
        }
        seeds
    }

    pub(crate) fn gossip_round(&self) {
        self.tell_missed();
        self.follow_room();
        self.publish_conditions();
        self.refresh_impaired();
        self.engine()
            .limit_expiry(self.purge_time().unwrap_or_default());
        self.track_departure();
        let (now, wall) = (self.now(), WallSeconds(self.unix_millis() / 1_000));
        let seeds = self.gossip_seeds();
        let effects = {
            let mut gossip = self.gossip();
            gossip.tick(now, wall, &mut || self.world().random(), &seeds)
        };
        self.carry_out_gossip(effects, None);
    }

    /// A message came from the peer `host` that is reached at `from`.
    pub(crate) fn gossip_heard(
        &self,
        host: HostId,
        from: &Endpoint,
        wall_micros: i64,
        message: Message,
    ) {
        self.follow_clock(host, Some(wall_micros));
        // Answers go to the address that this node names, other words to wherever it was heard of.
        if message == Message::Echo {
            // The peer had this node marked as down.
            self.inner().counters.suspect_missed_deletions(self);
        }
        let is_answer = matches!(
            message,
            Message::Ack { .. } | Message::Ack2 { .. } | Message::EchoReply { .. }
        );
        if is_answer && self.current_metadata().nodes.contains_key(&host) {
            self.inner().was_called.store(true, Ordering::Relaxed);
        }
        let (now, wall) = (self.now(), WallSeconds(self.unix_millis() / 1_000));
        let effects = self.gossip().receive(now, wall, from, message);
        self.forget_ways();
        self.carry_out_gossip(effects, Some((host, from)));
    }

    /// A connection to whoever is reached at `at` broke, or was refused.
    pub fn doubt(&self, at: &Endpoint, is_refused: bool) {
        let effects = self.gossip().doubt(self.now(), at, is_refused);
        self.carry_out_gossip(effects, None);
    }

    /// Tells the peers that this node stops.
    pub(crate) fn gossip_shutdown(&self) {
        let effects = self.gossip().shut_down();
        self.carry_out_gossip(effects, None);
    }

    /// Returns the generation in which gossip knows a node.
    pub(crate) fn generation_of(&self, host: HostId) -> Option<Generation> {
        Some(self.gossip().endpoint(host)?.generation)
    }

    /// Returns the peers that gossip expects at an address.
    fn hosts_at(&self, address: &Endpoint) -> Vec<HostId> {
        let gossip = self.gossip();
        let there = gossip
            .peers()
            .filter(|(_, state, _)| state.internode_address().as_ref() == Some(address));
        there.map(|(host, ..)| host).collect()
    }

    /// Executes the effects. `sender` is the node whose message caused them, if any, and its address.
    pub(crate) fn carry_out_gossip(
        &self,
        effects: Vec<Effect>,
        sender: Option<(HostId, &Endpoint)>,
    ) {
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    let recipients = match sender {
                        Some((host, address)) if *address == to => vec![host],
                        _ => self.hosts_at(&to),
                    };
                    let progress = self.inner().peer_progress.exchange_for(self, &recipients);
                    let request = PeerRequest::Gossip {
                        progress: Some(Box::new(progress)),
                        from: self.identity().internode.clone(),
                        wall_micros: self.world().unix_micros(),
                        message,
                    };
                    // Gossip finds out who is there.
                    self.world()
                        .send(&self.whoever_is_at(to), self.standing(), request);
                }
                Effect::Up(host) => self.peer_verdict(host),
                Effect::Down(host) => {
                    self.follow_clock(host, None);
                    self.peer_verdict(host);
                }
                Effect::Restarted(host) => tracing::debug!(%host, "a peer has restarted"),
                Effect::StateChanged(host, state) => self.peer_says(host, state),
                Effect::Impostor { from, generation } => {
                    self.raise_fence(Cause::LostWrites(format!(
                        "the peer at {from} knows a newer process with this node's host id (generation {generation})"
                    )));
                }
                Effect::Outlived(generation) => {
                    let node = self.clone();
                    self.world().spawn(async move {
                        if let Err(message) = persist_generation(node.world(), generation).await {
                            tracing::warn!(error = message, "failed to store the gossip generation; peers may ignore this node for a while after its next restart");
                        }
                        // The other process may have registered its own addresses.
                        if !node.has_left(node.me()) {
                            node.announce_addresses().await;
                        }
                    });
                }
                Effect::OtherCluster { from, cluster } => {
                    tracing::warn!(%from, cluster, "ignoring gossip from a node of another cluster");
                }
                Effect::Implausible {
                    from,
                    host,
                    generation,
                    version_max,
                } => {
                    tracing::warn!(%from, %host, %generation, %version_max, "ignoring gossip with an implausible generation or version; check the clock of that node");
                }
            }
        }
    }

    /// Takes over what gossip thinks of a peer now. Two threads may carry out effects side by side,
    /// so the verdict is read anew, under the gossip's lock.
    fn peer_verdict(&self, host: HostId) {
        let (news, up) = {
            let gossip = self.gossip();
            let is_fenced = gossip
                .endpoint(host)
                .is_some_and(|state| Condition::Fenced.is_in(state));
            let up = gossip.is_up(host) && !is_fenced;
            (self.inner().liveness.set(host, up, self.now()), up)
        };
        if !news {
            return;
        }
        let peer = self.named(host);
        if up {
            tracing::info!(peer, "peer is up");
            self.inner().hints.dispatch_soon();
        } else if self.is_fenced(host) {
            tracing::warn!(peer, "peer is fenced and is treated as down");
        } else {
            tracing::warn!(peer, "peer is down");
        }
        self.notify_change();
    }

    fn peer_says(&self, host: HostId, state: ApplicationState) {
        let value = self
            .gossip()
            .endpoint(host)
            .and_then(|endpoint| endpoint.value(state).map(str::to_owned));
        let Some(value) = value else { return };
        match state {
            ApplicationState::Epoch => {
                if let Ok(epoch) = value.parse() {
                    self.heard_of_epoch(host, Epoch(epoch));
                }
            }
            ApplicationState::Ready | ApplicationState::Draining => self.notify_change(),
            ApplicationState::Conditions => {
                self.peer_verdict(host);
                self.refresh_impaired();
            }
            ApplicationState::Missed => {
                if value.contains(&self.me().to_string()) {
                    self.inner().counters.suspect_missed_deletions(self);
                }
            }
            ApplicationState::InternodeAddress
            | ApplicationState::ClientAddress
            | ApplicationState::GrpcAddress
            | ApplicationState::Datacenter
            | ApplicationState::Rack
            | ApplicationState::Load
            | ApplicationState::Build
            | ApplicationState::Shutdown
            | ApplicationState::Copying
            | ApplicationState::Free
            | ApplicationState::Other(_) => {}
        }
    }
}

pub(crate) async fn persist_generation<W: World>(
    world: &W,
    generation: Generation,
) -> Result<(), String> {
    let bytes = Bytes::copy_from_slice(&generation.0.to_be_bytes());
    world.persist_blob(GENERATION_BLOB, bytes).await
}
