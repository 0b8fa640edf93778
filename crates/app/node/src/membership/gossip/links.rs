//! Exchanges the lists of peers that nodes do not reach.

use super::MISSED_MAX;
use crate::World;
use crate::context::NodeContext;
use crate::context::peers::Peers;
use crate::context::silence::ALWAYS_PROBED_MAX;
use quorate_cluster::Level;
use quorate_gossip::{ApplicationState, Effect};
use quorate_types::HostId;
use std::collections::BTreeSet;

/// Publishes this node's list. Returns the messages that spread it, if it cannot wait for the next rounds.
pub(super) fn publish<W: World>(context: &NodeContext<W>) -> Vec<Effect> {
    let (metadata, me) = (context.current_metadata(), context.me());
    // A starting node has not heard from its peers yet.
    if metadata.level < Level::LINKS || !context.status.has_served() {
        return Vec::new();
    }
    let members: BTreeSet<HostId> = metadata.present_nodes().map(|node| node.host_id).collect();
    let unreached: BTreeSet<HostId> = members
        .iter()
        .copied()
        .filter(|host| *host != me && !context.peers.is_responsive(*host))
        .take(MISSED_MAX)
        .collect();
    let names: Vec<String> = unreached.iter().map(HostId::to_string).collect();
    let value = names.join(" ");
    context.links.update(|table| {
        table.set(me, unreached);
        table.retain(|host| members.contains(&host));
    });
    let mut gossip = context.gossip();
    let published = gossip
        .endpoint(me)
        .and_then(|mine| mine.value(ApplicationState::Unreached))
        .unwrap_or_default();
    if published == value {
        return Vec::new();
    }
    // The loss of one peer rarely costs a majority. In a large cluster, all nodes would broadcast the loss of a rack.
    let is_urgent =
        (published.contains(' ') || value.contains(' ')) && members.len() <= ALWAYS_PROBED_MAX;
    gossip.set(ApplicationState::Unreached, value);
    if is_urgent {
        gossip.broadcast()
    } else {
        Vec::new()
    }
}

/// Stores the list that a peer has published.
pub(super) fn receive<W: World>(peers: &Peers<W>, host: HostId, value: &str) {
    let hosts = value.split(' ').filter_map(|id| id.parse().ok());
    peers.set_unreached(host, hosts.map(HostId).collect());
}
