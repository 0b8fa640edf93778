//! The driver's view of the cluster: nodes, keyspaces, tables and replica placement. Each snapshot that
//! a node sends produces a new immutable `ClusterView`.

use crate::convert::{UserTypes, cql_type, host_id, user_types};
use crate::proto;
use proto::cluster_snapshot;
use quorate_ring::{ReplicationStrategy, Topology};
use quorate_types::{HostId, Token};
use quorate_value::{CqlType, UserType};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The cluster at one epoch, as one of its nodes sees it.
///
/// ```no_run
/// # async fn run(client: quorate_client::Client) {
/// let view = client.cluster();
/// for node in &view.nodes {
///     eprintln!("{} {} up: {}", node.host_id, node.address, node.up);
/// }
/// if let Some(table) = view.table("shop", "carts") {
///     eprintln!("{} columns", table.columns.len());
/// }
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct ClusterView {
    /// The metadata's epoch.
    pub epoch: u64,
    /// The cluster's name.
    pub cluster_name: String,
    /// The build of the node that sent this view.
    pub build: String,
    /// The host ID of the node that sent this view.
    pub host_id: Option<HostId>,
    /// Every node.
    pub nodes: Vec<NodeView>,
    /// Every keyspace, by name.
    pub keyspaces: BTreeMap<String, KeyspaceView>,
    pub(crate) placements: Placements,
    /// The IDs of the transactional tables.
    pub(crate) transactional: BTreeSet<Uuid>,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// The node's host ID.
    pub host_id: HostId,
    /// The address for clients, as `host:port`.
    pub address: String,
    /// The address for other nodes.
    pub internode_address: String,
    /// The node's datacenter.
    pub datacenter: String,
    /// The node's rack.
    pub rack: String,
    /// The node's tokens.
    pub tokens: Vec<Token>,
    /// Whether the node is considered alive.
    pub up: bool,
    /// Joining, Normal, Leaving or Left.
    pub state: String,
    /// The build that the node runs.
    pub build: String,
}

/// A keyspace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyspaceView {
    /// The keyspace name.
    pub name: String,
    /// The replication as CQL's map: `class` and its options.
    pub replication: BTreeMap<String, String>,
    /// The tables, by name.
    pub tables: BTreeMap<String, TableView>,
    /// The user-defined types, by name as written in CQL.
    pub user_types: BTreeMap<String, Arc<UserType>>,
}

/// A table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableView {
    /// The table name.
    pub name: String,
    /// The table ID.
    pub id: Uuid,
    /// The columns, primary key first.
    pub columns: Vec<ColumnView>,
}

/// A column of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnView {
    /// The column name.
    pub name: String,
    /// The name of the column's type.
    pub type_name: String,
    /// The column's type, or `None` if this driver does not support it.
    pub cql_type: Option<CqlType>,
    /// The column's role in the table.
    pub kind: ColumnKind,
}

/// The role of a column in its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnKind {
    /// Part of the partition key.
    PartitionKey,
    /// Part of the clustering key.
    Clustering,
    /// One value per partition.
    Static,
    /// A value per row.
    Regular,
}

impl ClusterView {
    /// Returns the table with this name, if it exists.
    pub fn table(&self, keyspace: &str, table: &str) -> Option<&TableView> {
        self.keyspaces.get(keyspace)?.tables.get(table)
    }

    /// Returns whether a table has a `transactional_mode` other than `off`, or is being given one.
    pub fn is_transactional(&self, keyspace: &str, table: &str) -> bool {
        !self.transactional.is_empty()
            && self
                .table(keyspace, table)
                .is_some_and(|table| self.transactional.contains(&table.id))
    }

    /// Returns the node with this host ID, if it exists.
    pub fn node(&self, host_id: HostId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.host_id == host_id)
    }

    /// Returns the replicas of a token in ring order. An unknown keyspace has none.
    pub fn replicas(&self, keyspace: &str, token: Token) -> impl Iterator<Item = &NodeView> {
        self.replica_indexes(keyspace, token)
            .iter()
            .filter_map(|index| self.nodes.get(*index))
    }

    /// Like [`Self::replicas`], but returns indexes into [`Self::nodes`].
    pub(crate) fn replica_indexes(&self, keyspace: &str, token: Token) -> &[usize] {
        self.placements.replicas(keyspace, token)
    }

    /// Builds a view from a node's snapshot. `address` is where that node was reached; it is used if
    /// the snapshot does not list the node yet.
    pub(crate) fn from_proto(snapshot: proto::ClusterSnapshot, address: &str) -> Self {
        let source_node = host_id(&snapshot.host_id);
        let mut nodes: Vec<NodeView> = snapshot.nodes.into_iter().map(node).collect();
        if !nodes.iter().any(|node| node.host_id == source_node) {
            nodes.push(NodeView {
                host_id: source_node,
                address: address.to_owned(),
                internode_address: String::new(),
                datacenter: String::new(),
                rack: String::new(),
                tokens: Vec::new(),
                up: true,
                state: String::new(),
                build: snapshot.build.clone(),
            });
        }
        nodes.sort_by_key(|node| node.host_id);
        let transactional = snapshot
            .keyspaces
            .iter()
            .flat_map(|keyspace| &keyspace.tables)
            .filter(|table| table.transactional)
            .filter_map(|table| Uuid::from_slice(&table.id).ok())
            .collect();
        let keyspaces = snapshot.keyspaces.into_iter().map(keyspace);
        let keyspaces: BTreeMap<String, KeyspaceView> = keyspaces
            .map(|keyspace| (keyspace.name.clone(), keyspace))
            .collect();
        Self {
            epoch: snapshot.epoch,
            cluster_name: snapshot.cluster_name,
            build: snapshot.build,
            host_id: Some(source_node),
            placements: Placements::new(&nodes, &keyspaces),
            nodes,
            keyspaces,
            transactional,
        }
    }
}

fn node(node: cluster_snapshot::Node) -> NodeView {
    NodeView {
        host_id: host_id(&node.host_id),
        address: node.client_address,
        internode_address: node.internode_address,
        datacenter: node.datacenter,
        rack: node.rack,
        tokens: node.tokens.into_iter().map(Token::new).collect(),
        up: node.up,
        state: node.state,
        build: node.build,
    }
}

fn keyspace(keyspace: cluster_snapshot::Keyspace) -> KeyspaceView {
    let user_types = user_types(keyspace.user_types);
    let column = |of| column(of, &user_types);
    let tables = keyspace.tables.into_iter().map(|table| TableView {
        id: Uuid::from_slice(&table.id).unwrap_or_default(),
        columns: table.columns.into_iter().map(column).collect(),
        name: table.name,
    });
    KeyspaceView {
        name: keyspace.name,
        replication: keyspace.replication.into_iter().collect(),
        tables: tables.map(|table| (table.name.clone(), table)).collect(),
        user_types,
    }
}

fn column(column: cluster_snapshot::TableColumn, user_types: &UserTypes) -> ColumnView {
    ColumnView {
        cql_type: cql_type(&column.r#type, user_types),
        kind: match column.kind.as_str() {
            "partition_key" => ColumnKind::PartitionKey,
            "clustering" => ColumnKind::Clustering,
            "static" => ColumnKind::Static,
            _ => ColumnKind::Regular,
        },
        name: column.name,
        type_name: column.r#type,
    }
}

/// The replicas of every token range, for every keyspace. Stale placement costs an extra hop but is
/// never incorrect, because any node can coordinate any request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Placements {
    /// The ring's tokens, sorted.
    tokens: Vec<Token>,
    /// For each keyspace and token, the indexes of the replicas. Keyspaces with the same replication
    /// share one table.
    by_keyspace: BTreeMap<String, Arc<[Box<[usize]>]>>,
}

impl Placements {
    /// Walks the ring once per token and strategy.
    pub(crate) fn new(nodes: &[NodeView], keyspaces: &BTreeMap<String, KeyspaceView>) -> Self {
        let members: Vec<(usize, &NodeView)> = nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| owns_tokens(node))
            .collect();
        let mut ring: Vec<(Token, usize)> = members
            .iter()
            .enumerate()
            .flat_map(|(member, (_, node))| node.tokens.iter().map(move |token| (*token, member)))
            .collect();
        ring.sort_unstable();
        ring.dedup_by_key(|(token, _)| *token);
        let places = members
            .iter()
            .map(|(_, node)| (node.datacenter.as_str(), node.rack.as_str()));
        let topology = Topology::new(places, ring.iter().map(|(_, member)| *member).collect());
        let replicas = |strategy: &ReplicationStrategy, token| {
            let chosen = topology.replicas(strategy, token).into_iter();
            chosen
                .filter_map(|member| members.get(member).map(|(node, _)| *node))
                .collect()
        };
        let mut shared: BTreeMap<ReplicationStrategy, Arc<[Box<[usize]>]>> = BTreeMap::new();
        let mut by_keyspace = BTreeMap::new();
        for keyspace in keyspaces.values() {
            let Some(strategy) = strategy(keyspace) else {
                continue;
            };
            let sets = shared.entry(strategy).or_insert_with_key(|strategy| {
                (0..ring.len())
                    .map(|token| replicas(strategy, token))
                    .collect()
            });
            by_keyspace.insert(keyspace.name.clone(), Arc::clone(sets));
        }
        Self {
            tokens: ring.into_iter().map(|(token, _)| token).collect(),
            by_keyspace,
        }
    }

    /// Returns the replicas of the first ring token at or after `token`, wrapping around at the end.
    fn replicas(&self, keyspace: &str, token: Token) -> &[usize] {
        let Some(sets) = self.by_keyspace.get(keyspace) else {
            return &[];
        };
        let index = self.tokens.partition_point(|candidate| *candidate < token);
        sets.get(index)
            .or_else(|| sets.first())
            .map_or(&[], |set| set)
    }
}

/// Returns whether a node serves reads for its tokens. Joining and departed nodes do not.
fn owns_tokens(node: &NodeView) -> bool {
    !matches!(node.state.as_str(), "Joining" | "Left") && !node.tokens.is_empty()
}

/// Parses a keyspace's replication. Returns `None` for a local or unknown strategy.
fn strategy(keyspace: &KeyspaceView) -> Option<ReplicationStrategy> {
    let datacenters: BTreeSet<String> = keyspace.replication.keys().cloned().collect();
    ReplicationStrategy::parse(&keyspace.name, &keyspace.replication, &datacenters, None).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns nodes A to C at tokens 0, 10 and 20, each in its own rack.
    fn nodes() -> Vec<NodeView> {
        let node = |index: u8| NodeView {
            host_id: HostId(Uuid::from_u128(index.into())),
            address: String::new(),
            internode_address: String::new(),
            datacenter: "dc1".to_owned(),
            rack: format!("r{index}"),
            tokens: vec![Token::new(i64::from(index) * 10)],
            up: true,
            state: "Normal".to_owned(),
            build: String::new(),
        };
        (0..3).map(node).collect()
    }

    fn replicas(nodes: &[NodeView], replication: &[(&str, &str)], token: i64) -> String {
        let replication = replication
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let keyspace = KeyspaceView {
            name: "k".to_owned(),
            replication: replication.collect(),
            tables: BTreeMap::new(),
            user_types: BTreeMap::new(),
        };
        let keyspaces = BTreeMap::from([("k".to_owned(), keyspace)]);
        let placements = Placements::new(nodes, &keyspaces);
        let replicas = placements.replicas("k", Token::new(token)).iter();
        replicas.map(|index| ["A", "B", "C"][*index]).collect()
    }

    const NETWORK: &str = "org.apache.cassandra.locator.NetworkTopologyStrategy";

    #[test]
    fn replicas_begin_with_the_owner_of_the_token() {
        let simple = [("class", "SimpleStrategy"), ("replication_factor", "2")];
        let network = [("class", NETWORK), ("dc1", "2")];
        for (token, expected) in [(0, "AB"), (1, "BC"), (11, "CA"), (21, "AB")] {
            assert_eq!(replicas(&nodes(), &simple, token), expected, "{token}");
            assert_eq!(replicas(&nodes(), &network, token), expected, "{token}");
        }
    }

    #[test]
    fn a_joining_node_has_no_replicas_yet() {
        let mut nodes = nodes();
        nodes[0].state = "Joining".to_owned();
        let factors = [("class", "SimpleStrategy"), ("replication_factor", "2")];
        assert_eq!(replicas(&nodes, &factors, -100), "BC");
    }

    #[test]
    fn strategies_without_replicas_route_nowhere() {
        for class in ["LocalStrategy", "SomeStrategy"] {
            assert_eq!(replicas(&nodes(), &[("class", class)], 5), "");
        }
    }
}
