//! Shares the [`LinkTable`] between gossip, which fills it, and the services that choose leaders.

use quorate_cluster::Metadata;
use quorate_coordinator::LinkTable;
use quorate_types::sync::IgnorePoison;
use quorate_types::{HostId, ProtocolBug};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{RwLock, RwLockReadGuard};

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
        !self.has_faults() || self.table().reaches(from, to)
    }

    /// Returns whether a node lacks working links, in both directions, to a majority of the metadata replicas.
    pub(crate) fn is_cut_off(&self, metadata: &Metadata, host: HostId) -> bool {
        let replicas = &metadata.metadata_replicas;
        let linked = replicas
            .iter()
            .filter(|other| self.reaches(host, **other) && self.reaches(**other, host));
        linked.count() <= replicas.len() / 2
    }

    pub(super) fn table(&self) -> RwLockReadGuard<'_, LinkTable> {
        self.table.read().ignore_poison()
    }
}
