//! Tells whether the metadata replicas that are up can decide an entry, and names the others.

use super::CommitError;
use crate::World;
use crate::context::NodeContext;
use crate::context::peers::Peers;
use quorate_types::HostId;
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns the error for a set of `replicas` of which only `answered` have replied.
fn no_majority<W: World>(
    peers: &Peers<W>,
    replicas: &BTreeSet<HostId>,
    answered: usize,
    is_proposed: bool,
) -> CommitError {
    let hosts = replicas.iter().copied();
    let missing: Vec<HostId> = hosts
        .filter(|host| *host != peers.cluster.me() && !peers.is_responsive(*host))
        .collect();
    CommitError::NoMajority {
        answered: answered as u32,
        needed: replicas.len() as u32 / 2 + 1,
        missing: peers.cluster.list_nodes(&missing),
        awaited: String::new(),
        is_proposed,
    }
}

/// Returns the error for a round in which only the `answered` replicas had replied at the deadline.
pub(super) fn too_few_votes<W: World>(
    peers: &Peers<W>,
    replicas: &BTreeSet<HostId>,
    answered: &BTreeSet<HostId>,
    is_proposed: bool,
) -> CommitError {
    let mut error = no_majority(peers, replicas, answered.len(), is_proposed);
    let late: Vec<HostId> = replicas
        .difference(answered)
        .copied()
        .filter(|host| *host == peers.cluster.me() || peers.is_responsive(*host))
        .collect();
    // Starting the replicas that are down is no remedy if those that are up suffice.
    if answered.len() + late.len() > replicas.len() / 2
        && let CommitError::NoMajority { awaited, .. } = &mut error
    {
        *awaited = peers.cluster.list_nodes(&late);
    }
    error
}

/// Fails unless a majority of `replicas` is up. Handing the log to them would otherwise block the next entry.
pub(super) fn check_can_decide<W: World>(
    peers: &Peers<W>,
    replicas: &BTreeSet<HostId>,
    is_proposed: bool,
) -> Result<(), CommitError> {
    let is_up = peers.liveness_check();
    let up = replicas.iter().filter(|host| is_up(**host)).count();
    if up > replicas.len() / 2 {
        return Ok(());
    }
    Err(no_majority(peers, replicas, up, is_proposed))
}

/// Fails if so many of `replicas` are known to be down that a Paxos round would be in vain. A node that is starting
/// knows no such thing, because it may not have heard from its peers yet.
pub(super) fn check_may_decide<W: World>(
    context: &NodeContext<W>,
    replicas: &BTreeSet<HostId>,
    is_proposed: bool,
) -> Result<(), CommitError> {
    let down = replicas
        .iter()
        .filter(|host| is_known_down(&context.peers, context.config.metadata_timeout, **host))
        .count();
    let remaining = replicas.len() - down;
    if !context.status.has_served() || down == 0 || remaining > replicas.len() / 2 {
        return Ok(());
    }
    Err(no_majority(
        &context.peers,
        replicas,
        remaining,
        is_proposed,
    ))
}

/// A fenced peer takes no requests for rows but may vote, so gossip must agree.
fn is_known_down<W: World>(peers: &Peers<W>, timeout: Duration, host: HostId) -> bool {
    if host == peers.cluster.me() || peers.is_peer_up(host) {
        return false;
    }
    let is_overdue = peers.down_for(host) >= timeout;
    let gossip = peers.cluster.gossip();
    !gossip.is_up(host) && (is_overdue || gossip.endpoint(host).is_some())
}
