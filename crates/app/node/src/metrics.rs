//! The node's metrics: counters of events, and the types for exporting them.
//!
//! Each thread updates its own counters, and a scrape sums them. Gauges are computed from the node's state during a
//! scrape. [`catalogue`] defines all metrics. No metric may cost a request more than a few nanoseconds.

pub mod catalogue;
mod sampler;
pub(crate) mod samples;
mod table_tally;
mod totals;

pub(crate) use sampler::{SampleTicket, Sampler};
pub(crate) use samples::MetricSource;
pub use samples::Samples;
pub(crate) use totals::{RequestLatencies, Totals};

use quorate_cluster::Metadata;
use quorate_coordinator::{Coverage, DigestVerdict};
use quorate_engine::Distribution;
use quorate_internode::thread_number;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, HostId, RequestError, TableId};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use table_tally::TableTally;
use uuid::Uuid;

/// The number of counter sets. Additional threads share them.
const TALLIES: usize = 16;
/// The maximum number of tables or keyspaces with their own series. The rest are combined.
pub(crate) const NAMED_MAX: usize = 200;
/// One in this many peer replies is sampled. It is prime, so that it does not coincide with a pattern of
/// replies.
const PEERS_SAMPLED: u64 = 31;
/// The label value of the combined series.
pub(crate) const OTHERS: &str = "_others";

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
    /// The kind of a request.
    pub Operation {
        Unplanned "unplanned"
        Read "read"
        Write "write"
        Conditional "conditional"
        Prepare "prepare"
        Other "other"
        Transaction "transaction"
    }
}

impl Operation {
    /// The kinds whose latencies reports show as those of writes.
    const WRITES: [Self; 3] = [Self::Write, Self::Conditional, Self::Transaction];
}

labels! {
    /// The outcome of a request.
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
    /// The outcome of a hint.
    pub(crate) HintOutcome {
        Stored "stored"
        Delivered "delivered"
        Expired "expired"
        Refused "refused"
    }
}

labels! {
    /// The reason why a message between coordinator and replica was dropped.
    pub(crate) Dropped {
        TooLate "too_late"
        Unanswered "unanswered"
        QueueFull "queue_full"
        DiskFull "disk_full"
    }
}

labels! {
    /// The way in which a read with a staleness bound ended.
    pub(crate) BoundedRead {
        Lag "lag"
        Quorum "quorum"
        All "all"
        Eventual "eventual"
        Failed "failed"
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
    /// The table of the request, or the first table of a batch.
    pub table: Option<TableId>,
    /// The kind of request.
    pub operation: Operation,
    /// The consistency level.
    pub level: ConsistencyLevel,
    /// The time from receiving the whole request to its reply.
    pub took: Duration,
}

/// The counters of one thread, aligned so that they share no cache line with another thread's.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Tally {
    /// By coverage and verdict.
    reads: [AtomicU64; COVERAGES.len() * VERDICTS.len()],
    /// By coverage.
    writes: [AtomicU64; COVERAGES.len()],
    hints: [AtomicU64; HintOutcome::LABELS.len()],
    dropped: [AtomicU64; Dropped::LABELS.len()],
    /// Speculative retries that lost, and those that won.
    speculated: [AtomicU64; 2],
    replanned: AtomicU64,
    /// Other threads take this lock only for a scrape.
    keyed: Mutex<KeyedStats>,
}

/// The statistics that need more than one atomic addition. Tables and peers are keyed by their ids as
/// integers, which compare faster.
#[derive(Debug, Default)]
struct KeyedStats {
    /// By operation, level and outcome.
    requests: [[[u64; Outcome::LABELS.len()]; LEVELS]; Operation::LABELS.len()],
    durations: [Distribution; Operation::LABELS.len()],
    tables: BTreeMap<u128, Box<TableTally>>,
    peers: BTreeMap<u128, Distribution>,
}

impl Tally {
    /// Locks the keyed statistics. Nothing panics while the lock is held.
    fn keyed(&self) -> MutexGuard<'_, KeyedStats> {
        lock(&self.keyed)
    }
}

impl KeyedStats {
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

/// The counters of a node since its start.
#[derive(Debug)]
pub struct Metrics {
    tallies: Box<[Tally]>,
    sampler: Sampler,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            tallies: (0..TALLIES).map(|_| Tally::default()).collect(),
            sampler: Sampler::default(),
        }
    }
}

impl Metrics {
    fn count(&self, count: impl FnOnce(&Tally)) {
        if let Some(tally) = self.tallies.get(thread_number() % TALLIES) {
            count(tally);
        }
    }

    /// Counts an answered request.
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

    /// Counts requests that a protocol server has refused, and that therefore have no duration.
    pub(crate) fn refused(
        &self,
        operation: Operation,
        level: ConsistencyLevel,
        error: &RequestError,
        requests: u64,
    ) {
        let outcome = Outcome::of(error) as usize;
        self.count(|tally| {
            let mut keyed = tally.keyed();
            if let Some(count) = keyed.requests(operation as usize, level, outcome) {
                *count += requests;
            }
        });
    }

    /// Counts a successful read.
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

    /// Counts an acknowledged write.
    pub fn wrote(&self, coverage: Coverage) {
        self.count(|tally| add(&tally.writes, coverage as usize, 1));
    }

    pub(crate) fn hints(&self, outcome: HintOutcome, count: u64) {
        self.count(|tally| add(&tally.hints, outcome as usize, count));
    }

    /// Counts a request whose plan a replica rejected.
    pub(crate) fn replanned(&self) {
        self.count(|tally| {
            tally.replanned.fetch_add(1, Relaxed);
        });
    }

    /// Samples the latency of a peer's reply to a read.
    pub fn record_peer_latency(&self, host: HostId, took: Duration) {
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

    /// Counts a finished read that used a speculative retry.
    pub(crate) fn speculated(&self, has_won: bool) {
        self.count(|tally| add(&tally.speculated, usize::from(has_won), 1));
    }

    pub(crate) fn dropped(&self, why: Dropped) {
        self.count(|tally| add(&tally.dropped, why as usize, 1));
    }

    /// Counts the rows sent to a replica that lacked them.
    pub(crate) fn repaired(&self, table: TableId, rows: usize) {
        self.count(|tally| tally.keyed().table(table).rows_repaired += rows as u64);
    }

    /// Counts a finished read that had a staleness bound.
    pub(crate) fn bounded_read(&self, table: TableId, result: BoundedRead) {
        self.count(|tally| {
            let mut keyed = tally.keyed();
            if let Some(count) = keyed.table(table).bounded_reads.get_mut(result as usize) {
                *count += 1;
            }
        });
    }

    /// Counts a write that lost on arrival to a higher timestamp.
    pub(crate) fn superseded_write(&self, table: TableId) {
        self.count(|tally| tally.keyed().table(table).superseded_writes += 1);
    }

    /// Records the time that a sampled write took to reach all its replicas.
    pub(crate) fn write_visible(&self, table: TableId, after: Duration) {
        self.count(|tally| tally.keyed().table(table).visibility.record(after));
    }

    /// Returns the sampled requests.
    pub(crate) const fn sampler(&self) -> &Sampler {
        &self.sampler
    }

    /// Removes the counters and sampled requests of dropped tables.
    pub(crate) fn keep_tables_of(&self, metadata: &Metadata) {
        self.sampler
            .store()
            .retain(|table| metadata.table_by_id(table).is_some());
        let is_there = |id: &u128| {
            metadata
                .table_by_id(TableId(Uuid::from_u128(*id)))
                .is_some()
        };
        for tally in &self.tallies {
            tally.keyed().tables.retain(|id, _| is_there(id));
        }
    }

    pub(crate) fn read_tables(&self, metadata: &Metadata, samples: &mut Samples) {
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
            for tally in &self.tallies {
                if let Some(counted) = tally.keyed().tables.get(&table.id.0.as_u128()) {
                    sum.add(counted);
                }
            }
        }
        for ([keyspace, table], sum) in sums {
            sum.export(keyspace, table, samples);
        }
    }

    pub(crate) fn read_peers(&self, metadata: &Metadata, samples: &mut Samples) {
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
        let counters = self.tallies.iter().filter_map(of);
        counters.map(|counter| counter.load(Relaxed)).sum::<u64>() as f64
    }

    fn distribution(&self, of: impl Fn(&KeyedStats) -> Option<&Distribution>) -> Distribution {
        let mut sum = Distribution::default();
        for tally in &self.tallies {
            if let Some(counted) = of(&tally.keyed()) {
                sum.add(counted);
            }
        }
        sum
    }

    pub(crate) fn read_all(&self, samples: &mut Samples) {
        for (operation, name) in Operation::LABELS.iter().enumerate() {
            for level in ConsistencyLevel::EVERY {
                for (outcome, result) in Outcome::LABELS.iter().enumerate() {
                    let of =
                        |tally: &Tally| tally.keyed().requests(operation, level, outcome).copied();
                    let count = self.tallies.iter().filter_map(of).sum::<u64>() as f64;
                    // Omit series that are zero, except for one level of reads, so that an idle node reports
                    // zero requests.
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
        for (index, outcome) in HintOutcome::LABELS.iter().enumerate() {
            let count = self.sum(|tally| tally.hints.get(index));
            samples.put(&catalogue::HINTS, &[outcome], count);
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

#[cfg(test)]
mod tests;
