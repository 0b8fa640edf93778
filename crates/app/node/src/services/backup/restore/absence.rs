//! Finds the nodes that are down, cut off or without progress in a restore, and proposes to leave them out.

use crate::World;
use crate::services::backup::{BackupError, Worker};
use quorate_cluster::{
    BackupChange, Change, Level, Metadata, RestoreSource, RestoreState, RestoreStep,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, Monotonic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node that is up is left out after this time without progress. Each such exclusion doubles it.
const STALL: Duration = Duration::from_mins(1);
/// A node that is cut off is left out after this time. The links also report nodes that are only busy for a moment.
const CUT_OFF: Duration = Duration::from_secs(3);
/// The shortest interval at which the nodes are asked for their progress.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The work and the bytes that a node has reported.
type Done = (u64, u64);

/// The progress of the nodes for which a restore waits.
#[derive(Debug, Default)]
pub(in crate::services::backup) struct StallWatch {
    /// The attempt and step that are watched, and the time of the last poll.
    polled: Option<((Epoch, RestoreStep), Monotonic)>,
    /// The last progress of each node, and the time at which it was first seen.
    nodes: BTreeMap<HostId, (Option<Done>, Monotonic)>,
    /// The time since which each node has been seen to be cut off.
    cut_off: BTreeMap<HostId, Monotonic>,
    /// The number of times that this node has left out stalled nodes.
    exclusions: u32,
}

impl StallWatch {
    /// Records the nodes that are cut off now, and returns those that have been for long enough.
    fn observe_cuts(&mut self, hosts: &BTreeSet<HostId>, now: Monotonic) -> BTreeSet<HostId> {
        self.cut_off.retain(|host, _| hosts.contains(host));
        let hosts = hosts.iter().copied();
        hosts
            .filter(|host| now.since(*self.cut_off.entry(*host).or_insert(now)) >= CUT_OFF)
            .collect()
    }

    /// Returns whether to ask the nodes now. The watch begins again in a new step, and after a pause.
    fn begin_poll(&mut self, step: (Epoch, RestoreStep), now: Monotonic) -> bool {
        match self.polled {
            Some((known, at)) if known == step && now.since(at) < STALL => {
                let is_due = now.since(at) >= POLL_INTERVAL;
                if is_due {
                    self.polled = Some((step, now));
                }
                is_due
            }
            _ => {
                self.nodes.clear();
                self.polled = Some((step, now));
                false
            }
        }
    }

    /// Records a node's answer, or `None` if it gave none, and returns whether the node has stalled.
    fn observe(&mut self, host: HostId, done: Option<Done>, now: Monotonic) -> bool {
        let seen = self.nodes.entry(host).or_insert((done, now));
        if done.is_some() && done != seen.0 {
            *seen = (done, now);
        }
        // Leaving out a node can take another back. With a fixed limit, two slow or failing nodes would take turns forever.
        now.since(seen.1) >= STALL.saturating_mul(2_u32.saturating_pow(self.exclusions))
    }
}

/// Leaves out the nodes that have failed, if the others suffice. Returns whether the restore has changed.
pub(super) async fn leave_out_failed<W: World>(
    worker: &Worker<W>,
    metadata: &Metadata,
    source: &RestoreSource,
    state: &RestoreState,
) -> Result<bool, BackupError> {
    let context = worker.context();
    if metadata.level < Level::CATCH_UP {
        return Ok(false);
    }
    let mut stalled = BTreeSet::new();
    let is_due = lock(&worker.stalls).begin_poll((state.attempt, state.step), context.now());
    if is_due {
        let reports = worker.service.status.ask_nodes(metadata).await;
        for host in state.waits_for.iter().filter(|host| **host != context.me()) {
            let mut jobs = reports
                .0
                .get(host)
                .into_iter()
                .flatten()
                .flat_map(|report| &report.jobs);
            let job = jobs.find(|progress| progress.job == worker.id);
            let done = job.map(|progress| (progress.done, progress.bytes));
            // Other steps wait for their peers, or report no progress.
            let counts = state.step == RestoreStep::Loading || done.is_none();
            if lock(&worker.stalls).observe(*host, done, context.now()) && counts {
                stalled.insert(*host);
            }
        }
    }
    let hosts = metadata.present_nodes().map(|node| node.host_id);
    let cut_off: BTreeSet<HostId> = hosts
        .filter(|host| context.links.is_cut_off(metadata, *host))
        .collect();
    let cut_off = lock(&worker.stalls).observe_cuts(&cut_off, context.now());
    // A node loads a backup by itself, but the replicas of a snapshot must reach one another.
    let needs_peers = matches!(source, RestoreSource::Snapshot { .. });
    let has_failed = |host| {
        stalled.contains(&host)
            || cut_off.contains(&host)
            || !context.is_peer_up(host)
            || needs_peers && context.silence.is_hung(host)
    };
    let Some(absent) =
        metadata
            .backups
            .nodes_to_leave_out(metadata.topology(), &metadata.catch_up, has_failed)
    else {
        return Ok(false);
    };
    let change = BackupChange::LeaveOut {
        attempt: state.attempt,
        absent,
        now_secs: worker.service.log.now_secs(),
    };
    let has_changed = worker.service.log.commit(change).await? != Change::None;
    lock(&worker.stalls).exclusions += u32::from(has_changed && !stalled.is_empty());
    Ok(has_changed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn only_a_node_without_progress_stalls() {
        let (mut watch, start) = (StallWatch::default(), Monotonic::default());
        let [slow, stuck, mute] = [1, 2, 3].map(|number| HostId(Uuid::from_u128(number)));
        for host in [slow, stuck, mute] {
            assert!(!watch.observe(host, Some((1, 1)), start));
        }
        let later = start.after(STALL);
        assert!(!watch.observe(slow, Some((1, 2)), later));
        assert!(watch.observe(stuck, Some((1, 1)), later));
        assert!(watch.observe(mute, None, later));
    }

    #[test]
    fn each_exclusion_doubles_the_time_that_a_node_gets() {
        let (host, start) = (HostId(Uuid::nil()), Monotonic::default());
        let mut watch = StallWatch {
            exclusions: 2,
            ..StallWatch::default()
        };
        let stalls = [0, 3, 4].map(|times| watch.observe(host, None, start.after(STALL * times)));
        assert_eq!(stalls, [false, false, true]);
    }
}
