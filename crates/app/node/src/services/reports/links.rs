//! Reports the round-trip times from this node to its peers.

use super::LocalReporter;
use crate::World;
use quorate_diagnostics::links::Link;

pub(super) fn links<W: World>(reporter: &LocalReporter<W>) -> Vec<Link> {
    let context = &reporter.context;
    let metadata = context.current_metadata();
    let now = context.now();
    let from = reporter.shown_address(context.me());
    let datacenter = metadata
        .nodes
        .get(&context.me())
        .map(|node| &node.datacenter);
    let links = metadata.present_nodes().filter_map(|peer| {
        let link = context.prober.link(peer.host_id, now)?;
        Some(Link {
            from: from.clone(),
            to: reporter.shown_address(peer.host_id),
            is_remote: datacenter != Some(&peer.datacenter),
            ..link
        })
    });
    links.collect()
}
