//! Simulates data loss: lost disks and commit logs, restored copies, clones, corruption and dead nodes.

use super::{Cluster, host_id};
use crate::cluster::convergence::{check_converged, until};
use crate::disk::Disk;
use crate::plan::NodeIndex;
use crate::workload::tuned::KEYSPACE;
use quorate_cluster::{Metadata, NodeState, TableSchema};
use quorate_request::Frontend;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, TokenRange};
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The time that peers get to persist their knowledge of a restart.
const PEERS_STORE_WITHIN: Duration = Duration::from_secs(10);

/// A copy of a stopped node's disk.
pub(crate) struct DiskCopy {
    index: NodeIndex,
    disk: Disk,
}

impl Cluster {
    /// Stops a node, copies its disk, and starts it again.
    pub(crate) async fn copy_disk(&self, index: NodeIndex) -> Result<DiskCopy, String> {
        self.stop(index).await;
        let disk = self.disk(index).map_or_default(|disk| lock(&disk).clone());
        self.start(index, false);
        until(
            self,
            Duration::from_mins(1),
            "the copied node does not return",
            check_converged,
        )
        .await?;
        self.executor().sleep(PEERS_STORE_WITHIN).await;
        Ok(DiskCopy { index, disk })
    }

    /// Kills a node and starts it from the copy.
    pub(crate) fn restore_disk(&self, DiskCopy { index, disk }: DiskCopy) {
        self.crash(index);
        let host = self.host(index);
        self.network().note_loss((host, index));
        lock(self.receipts()).note_loss(host, self.executor().now_micros());
        let restored = Arc::new(Mutex::new(disk));
        if let Some(lost) = self.with(index, |machine| mem::replace(&mut machine.disk, restored)) {
            let lost = lock(&lost);
            lock(&self.0.stored_hints)
                .retain(|(target, hint)| *target != host && !lost.keeps_hint(*target, hint));
        }
        {
            let mut history = lock(&self.0.history);
            history.note_loss(self.executor().now_micros());
            // Its epoch goes back, but the states that it saw must still agree with everyone else's.
            for seen in history.metadata.iter_mut().filter(|seen| seen.host == host) {
                seen.host = host_id(index, 2);
            }
        }
        self.executor()
            .note(format_args!("n{index} is restored from a copy"));
        self.start(index, false);
    }

    /// Restarts a node with `--adopt-metadata`.
    pub(crate) fn adopt_metadata(&self, index: NodeIndex, source: NodeIndex) {
        self.crash(index);
        let address = self.with(source, |machine| machine.address.clone());
        self.with(index, |machine| machine.adopts_from = address);
        self.start(index, false);
    }

    /// Copies the disk of a running node, as a volume snapshot does.
    pub(crate) fn snapshot_disk(&self, index: NodeIndex) -> DiskCopy {
        let disk = self.disk(index).map_or_default(|disk| lock(&disk).clone());
        DiskCopy { index, disk }
    }

    /// Runs a second process from the copy for a while. If `is_hidden`, it cannot reach the original.
    pub(crate) async fn run_clone(
        &self,
        DiskCopy { index, disk }: DiskCopy,
        is_hidden: bool,
        time: Duration,
    ) {
        let (clone, host) = (self.plan().nodes, self.host(index));
        self.with(clone, |machine| {
            (machine.host, machine.clone_of) = (host, Some(index));
            machine.disk = Arc::new(Mutex::new(disk));
        });
        if is_hidden {
            self.network().cut(clone, index);
        }
        lock(&self.0.history).note_loss(self.executor().now_micros());
        let ends = self.executor().now_micros() + time.as_micros() as u64;
        lock(self.receipts()).note_loss(host, ends);
        self.start(clone, false);
        self.executor().sleep(time).await;
        self.die(clone);
        lock(&self.0.history).note_loss(self.executor().now_micros());
        lock(&self.0.stored_hints).retain(|(target, _)| *target != host);
    }

    /// Returns the tables whose files may become corrupt. The others may be dropped.
    pub(crate) fn corruptible_tables(&self) -> Vec<Arc<TableSchema>> {
        let Some(metadata) = self.newest_metadata() else {
            return Vec::new();
        };
        ["ks", KEYSPACE]
            .into_iter()
            .filter_map(|name| metadata.keyspace(name).ok())
            .flat_map(|keyspace| keyspace.tables.values())
            .filter(|table| !table.name.starts_with("extra"))
            .cloned()
            .collect()
    }

    /// Makes a range of one of a node's tables unreadable. `choice` selects the table.
    pub(crate) fn corrupt_table(&self, index: NodeIndex, choice: usize, range: TokenRange) {
        let Some(disk) = self.disk(index) else {
            return;
        };
        let tables = self.corruptible_tables();
        if let Some(table) = tables.get(choice % tables.len().max(1)) {
            self.executor().note(format_args!(
                "n{index} has a corrupt file of {}",
                table.name
            ));
            lock(&disk).corrupt.insert(table.id, range);
        }
    }

    /// Returns true if the node still has its original disk. A new disk makes it a different node, which
    /// cannot take the place of the lost one while there are tables.
    pub fn is_member(&self, index: NodeIndex) -> bool {
        self.host(index) == host_id(index, 0)
    }

    /// Returns true if the node was ever started.
    pub fn was_started(&self, index: NodeIndex) -> bool {
        self.with(index, |machine| machine.incarnations > 0) == Some(true)
    }

    /// Returns the metadata with the highest epoch among the running nodes.
    pub fn newest_metadata(&self) -> Option<Arc<Metadata>> {
        let nodes = self.indices().filter_map(|index| self.node(index));
        let known = nodes.map(|node| node.metadata());
        known.max_by_key(|metadata| metadata.epoch)
    }

    /// Returns true if the node has left the cluster.
    pub fn has_left(&self, index: NodeIndex) -> bool {
        let metadata = self.newest_metadata();
        metadata.is_some_and(|metadata| {
            let node = metadata.nodes.get(&self.host(index));
            node.is_some_and(|node| node.state == NodeState::Left)
        })
    }

    /// Returns the nodes that have started, have their original disk, and have not left.
    pub fn members(&self) -> Vec<NodeIndex> {
        let is_here = |index: &NodeIndex| {
            self.is_member(*index) && self.was_started(*index) && !self.has_left(*index)
        };
        self.indices().filter(is_here).collect()
    }

    /// Kills a node permanently. Its disk is lost too.
    pub fn die(&self, index: NodeIndex) {
        self.crash(index);
        self.executor().note(format_args!("n{index} is dead"));
        self.with(index, |machine| machine.is_dead = true);
        // The host ID of a clone lives on in its original.
        if index < self.plan().nodes {
            lock(self.receipts()).note_loss(self.host(index), u64::MAX);
        }
        if let Some(lost) = self.disk(index) {
            let lost = lock(&lost);
            lock(&self.0.stored_hints).retain(|(target, hint)| !lost.keeps_hint(*target, hint));
        }
    }

    /// Starts a new node as the replacement of a dead one.
    pub fn replace(&self, dead: NodeIndex, index: NodeIndex) {
        let dead = self.host(dead);
        self.with(index, |machine| machine.replaces = Some(dead));
        self.start(index, false);
    }

    /// Returns the consistency level that reads all remaining replicas: ALL, or QUORUM if a replica has lost
    /// its disk.
    pub fn full_read_level(&self) -> ConsistencyLevel {
        if self.indices().all(|index| self.is_member(index)) {
            ConsistencyLevel::All
        } else {
            ConsistencyLevel::Quorum
        }
    }

    /// Gives a stopped node an empty disk.
    pub fn lose_disk(&self, index: NodeIndex) {
        lock(self.receipts()).note_loss(self.host(index), u64::MAX);
        let lost = self.with(index, |machine| {
            machine.host = host_id(index, 1);
            mem::take(&mut machine.disk)
        });
        let Some(lost) = lost else { return };
        self.0.executor.note(format_args!("n{index} lost its disk"));
        // The hints on that disk are lost with it.
        let lost = lock(&lost);
        lock(&self.0.stored_hints).retain(|(target, hint)| !lost.keeps_hint(*target, hint));
    }

    /// Deletes the commit log of a stopped node.
    pub fn lose_log(&self, index: NodeIndex) {
        let Some(disk) = self.disk(index) else { return };
        if !lock(&disk).lose_log() {
            return;
        }
        let now = self.0.executor.now_micros();
        self.0
            .executor
            .note(format_args!("n{index} lost writes with its log"));
        lock(&self.0.history).note_loss(now);
        // The lost writes may include hints that were delivered to it.
        let host = self.host(index);
        lock(self.receipts()).note_loss(host, now);
        self.network().note_loss((host, index));
        lock(&self.0.stored_hints).retain(|(target, _)| *target != host);
    }

    /// Swaps the addresses of two stopped nodes.
    pub fn swap_addresses(&self, one: NodeIndex, other: NodeIndex) {
        let mut machines = lock(&self.0.machines);
        if let Ok([one, other]) = machines.get_disjoint_mut([one, other]) {
            mem::swap(&mut one.address, &mut other.address);
        }
    }
}
