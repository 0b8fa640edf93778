//! Finds or creates the cluster, joins it, and waits for this node's ranges.
//!
//! A node joins only after a member has contacted it, which proves that its advertised address works.
//!
//! Only one seed creates the cluster, and only when every other seed has confirmed that it is not in one. A node that
//! has lost its disk must not create a second cluster while the others are unreachable. Neither does
//! a node that replaces another, or one that a member has contacted, whatever its seeds say.

use super::replacement::HeartbeatWatch;
use super::{SEED_TIMEOUT, StartError, Startup};
use crate::World;
use crate::context::peer_calls::ping;
use crate::membership::gossip::{Gossiper, STARTUP_GOSSIP_INTERVAL};
use crate::membership::metadata_log::CommitError;
use crate::services::movement::{LayoutChange, SILENCE};
use bytes::Bytes;
use futures_util::future::{Either, join_all, select};
use quorate_cluster::{NodeChange, NodeState, Transformation};
use quorate_internode::{Answered, CallError, PeerReply, PeerRequest};
use quorate_types::{ClusterId, Endpoint, Epoch, RequestError};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use uuid::Uuid;

/// The pause between attempts to reach the seeds or to commit an entry.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a joining node waits for other nodes to join in the same range movement.
const RANGES_PAUSE: Duration = Duration::from_secs(1);
/// Operators filter the messages of startup by this target.
const LOG_TARGET: &str = "quorate_node::node::startup";

impl<W: World> Startup<W> {
    /// Fetches the metadata from a seed, or creates the cluster if this node is the seed that must do so.
    pub(super) async fn find_cluster(&self) -> Result<(), StartError> {
        let me = &self.context.identity().internode;
        let seeds = &self.context.config.seeds;
        // Compare the configured names, which are the same on all nodes, and not the addresses that they
        // resolve to here.
        let founder = seeds.iter().min().ok_or(StartError::NoSeeds)?;
        let mut last_logged = None;
        loop {
            let own_names = self.own_names.load_full();
            let is_me = |seed: &Endpoint| seed == me || own_names.contains(seed);
            let founds = is_me(founder);
            let others: Vec<&Endpoint> = seeds.iter().filter(|seed| !is_me(seed)).collect();
            let answers = join_all(others.iter().map(|seed| self.ask_seed(seed))).await;
            if let Some(bytes) = answers.iter().find_map(|answer| answer.as_ref()?.as_ref()) {
                match self.metadata_service.install_snapshot(bytes).await {
                    Err(error @ CommitError::Refused(_)) => return Err(start_error(error)),
                    Err(error) => {
                        tracing::warn!(target: LOG_TARGET, %error, "failed to install the cluster's metadata from a seed; will retry");
                        self.context.world.sleep(RETRY_PAUSE).await;
                        continue;
                    }
                    Ok(()) => return Ok(()),
                }
            }
            let silent: Vec<&Endpoint> = others
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| answer.is_none())
                .map(|(seed, _)| *seed)
                .collect();
            let config = &self.context.config;
            let caller = self.context.namesakes.early_caller.get();
            let what = if config.replaces.is_some() {
                wait_for_member("this node is to replace a member", caller)
            } else if config.found_cluster {
                return self.found().await;
            } else if founds && silent.is_empty() {
                if caller.is_none() {
                    return self.found().await;
                }
                wait_for_member("a cluster with this name exists", caller)
            } else {
                wait_for_cluster(founds, founder, &silent)
            };
            self.context.status.log_wait(&mut last_logged, what);
            self.context.world.sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the epoch of a seed, or `None` if it does not reply.
    async fn seed_epoch(&self, seed: &Endpoint) -> Option<Epoch> {
        let call = self.context.world.call(
            self.context.cluster.destination_at(seed.clone()),
            self.context.calls.message_header(),
            SEED_TIMEOUT,
            ping(),
        );
        Some(call.await.ok()?.header.epoch)
    }

    /// Returns a seed's metadata, `Some(None)` if the seed is in no cluster, or `None` if it does not reply.
    async fn ask_seed(&self, seed: &Endpoint) -> Option<Option<Bytes>> {
        // Only a seed that has just replied gets the long timeout.
        if self.seed_epoch(seed).await? == Epoch::NONE {
            return Some(None);
        }
        let call = self.context.world.call(
            self.context.cluster.destination_at(seed.clone()),
            self.context.calls.message_header(),
            self.snapshot_timeout.get(),
            PeerRequest::MetadataSnapshot,
        );
        let answer = call.await;
        self.snapshot_timeout
            .record(matches!(answer, Err(CallError::TimedOut)));
        match answer {
            Ok(Answered {
                reply: PeerReply::MetadataSnapshot(state),
                ..
            }) => Some(state),
            Ok(_) | Err(_) => None,
        }
    }

    async fn found(&self) -> Result<(), StartError> {
        if self.context.config.authentication && self.context.config.initial_superuser.is_none() {
            return Err(StartError::NoSuperuser);
        }
        let (high, low) = (self.context.world.random(), self.context.world.random());
        let cluster_id = ClusterId(Uuid::from_u64_pair(high, low));
        tracing::info!(target: LOG_TARGET, cluster = self.context.config.cluster_name, %cluster_id, "creating a new cluster");
        let founding = Transformation::Nodes(NodeChange::Initialize {
            cluster_id,
            cluster_name: self.context.config.cluster_name.clone(),
            first: self.context.cluster.as_cluster_node(),
            num_tokens: self.context.config.num_tokens,
        });
        match self.metadata_service.commit(founding).await {
            Ok(_) => Ok(()),
            // The creation that a previous run of this node had started was completed instead.
            Err(CommitError::Refused(_)) if self.context.epoch() != Epoch::NONE => Ok(()),
            Err(error) => Err(start_error(error)),
        }
    }

    /// Waits until a member has contacted this node at its advertised address.
    async fn wait_to_be_called(&self) {
        // Do not log a short wait.
        let mut last_logged = Some(self.context.now());
        while !self.gossiper.was_contacted().load(Ordering::Relaxed) {
            self.gossiper.gossip_round();
            self.context.world.sleep(STARTUP_GOSSIP_INTERVAL).await;
            let me = &self.context.identity().internode;
            let what = format!(
                "waiting to join: no node of the cluster has connected to this node at {me}; if this persists, \
                 check advertise_address, the firewall rules for that port and, with TLS, this node's \
                 certificate"
            );
            self.context.status.log_wait(&mut last_logged, what);
        }
    }

    pub(super) async fn join(&self, heartbeats: &mut HeartbeatWatch) -> Result<(), StartError> {
        let context = &self.context;
        tracing::info!(target: LOG_TARGET, cluster = context.config.cluster_name, "joining the cluster");
        self.wait_to_be_called().await;
        context.status.admit_operators();
        heartbeats.begun = context.now();
        let mut last_logged = None;
        loop {
            self.refresh_from_seeds().await;
            if context.current_metadata().nodes.contains_key(&context.me()) {
                // A previous run joined, possibly with another address, but did not learn the outcome.
                context.jobs().spawn(
                    "address registration",
                    &self.gossiper,
                    Gossiper::announce_addresses,
                );
                return Ok(());
            }
            let node = context.cluster.as_cluster_node();
            let same_name_node = self
                .same_name_node()
                .filter(|_| context.config.replaces.is_none());
            if let Some(same_name_node) = same_name_node
                && let Some(what) = self
                    .wait_for_same_name_node(same_name_node, heartbeats)
                    .await
            {
                context.status.log_wait(&mut last_logged, what);
                context.world.sleep(RANGES_PAUSE).await;
                continue;
            }
            let joining = match context
                .config
                .replaces
                .or(same_name_node.map(|(host, _)| host))
            {
                Some(dead) if self.is_alive(dead, heartbeats) => {
                    let why = format!(
                        "node {dead} is up and cannot be replaced; to decommission it, run `quorate admin leave` on it"
                    );
                    return Err(StartError::Refused(why));
                }
                Some(dead) if self.is_leaving(dead) => {
                    let what = format!(
                        "node {dead} is leaving the cluster and cannot be replaced while that is in progress"
                    );
                    context.status.log_wait(&mut last_logged, what);
                    context.world.sleep(RANGES_PAUSE).await;
                    continue;
                }
                Some(dead)
                    if context.is_peer_up(dead)
                        || context.now().since(heartbeats.begun) < SILENCE =>
                {
                    let what =
                        format!("waiting about 30 seconds to confirm that node {dead} is down");
                    context.status.log_wait(&mut last_logged, what);
                    context.world.sleep(RANGES_PAUSE).await;
                    continue;
                }
                Some(dead) => NodeChange::Replace { node, dead },
                None => NodeChange::Join {
                    node,
                    num_tokens: context.config.num_tokens,
                },
            };
            match self
                .metadata_service
                .commit(Transformation::Nodes(joining))
                .await
            {
                Ok(_) => return Ok(()),
                Err(
                    error @ (CommitError::NoMajority { .. }
                    | CommitError::Overtaken
                    | CommitError::Unconfirmed(_)
                    | CommitError::Disk(_)),
                ) => {
                    context.status.log_wait(
                        &mut last_logged,
                        format!("this node cannot join the cluster yet: {error}"),
                    );
                    context.world.sleep(RETRY_PAUSE).await;
                }
                Err(_) if context.current_metadata().nodes.contains_key(&context.me()) => {}
                Err(error) => return Err(start_error(error)),
            }
        }
    }

    /// Waits until the range movement that bootstraps this node has finished.
    pub(super) async fn wait_for_ranges(
        &self,
        heartbeats: &mut HeartbeatWatch,
    ) -> Result<(), StartError> {
        let context = &self.context;
        let (mut last_logged, mut obstacle) = (None, None::<RequestError>);
        loop {
            let moved = pin!(self.metadata_service.log().moved.notified());
            let metadata = context.current_metadata();
            match metadata.nodes.get(&context.me()).map(|node| node.state) {
                Some(NodeState::Joining) => {}
                Some(NodeState::Left) | None => return Err(self.end_as_left().await),
                Some(NodeState::Normal | NodeState::Leaving) => return Ok(()),
            }
            obstacle = obstacle.filter(|_| metadata.movement.is_none());
            let what = match (&metadata.movement, &obstacle) {
                (Some(movement), _) => format!(
                    "this node is bootstrapping: range movement {} is in step '{}' and is waiting for {} of the nodes",
                    movement.id,
                    movement.step.name(),
                    movement.waits_for.len()
                ),
                (None, Some(error)) => format!("this node cannot start bootstrapping yet: {error}"),
                (None, None) if context.config.replaces.is_some() => {
                    "waiting to confirm that the node to be replaced is down".to_owned()
                }
                (None, None) => "this node is about to start bootstrapping".to_owned(),
            };
            context.status.log_wait(&mut last_logged, what);
            let pause = pin!(context.world.sleep(RANGES_PAUSE));
            let has_moved = select(moved, pause).await;
            // After a restart, gossip has now had time to bring the current roles.
            context.status.admit_operators();
            if matches!(has_moved, Either::Left(_)) || metadata.movement.is_some() {
                continue;
            }
            let waiting = metadata.nodes.waiting.get(&context.me());
            let replaced = waiting.and_then(|waiting| waiting.replaces);
            // A node that has left needs no replacement.
            let replaced = replaced.filter(|host| !context.cluster.has_left(*host));
            if metadata
                .present_nodes()
                .all(|node| node.host_id == context.me() || !context.is_peer_up(node.host_id))
            {
                // This node reaches no peer, so the silence proves nothing.
                heartbeats.begun = context.now();
            }
            if let Some(replaced) = replaced {
                if self.is_alive(replaced, heartbeats) {
                    // Leave permanently. Otherwise a later restart of the other node could be mistaken for
                    // its death.
                    let out = LayoutChange::TakeOut {
                        hosts: BTreeSet::from([context.me()]),
                        are_dead: false,
                    };
                    if let Err(error) = self.movements.change_layout(&out, None).await {
                        tracing::warn!(target: LOG_TARGET, %error, "failed to cancel the replacement of a node that is up again; will retry");
                        continue;
                    }
                    return Err(StartError::Refused(format!(
                        "node {replaced}, which this node was to replace, is up again"
                    )));
                }
                if context.now().since(heartbeats.begun) < SILENCE {
                    continue;
                }
            }
            // The movement includes all nodes that are waiting to join.
            let nobody_leaves = LayoutChange::TakeOut {
                hosts: BTreeSet::new(),
                are_dead: false,
            };
            let started = self.movements.change_layout(&nobody_leaves, None).await;
            if started.is_err() && obstacle.is_none() {
                last_logged = None;
            }
            obstacle = started.err();
        }
    }

    /// Fetches the metadata from a seed again, because it may have changed.
    async fn refresh_from_seeds(&self) {
        for seed in &self.context.config.seeds {
            match self.seed_epoch(seed).await {
                Some(epoch) if epoch > self.context.epoch() => {}
                Some(epoch) if epoch != Epoch::NONE => return,
                Some(_) | None => continue,
            }
            if let Some(Some(bytes)) = self.ask_seed(seed).await {
                if let Err(error) = self.metadata_service.install_snapshot(&bytes).await {
                    tracing::warn!(target: LOG_TARGET, %error, %seed, "failed to install the cluster's metadata from a seed; continuing with the local copy");
                }
                return;
            }
        }
    }

    /// Sets the seeds that are other names of this node, for use while it looks for its cluster.
    pub(crate) fn set_seed_aliases(&self, own_names: Vec<Endpoint>) {
        self.own_names.store(Arc::new(own_names));
    }
}

fn wait_for_member(reason: &str, caller: Option<&Endpoint>) -> String {
    let example = caller.map_or_else(String::new, |caller| format!(", such as {caller}"));
    format!(
        "{reason}, but no seed that answers is in the cluster; seeds must name a member that is running{example}"
    )
}

fn wait_for_cluster(founds: bool, founder: &Endpoint, silent: &[&Endpoint]) -> String {
    let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
    let silent = silent.join(", ");
    if founds {
        format!(
            "no cluster found yet; this node will create one when started with --found-cluster, \
             or when these seeds confirm that they are not in a cluster either: {silent}"
        )
    } else if silent.is_empty() {
        format!("no seed is in a cluster yet: waiting for {founder} to create it")
    } else {
        format!(
            "waiting for {founder} to create the cluster, or for a seed that is already in one; no answer from {silent}"
        )
    }
}

fn start_error(error: CommitError) -> StartError {
    match error {
        CommitError::Refused(refused) => StartError::Refused(refused.to_string()),
        other => StartError::Commit(other),
    }
}
