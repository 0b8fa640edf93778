//! The partitions that have a lock or a commit record on this replica. `replica/markers.rs` maintains and stores them.

use bytes::Bytes;
use quorate_data::paxos_state::Lock;
use quorate_transaction::MarkerSet;
use quorate_types::sync::lock;
use quorate_types::{Monotonic, TableId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;
use uuid::Uuid;

/// A partition that has a lock or a commit record on this replica.
#[derive(Debug, Clone)]
pub(crate) struct OpenMarker {
    pub(crate) table: TableId,
    pub(crate) key: Bytes,
    pub(crate) lock: Option<Lock>,
    pub(crate) records: usize,
    /// The time since which this node has known the oldest of them.
    pub(crate) since: Monotonic,
}

/// The markers of this node.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    set: Mutex<MarkerSet<Uuid>>,
    /// Whether the stored markers have been loaded, and none was lost since.
    is_complete: AtomicBool,
    /// Notified when the first marker after a cleanup is added.
    pub(crate) added: Notify,
}

impl Markers {
    pub(crate) fn lock(&self) -> MutexGuard<'_, MarkerSet<Uuid>> {
        lock(&self.set)
    }

    /// Returns the partitions that have a lock or a commit record.
    pub(crate) fn open(&self) -> Vec<OpenMarker> {
        self.lock()
            .iter()
            .filter(|(_, marker)| marker.is_open())
            .map(|(partition, marker)| OpenMarker {
                table: partition.table,
                key: partition.key.clone(),
                lock: marker.lock.clone(),
                records: marker.records,
                since: marker.since,
            })
            .collect()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::SeqCst)
    }

    pub(crate) fn set_complete(&self, is_complete: bool) {
        self.is_complete.store(is_complete, Ordering::SeqCst);
    }

    /// Returns whether these tables are known to have no lock or commit record here.
    pub(crate) fn are_clear(&self, tables: &[TableId]) -> bool {
        self.is_complete()
            && !self
                .lock()
                .iter()
                .any(|(partition, marker)| marker.is_open() && tables.contains(&partition.table))
    }
}
