//! Shares the [`LinkTable`] between gossip, which fills it, and the services that choose leaders.

use super::NodeContext;
use crate::World;
use quorate_cluster::Metadata;
use quorate_coordinator::LinkTable;
use quorate_types::sync::IgnorePoison;
use quorate_types::{HostId, ProtocolBug};
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// A peer whose suspicion is lower has had a heartbeat in about the last two gossip intervals, so its list is current.
const RUNNING_PHI_MAX: f64 = 1.0;

/// The links that do not work, according to gossip.
#[derive(Debug, Default)]
pub(crate) struct Links {
    table: RwLock<LinkTable>,
    /// Whether the table has an entry. Requests in a healthy cluster read only this.
    has_faults: AtomicBool,
}

impl Links {
    pub(crate) fn update(&self, change: impl FnOnce(&mut LinkTable)) {
        let mut table = self.table.write().ignore_poison();
        change(&mut table);
        self.has_faults.store(!table.is_empty(), Ordering::Release);
    }

    /// Returns whether some node does not reach another.
    #[inline]
    pub(crate) fn has_faults(&self) -> bool {
        self.has_faults.load(Ordering::Acquire) && !ProtocolBug::KeepUsualLeader.is_injected()
    }

    /// Returns whether `to` answers the requests of `from`.
    pub(crate) fn reaches(&self, from: HostId, to: HostId) -> bool {
        !self.has_faults() || self.table.read().ignore_poison().reaches(from, to)
    }
}

/// Returns whether this node is the one of `candidates` that does the work of a job that is not divided by range. Two
/// nodes may both think so, so that work must be safe to repeat.
pub(crate) fn leads_jobs<W: World>(
    context: &NodeContext<W>,
    metadata: &Metadata,
    candidates: impl Iterator<Item = HostId>,
) -> bool {
    let live: Vec<HostId> = candidates
        .filter(|host| context.is_peer_up(*host) && !context.silence.is_hung(*host))
        .collect();
    let table = context.links.table.read().ignore_poison();
    table.job_leader(live.into_iter(), &metadata.metadata_replicas) == Some(context.me())
}

/// Returns whether a node lacks working links, in both directions, to a majority of the metadata replicas.
pub(crate) fn is_cut_off<W: World>(
    context: &NodeContext<W>,
    metadata: &Metadata,
    host: HostId,
) -> bool {
    let (links, replicas) = (&context.links, &metadata.metadata_replicas);
    let linked = replicas
        .iter()
        .filter(|other| links.reaches(host, **other) && links.reaches(**other, host));
    linked.count() <= replicas.len() / 2
}

/// Returns whether this node lacks a majority of the metadata replicas that a running peer has.
pub(super) fn is_isolated<W: World>(context: &NodeContext<W>) -> bool {
    if !context.links.has_faults() {
        return false;
    }
    let running: Vec<HostId> = context
        .gossip()
        .peers()
        .filter(|(.., verdict)| verdict.up && verdict.phi < RUNNING_PHI_MAX)
        .map(|(host, ..)| host)
        .collect();
    let replicas = &context.current_metadata().metadata_replicas;
    let table = context.links.table.read().ignore_poison();
    table.is_isolated(context.me(), running.into_iter(), replicas)
}

/// Returns whether a node is up, and is not silent.
pub(crate) fn is_responsive<W: World>(context: &NodeContext<W>, host: HostId) -> bool {
    context.is_peer_up(host) && !context.silence.contains(host)
}
