//! Rows of `system.local`, `system.peers` and `system.peers_v2`, from which drivers discover the
//! nodes and their tokens.
//!
//! # Invariants
//!
//! * **Y5** A peer that drivers would ignore is not shown: each has host id, address, datacenter, rack
//!   and tokens. The node itself is not a peer.

use crate::rows::{
    TableBuilder, WireValue, inet, int, octets, port, text, text_or_null, text_set, uuid,
};
use crate::{
    CQL_VERSION, NATIVE_PROTOCOL_VERSION, PARTITIONER, RELEASE_VERSION, Snapshot, schema_version,
};
use quorate_cluster::{Node, NodeState};
use quorate_types::Endpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

pub(super) fn local(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let local = &snapshot.local;
    let metadata = snapshot.metadata;
    let node = metadata.nodes.get(&local.host_id);
    rows.put(&[
        ("key", text("local")),
        ("bootstrapped", text(bootstrapped(node))),
        ("broadcast_address", inet(local.broadcast.ip())),
        ("broadcast_port", port(local.broadcast.port())),
        ("cluster_name", text(&metadata.cluster_name)),
        ("cql_version", text(CQL_VERSION)),
        (
            "data_center",
            text_or_null(node.map(|node| &node.datacenter)),
        ),
        ("gossip_generation", int(local.generation)),
        ("host_id", uuid(local.host_id.0)),
        ("listen_address", inet(local.listen.ip())),
        ("listen_port", port(local.listen.port())),
        ("native_protocol_version", text(NATIVE_PROTOCOL_VERSION)),
        ("partitioner", text(PARTITIONER)),
        ("rack", text_or_null(node.map(|node| &node.rack))),
        ("release_version", text(RELEASE_VERSION)),
        ("rpc_address", inet(local.native.ip())),
        ("rpc_port", port(local.native.port())),
        ("schema_version", uuid(schema_version(metadata))),
        ("tokens", node.map_or_default(tokens)),
    ]);
}

fn bootstrapped(node: Option<&Node>) -> &'static str {
    match node.map(|node| node.state) {
        None => "NEEDS_BOOTSTRAP",
        Some(NodeState::Joining) => "IN_PROGRESS",
        Some(NodeState::Normal | NodeState::Leaving) => "COMPLETED",
        Some(NodeState::Left) => "DECOMMISSIONED",
    }
}

/// Returns the node's tokens as a set of decimal strings, or null if it has none.
fn tokens(node: &Node) -> WireValue {
    let texts = node.tokens.iter().map(|token| token.value().to_string());
    if node.tokens.is_empty() {
        WireValue::default()
    } else {
        text_set(texts)
    }
}

/// Another node of the ring, with all that drivers need (Y5).
struct Peer<'a> {
    node: &'a Node,
    internode: SocketAddr,
    native: SocketAddr,
    is_up: bool,
    schema_version: WireValue,
}

/// Returns the peers. Addresses from gossip take precedence over those in the metadata; a node that
/// has been down since this one started is known only from the metadata.
fn other_nodes<'a>(snapshot: &'a Snapshot<'_>) -> impl Iterator<Item = Peer<'a>> {
    let others = snapshot.metadata.nodes.values().filter(|node| {
        let is_usable = node.state.owns_ranges() && !node.tokens.is_empty();
        is_usable && node.host_id != snapshot.local.host_id
    });
    let peers = others.filter_map(|node| {
        let mut views = snapshot.nodes.iter();
        let view = views.find(|view| view.host_id == node.host_id);
        let internode = view.map(|view| view.internode);
        let native = view.and_then(|view| view.native);
        Some(Peer {
            node,
            is_up: view.is_some_and(|view| view.is_up),
            internode: internode.or_else(|| numeric(&node.internode))?,
            native: native.or_else(|| node.native.as_ref().and_then(numeric))?,
            schema_version: view
                .and_then(|view| view.schema_version)
                .map_or_default(uuid),
        })
    });
    // A node that is down keeps its address after another has taken it, and the address is the key of a row.
    let mut peers: Vec<Peer<'_>> = peers.collect();
    peers.sort_by_key(|peer| !peer.is_up);
    let mut taken = BTreeSet::from([snapshot.local.broadcast]);
    peers
        .into_iter()
        .filter(move |peer| taken.insert(peer.internode) || peer.is_up)
}

/// Returns the endpoint as a socket address, or `None` if its host is a name.
fn numeric(endpoint: &Endpoint) -> Option<SocketAddr> {
    let address = endpoint.host.parse().ok()?;
    Some(SocketAddr::new(address, endpoint.port))
}

/// Calls `fill` for the peers of each IP address that is needed.
fn each_address(
    rows: &mut TableBuilder<'_>,
    snapshot: &Snapshot<'_>,
    fill: impl Fn(&mut TableBuilder<'_>, &[Peer<'_>]),
) {
    let mut by_address = BTreeMap::<Vec<u8>, Vec<Peer<'_>>>::new();
    for peer in other_nodes(snapshot) {
        let key = octets(peer.internode.ip());
        by_address.entry(key).or_default().push(peer);
    }
    rows.partitions(by_address, |rows, sharing| fill(rows, sharing));
}

pub(super) fn peers_v2(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_address(rows, snapshot, |rows, sharing| {
        // The rows of nodes with the same port must be adjacent, to count as one.
        let mut sorted: Vec<&Peer<'_>> = sharing.iter().collect();
        sorted.sort_by_key(|peer| peer.internode.port());
        for peer in sorted {
            rows.put(&[
                ("peer", inet(peer.internode.ip())),
                ("peer_port", port(peer.internode.port())),
                ("data_center", text(&peer.node.datacenter)),
                ("host_id", uuid(peer.node.host_id.0)),
                ("native_address", inet(peer.native.ip())),
                ("native_port", port(peer.native.port())),
                ("rack", text(&peer.node.rack)),
                ("release_version", text(RELEASE_VERSION)),
                ("schema_version", peer.schema_version.clone()),
                ("tokens", tokens(peer.node)),
            ]);
        }
    });
}

/// Like `peers_v2`, for drivers that do not support ports. Of several nodes with the same IP
/// address, only the first is shown.
pub(super) fn peers(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_address(rows, snapshot, |rows, sharing| {
        let Some(peer) = sharing.first() else {
            return;
        };
        rows.put(&[
            ("peer", inet(peer.internode.ip())),
            ("data_center", text(&peer.node.datacenter)),
            ("host_id", uuid(peer.node.host_id.0)),
            ("rack", text(&peer.node.rack)),
            ("release_version", text(RELEASE_VERSION)),
            ("rpc_address", inet(peer.native.ip())),
            ("schema_version", peer.schema_version.clone()),
            ("tokens", tokens(peer.node)),
        ]);
    });
}
