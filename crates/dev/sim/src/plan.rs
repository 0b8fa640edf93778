//! What one seed is about: the cluster's size, the tables, the mix of requests, which faults happen
//! and how often. Everything is drawn once, at the beginning, so that runs differ widely.

use crate::engine::DiskProfile;
use crate::rng::Rng;
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// One node loses power and comes back later.
    Crash,
    /// All nodes lose power at once.
    CrashAll,
    /// One node stands still for a while.
    Pause,
    /// Two nodes do not hear one another.
    CutLink,
    /// One node does not hear another.
    CutOneWay,
    /// One node hears nobody and is heard by nobody.
    Isolate,
    /// One node is heard by all and hears nobody, or the other way round.
    IsolateOneWay,
    /// The nodes fall into two halves.
    Split,
    /// Messages are late or lost.
    Weather,
    /// A wall clock jumps.
    ClockJump,
    /// A disk becomes slow.
    SlowDisk,
    /// A disk has no room.
    FullDisk,
    /// A disk completes no sync.
    StalledDisk,
    /// The datacenter of one node is cut off from the others.
    IsolateDatacenter,
}

impl FaultKind {
    /// All of them.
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

/// What befalls a cluster at most once in a run, beside its faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disaster {
    /// A node, most often the first seed, starts again with an empty disk.
    LostDisk {
        /// All nodes lost power, and the others come back later.
        after_power_cut: bool,
    },
    /// A node's commit log is gone when it starts again; its files are there.
    LostLog {
        /// The node was stopped, so that nothing was in the log alone.
        after_clean_stop: bool,
    },
    /// A node's disk is replaced with a copy from before its last restart.
    OldCopy,
    /// A replica is away for longer than deletions must be kept, and hints are.
    LongAbsence,
    /// Two nodes lose power, and each comes back under the address of the other.
    CrossedAddresses,
    /// A second process starts from an old copy of a node's disk, and runs for a while.
    Clone,
    /// A part of one table on one node becomes unreadable.
    CorruptFile,
    /// The clock of one node is wrong by some hours for a while.
    WrongClock,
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

/// What one seed is about.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// How many nodes there are.
    pub nodes: usize,
    /// How many of them come later than the others. `None`: ranges never move, else nodes also leave, or die for good and are
    /// replaced, and factors change.
    pub late: Option<usize>,
    /// The number of datacenters. If there are several, the first has two replicas and each other has one.
    pub datacenters: usize,
    /// Replicas of each partition, in the beginning.
    pub replication_factor: u32,
    /// Tokens of each node.
    pub num_tokens: u32,
    /// Nodes that lose power while the cluster forms.
    pub crashes_while_forming: u64,
    /// Clients that work side by side.
    pub clients: usize,
    /// The mean time a client thinks between requests.
    pub think_time: Duration,
    /// How long faults happen.
    pub fault_time: Duration,
    /// Keys of partitions: 0 up to here.
    pub partitions: i64,
    /// Clustering keys: 0 up to here.
    pub rows: i64,
    /// The tables.
    pub tables: Vec<TablePlan>,
    /// Which faults happen.
    pub faults: Vec<FaultKind>,
    /// The mean time between faults.
    pub fault_interval: Duration,
    /// How long a fault lasts, in the mean.
    pub fault_duration: Duration,
    /// The share of requests that are conditional, or serial reads.
    pub conditional_share: f64,
    /// The share of the other requests that add to counters or read them.
    pub counter_share: f64,
    /// The share of the other requests that are writes.
    pub write_share: f64,
    /// The share of writes whose row nobody else writes or reads.
    pub ledger_share: f64,
    /// The share of the other writes that delete.
    pub delete_share: f64,
    /// The share of writes that are batches.
    pub batch_share: f64,
    /// The share of writes whose timestamp the client gives.
    pub client_timestamp_share: f64,
    /// The share of requests whose client hangs up before the answer.
    pub hang_up_share: f64,
    /// The levels of writes, each as often as it stands here.
    pub write_levels: Vec<ConsistencyLevel>,
    /// The levels of reads, each as often as it stands here.
    pub read_levels: Vec<ConsistencyLevel>,
    /// Whether a table is truncated again and again.
    pub truncations: bool,
    /// The share of requests that move rows in a view or read it; none: there is no view.
    pub view_share: f64,
    /// Whether the schema changes meanwhile.
    pub schema_changes: bool,
    /// Whether nodes may come back under another address.
    pub addresses_change: bool,
    /// The time between gossip rounds.
    pub gossip_interval: Duration,
    /// How long a request may take.
    pub request_timeout: Duration,
    /// How often hints are looked for.
    pub hint_interval: Duration,
    /// How often tables are swept.
    pub sweep_interval: Duration,
    /// In which time replicas are compared. Mostly not at all: it would hide what others leave undone.
    pub repair_interval: Option<Duration>,
    /// How long deletions must be kept.
    pub gc_grace: Duration,
    /// How long a replica is given hints while it is away; zero: nobody is given any.
    pub hint_window: Duration,
    /// How fast disks are.
    pub disk: DiskProfile,
    /// Of the nodes, the first so many are everybody's seeds.
    pub seeds: usize,
    /// What else happens.
    pub disaster: Option<Disaster>,
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64) -> Self {
        let mut rng = Rng::stream(seed, "plan", 0);
        let rng = &mut rng;
        let disaster = disaster(&mut Rng::stream(seed, "disaster", 0));
        let loses_disk = matches!(disaster, Some(Disaster::LostDisk { .. }));
        // Whoever leads on after that may lead with sums of the past.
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
            // Of two replicas both are needed for a quorum: none may be lost.
            0 if !loses_disk => 2,
            1 if nodes == 5 => 5,
            _ => 3,
        };
        let faults: Vec<FaultKind> = FaultKind::EVERY
            .into_iter()
            .filter(|_| rng.chance(0.5))
            .collect();
        let millis = |rng: &mut Rng, low: u64, high: u64| {
            Duration::from_millis(rng.log_uniform(low as f64, high as f64) as u64)
        };
        let plan = Self {
            seed,
            nodes: nodes + late.unwrap_or(0),
            late,
            datacenters,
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
            delete_share: if rng.chance(0.3) {
                0.0
            } else {
                0.4 * rng.unit()
            },
            batch_share: if rng.chance(0.4) {
                0.0
            } else {
                0.3 * rng.unit()
            },
            client_timestamp_share: if rng.chance(0.3) { 0.0 } else { rng.unit() },
            hang_up_share: if rng.chance(0.5) {
                0.0
            } else {
                0.15 * rng.unit()
            },
            write_levels: write_levels(rng),
            read_levels: read_levels(rng),
            truncations: Rng::stream(seed, "truncations", 0).chance(0.5),
            view_share: if Rng::stream(seed, "views", 0).chance(0.3) {
                0.4
            } else {
                0.0
            },
            schema_changes: rng.chance(0.5),
            addresses_change: rng.chance(0.3),
            gossip_interval: millis(rng, 200, 1_000),
            request_timeout: millis(rng, 500, 2_500),
            hint_interval: millis(rng, 500, 3_000),
            sweep_interval: millis(rng, 2_000, 20_000),
            repair_interval: {
                let mut rng = Rng::stream(seed, "repairs", 0);
                let repairs = rng.chance(0.2);
                repairs.then(|| millis(&mut rng, 1_000, 20_000))
            },
            gc_grace: Duration::from_hours(240),
            hint_window: Duration::from_hours(3),
            disk: DiskProfile {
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
                is_stalled: false,
            },
            // Whoever has nothing asks the others whether there is a cluster.
            seeds: rng.between(if loses_disk { 2 } else { 1 }, 3) as usize,
            disaster,
        };
        if disaster == Some(Disaster::LongAbsence) {
            let mut plan = plan.with_short_memory();
            // They would start the absent one again.
            let starts = [FaultKind::Crash, FaultKind::CrashAll];
            plan.faults.retain(|kind| !starts.contains(kind));
            plan
        } else if matches!(disaster, None | Some(Disaster::WrongClock))
            && Rng::stream(seed, "memory", 0).chance(0.4)
        {
            let mut plan = plan.with_short_memory();
            // Whatever a replica misses it has from comparisons alone.
            plan.hint_window = Duration::ZERO;
            plan
        } else {
            plan
        }
    }

    /// Nodes that found the cluster.
    pub fn founders(&self) -> usize {
        self.nodes - self.late.unwrap_or(0)
    }

    /// Returns the number of a node's datacenter, from 1.
    pub const fn datacenter_of(&self, node: usize) -> usize {
        node % self.datacenters + 1
    }

    /// Returns the name of a node's rack. Each datacenter has two.
    pub const fn rack_of(&self, node: usize) -> &'static str {
        if (node / self.datacenters).is_multiple_of(2) {
            "r1"
        } else {
            "r2"
        }
    }

    /// Returns the replication property of the keyspace in the beginning.
    pub(crate) fn replication(&self) -> String {
        if self.datacenters == 1 {
            return crate::schema_work::replication(self.replication_factor.into());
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
        let others = (0..self.founders())
            .filter(|other| *other != node && self.datacenter_of(*other) == datacenter);
        self.datacenters == 1 || others.count() > usize::from(datacenter == 1)
    }

    /// Rows are deleted, and the deletions are forgotten as soon as may be.
    fn with_short_memory(mut self) -> Self {
        self.gc_grace = Duration::from_secs(1);
        self.hint_window = Duration::from_millis(500);
        self.sweep_interval = Duration::from_secs(1);
        self.repair_interval = Some(Duration::from_secs(1));
        self.ledger_share = self.ledger_share.max(0.5);
        self.delete_share = self.delete_share.max(0.4);
        self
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
        7 => Some(Disaster::WrongClock),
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
