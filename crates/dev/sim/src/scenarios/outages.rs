//! The faults of one machine that the availability scenarios combine.

use super::ScenarioRunner;
use crate::cluster::{Cluster, DiskCopy};
use crate::disk_profile::DiskProfile;
use crate::plan::NodeIndex;
use crate::rng::Rng;
use quorate_types::TokenRange;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Pause,
    /// The node receives nothing.
    Deaf,
    /// The node's messages are lost.
    Mute,
    /// One peer cannot reach the node, but the others can.
    OneLink,
    StalledDisk,
    Crash,
    Restart,
    ClockAhead,
    ClockBehind,
    CorruptTable,
    FullDisk,
    LostLog,
    OldCopy,
}

impl Fault {
    /// The faults with which a node stops answering.
    pub(super) const SILENT: [Self; 6] = [
        Self::Pause,
        Self::Deaf,
        Self::Mute,
        Self::OneLink,
        Self::StalledDisk,
        Self::Crash,
    ];
    pub(super) const OTHER: [Self; 7] = [
        Self::Restart,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::CorruptTable,
        Self::FullDisk,
        Self::LostLog,
        Self::OldCopy,
    ];
}

/// A fault that has not begun yet.
pub(super) struct PreparedFault {
    node: NodeIndex,
    fault: Fault,
    /// The other end of [`Fault::OneLink`].
    peer: NodeIndex,
    /// The disk that [`Fault::OldCopy`] restores.
    copy: DiskCopy,
}

impl PreparedFault {
    pub(super) fn begin(self, cluster: &Cluster) {
        let Self {
            node,
            fault,
            peer,
            copy,
        } = self;
        let (executor, network) = (cluster.executor(), cluster.network());
        executor.note(format_args!("n{node} has the fault {fault:?}"));
        let mut rng = Rng::stream(executor.now_micros(), "fault", node as u64);
        let clock_error = rng.log_uniform(2e6, 864e9) as i64;
        match fault {
            Fault::Pause => cluster.pause(node),
            Fault::Deaf => cluster.indices().for_each(|other| network.cut(other, node)),
            Fault::Mute => cluster.indices().for_each(|other| network.cut(node, other)),
            Fault::OneLink => network.cut(peer, node),
            Fault::StalledDisk | Fault::FullDisk => cluster.set_disk_profile(
                node,
                DiskProfile {
                    is_stalled: fault == Fault::StalledDisk,
                    is_at_reserve: fault == Fault::FullDisk,
                    ..DiskProfile::HEALTHY
                },
            ),
            Fault::Crash => cluster.crash(node),
            Fault::Restart => cluster.restart_if_running(node),
            Fault::ClockAhead => cluster.set_clock_error(node, clock_error),
            Fault::ClockBehind => cluster.set_clock_error(node, -clock_error),
            Fault::CorruptTable => cluster.corrupt_table(node, rng.index(64), TokenRange::FULL),
            Fault::LostLog => {
                cluster.crash(node);
                cluster.lose_log(node);
                cluster.start(node, false);
            }
            Fault::OldCopy => cluster.restore_disk(copy),
        }
    }
}

impl ScenarioRunner {
    pub(super) fn prepare_fault(
        &self,
        node: NodeIndex,
        fault: Fault,
        peer: NodeIndex,
    ) -> PreparedFault {
        PreparedFault {
            node,
            fault,
            peer,
            copy: self.0.snapshot_disk(node),
        }
    }

    /// Removes the causes of all faults of these nodes, and waits until they have recovered.
    pub(super) async fn end_faults(&self, nodes: &[NodeIndex]) -> Result<(), String> {
        self.0.network().heal();
        for node in nodes.iter().copied() {
            self.0.resume(node);
            self.0.set_disk_profile(node, DiskProfile::HEALTHY);
            self.0.set_clock_error(node, 0);
            self.0.start(node, false);
        }
        self.start(0).await
    }
}
