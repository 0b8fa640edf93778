//! The parameters of a run: cluster size, tables, request mix, and the kinds and rates of faults. They are
//! all drawn from the seed at the start, so that runs differ widely.

mod feeds;
mod transactions;
mod tuned;

use crate::disk_profile::DiskProfile;
use crate::rng::Rng;
pub use feeds::FeedPlan;
use quorate_types::ConsistencyLevel;
use std::time::Duration;
pub use transactions::TransactionPlan;
pub use tuned::TunedPlan;

/// The index of a node in the simulation.
pub type NodeIndex = usize;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// One node loses power and restarts later.
    Crash,
    /// All nodes lose power at once.
    CrashAll,
    /// One node is suspended for a while.
    Pause,
    /// The link between two nodes is cut in both directions.
    CutLink,
    /// The link between two nodes is cut in one direction.
    CutOneWay,
    /// All links of one node are cut.
    Isolate,
    /// All incoming or all outgoing links of one node are cut.
    IsolateOneWay,
    /// The network is partitioned into two random groups.
    Split,
    /// Messages are delayed or lost.
    Weather,
    /// A wall clock jumps.
    ClockJump,
    /// A disk becomes slow.
    SlowDisk,
    /// A disk is full.
    FullDisk,
    /// A disk completes no sync.
    StalledDisk,
    /// The datacenter of one node is cut off from the others.
    IsolateDatacenter,
}

impl FaultKind {
    /// All kinds of fault.
    pub const EVERY: [Self; 14] = [
        Self::Crash,
        Self::CrashAll,
        Self::Pause,
        Self::CutLink,
        Self::CutOneWay,
        Self::Isolate,
        Self::IsolateOneWay,
        Self::Split,
        Self::Weather,
        Self::ClockJump,
        Self::SlowDisk,
        Self::FullDisk,
        Self::StalledDisk,
        Self::IsolateDatacenter,
    ];
}

/// An event with lasting effects that happens at most once in a run, in addition to the faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disaster {
    /// A node, usually the first seed, restarts with an empty disk.
    LostDisk {
        /// Whether all nodes lose power, and the others restart later.
        after_power_cut: bool,
    },
    /// A node restarts without its commit log, but with its table files.
    LostLog {
        /// Whether the node was shut down cleanly, so that the log held no unflushed data.
        after_clean_stop: bool,
    },
    /// A node's disk is replaced with a copy from before its last restart.
    OldCopy,
    /// A replica is down for longer than gc_grace and the hint window.
    LongAbsence,
    /// Two nodes lose power and restart with their addresses swapped.
    CrossedAddresses,
    /// A second process starts from an old copy of a node's disk, and runs for a while.
    Clone,
    /// On any number of nodes, a part of a table becomes unreadable. Each node has it in another table.
    CorruptFile,
}

/// One table that clients write to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablePlan {
    /// Its name in the keyspace `ks`.
    pub name: String,
    /// Whether it has a clustering column.
    pub clustered: bool,
    /// Whether its rows are stored in descending order.
    pub descending: bool,
}

/// The columns that clients write.
pub const COLUMNS: [&str; 2] = ["v", "w"];

/// The parameters of one run.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of nodes that join later. With `None`, ranges never move. Otherwise nodes also leave, or
    /// die and are replaced, and the replication factor changes.
    pub late: Option<usize>,
    /// The number of datacenters. If there are several, the first has two replicas and each other has one.
    pub datacenters: usize,
    /// The number of racks in each datacenter.
    pub racks: usize,
    /// The initial replication factor.
    pub replication_factor: u32,
    /// The number of tokens per node.
    pub num_tokens: u32,
    /// The number of crashes while the cluster forms.
    pub crashes_while_forming: u64,
    /// The number of concurrent clients.
    pub clients: usize,
    /// The mean time between a client's requests.
    pub think_time: Duration,
    /// The duration of the fault phase.
    pub fault_time: Duration,
    /// The number of partition keys, starting at 0.
    pub partitions: i64,
    /// The number of clustering keys, starting at 0.
    pub rows: i64,
    /// The tables.
    pub tables: Vec<TablePlan>,
    /// The kinds of fault to inject.
    pub faults: Vec<FaultKind>,
    /// The mean time between faults.
    pub fault_interval: Duration,
    /// The mean duration of a fault.
    pub fault_duration: Duration,
    /// The share of requests that are LWTs or serial reads.
    pub conditional_share: f64,
    /// The share of the other requests that add to counters or read them.
    pub counter_share: f64,
    /// The share of the other requests that are writes.
    pub write_share: f64,
    /// The share of writes to the ledger table, whose rows no other client writes or reads.
    pub ledger_share: f64,
    /// The share of the other writes that delete.
    pub delete_share: f64,
    /// The share of writes that are batches.
    pub batch_share: f64,
    /// The share of writes with a client-supplied timestamp.
    pub client_timestamp_share: f64,
    /// The share of requests whose client may disconnect before the response.
    pub hang_up_share: f64,
    /// The consistency levels of writes. Repeated entries are chosen more often.
    pub write_levels: Vec<ConsistencyLevel>,
    /// The consistency levels of reads. Repeated entries are chosen more often.
    pub read_levels: Vec<ConsistencyLevel>,
    /// Whether a table is truncated repeatedly.
    pub truncations: bool,
    /// The share of requests that write to the view's base table or read the view. With 0, there is no view.
    pub view_share: f64,
    /// Whether an operator takes and restores snapshots and backups.
    pub backups: bool,
    /// Whether the schema changes during the workload.
    pub schema_changes: bool,
    /// Whether nodes may restart with a new address.
    pub addresses_change: bool,
    /// The time between gossip rounds.
    pub gossip_interval: Duration,
    /// The timeout of reads and writes.
    pub request_timeout: Duration,
    /// The interval of hint delivery.
    pub hint_interval: Duration,
    /// The interval of tombstone GC.
    pub sweep_interval: Duration,
    /// The interval of scheduled repair. Usually `None`, because repair would hide the failures of other
    /// mechanisms.
    pub repair_interval: Option<Duration>,
    /// The minimum time for which tombstones are kept.
    pub gc_grace: Duration,
    /// The time for which hints are stored for a replica that is down. Zero disables hints.
    pub hint_window: Duration,
    /// The latencies of the disks.
    pub disk: DiskProfile,
    /// The number of seeds, which are the first nodes.
    pub seeds: usize,
    /// The disaster of this run, if any.
    pub disaster: Option<Disaster>,
    /// Whether a minority of the clocks is wrong by hours for a while. This can coincide with a disaster.
    pub has_wrong_clocks: bool,
    /// The time between barriers while no read has a staleness bound.
    pub barrier_interval: Duration,
    /// The shortest time between barriers.
    pub barrier_interval_min: Duration,
    /// Whether the commit log is synced periodically, so that a crash loses writes to the tuned or feed tables.
    pub periodic_sync: bool,
    /// The workload with staleness bounds, sessions and table options, if the run has it.
    pub tuned: Option<TunedPlan>,
    /// The workloads on transactional tables, if the run has them.
    pub transactions: Option<TransactionPlan>,
    /// The feed workload. A run that has it has no other.
    pub feeds: Option<FeedPlan>,
}

impl Plan {
    /// Derives a plan from a seed.
    pub fn draw(seed: u64) -> Self {
        let mut rng = Rng::stream(seed, "plan", 0);
        let rng = &mut rng;
        let disaster = disaster(&mut Rng::stream(seed, "disaster", 0));
        let loses_disk = matches!(disaster, Some(Disaster::LostDisk { .. }));
        // After losing its log, a counter leader could continue from outdated sums, so test more counters.
        let loses_log = matches!(disaster, Some(Disaster::LostLog { .. }));
        let mut moving = Rng::stream(seed, "moves", 0);
        let needs_fixed_members = matches!(
            disaster,
            Some(Disaster::LostDisk { .. } | Disaster::CrossedAddresses | Disaster::LongAbsence)
        );
        let moves = !needs_fixed_members && moving.chance(0.5);
        let late = moves.then(|| moving.index(3));
        let nodes = 3 + rng.index(3);
        let datacenters = match Rng::stream(seed, "datacenters", 0).below(8) {
            _ if loses_disk => 1,
            0 => 2,
            1 if nodes > 3 => 3,
            _ => 1,
        };
        let replication_factor = match rng.below(10) {
            _ if datacenters > 1 => datacenters as u32 + 1,
            // With two replicas, a quorum needs both, so neither may be lost.
            0 if !loses_disk => 2,
            1 if nodes == 5 => 5,
            _ => 3,
        };
        let faults: Vec<FaultKind> = FaultKind::EVERY
            .into_iter()
            .filter(|_| rng.chance(0.5))
            .collect();
        let plan = Self {
            seed,
            nodes: nodes + late.unwrap_or(0),
            late,
            datacenters,
            racks: 2,
            replication_factor,
            num_tokens: 1 << rng.below(3),
            crashes_while_forming: if rng.chance(0.6) {
                0
            } else {
                rng.between(1, 4)
            },
            clients: 2 + rng.index(4),
            think_time: millis(rng, 10, 100),
            fault_time: millis(rng, 6_000, 14_000),
            partitions: 1 + rng.below(4) as i64,
            rows: 1 + rng.below(4) as i64,
            tables: tables(rng),
            faults,
            fault_interval: millis(rng, 150, 2_500),
            fault_duration: millis(rng, 100, 4_000),
            // A node with an empty disk does not take the place of the lost replica here.
            conditional_share: if loses_disk {
                0.0
            } else {
                0.5 * Rng::stream(seed, "conditions", 0).unit()
            },
            counter_share: if loses_log { 0.8 } else { 0.3 }
                * Rng::stream(seed, "counters", 0).unit(),
            write_share: 0.35 + 0.4 * rng.unit(),
            ledger_share: 0.4 * rng.unit(),
            delete_share: optional_share(rng, 0.3, 0.4),
            batch_share: optional_share(rng, 0.4, 0.3),
            client_timestamp_share: if rng.chance(0.3) { 0.0 } else { rng.unit() },
            hang_up_share: optional_share(rng, 0.5, 0.15),
            write_levels: write_levels(rng),
            read_levels: read_levels(rng),
            truncations: Rng::stream(seed, "truncations", 0).chance(0.5),
            view_share: if Rng::stream(seed, "views", 0).chance(0.3) {
                0.4
            } else {
                0.0
            },
            // This stream selects none of the seeds that tests name for other purposes.
            backups: Rng::stream(seed, "backups", 44).chance(0.2),
            schema_changes: rng.chance(0.5),
            addresses_change: rng.chance(0.3),
            gossip_interval: millis(rng, 200, 1_000),
            request_timeout: millis(rng, 500, 2_500),
            hint_interval: millis(rng, 500, 3_000),
            sweep_interval: millis(rng, 2_000, 20_000),
            repair_interval: repair_interval(&mut Rng::stream(seed, "repairs", 0)),
            gc_grace: Duration::from_hours(240),
            hint_window: Duration::from_hours(3),
            disk: disk_profile(rng),
            // A node with an empty disk needs another seed to learn that a cluster exists.
            seeds: rng.between(if loses_disk { 2 } else { 1 }, 3) as usize,
            disaster,
            has_wrong_clocks: Rng::stream(seed, "wrong clocks", 0).chance(0.15),
            // No request of such a run depends on barriers, so they can be rare.
            barrier_interval: Duration::from_secs(3),
            barrier_interval_min: Duration::from_secs(1),
            periodic_sync: false,
            tuned: None,
            transactions: None,
            feeds: None,
        };
        plan.with_drawn_retention()
            .with_drawn_tuning()
            .with_drawn_transactions()
    }

    /// Shortens the retention of tombstones and hints for a long absence, and for some other seeds.
    fn with_drawn_retention(self) -> Self {
        if self.disaster == Some(Disaster::LongAbsence) {
            let mut plan = self.with_short_retention();
            // Reverting these faults would restart the absent node.
            let starts = [FaultKind::Crash, FaultKind::CrashAll];
            plan.faults.retain(|kind| !starts.contains(kind));
            plan
        } else if self.disaster.is_none() && Rng::stream(self.seed, "memory", 0).chance(0.4) {
            let mut plan = self.with_short_retention();
            // Without hints, only repair delivers missed writes.
            plan.hint_window = Duration::ZERO;
            plan
        } else {
            self
        }
    }

    /// Returns the command-line option that selects the workload of this plan, with a leading space.
    pub fn workload_option(&self) -> &'static str {
        if self.feeds.is_some() {
            " --feeds"
        } else if self.has_only_transactions() {
            " --transactions"
        } else {
            ""
        }
    }

    /// Returns the number of nodes that form the initial cluster.
    pub fn initial_nodes(&self) -> usize {
        self.nodes - self.late.unwrap_or(0)
    }

    /// Returns the number of a node's datacenter, from 1.
    pub const fn datacenter_of(&self, node: usize) -> usize {
        node % self.datacenters + 1
    }

    /// Returns the name of a node's rack.
    pub fn rack_of(&self, node: usize) -> String {
        format!("r{}", node / self.datacenters % self.racks + 1)
    }

    /// Returns the replication property of the keyspace in the beginning.
    pub(crate) fn replication(&self) -> String {
        if self.datacenters == 1 {
            return replication(self.replication_factor.into());
        }
        let others: Vec<String> = (2..=self.datacenters)
            .map(|number| format!("'dc{number}': 1"))
            .collect();
        format!(
            "replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 2, {}}}",
            others.join(", ")
        )
    }

    /// Returns whether a node's datacenter keeps enough nodes for its replicas if that node leaves.
    pub(crate) fn can_spare(&self, node: usize) -> bool {
        let datacenter = self.datacenter_of(node);
        let others = (0..self.initial_nodes())
            .filter(|other| *other != node && self.datacenter_of(*other) == datacenter);
        self.datacenters == 1 || others.count() > usize::from(datacenter == 1)
    }

    /// Makes deletions frequent, and purges their tombstones as early as possible.
    fn with_short_retention(mut self) -> Self {
        self.gc_grace = Duration::from_secs(1);
        self.hint_window = Duration::from_millis(500);
        self.sweep_interval = Duration::from_secs(1);
        self.repair_interval = Some(Duration::from_secs(1));
        self.ledger_share = self.ledger_share.max(0.5);
        self.delete_share = self.delete_share.max(0.4);
        self
    }
}

/// Draws a duration between `low` and `high` milliseconds, uniformly on a logarithmic scale.
fn millis(rng: &mut Rng, low: u64, high: u64) -> Duration {
    Duration::from_millis(rng.log_uniform(low as f64, high as f64) as u64)
}

/// Draws a share of requests: zero with probability `zero_chance`, and otherwise up to `max`.
fn optional_share(rng: &mut Rng, zero_chance: f64, max: f64) -> f64 {
    if rng.chance(zero_chance) {
        0.0
    } else {
        max * rng.unit()
    }
}

fn repair_interval(rng: &mut Rng) -> Option<Duration> {
    rng.chance(0.2).then(|| millis(rng, 1_000, 20_000))
}

fn disk_profile(rng: &mut Rng) -> DiskProfile {
    DiskProfile {
        sync_micros: rng.log_uniform(100.0, 5_000.0),
        read_micros: rng.log_uniform(20.0, 2_000.0),
        hiccup_chance: if rng.chance(0.5) {
            0.0
        } else {
            rng.log_uniform(0.001, 0.02)
        },
        hiccup_micros_max: rng.log_uniform(10_000.0, 1_500_000.0) as u64,
        slowness: 1.0,
        is_full: false,
        is_at_reserve: false,
        is_stalled: false,
        reply_delay: Duration::ZERO,
    }
}

fn disaster(rng: &mut Rng) -> Option<Disaster> {
    let coin = rng.chance(0.5);
    match rng.below(12) {
        0 => Some(Disaster::LostLog {
            after_clean_stop: coin,
        }),
        1 => Some(Disaster::CrossedAddresses),
        2 => Some(Disaster::LostDisk {
            after_power_cut: coin,
        }),
        3 => Some(Disaster::LongAbsence),
        4 => Some(Disaster::OldCopy),
        5 => Some(Disaster::Clone),
        6 => Some(Disaster::CorruptFile),
        _ => None,
    }
}

fn tables(rng: &mut Rng) -> Vec<TablePlan> {
    let clustered = TablePlan {
        name: "rows".to_owned(),
        clustered: true,
        descending: rng.chance(0.5),
    };
    let plain = TablePlan {
        name: "singles".to_owned(),
        clustered: false,
        descending: false,
    };
    match rng.below(3) {
        0 => vec![clustered],
        1 => vec![clustered.clone(), plain],
        _ => vec![clustered, plain],
    }
}

fn write_levels(rng: &mut Rng) -> Vec<ConsistencyLevel> {
    use ConsistencyLevel::{All, Any, LocalQuorum, One, Quorum, Two};
    let mut levels = vec![Quorum; 6];
    for level in [One, All, LocalQuorum, Two, Any] {
        if rng.chance(0.4) {
            levels.push(level);
        }
    }
    levels
}

fn read_levels(rng: &mut Rng) -> Vec<ConsistencyLevel> {
    use ConsistencyLevel::{All, LocalQuorum, One, Quorum};
    let mut levels = vec![Quorum; 6];
    for level in [One, All, LocalQuorum] {
        if rng.chance(0.4) {
            levels.push(level);
        }
    }
    levels
}

/// Returns the replication property for `factor` replicas.
pub(crate) fn replication(factor: u64) -> String {
    format!("replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}")
}
