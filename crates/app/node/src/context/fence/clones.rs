//! Detects a clone of this node by the addresses that it registers in the metadata.

use crate::World;
use crate::context::NodeContext;
use quorate_types::ProtocolBug;
use std::sync::atomic::Ordering;

/// Returns whether the metadata has the addresses of this process.
pub(crate) fn is_registered<W: World>(context: &NodeContext<W>) -> bool {
    let me = context.identity();
    context
        .current_metadata()
        .nodes
        .get(&me.host_id)
        .is_some_and(|node| {
            (&node.internode, &node.client, &node.native) == (&me.internode, &me.client, &me.native)
        })
}

/// Returns whether a clone has replaced this process's addresses, and this process has not fenced itself yet.
pub(crate) fn is_displaced<W: World>(context: &NodeContext<W>) -> bool {
    context.fence.was_registered.load(Ordering::Acquire)
        && !is_registered(context)
        && !context.cluster.has_left(context.me())
        && !ProtocolBug::IgnoreClone.is_injected()
}

/// Returns whether this process may vote in the metadata log. Two with one host ID could form separate majorities.
pub(crate) fn may_vote<W: World>(context: &NodeContext<W>) -> bool {
    !is_displaced(context) && !context.fence.withholds_votes()
}
