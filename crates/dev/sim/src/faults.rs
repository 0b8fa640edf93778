//! Injects faults. Their kinds, times and durations are drawn from a separate random stream.

use crate::cluster::Cluster;
use crate::disk_profile::DiskProfile;
use crate::executor::Group;
use crate::network::NetworkProfile;
use crate::plan::{FaultKind, NodeIndex};
use crate::rng::Rng;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Injects faults until it is stopped. Clones share the same state.
#[derive(Clone)]
pub struct Nemesis {
    cluster: Cluster,
    stopped: Arc<Mutex<bool>>,
}

/// The action that reverts a fault.
enum Undo {
    Start(Vec<NodeIndex>),
    Resume(NodeIndex),
    Reconnect(Vec<(NodeIndex, NodeIndex)>),
    Network,
    Disk(NodeIndex),
    Nothing,
}

impl Nemesis {
    /// Returns a fault injector that has not started yet.
    pub fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            stopped: Arc::default(),
        }
    }

    /// Injects faults, which may overlap, until `heal` is called.
    pub async fn run(self) {
        let plan = self.cluster.plan();
        let mut rng = Rng::stream(plan.seed, "faults", 0);
        let draw = |rng: &mut Rng, mean: Duration| {
            Duration::from_micros(rng.exponential(mean.as_micros() as f64) as u64)
        };
        loop {
            let pause = draw(&mut rng, plan.fault_interval);
            self.cluster.executor().sleep(pause).await;
            if *lock(&self.stopped) {
                return;
            }
            let Some(kind) = rng.pick(&plan.faults).copied() else {
                return;
            };
            let undo = self.inject(kind, &mut rng);
            let mut lasts = draw(&mut rng, plan.fault_duration);
            if kind == FaultKind::StalledDisk {
                // Long enough to be detected.
                lasts += plan.request_timeout + plan.gossip_interval;
            }
            let moves = plan.addresses_change && rng.chance(0.5);
            let nemesis = self.clone();
            self.cluster.executor().spawn(Group::WORLD, async move {
                nemesis.cluster.executor().sleep(lasts).await;
                if !*lock(&nemesis.stopped) {
                    nemesis.revert(undo, moves);
                }
            });
        }
    }

    fn inject(&self, kind: FaultKind, rng: &mut Rng) -> Undo {
        let cluster = &self.cluster;
        let nodes = cluster.plan().nodes;
        let node = rng.index(nodes);
        let other = (node + 1 + rng.index(nodes - 1)) % nodes;
        let others = || cluster.indices().filter(move |other| *other != node);
        match kind {
            FaultKind::Crash => {
                cluster.crash(node);
                Undo::Start(vec![node])
            }
            FaultKind::CrashAll => {
                let all: Vec<NodeIndex> = cluster.indices().collect();
                for node in &all {
                    cluster.crash(*node);
                }
                Undo::Start(all)
            }
            FaultKind::Pause => {
                cluster.pause(node);
                Undo::Resume(node)
            }
            FaultKind::CutLink => self.cut(vec![(node, other), (other, node)]),
            FaultKind::CutOneWay => self.cut(vec![(node, other)]),
            FaultKind::Isolate => self.cut(
                others()
                    .flat_map(|other| [(node, other), (other, node)])
                    .collect(),
            ),
            FaultKind::IsolateOneWay => {
                let deaf = rng.chance(0.5);
                let link = |other| if deaf { (other, node) } else { (node, other) };
                self.cut(others().map(link).collect())
            }
            FaultKind::Split => {
                let left: Vec<bool> = cluster.indices().map(|_| rng.chance(0.5)).collect();
                self.partition(|node| left.get(node).copied())
            }
            FaultKind::Weather => {
                let profile = NetworkProfile::unreliable(rng);
                cluster.executor().note(format_args!("{profile:?}"));
                cluster.network().set_profile(profile);
                Undo::Network
            }
            FaultKind::ClockJump => {
                let offset = cluster
                    .plan()
                    .clock_offset(rng.between(0, 180_000) as i64 - 90_000);
                let drift = rng.between(0, 200) as i64 - 100;
                cluster
                    .executor()
                    .note(format_args!("n{node} clock off by {offset} us"));
                cluster.set_clock(node, offset, drift);
                Undo::Nothing
            }
            FaultKind::SlowDisk => {
                let slowness = rng.log_uniform(3.0, 200.0);
                cluster
                    .executor()
                    .note(format_args!("n{node} disk {slowness:.0} times slower"));
                let profile = DiskProfile {
                    slowness,
                    ..cluster.plan().disk
                };
                self.degrade_disk(node, profile)
            }
            FaultKind::StalledDisk => {
                cluster.executor().note(format_args!("n{node} disk stalls"));
                let profile = DiskProfile {
                    is_stalled: true,
                    ..cluster.plan().disk
                };
                self.degrade_disk(node, profile)
            }
            FaultKind::IsolateDatacenter => {
                let plan = cluster.plan();
                self.partition(|other| plan.datacenter_of(other) == plan.datacenter_of(node))
            }
            FaultKind::FullDisk => {
                cluster
                    .executor()
                    .note(format_args!("n{node} disk is full"));
                // Odd nodes notice the shortage in time and report it. The writes of the others just fail.
                let profile = DiskProfile {
                    is_full: node.is_multiple_of(2),
                    is_at_reserve: !node.is_multiple_of(2),
                    ..cluster.plan().disk
                };
                self.degrade_disk(node, profile)
            }
        }
    }

    /// Cuts every link between two nodes that are on different sides.
    fn partition<S: PartialEq>(&self, side: impl Fn(NodeIndex) -> S) -> Undo {
        let cluster = &self.cluster;
        let links = cluster
            .indices()
            .flat_map(|from| cluster.indices().map(move |to| (from, to)));
        self.cut(
            links
                .filter(|(from, to)| side(*from) != side(*to))
                .collect(),
        )
    }

    fn degrade_disk(&self, node: NodeIndex, profile: DiskProfile) -> Undo {
        self.cluster.set_disk_profile(node, profile);
        Undo::Disk(node)
    }

    fn cut(&self, links: Vec<(NodeIndex, NodeIndex)>) -> Undo {
        self.cluster.executor().note(format_args!("cut {links:?}"));
        for (from, to) in &links {
            self.cluster.network().cut(*from, *to);
        }
        Undo::Reconnect(links)
    }

    fn revert(&self, undo: Undo, moves: bool) {
        let cluster = &self.cluster;
        match undo {
            Undo::Start(nodes) => {
                for node in nodes {
                    cluster.start(node, moves);
                }
            }
            Undo::Resume(node) => cluster.resume(node),
            Undo::Reconnect(links) => {
                cluster.executor().note(format_args!("mend {links:?}"));
                for (from, to) in links {
                    cluster.network().reconnect(from, to);
                }
            }
            Undo::Network => cluster.network().set_profile(NetworkProfile::HEALTHY),
            Undo::Disk(node) => cluster.set_disk_profile(node, cluster.plan().disk),
            Undo::Nothing => {}
        }
    }

    /// Stops injecting faults, and reverts the active ones.
    pub fn heal(&self) {
        *lock(&self.stopped) = true;
        let cluster = &self.cluster;
        cluster.executor().note(format_args!("heal"));
        cluster.network().heal();
        for node in cluster.indices() {
            cluster.set_disk_profile(node, DiskProfile::HEALTHY);
            cluster.resume(node);
            cluster.start(node, false);
        }
    }
}
