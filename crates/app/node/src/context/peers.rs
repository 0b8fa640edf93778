//! Decides which nodes requests and jobs should use, from liveness, silence, links and fences.

use super::cluster::ClusterView;
use super::fence::Fence;
use super::links::Links;
use super::liveness::Liveness;
use super::silence::Silence;
use crate::World;
use quorate_cluster::{Metadata, TableSchema};
use quorate_types::{HostId, Monotonic, TableId, TokenRange};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A peer whose suspicion is lower has had a heartbeat in about the last two gossip intervals, so its list is current.
const RUNNING_PHI_MAX: f64 = 1.0;

/// The availability of the nodes, including this one.
pub(crate) struct Peers<W: World> {
    world: W,
    pub(crate) cluster: Arc<ClusterView>,
    fence: Arc<Fence>,
    liveness: Arc<Liveness>,
    silence: Arc<Silence>,
    pub(crate) links: Arc<Links>,
}

impl<W: World> Peers<W> {
    pub(super) fn new(
        world: &W,
        cluster: &Arc<ClusterView>,
        fence: &Arc<Fence>,
        liveness: &Arc<Liveness>,
        silence: &Arc<Silence>,
        links: &Arc<Links>,
    ) -> Arc<Self> {
        Arc::new(Self {
            world: world.clone(),
            cluster: cluster.clone(),
            fence: fence.clone(),
            liveness: liveness.clone(),
            silence: silence.clone(),
            links: links.clone(),
        })
    }

    /// Returns whether requests should be sent to a node: it is reachable and not fenced.
    pub(crate) fn is_peer_up(&self, host: HostId) -> bool {
        self.liveness_check()(host)
    }

    /// Returns a predicate that is true for the nodes to which requests should be sent now.
    pub(crate) fn liveness_check(&self) -> impl Fn(HostId) -> bool {
        let now = self.world.monotonic();
        move |host| {
            if host == self.cluster.me() {
                !self.fence.is_raised()
            } else {
                self.liveness.is_up(host, now)
            }
        }
    }

    /// Returns whether a node has fenced this table to rebuild it.
    #[inline]
    pub(crate) fn is_rebuilding(&self, host: HostId, table: TableId) -> bool {
        self.fence.is_rebuilding(&self.cluster, host, table)
    }

    /// Like [`Self::liveness_check`], for the requests that read one table or vote on it.
    #[inline]
    pub(crate) fn liveness_for(&self, table: TableId) -> impl Fn(HostId) -> bool {
        let is_up = self.write_liveness(table);
        move |host| is_up(host) && !self.cluster.is_behind(host, table)
    }

    /// Like [`Self::liveness_for`], for writes, which a replica accepts even while it is behind.
    #[inline]
    pub(crate) fn write_liveness(&self, table: TableId) -> impl Fn(HostId) -> bool {
        let is_up = self.liveness_check();
        move |host| is_up(host) && !self.is_rebuilding(host, table)
    }

    pub(super) fn is_silent(&self, host: HostId) -> bool {
        self.silence.contains(host)
    }

    /// Returns whether a node is up, and is not silent.
    pub(crate) fn is_responsive(&self, host: HostId) -> bool {
        self.is_peer_up(host) && !self.is_silent(host)
    }

    /// Returns whether this node is the first live replica of a range.
    pub(crate) fn is_first_live_replica(&self, table: &TableSchema, range: TokenRange) -> bool {
        let set = self.cluster.peek().replicas_in(table.id, range.end());
        let is_up = self.liveness_for(table.id);
        let mut replicas = set.iter().flat_map(|set| set.natural.iter());
        let first = replicas.find(|one| is_up(one.host_id));
        first.is_some_and(|first| first.host_id == self.cluster.me())
    }

    /// Returns whether this node is the one of `candidates` that does the work of a job that is not divided by range. Two
    /// nodes may both think so, so that work must be safe to repeat.
    pub(crate) fn leads_jobs(
        &self,
        metadata: &Metadata,
        candidates: impl Iterator<Item = HostId>,
    ) -> bool {
        let live: Vec<HostId> = candidates
            .filter(|host| self.is_peer_up(*host) && !self.silence.is_hung(*host))
            .collect();
        let table = self.links.table();
        table.job_leader(live.into_iter(), &metadata.metadata_replicas) == Some(self.cluster.me())
    }

    /// Returns whether this node lacks a majority of the metadata replicas that a running peer has.
    pub(super) fn is_isolated(&self) -> bool {
        if !self.links.has_faults() {
            return false;
        }
        let running: Vec<HostId> = self
            .cluster
            .gossip()
            .peers()
            .filter(|(.., verdict)| verdict.up && verdict.phi < RUNNING_PHI_MAX)
            .map(|(host, ..)| host)
            .collect();
        let replicas = &self.cluster.current_metadata().metadata_replicas;
        let table = self.links.table();
        table.is_isolated(self.cluster.me(), running.into_iter(), replicas)
    }

    /// Returns how long a peer has been down, or zero if it is up.
    pub(crate) fn down_for(&self, host: HostId) -> Duration {
        self.liveness.down_for(host, self.world.monotonic())
    }

    /// Returns how long a peer has been up, or zero if it is down.
    pub(super) fn up_for(&self, host: HostId, now: Monotonic) -> Duration {
        self.liveness.up_for(host, now)
    }

    /// Treats a peer as down until a time, whatever gossip says.
    pub(super) fn suspend(&self, host: HostId, until: Monotonic) {
        self.liveness.suspend(host, until);
    }

    /// Records the nodes that a peer does not reach, and wakes the requests that may now have a better choice.
    pub(crate) fn set_unreached(&self, host: HostId, unreached: BTreeSet<HostId>) {
        self.links.update(|table| table.set(host, unreached));
        self.silence.note_changed_links();
    }
}
