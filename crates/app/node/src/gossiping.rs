//! The gossip's driver: a round each interval, and messages as they come.

use crate::Node;
use crate::World;
use bytes::Bytes;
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
                .all(|node| self.is_peer_up(node.host_id))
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
        self.track_departure();
        let (now, wall) = (self.now(), WallSeconds(self.unix_millis() / 1_000));
        let seeds = self.gossip_seeds();
        let effects = {
            let mut gossip = self.gossip();
            gossip.tick(now, wall, &mut || self.world().random(), &seeds)
        };
        self.carry_out_gossip(effects);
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
        self.carry_out_gossip(effects);
    }

    /// A connection to whoever is reached at `at` broke, or was refused.
    pub fn doubt(&self, at: &Endpoint, is_refused: bool) {
        let effects = self.gossip().doubt(self.now(), at, is_refused);
        self.carry_out_gossip(effects);
    }

    /// Tells the peers that this node stops.
    pub(crate) fn gossip_shutdown(&self) {
        let effects = self.gossip().shut_down();
        self.carry_out_gossip(effects);
    }

    fn carry_out_gossip(&self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    let request = PeerRequest::Gossip {
                        from: self.identity().internode.clone(),
                        wall_micros: self.world().unix_micros(),
                        message,
                    };
                    // Gossip finds out who is there.
                    self.world()
                        .send(&self.whoever_is_at(to), self.standing(), request);
                }
                Effect::Up(host) | Effect::Down(host) => self.peer_verdict(host),
                Effect::Restarted(host) => tracing::debug!(%host, "a peer has restarted"),
                Effect::StateChanged(host, state) => self.peer_says(host, state),
                Effect::Impostor { from, generation } => {
                    tracing::error!(%from, %generation, "another process runs with this node's host id; stop one of them");
                }
                Effect::Outlived(generation) => {
                    let node = self.clone();
                    self.world().spawn(async move {
                        if let Err(message) = persist_generation(node.world(), generation).await {
                            tracing::warn!(message, "the generation cannot be written down");
                        }
                    });
                }
                Effect::OtherCluster { from, cluster } => {
                    tracing::warn!(%from, cluster, "a node of another cluster calls");
                }
                Effect::Implausible {
                    from,
                    host,
                    generation,
                    version_max,
                } => {
                    tracing::warn!(%from, %host, %generation, %version_max, "impossible gossip was thrown away");
                }
            }
        }
    }

    /// Takes over what gossip thinks of a peer now. Two threads may carry out effects side by side,
    /// so the verdict is read anew, under the gossip's lock.
    fn peer_verdict(&self, host: HostId) {
        let (news, up) = {
            let gossip = self.gossip();
            let up = gossip.is_up(host);
            (self.inner().liveness.set(host, up, self.now()), up)
        };
        if !news {
            return;
        }
        let peer = self.named(host);
        if up {
            tracing::info!(peer, "peer is up");
            self.inner().hints.dispatch_soon();
        } else {
            tracing::warn!(peer, "peer is down");
            self.follow_clock(host, None);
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
            | ApplicationState::Missed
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
