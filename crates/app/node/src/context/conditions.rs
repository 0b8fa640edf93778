//! Publishes the problems of this node's disk, data and clock, and tracks those of its peers.

mod disk_space;
pub(crate) mod sources;

use super::clocks::Clock;
use super::cluster::ClusterView;
use super::condition::Condition;
use super::fence::Fence;
use super::forks::Forks;
use super::published::Published;
use super::silence::Silence;
use crate::{NodeConfig, World};
use arc_swap::{ArcSwap, Guard};
use quorate_coordinator::ClockFault;
use quorate_engine::DiskAdmission;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The state needed to detect and route around conditions.
pub(crate) struct Health<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    cluster: Arc<ClusterView>,
    fence: Arc<Fence>,
    clock: Arc<Clock<W>>,
    silence: Arc<Silence>,
    forks: Arc<Forks<W>>,
    /// The peers that have gossiped that their disk is full.
    full_peers: ArcSwap<Vec<HostId>>,
    /// The commit batch count while writes were waiting, and when it was first seen.
    waiting_since: Mutex<Option<(u64, Monotonic)>>,
    /// The nodes whose disk is stalled or whose clock is ahead, and the peers whose disk is full.
    impaired: ArcSwap<Vec<HostId>>,
    /// The nodes that are impaired, are about to stop, or may have missed writes according to a live node.
    read_last: Published<Vec<HostId>>,
}

impl<W: World> Health<W> {
    pub(super) fn new(
        world: &W,
        config: &Arc<NodeConfig>,
        cluster: &Arc<ClusterView>,
        fence: &Arc<Fence>,
        clock: &Arc<Clock<W>>,
        silence: &Arc<Silence>,
        forks: &Arc<Forks<W>>,
    ) -> Self {
        Self {
            world: world.clone(),
            config: config.clone(),
            cluster: cluster.clone(),
            fence: fence.clone(),
            clock: clock.clone(),
            silence: silence.clone(),
            forks: forks.clone(),
            full_peers: ArcSwap::default(),
            waiting_since: Mutex::default(),
            impaired: ArcSwap::default(),
            read_last: Published::new(Vec::new()),
        }
    }

    /// Returns the conditions of this node, or those that a peer has published.
    pub(crate) fn conditions_of(&self, host: HostId) -> Vec<Condition> {
        let all = Condition::ALL.into_iter();
        all.filter(|condition| self.has_condition(host, *condition))
            .collect()
    }

    pub(crate) fn has_condition(&self, host: HostId, condition: Condition) -> bool {
        // The metadata shows whether a node is behind even while it is down.
        if host != self.cluster.me() && condition != Condition::Behind {
            return self
                .cluster
                .gossip()
                .endpoint(host)
                .is_some_and(|state| condition.is_in(state));
        }
        match condition {
            Condition::Fenced => self.fence.is_raised(),
            Condition::Forked => !self.forks.forked_peers().is_empty(),
            Condition::DiskStalled => self.is_disk_stalled(),
            Condition::CorruptFile => {
                !self.world.engine().corrupt_tables().is_empty() || self.fence.table().is_some()
            }
            Condition::ClockAhead => self.clock.fault() == Some(ClockFault::Ahead),
            Condition::ClockBehind => self.clock.fault() == Some(ClockFault::Behind),
            Condition::Behind => self
                .cluster
                .with_metadata(|metadata| metadata.catch_up.of_node(host).next().is_some()),
        }
    }

    pub(crate) fn is_fenced(&self, host: HostId) -> bool {
        self.has_condition(host, Condition::Fenced)
    }

    /// Returns whether a node's disk is full or stalled, or its clock is ahead. Such a node is the last choice for
    /// reads and for leading LWTs and increments, and is no choice for the batch log.
    pub(crate) fn is_impaired(&self, host: HostId) -> bool {
        host == self.cluster.me()
            && self.world.engine().disk_admission() < DiskAdmission::Everything
            || self.impaired.load().contains(&host)
    }

    /// Returns the nodes, possibly including this one, that are the last choice for reads.
    pub(crate) fn read_last(&self) -> Guard<Arc<Vec<HostId>>> {
        self.read_last.shared().load()
    }

    /// Returns whether a node is in [`Self::read_last`].
    #[inline]
    pub(crate) fn is_read_last(&self, host: HostId) -> bool {
        self.read_last.with(|hosts| hosts.contains(&host))
    }

    /// Returns whether a node is known to sync its commit log before it acknowledges a write.
    pub(crate) fn syncs_before_ack(&self, host: HostId) -> bool {
        if host == self.cluster.me() {
            return self.config.log_syncs_before_ack;
        }
        self.cluster
            .gossip()
            .endpoint(host)
            .is_some_and(|state| state.value(ApplicationState::SyncsLog) == Some("true"))
    }

    fn is_disk_stalled(&self) -> bool {
        // The stalled sync may have blocked the thread that polls, so this must not depend on earlier calls.
        let metadata_write = self.silence.metadata_write_duration(self.world.monotonic());
        if self
            .world
            .engine()
            .current_sync_duration()
            .max(metadata_write)
            >= self.config.write_timeout
        {
            return true;
        }
        let mut waiting_since = lock(&self.waiting_since);
        let (batches, now) = (
            self.world.engine().batches_if_waiting(),
            self.world.monotonic(),
        );
        if waiting_since.map(|(batches, _)| batches) != batches {
            *waiting_since = batches.map(|batches| (batches, now));
        }
        waiting_since.is_some_and(|(_, since)| now.since(since) >= self.config.write_timeout)
    }

    /// Updates the results of [`Self::is_impaired`] and [`Self::read_last`] from gossip.
    pub(crate) fn refresh_impaired(&self) {
        self.fence.refresh_table_fences(&self.cluster);
        let metadata = self.cluster.current_metadata();
        let gossip = self.cluster.gossip();
        let unhealthy = metadata.nodes.keys().copied().filter(|host| {
            gossip.endpoint(*host).is_some_and(|state| {
                Condition::DiskStalled.is_in(state) || Condition::ClockAhead.is_in(state)
            })
        });
        let mut impaired = Vec::clone(&self.full_peers.load());
        impaired.extend(unhealthy);
        let mut read_last = impaired.clone();
        read_last.extend(self.is_full(self.cluster.me()).then_some(self.cluster.me()));
        // When a rack is down, nearly all nodes publish the same long list.
        let mut missed_lists: BTreeSet<&str> = BTreeSet::new();
        for host in metadata.present_nodes().map(|node| node.host_id) {
            if let Some(state) = gossip.endpoint(host).filter(|_| gossip.is_up(host)) {
                read_last.extend(state.value(ApplicationState::Draining).map(|_| host));
                missed_lists.extend(state.value(ApplicationState::Missed));
            }
        }
        let missed = missed_lists.iter().flat_map(|list| list.split(' '));
        read_last.extend(missed.filter_map(|id| id.parse().ok()).map(HostId));
        read_last.sort_unstable();
        read_last.dedup();
        self.read_last.shared().store(Arc::new(read_last));
        self.impaired.store(Arc::new(impaired));
    }
}
