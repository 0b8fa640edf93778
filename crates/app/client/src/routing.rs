//! The load balancing policy. It produces a query plan: the nodes to try for a request, in order.
//!
//! # Invariants
//!
//! * **RU1** A plan contains each node at most once.
//! * **RU2** Nodes are ordered by availability, then local datacenter first, then silent nodes last, then
//!   replicas first, then local rack first.
//! * **RU3** Nodes of equal rank rotate round-robin. Replicas of an LWT keep their ring order, because
//!   the first one is the LWT leader.

use crate::ClusterView;
use crate::node::Node;
use quorate_types::{HostId, Token};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A cluster view together with the driver's connections to its nodes.
#[derive(Debug, Default)]
pub(crate) struct Routing {
    pub(crate) view: Arc<ClusterView>,
    /// One for each of the view's nodes, in the same order.
    pub(crate) nodes: Vec<Arc<Node>>,
}

/// The properties of a request that determine its query plan.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoutingHint<'a> {
    /// The keyspace and token, if the request addresses a single partition.
    pub(crate) partition: Option<(&'a str, Token)>,
    /// Whether to try replicas in ring order, so that the request reaches the LWT leader.
    pub(crate) prefers_leader: bool,
    /// The datacenter to prefer.
    pub(crate) datacenter: Option<&'a str>,
    /// The rack to prefer.
    pub(crate) rack: Option<&'a str>,
    /// Whether to exclude other datacenters, where a LOCAL consistency level would mean other replicas.
    pub(crate) stays_local: bool,
    /// The only node that may coordinate the request.
    pub(crate) coordinator: Option<HostId>,
    /// A request counter for round-robin rotation.
    pub(crate) rotation: usize,
}

impl Routing {
    /// Builds the routing for a new view. A node whose address is unchanged keeps its connection.
    pub(crate) fn new(
        view: Arc<ClusterView>,
        previous: &Self,
        connect: impl Fn(HostId, &str) -> Arc<Node>,
    ) -> Self {
        let known: BTreeMap<HostId, &Arc<Node>> = previous
            .nodes
            .iter()
            .map(|node| (node.host_id(), node))
            .collect();
        let nodes = view
            .nodes
            .iter()
            .map(|seen| match known.get(&seen.host_id) {
                Some(node) if node.address() == seen.address => Arc::clone(node),
                _ => connect(seen.host_id, &seen.address),
            });
        Self {
            nodes: nodes.collect(),
            view,
        }
    }

    /// Returns the indexes of the nodes to try, best first.
    pub(crate) fn plan(&self, hint: RoutingHint<'_>) -> Vec<usize> {
        order(&self.view, |index| self.health(index), hint)
    }

    fn health(&self, index: usize) -> Health {
        match self.nodes.get(index) {
            None => Health::Unreachable,
            Some(node) if node.is_unreachable() => Health::Unreachable,
            Some(node) if node.is_silent() => Health::Silent,
            Some(_) => Health::Good,
        }
    }

    /// Returns whether nothing suggests that a node would fail to answer.
    pub(crate) fn is_responsive(&self, index: usize) -> bool {
        self.view.nodes.get(index).is_some_and(|node| node.up) && self.health(index) == Health::Good
    }

    pub(crate) fn is_same_datacenter(&self, a: usize, b: usize) -> bool {
        let datacenter = |index: usize| self.view.nodes.get(index).map(|node| &node.datacenter);
        datacenter(a) == datacenter(b)
    }
}

/// The state of the driver's connections to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Good,
    Silent,
    Unreachable,
}

/// The sort key of a node in a query plan. Smaller ranks come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent sort criteria")]
struct Rank {
    is_unavailable: bool,
    is_remote: bool,
    health: Health,
    is_no_replica: bool,
    /// The position among the replicas if ring order matters, and otherwise zero.
    replica_position: usize,
    is_other_rack: bool,
}

fn order(
    view: &ClusterView,
    health_of: impl Fn(usize) -> Health,
    hint: RoutingHint<'_>,
) -> Vec<usize> {
    let replicas = hint.partition.map_or(&[][..], |(keyspace, token)| {
        view.replica_indexes(keyspace, token)
    });
    let mut ranked: SmallVec<(Rank, usize), 8> = SmallVec::with_capacity(view.nodes.len());
    for (index, node) in view.nodes.iter().enumerate() {
        let is_remote = hint
            .datacenter
            .is_some_and(|datacenter| node.datacenter != datacenter);
        let is_wanted = hint.coordinator.is_none_or(|host| node.host_id == host);
        if !is_wanted || is_remote && hint.stays_local || node.state == "Left" {
            continue;
        }
        let replica_position = replicas.iter().position(|replica| *replica == index);
        let health = health_of(index);
        let rank = Rank {
            is_unavailable: !node.up || node.state == "Joining" || health == Health::Unreachable,
            health,
            is_other_rack: hint.rack.is_some_and(|rack| is_remote || node.rack != rack),
            is_remote,
            is_no_replica: replica_position.is_none(),
            replica_position: match replica_position {
                Some(position) if hint.prefers_leader => position,
                _ => 0,
            },
        };
        ranked.push((rank, index));
    }
    ranked.sort_unstable();
    let mut plan = Vec::with_capacity(ranked.len());
    for equals in ranked.chunk_by(|a, b| a.0 == b.0) {
        let (last, first) = equals.split_at(hint.rotation % equals.len());
        for (_, index) in first.iter().chain(last) {
            plan.push(*index);
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Placements;
    use crate::{KeyspaceView, NodeView};
    use uuid::Uuid;

    /// Returns nodes 0 to 2 in `near` and 3 and 4 in `far`, at tokens 0, 10, … 40, with three replicas.
    fn view() -> ClusterView {
        let nodes: Vec<NodeView> = (0..5_usize)
            .map(|index| NodeView {
                host_id: HostId(Uuid::from_u128(index as u128)),
                address: format!("10.0.0.{index}:9160"),
                internode_address: String::new(),
                datacenter: if index < 3 { "near" } else { "far" }.to_owned(),
                rack: "r1".to_owned(),
                tokens: vec![Token::new(index as i64 * 10)],
                up: true,
                state: "Normal".to_owned(),
                build: String::new(),
            })
            .collect();
        let replication = [("class", "SimpleStrategy"), ("replication_factor", "3")];
        let keyspace = KeyspaceView {
            name: "shop".to_owned(),
            replication: replication
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .into(),
            tables: BTreeMap::new(),
            user_types: BTreeMap::new(),
        };
        let keyspaces = BTreeMap::from([("shop".to_owned(), keyspace)]);
        ClusterView {
            placements: Placements::new(&nodes, &keyspaces),
            nodes,
            keyspaces,
            ..ClusterView::default()
        }
    }

    fn near(rotation: usize) -> RoutingHint<'static> {
        RoutingHint {
            datacenter: Some("near"),
            rotation,
            ..RoutingHint::default()
        }
    }

    fn at(token: i64, rotation: usize) -> RoutingHint<'static> {
        RoutingHint {
            partition: Some(("shop", Token::new(token))),
            ..near(rotation)
        }
    }

    #[test]
    fn plan_without_token_rotates_local_nodes_before_remote() {
        assert_eq!(order(&view(), |_| Health::Good, near(0)), [0, 1, 2, 3, 4]);
        assert_eq!(order(&view(), |_| Health::Good, near(1)), [1, 2, 0, 4, 3]);
        assert_eq!(order(&view(), |_| Health::Good, near(2)), [2, 0, 1, 3, 4]);
    }

    /// **RU1**, **RU2**, **RU3**.
    #[test]
    fn plan_with_token_rotates_local_replicas_first() {
        assert_eq!(order(&view(), |_| Health::Good, at(5, 0)), [1, 2, 0, 3, 4]);
        assert_eq!(order(&view(), |_| Health::Good, at(5, 1)), [2, 1, 0, 3, 4]);
        assert_eq!(order(&view(), |_| Health::Good, at(25, 0)), [0, 1, 2, 3, 4]);
    }

    /// **RU3**.
    #[test]
    fn lwt_plan_keeps_replicas_in_ring_order() {
        for rotation in 0..3 {
            let hint = RoutingHint {
                prefers_leader: true,
                ..at(5, rotation)
            };
            assert_eq!(order(&view(), |_| Health::Good, hint)[..2], [1, 2]);
        }
    }

    /// **RU2**.
    #[test]
    fn nodes_that_are_down_or_unreachable_come_last() {
        let mut view = view();
        view.nodes[1].up = false;
        assert_eq!(order(&view, |_| Health::Good, at(5, 0)), [2, 0, 3, 4, 1]);
        assert_eq!(
            order(&view, only(2, Health::Unreachable), at(5, 0)),
            [0, 3, 4, 1, 2]
        );
    }

    fn only(node: usize, health: Health) -> impl Fn(usize) -> Health {
        move |index| if index == node { health } else { Health::Good }
    }

    #[test]
    fn silent_node_comes_last_in_its_datacenter() {
        assert_eq!(
            order(&view(), only(1, Health::Silent), at(5, 0)),
            [2, 0, 1, 3, 4]
        );
    }

    #[test]
    fn replica_in_the_local_rack_comes_first_except_for_an_lwt() {
        let mut view = view();
        view.nodes[1].rack = "r2".to_owned();
        for rotation in 0..3 {
            let mut hint = RoutingHint {
                rack: Some("r1"),
                ..at(5, rotation)
            };
            assert_eq!(order(&view, |_| Health::Good, hint)[..3], [2, 1, 0]);
            hint.prefers_leader = true;
            assert_eq!(order(&view, |_| Health::Good, hint)[..3], [1, 2, 0]);
        }
    }

    #[test]
    fn local_plan_excludes_other_datacenters() {
        let hint = RoutingHint {
            stays_local: true,
            ..at(25, 0)
        };
        assert_eq!(order(&view(), |_| Health::Good, hint), [0, 1, 2]);
    }

    #[test]
    fn pinned_coordinator_is_the_only_node_in_plan() {
        let hint = RoutingHint {
            coordinator: Some(HostId(Uuid::from_u128(3))),
            ..at(25, 0)
        };
        assert_eq!(order(&view(), |_| Health::Unreachable, hint), [3]);
    }

    #[test]
    fn plan_puts_joining_node_last_and_omits_left_node() {
        let mut view = view();
        view.nodes[0].state = "Joining".to_owned();
        view.nodes[1].state = "Left".to_owned();
        assert_eq!(order(&view, |_| Health::Good, near(0)), [2, 3, 4, 0]);
    }
}
