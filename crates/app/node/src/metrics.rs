//! What this node counts, and what monitoring reads of it.
//!
//! Each thread adds to counters of its own; reading sums them up. What follows from the node's state is looked up when somebody
//! reads. [`catalogue`] says what there is; a metric that costs a request more than a few nanoseconds is not there.

pub mod catalogue;
mod samples;

pub use samples::Samples;

use crate::Condition;
use crate::CopyProgress;
use crate::Node;
use crate::World;
use quorate_cluster::Keyspace;
use quorate_cluster::Level;
use quorate_cluster::Metadata;
use quorate_cluster::ReplicaSet;
use quorate_coordinator::BlockFor;
use quorate_coordinator::Coverage;
use quorate_coordinator::DigestVerdict;
use quorate_engine::Distribution;
use quorate_engine::Engine;
use quorate_gossip::ApplicationState;
use quorate_internode::thread_number;
use quorate_types::ConsistencyLevel;
use quorate_types::HostId;
use quorate_types::RequestError;
use quorate_types::TableId;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use uuid::Uuid;

/// More threads than this share counters.
const TALLIES: usize = 16;
/// Of more tables or keyspaces than this the rest is summed up.
const NAMED_MAX: usize = 200;
/// One of so many answers of peers is counted. A prime, so that no order in which they come fits it.
const PEERS_SAMPLED: u64 = 31;
/// What the rest is called.
const OTHERS: &str = "_others";

macro_rules! labels {
    ($(#[doc = $doc:literal])* $visible:vis $name:ident { $($variant:ident $label:literal)* }) => {
        $(#[doc = $doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $visible enum $name { $(#[doc = concat!("`", $label, "`")] $variant),* }

        impl $name {
            const LABELS: &[&str] = &[$($label),*];
        }
    };
}

labels! {
    /// What a request wants.
    pub Operation {
        Unplanned "unplanned"
        Read "read"
        Write "write"
        Conditional "conditional"
        Prepare "prepare"
        Other "other"
    }
}

labels! {
    /// What became of it.
    Outcome {
        Ok "ok"
        Refused "refused"
        Unavailable "unavailable"
        Timeout "timeout"
        Failed "failed"
        Overloaded "overloaded"
        NotServing "not_serving"
    }
}

labels! {
    /// What became of a hint.
    pub(crate) HintFate {
        Stored "stored"
        Delivered "delivered"
        Expired "expired"
        Refused "refused"
    }
}

labels! {
    /// Why something between coordinator and replica was given up.
    pub(crate) Dropped {
        TooLate "too_late"
        Unanswered "unanswered"
        QueueFull "queue_full"
        DiskFull "disk_full"
    }
}

const COVERAGES: &[&str] = &["all", "majority", "fewer"];
const VERDICTS: &[&str] = &["agreed", "repaired", "differed", "single"];
const LEVELS: usize = ConsistencyLevel::EVERY.len();

impl Outcome {
    const fn of(error: &RequestError) -> Self {
        match error {
            RequestError::Unavailable { .. } => Self::Unavailable,
            RequestError::Overloaded(_) => Self::Overloaded,
            RequestError::Bootstrapping(_) => Self::NotServing,
            RequestError::WriteTimeout { .. }
            | RequestError::ReadTimeout { .. }
            | RequestError::ConditionalTimeout { .. }
            | RequestError::ConditionalUnknown { .. } => Self::Timeout,
            RequestError::Server(_)
            | RequestError::Truncate(_)
            | RequestError::ReadFailure { .. }
            | RequestError::WriteFailure { .. } => Self::Failed,
            _ => Self::Refused,
        }
    }
}

/// An answered request.
#[derive(Debug, Clone, Copy)]
pub struct Answered {
    /// What it was about; of a batch, the first table.
    pub table: Option<TableId>,
    /// What it wanted.
    pub operation: Operation,
    /// At which level.
    pub level: ConsistencyLevel,
    /// From the whole request to its answer.
    pub took: Duration,
}

/// The counters of one thread: no other's cache has a part of them.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Tally {
    /// By coverage and verdict.
    reads: [AtomicU64; COVERAGES.len() * VERDICTS.len()],
    /// By coverage.
    writes: [AtomicU64; COVERAGES.len()],
    hints: [AtomicU64; HintFate::LABELS.len()],
    dropped: [AtomicU64; Dropped::LABELS.len()],
    /// Lost, then won.
    speculated: [AtomicU64; 2],
    replanned: AtomicU64,
    /// Nobody else takes the lock but to read it.
    keyed: Mutex<Keyed>,
}

/// What takes more than one addition. Tables and peers go by their ids as numbers, which are quicker to compare.
#[derive(Debug, Default)]
struct Keyed {
    /// By operation, level and outcome.
    requests: [[[u64; Outcome::LABELS.len()]; LEVELS]; Operation::LABELS.len()],
    durations: [Distribution; Operation::LABELS.len()],
    tables: BTreeMap<u128, Box<TableTally>>,
    peers: BTreeMap<u128, Distribution>,
}

#[derive(Debug, Default)]
struct TableTally {
    reads: Distribution,
    writes: Distribution,
    rows_repaired: u64,
}

impl Tally {
    /// Nothing panics while it holds the lock.
    fn keyed(&self) -> MutexGuard<'_, Keyed> {
        self.keyed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Keyed {
    fn requests(
        &mut self,
        operation: usize,
        level: ConsistencyLevel,
        outcome: usize,
    ) -> Option<&mut u64> {
        self.requests
            .get_mut(operation)?
            .get_mut(usize::from(level.code()))?
            .get_mut(outcome)
    }

    fn table(&mut self, table: TableId) -> &mut TableTally {
        self.tables.entry(table.0.as_u128()).or_default()
    }
}

fn add(counters: &[AtomicU64], index: usize, count: u64) {
    if let Some(counter) = counters.get(index) {
        counter.fetch_add(count, Relaxed);
    }
}

/// What a node has counted since its start.
#[derive(Debug)]
pub struct Metrics(Box<[Tally]>);

impl Default for Metrics {
    fn default() -> Self {
        Self((0..TALLIES).map(|_| Tally::default()).collect())
    }
}

impl Metrics {
    fn count(&self, count: impl FnOnce(&Tally)) {
        if let Some(tally) = self.0.get(thread_number() % TALLIES) {
            count(tally);
        }
    }

    /// A request was answered.
    pub fn answered(&self, request: Answered, error: Option<&RequestError>) {
        let outcome = error.map_or(Outcome::Ok, Outcome::of);
        let operation = request.operation as usize;
        self.count(|tally| {
            let mut keyed = tally.keyed();
            if let Some(count) = keyed.requests(operation, request.level, outcome as usize) {
                *count += 1;
            }
            if let Some(durations) = keyed.durations.get_mut(operation) {
                durations.record(request.took);
            }
            match request.table.map(|table| keyed.table(table)) {
                Some(table) if request.operation == Operation::Read => {
                    table.reads.record(request.took);
                }
                Some(table) => table.writes.record(request.took),
                None => {}
            }
        });
    }

    /// A read was answered.
    pub fn read(&self, coverage: Coverage, verdict: DigestVerdict) {
        let verdict = match verdict {
            DigestVerdict::Agreed => 0,
            DigestVerdict::Repaired { .. } => 1,
            DigestVerdict::Differed => 2,
            DigestVerdict::SingleReplica => 3,
        };
        let index = coverage as usize * VERDICTS.len() + verdict;
        self.count(|tally| add(&tally.reads, index, 1));
    }

    /// A write was acknowledged.
    pub fn wrote(&self, coverage: Coverage) {
        self.count(|tally| add(&tally.writes, coverage as usize, 1));
    }

    pub(crate) fn hints(&self, fate: HintFate, count: u64) {
        self.count(|tally| add(&tally.hints, fate as usize, count));
    }

    /// A replica has refused the plan of a request.
    pub(crate) fn replanned(&self) {
        self.count(|tally| {
            tally.replanned.fetch_add(1, Relaxed);
        });
    }

    /// Another node answered a read.
    pub fn heard_peer(&self, host: HostId, took: Duration) {
        thread_local!(static HEARD: Cell<u64> = const { Cell::new(0) });
        if !HEARD.replace(HEARD.get() + 1).is_multiple_of(PEERS_SAMPLED) {
            return;
        }
        self.count(|tally| {
            tally
                .keyed()
                .peers
                .entry(host.0.as_u128())
                .or_default()
                .record(took);
        });
    }

    /// A read is over for which one more replica was asked.
    pub(crate) fn speculated(&self, has_won: bool) {
        self.count(|tally| add(&tally.speculated, usize::from(has_won), 1));
    }

    pub(crate) fn dropped(&self, why: Dropped) {
        self.count(|tally| add(&tally.dropped, why as usize, 1));
    }

    /// A replica was given rows that it lacked.
    pub(crate) fn repaired(&self, table: TableId, rows: usize) {
        self.count(|tally| tally.keyed().table(table).rows_repaired += rows as u64);
    }

    /// Forgets tables that were dropped.
    pub(crate) fn keep_tables_of(&self, metadata: &Metadata) {
        let is_there = |id: &u128| {
            metadata
                .table_by_id(TableId(Uuid::from_u128(*id)))
                .is_some()
        };
        for tally in &self.0 {
            tally.keyed().tables.retain(|id, _| is_there(id));
        }
    }

    fn read_tables(&self, metadata: &Metadata, samples: &mut Samples) {
        let tables = metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values());
        let mut sums: BTreeMap<[&str; 2], TableTally> = BTreeMap::new();
        for (number, table) in tables.enumerate() {
            let name = [table.keyspace.as_str(), table.name.as_str()];
            let sum = sums
                .entry(if number < NAMED_MAX {
                    name
                } else {
                    [OTHERS; 2]
                })
                .or_default();
            for tally in &self.0 {
                if let Some(counted) = tally.keyed().tables.get(&table.id.0.as_u128()) {
                    sum.reads.add(&counted.reads);
                    sum.writes.add(&counted.writes);
                    sum.rows_repaired += counted.rows_repaired;
                }
            }
        }
        for ([keyspace, table], sum) in sums {
            samples.put(
                &catalogue::REPAIR_ROWS,
                &[keyspace, table],
                sum.rows_repaired as f64,
            );
            for (operation, durations) in [("read", &sum.reads), ("write", &sum.writes)] {
                samples.put_distribution(
                    &catalogue::TABLE_DURATION,
                    &[keyspace, table, operation],
                    durations,
                );
            }
        }
    }

    fn read_peers(&self, metadata: &Metadata, samples: &mut Samples) {
        let mut sums: BTreeMap<&str, Distribution> = BTreeMap::new();
        for node in metadata.nodes.values() {
            let durations = self.distribution(|keyed| keyed.peers.get(&node.host_id.0.as_u128()));
            sums.entry(&node.datacenter).or_default().add(&durations);
        }
        for (datacenter, sum) in sums {
            samples.put_distribution(&catalogue::PEER_DURATION, &[datacenter], &sum);
        }
    }

    fn sum(&self, of: impl Fn(&Tally) -> Option<&AtomicU64>) -> f64 {
        let counters = self.0.iter().filter_map(of);
        counters.map(|counter| counter.load(Relaxed)).sum::<u64>() as f64
    }

    fn distribution(&self, of: impl Fn(&Keyed) -> Option<&Distribution>) -> Distribution {
        let mut sum = Distribution::default();
        for tally in &self.0 {
            if let Some(counted) = of(&tally.keyed()) {
                sum.add(counted);
            }
        }
        sum
    }

    fn read_all(&self, samples: &mut Samples) {
        for (operation, name) in Operation::LABELS.iter().enumerate() {
            for level in ConsistencyLevel::EVERY {
                for (outcome, result) in Outcome::LABELS.iter().enumerate() {
                    let of =
                        |tally: &Tally| tally.keyed().requests(operation, level, outcome).copied();
                    let count = self.0.iter().filter_map(of).sum::<u64>() as f64;
                    // What never happened is not listed; but that nothing was asked is.
                    if count > 0.0 || (operation, level) == (1, ConsistencyLevel::Quorum) {
                        let labels = [*name, level.name(), result];
                        samples.put(&catalogue::REQUESTS, &labels, count);
                    }
                }
            }
            let durations = self.distribution(|keyed| keyed.durations.get(operation));
            samples.put_distribution(&catalogue::REQUEST_DURATION, &[name], &durations);
        }
        let reads = |coverage: usize, verdict: usize| {
            self.sum(|tally| tally.reads.get(coverage * VERDICTS.len() + verdict))
        };
        for (coverage, answered) in COVERAGES.iter().enumerate() {
            let count = (0..VERDICTS.len())
                .map(|verdict| reads(coverage, verdict))
                .sum();
            samples.put(&catalogue::RECEIPTS, &["read", answered], count);
            let count = self.sum(|tally| tally.writes.get(coverage));
            samples.put(&catalogue::RECEIPTS, &["write", answered], count);
        }
        for (index, verdict) in VERDICTS.iter().enumerate() {
            let count = (0..COVERAGES.len())
                .map(|coverage| reads(coverage, index))
                .sum();
            samples.put(&catalogue::DIGESTS, &[verdict], count);
        }
        for (index, fate) in HintFate::LABELS.iter().enumerate() {
            let count = self.sum(|tally| tally.hints.get(index));
            samples.put(&catalogue::HINTS, &[fate], count);
        }
        let replanned = self.sum(|tally| Some(&tally.replanned));
        samples.put(&catalogue::REPLANNED, &[], replanned);
        for (index, reason) in Dropped::LABELS.iter().enumerate() {
            samples.put(
                &catalogue::DROPPED,
                &[reason],
                self.sum(|tally| tally.dropped.get(index)),
            );
        }
        for (index, won) in ["false", "true"].iter().enumerate() {
            samples.put(
                &catalogue::SPECULATIVE,
                &[won],
                self.sum(|tally| tally.speculated.get(index)),
            );
        }
    }
}

impl<W: World> Node<W> {
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.inner().metrics
    }

    /// Everything that this node knows and has counted.
    pub fn read_metrics(&self, samples: &mut Samples) {
        self.metrics().read_all(samples);
        let metadata = self.current_metadata();
        self.metrics().read_tables(&metadata, samples);
        self.metrics().read_peers(&metadata, samples);
        let is_full = self.is_full(self.me());
        samples.put(&catalogue::DISK_REFUSES, &[], f64::from(is_full));
        for condition in Condition::ALL {
            let is_present = self.has_condition(self.me(), condition);
            samples.put(
                &catalogue::CONDITION,
                &[condition.name()],
                f64::from(is_present),
            );
        }
        self.read_cluster(samples);
        self.read_keyspaces(samples);
        let in_flight = self.inner().in_flight.load(Relaxed) as f64;
        samples.put(&catalogue::IN_FLIGHT, &[], in_flight);
        let clients = self.inner().clients.views();
        // The native protocol begins with version 3.
        let drivers = clients
            .iter()
            .filter(|one| one.protocol_version >= 3)
            .count();
        samples.put(&catalogue::CONNECTIONS, &["cql"], drivers as f64);
        samples.put(
            &catalogue::CONNECTIONS,
            &["grpc"],
            (clients.len() - drivers) as f64,
        );
        let hints = self.engine().hint_summary();
        let bytes = hints.iter().map(|backlog| backlog.bytes).sum::<u64>();
        samples.put(&catalogue::HINTS_WAITING, &[], bytes as f64);
        let waiting = hints.iter().filter(|backlog| backlog.hints > 0);
        let oldest = waiting.filter_map(|backlog| backlog.oldest_millis).min();
        let oldest = oldest.map_or(0, |oldest| self.unix_millis().saturating_sub(oldest));
        samples.put(&catalogue::HINTS_OLDEST, &[], oldest as f64 / 1e3);
    }

    fn read_cluster(&self, samples: &mut Samples) {
        let metadata = self.current_metadata();
        let is_up = self.who_is_up();
        samples.put(&catalogue::BUILD_INFO, &[&self.identity().build], 1.0);
        if let Some(me) = metadata.nodes.get(&self.me()) {
            samples.put(&catalogue::NODE_STATE, &[me.state.name()], 1.0);
            samples.put(&catalogue::LEVEL, &["cluster"], f64::from(metadata.level.0));
            samples.put(&catalogue::LEVEL, &["build"], f64::from(Level::NEWEST.0));
        }
        let is_ready = self.readiness().is_ok();
        samples.put(&catalogue::READY, &[], f64::from(is_ready));
        let others = metadata.present_nodes();
        let others = others.filter(|node| node.host_id != self.me());
        let (up, down): (Vec<_>, Vec<_>) = others.partition(|node| is_up(node.host_id));
        samples.put(&catalogue::PEERS, &["up"], up.len() as f64);
        samples.put(&catalogue::PEERS, &["down"], down.len() as f64);
        samples.put(&catalogue::METADATA_EPOCH, &[], metadata.epoch.0 as f64);
        if let Some(interval) = self.config().repair_interval {
            let interval = interval.as_secs_f64();
            samples.put(&catalogue::REPAIR_INTERVAL, &[], interval);
        }
        let deciders = &metadata.metadata_replicas;
        if !deciders.is_empty() {
            let there = deciders.iter().filter(|host| is_up(**host)).count();
            let has_majority = f64::from(there > deciders.len() / 2);
            samples.put(&catalogue::METADATA_MAJORITY, &[], has_majority);
        }
        let skew = self.inner().peer_clocks.farthest().as_secs_f64();
        samples.put(&catalogue::CLOCK_SKEW, &[], skew);
        if let Some(movement) = &metadata.movement {
            samples.put(&catalogue::MOVEMENT_STEP, &[movement.step.name()], 1.0);
            let waits_for = movement.waits_for.len() as f64;
            samples.put(&catalogue::MOVEMENT_WAITS, &[], waits_for);
            let gossip = self.gossip();
            let mine = gossip.endpoint(self.me());
            let told = mine.and_then(|mine| mine.value(ApplicationState::Copying));
            let copied = told.and_then(CopyProgress::of_text).unwrap_or_default();
            let left = copied.bytes_total.saturating_sub(copied.bytes);
            samples.put(&catalogue::MOVEMENT_BYTES, &["done"], copied.bytes as f64);
            samples.put(&catalogue::MOVEMENT_BYTES, &["left"], left as f64);
        }
    }

    fn read_keyspaces(&self, samples: &mut Samples) {
        let metadata = self.current_metadata();
        let (mut without, mut near) = (Named::default(), Named::default());
        let mut tombstones = Named::default();
        let (mut bytes, mut ages, mut unproved) =
            (Named::default(), Named::default(), Named::default());
        for keyspace in metadata.keyspaces.values() {
            let (mut lost, mut next) = (0, 0);
            for (_, replicas) in metadata.replica_ranges(keyspace) {
                match self.spare_of(keyspace, &replicas) {
                    Some(Spare::Short) => lost += 1,
                    Some(Spare::None) => next += 1,
                    Some(Spare::Some) | None => {}
                }
            }
            let name = [keyspace.name.as_str()];
            without.put(name, f64::from(lost), |sum, one| sum + one);
            near.put(name, f64::from(next), |sum, one| sum + one);
            for table in keyspace.tables.values() {
                let name = [keyspace.name.as_str(), table.name.as_str()];
                let stats = self.engine().table_stats(table.id);
                bytes.put(name, stats.bytes_on_disk as f64, |sum, one| sum + one);
                tombstones.put(name, stats.tombstones_read as f64, |sum, one| sum + one);
                let equality = self.equality(table);
                let never = equality.unproved as f64;
                unproved.put(name, never, |sum, one| sum + one);
                if let Some(age) = equality.oldest_secs {
                    ages.put(name, f64::from(age), f64::max);
                }
            }
        }
        without.read(samples, &catalogue::WITHOUT_QUORUM);
        near.read(samples, &catalogue::AT_RISK);
        near.read(samples, &catalogue::ONE_FAILURE_AWAY);
        bytes.read(samples, &catalogue::TABLE_BYTES);
        tombstones.read(samples, &catalogue::TOMBSTONES);
        ages.read(samples, &catalogue::REPAIR_AGE);
        unproved.read(samples, &catalogue::UNPROVED);
    }

    /// How many replicas too many are up for LOCAL_QUORUM; `None`: there are none in this datacenter.
    fn spare_of(&self, keyspace: &Keyspace, replicas: &ReplicaSet) -> Option<Spare> {
        let datacenter = &self.identity().datacenter;
        let strategy = &keyspace.replication;
        let level = ConsistencyLevel::LocalQuorum;
        let block_for = BlockFor::read(level, strategy, replicas, datacenter).ok()?;
        let natural = replicas.natural.iter().map(Arc::as_ref);
        let here: Vec<_> = natural.filter(|one| block_for.counts(one)).collect();
        let is_up = self.who_is_up();
        let up = || here.iter().copied().filter(|one| is_up(one.host_id));
        Some(if here.is_empty() {
            return None;
        } else if block_for.check_available(up()).is_err() {
            Spare::Short
        } else if here.len() > 2 && block_for.check_available(up().skip(1)).is_err() {
            Spare::None
        } else {
            Spare::Some
        })
    }
}

/// Replicas of a range that are up and not needed.
enum Spare {
    /// Too few are up.
    Short,
    None,
    Some,
}

/// Numbers by name, the first [`NAMED_MAX`] each, the others together.
struct Named<'a, const N: usize> {
    each: Vec<([&'a str; N], f64)>,
    others: Option<f64>,
}

impl<const N: usize> Default for Named<'_, N> {
    fn default() -> Self {
        Self {
            each: Vec::new(),
            others: None,
        }
    }
}

impl<'a, const N: usize> Named<'a, N> {
    fn put(&mut self, name: [&'a str; N], value: f64, join: fn(f64, f64) -> f64) {
        if self.each.len() < NAMED_MAX {
            self.each.push((name, value));
        } else {
            self.others = Some(self.others.map_or(value, |others| join(others, value)));
        }
    }

    fn read(&self, samples: &mut Samples, metric: &catalogue::Metric) {
        let others = self.others.map(|value| ([OTHERS; N], value));
        for (labels, value) in self.each.iter().copied().chain(others) {
            samples.put(metric, &labels, value);
        }
    }
}

#[cfg(test)]
mod tests;
