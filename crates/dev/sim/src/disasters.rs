//! Injects disasters: events that happen at most once in a run and, unlike faults, have lasting effects.

use crate::cluster::{Cluster, DiskCopy};
use crate::plan::Disaster;
use crate::rng::Rng;
use quorate_types::{Token, TokenRange};

/// Copies the disk for [`Disaster::OldCopy`] and [`Disaster::Clone`]. This happens before the faults, so that all peers see the
/// restart that follows: a restore can be detected only if a peer remembers something newer.
pub(crate) async fn prepare(cluster: &Cluster) -> Result<Option<DiskCopy>, String> {
    let plan = cluster.plan();
    if !matches!(plan.disaster, Some(Disaster::OldCopy | Disaster::Clone)) {
        return Ok(None);
    }
    let node = Rng::stream(plan.seed, "copying", 0).index(plan.initial_nodes());
    cluster.copy_disk(node).await.map(Some)
}

/// Injects the plan's disaster at a random time in the first half of the fault phase.
pub(crate) async fn inject(cluster: Cluster, copy: Option<DiskCopy>) {
    let plan = cluster.plan();
    let Some(disaster) = plan.disaster else {
        return;
    };
    let mut rng = Rng::stream(plan.seed, "striking", 0);
    let executor = cluster.executor();
    let moment = plan.fault_time.mul_f64(0.1 + 0.4 * rng.unit());
    executor.sleep(moment).await;
    let node = rng.index(plan.initial_nodes());
    executor.note(format_args!("{disaster:?}"));
    match disaster {
        Disaster::LostDisk { after_power_cut } => {
            // Prefer the first seed, which is the node that creates clusters.
            let node = if rng.chance(0.3) { node } else { 0 };
            if after_power_cut {
                cluster.indices().for_each(|other| cluster.crash(other));
            }
            cluster.crash(node);
            cluster.lose_disk(node);
            cluster.start(node, false);
            executor.sleep(plan.fault_time / 4).await;
            cluster
                .indices()
                .for_each(|other| cluster.start(other, false));
        }
        Disaster::LostLog { after_clean_stop } => {
            if after_clean_stop {
                cluster.stop(node).await;
            } else {
                cluster.crash(node);
            }
            cluster.lose_log(node);
            cluster.start(node, false);
            // A start without a log may leave state that only causes harm at the next start.
            executor.sleep(plan.fault_time / 4).await;
            cluster.crash(node);
            cluster.start(node, false);
        }
        Disaster::OldCopy => {
            if let Some(copy) = copy {
                cluster.restore_disk(copy);
            }
        }
        Disaster::Clone => {
            if let Some(copy) = copy {
                let time = plan.fault_time.mul_f64(rng.unit());
                cluster.run_clone(copy, rng.chance(0.7), time).await;
            }
        }
        Disaster::CorruptFile => {
            let table = rng.index(64);
            // Each node loses another table, because rows that no replica can read need an operator.
            let count = rng.index(plan.initial_nodes()) + 1;
            for step in 0..count.min(cluster.corruptible_tables().len()) {
                let start = rng.draw().cast_signed();
                let range = TokenRange::new(start, Token::new(start.saturating_add(i64::MAX / 2)));
                let node = (node + step) % plan.initial_nodes();
                cluster.corrupt_table(node, table + step, range.unwrap_or(TokenRange::FULL));
            }
        }
        // The node is restarted when the fault phase ends.
        Disaster::LongAbsence => cluster.crash(node),
        Disaster::CrossedAddresses => {
            let other = (node + 1 + rng.index(plan.nodes - 1)) % plan.nodes;
            cluster.crash(node);
            cluster.crash(other);
            cluster.swap_addresses(node, other);
            cluster.start(node, false);
            executor.sleep(plan.fault_time / 4).await;
            cluster.start(other, false);
        }
    }
}

/// Sets a minority of the clocks ahead or behind for half of the fault phase, if the plan says so.
pub(crate) async fn set_wrong_clocks(cluster: Cluster) {
    let (plan, executor) = (cluster.plan(), cluster.executor());
    if !plan.has_wrong_clocks {
        return;
    }
    let mut rng = Rng::stream(plan.seed, "wrong clocks", 1);
    executor
        .sleep(plan.fault_time.mul_f64(0.1 + 0.4 * rng.unit()))
        .await;
    let nodes = plan.initial_nodes();
    let first = rng.index(nodes);
    let faulty = first..=first + rng.index((nodes - 1) / 2);
    for node in faulty.clone().map(|node| node % nodes) {
        let hours = rng.between(1, 12) as i64 * if rng.chance(0.5) { 1 } else { -1 };
        executor.note(format_args!("n{node} clock off by {hours} h"));
        cluster.set_clock_ahead(node, hours);
        if rng.chance(0.5) {
            cluster.restart_if_running(node);
        }
    }
    executor.sleep(plan.fault_time / 2).await;
    for node in faulty.map(|node| node % nodes) {
        cluster.set_clock_ahead(node, 0);
        // Clients return now, but a node that could not ask its peers keeps the wrong time until it can.
        cluster.restart_if_running(node);
    }
}
