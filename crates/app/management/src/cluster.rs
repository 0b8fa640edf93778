//! Reports on the members of the cluster, the ring, gossip and hints.

use crate::hosts::id_bytes;
use crate::{AdminApi, AdminError};
use quorate_cluster::{Level, MajorityLoss, Metadata, create_keyspace_cql};
use quorate_diagnostics::SILENT;
use quorate_gossip::ApplicationState;
use quorate_node::{Condition, NodeStatus, World};
use quorate_proto::v1 as proto;
use quorate_request::Frontend;
use quorate_types::{HostId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};

impl<W: World> AdminApi<W> {
    /// Returns every member, up or down, with its share of `keyspace`, or of the ring if that name is empty.
    pub fn status(&self, keyspace: &str) -> Result<proto::StatusResponse, AdminError> {
        let metadata = self.node.current_metadata();
        if !keyspace.is_empty() && !metadata.keyspaces.contains_key(keyspace) {
            return Err(AdminError::UnknownKeyspace(keyspace.to_owned()));
        }
        let wanted = (!keyspace.is_empty()).then_some(keyspace);
        let (stop_obstacle, drain_obstacle) = self.stop_obstacles(&metadata);
        Ok(proto::StatusResponse {
            nodes: self
                .node
                .admin()
                .statuses(wanted)
                .into_iter()
                .map(|status| self.status_node(status))
                .collect(),
            epoch: metadata.epoch.0,
            cluster_name: metadata.cluster_name.clone(),
            not_ready: self
                .node
                .readiness()
                .err()
                .map_or_default(|reason| reason.to_string()),
            level: metadata.level.0.into(),
            build_level: Level::NEWEST.0.into(),
            stop_obstacle: Some(stop_obstacle),
            drain_obstacle,
        })
    }

    /// Returns the reason why stopping this node would take away a quorum, and the same for only those quorums that
    /// have lost a node to a failure. Either text may be empty.
    fn stop_obstacles(&self, metadata: &Metadata) -> (String, String) {
        let hosts = metadata.present_nodes().map(|node| node.host_id);
        let healthy: BTreeSet<HostId> = hosts
            .filter(|host| self.answers(*host) && !self.node.is_full(*host))
            .filter(|host| {
                !self
                    .node
                    .conditions_of(*host)
                    .contains(&Condition::DiskStalled)
            })
            .collect();
        let mut available = healthy.clone();
        available.retain(|host| self.node.is_ready(*host));
        let states = self.node.gossip_states().into_iter();
        let stopped: BTreeSet<HostId> = states
            .filter(|(_, state, _)| state.is_shut_down() || state.is_draining())
            .map(|(host, ..)| host)
            .collect();
        let is_available = |host: HostId| available.contains(&host);
        let has_failed = |host: HostId| !healthy.contains(&host) && !stopped.contains(&host);
        let me = self.node.identity().host_id;
        let text = |loss: Option<MajorityLoss>| loss.map_or_default(|loss| loss.to_string());
        (
            text(
                metadata
                    .topology()
                    .check_stop(&metadata.metadata_replicas, me, is_available)
                    .err(),
            ),
            text(
                metadata
                    .topology()
                    .check_drain(&metadata.metadata_replicas, me, is_available, has_failed)
                    .err(),
            ),
        )
    }

    fn status_node(&self, status: NodeStatus) -> proto::status_response::Node {
        let node = status.node;
        let conditions = self.node.conditions_of(node.host_id).into_iter();
        let is_silent = self.node.reports().is_silent(node.host_id);
        proto::status_response::Node {
            up: status.up,
            ready: self.node.is_ready(node.host_id),
            full: self.node.is_full(node.host_id),
            conditions: conditions
                .map(|condition| condition.name().to_owned())
                .chain(is_silent.then(|| SILENT.to_owned()))
                .collect(),
            state: node.state.name().to_owned(),
            address: node.internode.to_string(),
            client_address: node.client.to_string(),
            load_bytes: status.load_bytes.unwrap_or(0),
            tokens: node.tokens.len() as u32,
            owns: status.owns,
            host_id: id_bytes(node.host_id),
            datacenter: node.datacenter,
            rack: node.rack,
            build: node.build,
        }
    }

    /// Returns whether a node is up and is known to answer requests.
    fn answers(&self, host: HostId) -> bool {
        self.node.is_peer_up(host) && !self.node.reports().is_silent(host)
    }

    /// Returns every token of the ring, with its owner.
    pub fn ring(&self) -> proto::RingResponse {
        let metadata = self.node.current_metadata();
        let mut before = i64::MIN;
        let mut tokens = Vec::new();
        for (token, owner) in metadata.placements.ring().entries() {
            let share = TokenRange::new(before, *token).map_or(0.0, TokenRange::fraction);
            before = token.value();
            let Some(node) = metadata.nodes.get(owner) else {
                continue;
            };
            tokens.push(proto::ring_response::Token {
                token: token.value(),
                address: node.internode.to_string(),
                host_id: id_bytes(*owner),
                datacenter: node.datacenter.clone(),
                rack: node.rack.clone(),
                up: self.answers(*owner),
                state: node.state.name().to_owned(),
                owns: share,
            });
        }
        // The range that wraps belongs to the first token.
        let wrapping = TokenRange::new(before, Token::MAX).map_or(0.0, TokenRange::fraction);
        if let Some(first) = tokens.first_mut() {
            first.owns += wrapping;
        }
        proto::RingResponse { tokens }
    }

    /// Returns a summary of the cluster.
    pub fn describe_cluster(&self) -> proto::DescribeClusterResponse {
        let metadata = self.node.current_metadata();
        let address = |host: &HostId| {
            metadata
                .nodes
                .get(host)
                .map(|node| node.internode.to_string())
        };
        let down = metadata
            .present_nodes()
            .filter(|node| !self.answers(node.host_id));
        proto::DescribeClusterResponse {
            name: metadata.cluster_name.clone(),
            partitioner: "org.apache.cassandra.dht.Murmur3Partitioner".to_owned(),
            epoch: metadata.epoch.0,
            schema_version: metadata.schema_version().to_string(),
            metadata_replicas: metadata
                .metadata_replicas
                .iter()
                .filter_map(address)
                .collect(),
            epochs: self.epochs(),
            unreachable: down.map(|node| node.internode.to_string()).collect(),
            keyspaces: metadata
                .keyspaces
                .values()
                .map(|keyspace| (keyspace.name.clone(), create_keyspace_cql(keyspace)))
                .collect(),
        }
    }

    /// Returns each gossiped epoch with the addresses of the live nodes that have it.
    fn epochs(&self) -> Vec<proto::describe_cluster_response::EpochNodes> {
        let mut epochs: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for (_, state, verdict) in self.node.gossip_states() {
            if verdict.is_some_and(|verdict| !verdict.up) {
                continue;
            }
            let address = state.internode_address().map(|address| address.to_string());
            epochs
                .entry(state.epoch().map_or(0, |epoch| epoch.0))
                .or_default()
                .extend(address);
        }
        epochs
            .into_iter()
            .map(
                |(epoch, addresses)| proto::describe_cluster_response::EpochNodes {
                    epoch,
                    addresses,
                },
            )
            .collect()
    }

    /// Returns the gossip state of every known node.
    pub fn gossip_info(&self) -> proto::GossipInfoResponse {
        let endpoints = self
            .node
            .gossip_states()
            .into_iter()
            .map(
                |(host, state, verdict)| proto::gossip_info_response::Endpoint {
                    host_id: id_bytes(host),
                    generation: state.generation.0,
                    heartbeat: state.heartbeat.0,
                    up: verdict.is_none_or(|verdict| verdict.up),
                    phi: verdict.map_or(0.0, |verdict| verdict.phi),
                    states: state
                        .states
                        .iter()
                        .map(|(name, fact)| (state_name(*name), fact.value.clone()))
                        .collect(),
                },
            );
        proto::GossipInfoResponse {
            endpoints: endpoints.collect(),
        }
    }

    /// Returns the hints stored on this node, by target.
    pub fn pending_hints(&self) -> proto::ListPendingHintsResponse {
        let metadata = self.node.current_metadata();
        let targets = self.node.admin().pending_hints().into_iter().map(|target| {
            let node = metadata.nodes.get(&target.backlog.target);
            proto::list_pending_hints_response::Target {
                host_id: id_bytes(target.backlog.target),
                address: node.map_or_default(|node| node.internode.to_string()),
                up: target.up,
                files: target.backlog.files,
                hints: target.backlog.hints,
                bytes: target.backlog.bytes,
                oldest: target.backlog.oldest_millis.unwrap_or(0),
            }
        });
        proto::ListPendingHintsResponse {
            targets: targets.collect(),
        }
    }
}

fn state_name(state: ApplicationState) -> String {
    match state {
        ApplicationState::Other(code) => format!("Other({code})"),
        known => format!("{known:?}"),
    }
}
