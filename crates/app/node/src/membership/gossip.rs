//! Runs the gossip state machine: a round at each interval, and incoming messages as they arrive.

mod forks;
mod links;
pub(crate) mod peer_progress;

use crate::context::fence::Cause;
use crate::context::world::BlobError;
use crate::context::{NodeContext, state_files};
use crate::membership::departure::DepartureTracker;
use crate::membership::metadata_log::{CommitError, MetadataService};
use crate::{Condition, World};
use bytes::Bytes;
use futures_util::future::{Either, select};
use peer_progress::PeerProgress;
use quorate_cluster::{Metadata, NodeChange, Transformation};
use quorate_engine::prelude::*;
use quorate_gossip::{ApplicationState, Effect, Generation, Message, WallSeconds};
use quorate_internode::PeerRequest;
use quorate_types::sync::lock;
use quorate_types::{Endpoint, Epoch, HostId};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval between rounds while a starting node looks for its peers.
pub(crate) const STARTUP_GOSSIP_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of nodes in the gossiped list of peers that have missed writes.
pub(crate) const MISSED_MAX: usize = 64;

/// The pause before another attempt to register this node's addresses.
const ANNOUNCE_RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Receives the gossip events that concern the layers above membership.
pub(crate) trait GossipListener<W: World>: Send + Sync {
    /// Called when a peer has been marked up.
    fn peer_is_up(&self);

    /// Called when a peer may have treated this node as down, and so may have sent it no writes.
    fn may_have_missed_writes(&self, context: &NodeContext<W>);
}

/// The service that runs gossip rounds and acts on their results.
pub(crate) struct Gossiper<W: World> {
    context: Arc<NodeContext<W>>,
    departure_tracker: Arc<DepartureTracker<W>>,
    metadata_service: Arc<MetadataService<W>>,
    peer_progress: PeerProgress,
    listener: Box<dyn GossipListener<W>>,
    /// Whether a member of the cluster has contacted this process.
    was_contacted: AtomicBool,
    /// Whether a clone has replaced this node's addresses, which it must register again after its recovery.
    must_register: AtomicBool,
    /// Orders concurrent publications of this node's conditions.
    publishing: Mutex<()>,
}

impl<W: World> Gossiper<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        departure_tracker: &Arc<DepartureTracker<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        peer_progress: PeerProgress,
        listener: Box<dyn GossipListener<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            departure_tracker: departure_tracker.clone(),
            metadata_service: metadata_service.clone(),
            peer_progress,
            listener,
            was_contacted: AtomicBool::new(false),
            must_register: AtomicBool::new(false),
            publishing: Mutex::new(()),
        })
    }

    /// Returns the progress that peers have reported.
    pub(crate) fn peer_progress(&self) -> &PeerProgress {
        &self.peer_progress
    }

    /// Returns whether a member of the cluster has contacted this process.
    pub(crate) fn was_contacted(&self) -> &AtomicBool {
        &self.was_contacted
    }

    /// Runs a gossip round at each interval until the node stops.
    pub(crate) async fn gossip_rounds(self: Arc<Self>) {
        let context = &self.context;
        loop {
            self.gossip_round();
            let mut pause = pin!(context.world.sleep(context.config.gossip_interval));
            // Requests wait for a leader until it is known to have lost its links.
            while let Either::Right(_) =
                select(pause.as_mut(), pin!(context.silence.changed())).await
            {
                self.execute_gossip_effects(links::publish(context), None);
            }
        }
    }

    /// Gossips until every member is up, so that the first request finds its replicas, and until the clock is
    /// confirmed. The wait is limited, because some members may really be down and the clock may be wrong.
    pub(crate) async fn wait_for_gossip(self: &Arc<Self>) {
        let ends = self
            .context
            .now()
            .after(STARTUP_GOSSIP_INTERVAL * 10 + self.context.config.gossip_interval * 2);
        self.compare_clocks();
        while self.context.now() < ends {
            let metadata = self.context.current_metadata();
            if metadata
                .present_nodes()
                .all(|node| self.context.gossip().is_up(node.host_id))
                && self.context.clock.is_confirmed()
            {
                return;
            }
            self.gossip_round();
            self.context.world.sleep(STARTUP_GOSSIP_INTERVAL).await;
        }
    }

    /// Returns the seeds. If no peer is up, as after a restart, adds all members, because this node may be
    /// its own only seed.
    fn gossip_seeds(&self) -> Vec<Endpoint> {
        let context = &self.context;
        let mut seeds = context.config.seeds.clone();
        if !context.gossip().peers().any(|(_, _, verdict)| verdict.up) {
            let metadata = context.current_metadata();
            let others = metadata
                .present_nodes()
                .filter(|node| node.host_id != context.me());
            seeds.extend(others.map(|node| node.internode.clone()));
        }
        seeds
    }

    pub(crate) fn gossip_round(self: &Arc<Self>) {
        self.context.cluster.clear_routes();
        self.compare_clocks();
        self.publish_missed_peers();
        self.context.health.refresh_full_peers();
        self.publish_conditions();
        self.context.health.refresh_impaired();
        self.context
            .engine()
            .limit_expiry(self.context.clock.purge_time().unwrap_or_default());
        self.departure_tracker.track_departure();
        self.restore_addresses();
        let (now, wall) = (
            self.context.now(),
            WallSeconds(self.context.clock.unix_millis() / 1_000),
        );
        let seeds = self.gossip_seeds();
        let mut effects = links::publish(&self.context);
        {
            let mut gossip = self.context.gossip();
            effects.extend(gossip.tick(now, wall, &mut || self.context.world.random(), &seeds));
            effects.extend(gossip.convict_unreachable(|host| self.context.silence.contains(host)));
        }
        self.execute_gossip_effects(effects, None);
    }

    /// Handles a gossip message from the peer `host` at the address `from`.
    pub(crate) fn receive_gossip(
        self: &Arc<Self>,
        host: HostId,
        from: &Endpoint,
        wall_micros: i64,
        message: Message,
    ) {
        // Only these messages bring the sender's state up to date, which says how far its time can be trusted.
        let has_state = matches!(message, Message::Ack { .. } | Message::Ack2 { .. });
        // Replies go to the address that this node advertises. Other messages go to any address at which it
        // was seen.
        if message == Message::Echo {
            // The peer had this node marked as down.
            self.listener.may_have_missed_writes(&self.context);
        }
        let is_answer = matches!(
            message,
            Message::Ack { .. } | Message::Ack2 { .. } | Message::EchoReply { .. }
        );
        if is_answer && self.context.current_metadata().nodes.contains_key(&host) {
            self.was_contacted.store(true, Ordering::Relaxed);
        }
        // An echo marks the peer as up, and this node could then lead LWTs by a wrong clock until the state arrives.
        if !has_state
            && self
                .context
                .clock
                .observe_first_peer_clock(host, wall_micros)
        {
            self.compare_clocks();
        }
        let (now, wall) = (
            self.context.now(),
            WallSeconds(self.context.clock.unix_millis() / 1_000),
        );
        let effects = self.context.gossip().receive(now, wall, from, message);
        // One message can change the state of every node, and each of these updates reads all states.
        let has_changed = |state| {
            effects.iter().any(
                |effect| matches!(effect, Effect::StateChanged(_, changed) if *changed == state),
            )
        };
        if has_changed(ApplicationState::InternodeAddress) {
            self.context.cluster.clear_routes();
        }
        if has_changed(ApplicationState::Conditions) {
            self.context.health.refresh_impaired();
        }
        self.execute_gossip_effects(effects, Some((host, from)));
        if has_state {
            self.context.clock.observe_peer_clock(host, wall_micros);
            self.compare_clocks();
        }
    }

    /// Updates the cluster time, and publishes a change of the trust in it at once.
    fn compare_clocks(self: &Arc<Self>) {
        let trust = self.context.clock.trust_name();
        if self.context.clock.update_cluster_time() {
            // Absences were dated by the old time.
            self.listener.may_have_missed_writes(&self.context);
        }
        if self.context.clock.trust_name() != trust {
            self.publish_conditions();
        }
    }

    /// Reports that a connection to the node at `at` broke or was refused.
    pub(crate) fn suspect(self: &Arc<Self>, at: &Endpoint, is_refused: bool) {
        let context = &self.context;
        if is_refused {
            for host in self.hosts_by_address().remove(at).unwrap_or_default() {
                context.silence.detector().on_refusal(host);
            }
        }
        let effects = context.gossip().suspect(context.now(), at, is_refused);
        self.execute_gossip_effects(effects, None);
    }

    /// Announces to the peers that this node is stopping.
    pub(crate) fn gossip_shutdown(self: &Arc<Self>) {
        let effects = self.context.gossip().shut_down();
        self.execute_gossip_effects(effects, None);
    }

    /// Returns the peers that gossip expects at each address.
    fn hosts_by_address(&self) -> BTreeMap<Endpoint, Vec<HostId>> {
        let mut hosts: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (host, state, _) in self.context.gossip().peers() {
            if let Some(address) = state.internode_address() {
                hosts.entry(address).or_default().push(host);
            }
        }
        hosts
    }

    /// Executes the effects. `sender` is the node whose message caused them, if any, and its address.
    fn execute_gossip_effects(
        self: &Arc<Self>,
        effects: Vec<Effect>,
        sender: Option<(HostId, &Endpoint)>,
    ) {
        let hosts_by_address = LazyCell::new(|| self.hosts_by_address());
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    let recipients = match sender {
                        Some((host, address)) if *address == to => vec![host],
                        _ => hosts_by_address.get(&to).cloned().unwrap_or_default(),
                    };
                    let progress = self.peer_progress.exchange_for(self, &recipients);
                    let request = PeerRequest::Gossip {
                        progress: Some(Box::new(progress)),
                        from: self.context.identity().internode.clone(),
                        wall_micros: self.context.clock.gossiped_micros(),
                        message,
                    };
                    // The host id is left open, because gossip discovers which node is at an address.
                    self.context.world.send(
                        &self.context.cluster.destination_at(to),
                        self.context.calls.message_header(),
                        request,
                    );
                }
                Effect::Up(host) | Effect::Down(host) => self.update_peer_liveness(host),
                Effect::Restarted(host) => {
                    tracing::debug!(%host, "a peer has restarted");
                    links::receive(&self.context.peers, host, "");
                }
                Effect::StateChanged(host, state) => self.on_peer_state_changed(host, state),
                Effect::Impostor { from, generation } => {
                    self.raise_fence(Cause::LostWrites(format!(
                        "the peer at {from} knows another process with this node's host id (generation {generation})"
                    )));
                }
                Effect::Outlived(generation) => {
                    let gossiper = self.clone();
                    self.context.world.spawn(async move {
                        if let Err(error) = persist_generation(&gossiper.context.world, generation).await {
                            tracing::warn!(error = error.to_string(), "failed to store the gossip generation; peers may ignore this node for a while after its next restart");
                        }
                        // The other process may have registered its own addresses.
                        if !gossiper.context.cluster.has_left(gossiper.context.me()) {
                            gossiper.announce_addresses().await;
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

    /// Copies gossip's verdict on a peer to the liveness table. Two threads may execute effects concurrently,
    /// so the verdict is read again under the gossip lock.
    fn update_peer_liveness(&self, host: HostId) {
        let (has_changed, up) = {
            let gossip = self.context.gossip();
            let is_fenced = gossip
                .endpoint(host)
                .is_some_and(|state| Condition::Fenced.is_in(state));
            let up = gossip.is_up(host) && !is_fenced && !self.context.forks.is_forked_from(host);
            (self.context.liveness.set(host, up, self.context.now()), up)
        };
        if !has_changed {
            return;
        }
        let peer = self.context.cluster.named(host);
        if up {
            tracing::info!(peer, "peer is up");
            self.context.silence.on_peer_up(host);
            self.listener.peer_is_up();
        } else if self.context.forks.is_forked_from(host) {
            tracing::warn!(peer, "peer has forked metadata and is treated as down");
        } else if self.context.health.is_fenced(host) {
            tracing::warn!(peer, "peer is fenced and is treated as down");
        } else {
            tracing::warn!(peer, "peer is down");
        }
        self.context.changes.notify();
    }

    fn on_peer_state_changed(&self, host: HostId, state: ApplicationState) {
        let value = self
            .context
            .gossip()
            .endpoint(host)
            .and_then(|endpoint| endpoint.value(state).map(str::to_owned));
        let Some(value) = value else { return };
        match state {
            ApplicationState::Epoch => {
                if let Ok(epoch) = value.parse() {
                    self.metadata_service.observe_epoch(host, Epoch(epoch));
                }
            }
            ApplicationState::Ready | ApplicationState::Draining => self.context.changes.notify(),
            ApplicationState::Conditions => self.update_peer_liveness(host),
            ApplicationState::Unreached => links::receive(&self.context.peers, host, &value),
            ApplicationState::Missed => {
                if value.contains(&self.context.me().to_string()) {
                    self.listener.may_have_missed_writes(&self.context);
                }
            }
            ApplicationState::InternodeAddress
            | ApplicationState::ClientAddress
            | ApplicationState::SyncsLog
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

    /// Sends this node's conditions to all live peers if they have changed.
    pub(crate) fn publish_conditions(self: &Arc<Self>) {
        let publishing = lock(&self.publishing);
        let conditions = self.context.health.conditions_of(self.context.me());
        if conditions.contains(&Condition::CorruptFile) {
            self.context.fence.work.notify_one();
        }
        let details = self.context.fencing.condition_details();
        let mut names: Vec<&str> = conditions.iter().copied().map(Condition::name).collect();
        let problems = names.join(" ");
        names.extend(details.iter().map(String::as_str));
        names.extend(self.context.clock.trust_name());
        let names = names.join(" ");
        let mut previous = Condition::ALL.to_vec();
        let effects = {
            let mut gossip = self.context.gossip();
            let mine = gossip.endpoint(self.context.me());
            if mine
                .and_then(|mine| mine.value(ApplicationState::Conditions))
                .unwrap_or_default()
                == names
            {
                return;
            }
            previous.retain(|condition| mine.is_some_and(|mine| condition.is_in(mine)));
            gossip.set(ApplicationState::Conditions, names);
            gossip.broadcast()
        };
        drop(publishing);
        if previous != conditions {
            if conditions.is_empty() {
                tracing::info!("this node is healthy again");
            } else {
                tracing::warn!(conditions = problems, "this node is unhealthy");
            }
        }
        self.execute_gossip_effects(effects, None);
        self.context.health.refresh_impaired();
        self.context.changes.notify();
    }

    /// Fences this node and notifies its peers.
    pub(crate) fn raise_fence(self: &Arc<Self>, cause: Cause) {
        self.context.fence.raise(cause);
        self.publish_conditions();
    }

    /// Gossips the nodes that this node considers down or holds hints for.
    fn publish_missed_peers(&self) {
        let context = &self.context;
        let backlogs = context.engine().hint_summary().into_iter();
        let backlogs = backlogs.filter(|backlog| backlog.hints > 0);
        let mut missed: BTreeSet<HostId> = backlogs.map(|backlog| backlog.target).collect();
        let (metadata, is_up) = (context.current_metadata(), context.liveness_check());
        let hosts = metadata.present_nodes().map(|node| node.host_id);
        // A starting node has not heard from its peers yet. Listing them would steer reads away from them, and so
        // towards the one replica that has missed writes.
        if self.has_published(ApplicationState::Ready) {
            missed.extend(hosts.filter(|host| !is_up(*host)));
        }
        let missed = missed.iter().take(MISSED_MAX);
        let missed: Vec<String> = missed.map(HostId::to_string).collect();
        // Omit the value until there is something to report, which keeps messages short.
        if self.has_published(ApplicationState::Missed) || !missed.is_empty() {
            context
                .gossip()
                .set(ApplicationState::Missed, missed.join(" "));
        }
    }

    fn has_published(&self, state: ApplicationState) -> bool {
        self.context
            .gossip()
            .endpoint(self.context.me())
            .is_some_and(|mine| mine.value(state).is_some())
    }

    /// Fences this process if a clone has replaced its addresses, which can be long before gossip reports the clone.
    /// It registers them again only after its recovery, so that two processes do not keep overwriting each other.
    fn restore_addresses(self: &Arc<Self>) {
        let context = &self.context;
        if context.fencing.is_registered() {
            context.fence.was_registered.store(true, Ordering::Release);
            self.must_register.store(false, Ordering::Relaxed);
        } else if context.fencing.is_displaced() {
            if !context.fence.withholds_votes() {
                let reason =
                    "another process has registered its addresses under this node's host id";
                self.raise_fence(Cause::LostWrites(reason.to_owned()));
            }
            context.fence.was_registered.store(false, Ordering::Release);
            self.must_register.store(true, Ordering::Relaxed);
        } else if !context.fence.is_raised()
            && !context.cluster.has_left(context.me())
            && self.must_register.swap(false, Ordering::Relaxed)
        {
            context
                .jobs()
                .spawn("address registration", self, Self::announce_addresses);
        }
    }

    /// Registers this node's addresses and build in the metadata, retrying until that is committed.
    pub(crate) async fn announce_addresses(self: Arc<Self>) {
        let context = &self.context;
        loop {
            let identity = context.identity();
            // The rack was checked at startup, but may have been changed in the metadata since.
            let metadata = context.current_metadata();
            let rack = metadata.nodes.get(&context.me()).map(|node| &node.rack);
            let is_same =
                |now: &Metadata| now.nodes.get(&context.me()).map(|node| &node.rack) == rack;
            let update = Transformation::Nodes(NodeChange::Update {
                host_id: identity.host_id,
                internode: identity.internode.clone(),
                client: identity.client.clone(),
                native: identity.native.clone(),
                datacenter: identity.datacenter.to_string(),
                rack: rack.map_or_else(|| identity.rack.to_string(), Clone::clone),
                build: identity.build.clone(),
            });
            match self.metadata_service.commit(update).await {
                Ok(_) => {
                    context.fence.was_registered.store(true, Ordering::Release);
                    return;
                }
                Err(error @ CommitError::Refused(_)) if is_same(&context.current_metadata()) => {
                    tracing::error!(%error, "failed to register this node's addresses in the cluster metadata; peers and clients may use the old ones");
                    return;
                }
                Err(_) => context.world.sleep(ANNOUNCE_RETRY_PAUSE).await,
            }
        }
    }
}

pub(crate) async fn persist_generation<W: World>(
    world: &W,
    generation: Generation,
) -> Result<(), BlobError> {
    let bytes = Bytes::copy_from_slice(&generation.0.to_be_bytes());
    world
        .persist_blob(state_files::GENERATION.name, bytes)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, with_nodes};

    #[test]
    fn starting_node_does_not_steer_reads_away_from_its_peers() {
        with_nodes(3, async |cluster| {
            cluster.set_up(2, false);
            let node = cluster.node(1);
            let read_last = || {
                node.gossiper().publish_missed_peers();
                node.context().health.refresh_impaired();
                node.context().health.read_last().to_vec()
            };
            assert_eq!(read_last(), []);
            node.context()
                .gossip()
                .set(ApplicationState::Ready, "true".to_owned());
            assert_eq!(read_last(), [host(2)]);
        });
    }
}
