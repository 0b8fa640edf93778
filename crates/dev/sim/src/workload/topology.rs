//! The topology workload: nodes join, leave, die and are replaced, and operators abort movements.

use crate::cluster::Cluster;
use crate::executor::Group;
use crate::history::WriteOutcome;
use crate::phases::joined;
use crate::plan::{NodeIndex, replication};
use crate::rng::Rng;
use crate::workload::schema::{CLIENT_TIMEOUT, statement};
use futures_util::future::{Either, select};
use quorate_node::LayoutChange;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The mean time between changes.
const PAUSE_MICROS: f64 = 1_500_000.0;
/// The interval at which the movement is polled, and the probability of a fault when it has advanced.
const POLL_INTERVAL: Duration = Duration::from_millis(30);
const FAULT_CHANCE: f64 = 0.2;
/// The probability of a fault when a node starts a Paxos round of the metadata log.
const PROPOSER_CHANCE: f64 = 0.03;
/// The time for the other nodes to mark a dead node down.
const DETECTION_DELAY: Duration = Duration::from_secs(5);

/// Changes the topology until `stopped`, and then removes any dead node that is still a member.
pub(crate) async fn change_topology(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let plan = cluster.plan();
    let mut rng = Rng::stream(plan.seed, "topology", 0);
    let mut late = plan.initial_nodes()..plan.nodes;
    let mut dead = None;
    let mut decommission = None;
    let executor = cluster.executor();
    loop {
        let pause = Duration::from_micros(rng.exponential(PAUSE_MICROS) as u64);
        executor.sleep(pause).await;
        if *lock(&stopped) {
            break;
        }
        let node = rng.index(plan.nodes);
        match rng.below(8) {
            0..=2 => {
                if let Some(next) = late.next() {
                    cluster.start(next, false);
                }
            }
            3 if decommission.is_none() && plan.nodes > 3 && plan.can_spare(node) => {
                let (shared, asked) = (cluster.clone(), rng.index(plan.nodes));
                decommission = Some(joined(&cluster, async move {
                    remove_node(&shared, asked, node, false).await;
                }));
            }
            // Seeds must stay alive, so that new nodes can find the cluster. In a run with a disaster, two
            // replicas would be lost.
            4 if dead.is_none()
                && plan.disaster.is_none()
                && plan.datacenters == 1
                && plan.nodes > 3
                && node >= plan.seeds
                && can_lose(&cluster, node) =>
            {
                cluster.die(node);
                dead = Some(node);
                // The replacement must be in the same rack.
                let is_like_it = |next: &NodeIndex| next % 2 == node % 2;
                if let Some(next) = late.clone().next().filter(is_like_it) {
                    late.next();
                    let cluster = cluster.clone();
                    executor.spawn(Group::WORLD, async move {
                        cluster.executor().sleep(DETECTION_DELAY).await;
                        cluster.replace(node, next);
                    });
                }
            }
            5 => abort(&cluster, node).await,
            6 => change_layout(&cluster, node, LayoutChange::Rebalance).await,
            _ => {}
        }
    }
    // A request that is still pending could start a movement during the final checks.
    if let Some(request) = decommission {
        drop(request.await);
    }
    while let Some(node) = dead
        && (!cluster.has_left(node) || owes_handover(&cluster, node))
    {
        let asked = rng.index(plan.nodes);
        let known = cluster.newest_metadata();
        let is_moving = known.is_some_and(|metadata| metadata.movement.is_some());
        // A movement may be waiting for the dead node. That wait times out by itself.
        if !is_moving {
            remove_node(&cluster, asked, node, true).await;
        }
        executor.sleep(DETECTION_DELAY).await;
    }
    // The replication factor may now exceed the number of nodes.
    let text = format!("ALTER KEYSPACE ks WITH {}", replication(2));
    while dead.is_some() {
        let members = cluster.members();
        let node = rng.pick(&members).copied().unwrap_or_default();
        let asked = statement(&cluster, node, CLIENT_TIMEOUT, text.clone()).await;
        if matches!(asked, WriteOutcome::Acknowledged(_)) {
            return;
        }
        executor.sleep(DETECTION_DELAY).await;
    }
}

/// Injects faults at the critical moments of movements, until `stopped`. Just before a metadata log entry, it
/// usually hits the proposer. After an entry that starts, advances or ends a movement, it usually hits a node
/// that the movement waits for.
pub(crate) async fn disrupt_movements(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, "strikes", 0);
    let executor = cluster.executor();
    let mut seen = None;
    while !*lock(&stopped) {
        let woken = select(
            cluster.network().next_proposer(),
            executor.sleep(POLL_INTERVAL),
        )
        .await;
        let metadata = cluster.newest_metadata();
        let movement = metadata
            .as_ref()
            .and_then(|metadata| metadata.movement.as_ref());
        let now = movement.map(|movement| (movement.id, movement.step, movement.waits_for.len()));
        let has_gone_on = std::mem::replace(&mut seen, now) != now;
        let is_waited_for = |node: &NodeIndex| {
            movement.is_some_and(|movement| movement.waits_for.contains(&cluster.host(*node)))
        };
        let movers: Vec<NodeIndex> = match woken {
            Either::Left((Ok(proposer), _)) if rng.chance(PROPOSER_CHANCE) => vec![proposer],
            _ if has_gone_on && rng.chance(FAULT_CHANCE) => {
                cluster.indices().filter(is_waited_for).collect()
            }
            _ => continue,
        };
        let anybody = rng.index(cluster.plan().nodes);
        let node = rng.pick(&movers).copied().filter(|_| rng.chance(0.7));
        let node = node.unwrap_or(anybody);
        let lasts = Duration::from_micros(rng.exponential(1_000_000.0) as u64);
        if rng.chance(0.6) {
            cluster.crash(node);
            executor.sleep(lasts).await;
            cluster.start(node, false);
        } else {
            // Cut only the incoming links, so that the node continues with outdated metadata.
            let others = cluster.indices().filter(|other| *other != node);
            let links: Vec<_> = others.map(|other| (other, node)).collect();
            for (from, to) in &links {
                cluster.network().cut(*from, *to);
            }
            executor.sleep(lasts).await;
            for (from, to) in links {
                cluster.network().reconnect(from, to);
            }
        }
    }
}

/// Asks the node `asked` to decommission `node`, or to remove it if it is dead.
pub(crate) async fn remove_node(
    cluster: &Cluster,
    asked: NodeIndex,
    node: NodeIndex,
    is_dead: bool,
) {
    let host = cluster.host(node);
    let change = LayoutChange::TakeOut {
        hosts: [host].into(),
        are_dead: is_dead,
    };
    change_layout(cluster, asked, change).await;
}

async fn change_layout(cluster: &Cluster, asked: NodeIndex, change: LayoutChange) {
    let wanted = format!("{change:?}");
    let ask = |at: quorate_node::Node<_>| async move {
        at.movements().change_layout(&change, None).await
    };
    let answer = cluster.request(asked, CLIENT_TIMEOUT, ask).await;
    let executor = cluster.executor();
    executor.note(format_args!("{wanted}: {answer:?}"));
}

/// Returns whether the cluster still waits for the rows of a node that was absent from a movement.
fn owes_handover(cluster: &Cluster, node: NodeIndex) -> bool {
    let host = cluster.host(node);
    cluster
        .newest_metadata()
        .is_some_and(|metadata| metadata.absences.last_missed_by(host).is_some())
}

/// Returns true if the node is in the newest metadata, and the metadata log keeps a majority without it. A
/// decommission can leave only two metadata replicas.
fn can_lose(cluster: &Cluster, node: NodeIndex) -> bool {
    let host = cluster.host(node);
    cluster.newest_metadata().is_some_and(|metadata| {
        let replicas = &metadata.metadata_replicas;
        metadata.nodes.contains_key(&host) && (replicas.len() > 2 || !replicas.contains(&host))
    })
}

async fn abort(cluster: &Cluster, asked: NodeIndex) {
    let ask = |at: quorate_node::Node<_>| async move { at.movements().abort_movement().await };
    let answer = cluster.request(asked, CLIENT_TIMEOUT, ask).await;
    let executor = cluster.executor();
    executor.note(format_args!("a movement is taken back: {answer:?}"));
}
