//! A cluster in three datacenters serves requests, adds ten nodes, and loses a rack, which later returns.

use super::{WAIT_MAX, check_placement, converge, create_table, insert, now, plan, query, run};
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::network::{Traffic, WideArea};
use crate::plan::{NodeIndex, Plan};
use bytes::Bytes;
use futures_util::future::{join_all, try_join};
use quorate_types::ConsistencyLevel::{EachQuorum, LocalQuorum};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const DATACENTERS: usize = 3;
const ADDED_NODES: usize = 10;
const CLIENTS: usize = 10;
const THINK_TIME: Duration = Duration::from_millis(400);
const PHASE_TIME: Duration = Duration::from_secs(5);
const WIDE_AREA: WideArea = WideArea {
    round_trip: Duration::from_millis(80),
    bytes_per_second: 125_000_000,
};

/// The messages of one part of the run.
#[derive(Debug, Clone)]
pub struct Phase {
    /// What happened.
    pub name: &'static str,
    /// The virtual time that it took.
    pub time: Duration,
    /// The messages.
    pub traffic: Traffic,
}

impl Phase {
    /// Returns the messages that an average node has sent per second.
    pub fn mean_rate(&self) -> f64 {
        self.per_node_and_second(self.traffic.sent.values().sum())
    }

    fn per_node_and_second(&self, count: u64) -> f64 {
        count as f64 / self.traffic.sent.len() as f64 / self.time.as_secs_f64()
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let most = self.traffic.sent.values().copied().max().unwrap_or(0);
        write!(
            f,
            "{} ({:.1?}): {:.1} messages per node and second, {:.1} on the busiest; requests",
            self.name,
            self.time,
            self.mean_rate(),
            most as f64 / self.time.as_secs_f64()
        )?;
        for (kind, count) in &self.traffic.requests {
            write!(f, ", {kind} {:.2}", self.per_node_and_second(*count))?;
        }
        Ok(())
    }
}

/// Runs a cluster that begins with `nodes` nodes, at least nine, and passes each phase to `report`. Fails if a request
/// fails or returns a wrong result, or if a node does not end with the rows that it replicates.
pub fn run_large_cluster(nodes: usize, num_tokens: u32, report: fn(&Phase)) -> Result<(), String> {
    let plan = Plan {
        num_tokens,
        seeds: DATACENTERS,
        ..plan(nodes + ADDED_NODES, DATACENTERS)
    };
    run(plan, |cluster| script(cluster, nodes, report))
}

async fn script(cluster: Cluster, nodes: usize, report: fn(&Phase)) -> Result<(), String> {
    let cluster = &cluster;
    let plan = cluster.plan();
    let mut phase_began = Duration::ZERO;
    let mut end_phase = |name| {
        let time = now(cluster).saturating_sub(phase_began);
        phase_began += time;
        report(&Phase {
            name,
            time,
            traffic: cluster.network().take_traffic(),
        });
    };
    // This rack has a seed and the first metadata replica.
    let rack: Vec<NodeIndex> = cluster
        .indices()
        .filter(|node| plan.datacenter_of(*node) == 1 && plan.rack_of(*node) == "r1")
        .collect();
    let mut clients = Clients {
        cluster: cluster.clone(),
        coordinators: (0..nodes).filter(|node| !rack.contains(node)).collect(),
        keys: 0,
    };

    cluster.network().set_wide_area(DATACENTERS, WIDE_AREA);
    cluster.start_as_members(nodes)?;
    converge(cluster).await?;
    create_table(cluster, "NetworkTopologyStrategy", 3).await?;
    pause(cluster).await?;
    end_phase("start");

    // One round of barriers, whose interval grows with the cluster.
    cluster
        .executor()
        .sleep(plan.barrier_interval / 10 * nodes as u32)
        .await;
    end_phase("idle");

    clients.run_during(pause(cluster)).await?;
    end_phase("requests");

    (nodes..plan.nodes).for_each(|node| cluster.start(node, false));
    clients.run_during(converge(cluster)).await?;
    end_phase("ten nodes join");

    for node in &rack {
        cluster.crash(*node);
    }
    clients.run_during(pause(cluster)).await?;
    let mut scanned = query(
        cluster,
        DATACENTERS,
        "SELECT v FROM ks.t",
        Vec::new(),
        LocalQuorum,
    )
    .await?;
    scanned.sort_unstable();
    if !scanned.iter().cloned().eq((0..clients.keys).map(value_of)) {
        return Err(format!(
            "a scan returned {} rows, which are not the {} written",
            scanned.len(),
            clients.keys
        ));
    }
    end_phase("a rack is down");

    for node in &rack {
        cluster.start(*node, false);
    }
    clients.run_during(converge(cluster)).await?;
    let keys = clients.keys;
    until(
        cluster,
        WAIT_MAX,
        "the rows did not reach their replicas",
        |cluster| check_placement(cluster, keys),
    )
    .await?;
    end_phase("the rack returns");
    Ok(())
}

async fn pause(cluster: &Cluster) -> Result<(), String> {
    cluster.executor().sleep(PHASE_TIME).await;
    Ok(())
}

fn value_of(key: usize) -> Bytes {
    Bytes::copy_from_slice(&key.to_be_bytes())
}

struct Clients {
    cluster: Cluster,
    coordinators: Vec<NodeIndex>,
    /// The number of rows written.
    keys: usize,
}

impl Clients {
    async fn run_during(
        &mut self,
        event: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let has_ended = AtomicBool::new(false);
        let event = async {
            let result = event.await;
            has_ended.store(true, Ordering::Relaxed);
            result
        };
        let requests = async {
            while !has_ended.load(Ordering::Relaxed) {
                let requests: Vec<_> = (self.keys..self.keys + CLIENTS)
                    .map(|key| self.write_and_read(key))
                    .collect();
                join_all(requests)
                    .await
                    .into_iter()
                    .collect::<Result<(), String>>()?;
                self.keys += CLIENTS;
                self.cluster.executor().sleep(THINK_TIME).await;
            }
            Ok::<(), String>(())
        };
        try_join(event, requests).await.map(drop)
    }

    /// Writes a row through one node, and reads it through the next, which is in another datacenter.
    async fn write_and_read(&self, key: usize) -> Result<(), String> {
        let coordinator = |turn: usize| {
            self.coordinators
                .get(turn % self.coordinators.len())
                .copied()
                .unwrap_or(0)
        };
        insert(
            &self.cluster,
            coordinator(key),
            key,
            value_of(key),
            EachQuorum,
        )
        .await?;
        let select = format!("SELECT v FROM ks.t WHERE k = {key}");
        let values = query(
            &self.cluster,
            coordinator(key + 1),
            &select,
            Vec::new(),
            LocalQuorum,
        )
        .await?;
        if values == [value_of(key)] {
            Ok(())
        } else {
            Err(format!("'{select}' returned {values:?}"))
        }
    }
}
