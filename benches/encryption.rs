//! Measures the CPU time that encryption at rest adds to a write and to a read that misses the block cache, and fails
//! if either exceeds its limit.
//!
//! Two clusters of one node, a plain one and an encrypted one, take turns with the same requests. A write includes its
//! share of flushes and compactions. The files stay in the page cache, so no disk time dilutes the cost of a read.

use anyhow::ensure;
use bytes::Bytes;
use quorate_benches::native::{Connection, up_to};
use quorate_benches::nodes::{Cluster, ENCRYPTED};
use quorate_benches::samples::VALUE_BYTES;
use quorate_benches::{Run, Table, cpu, micros};
use quorate_frame::WireValue;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use tokio::runtime::Runtime;

/// The number of requests of each kind, in all rounds together.
const ROWS: u64 = 1_400_000;
const ROUNDS: u64 = 7;
const IN_FLIGHT: usize = 64;
/// The highest acceptable ratio of encrypted to plain CPU time.
const RATIO_MAX: f64 = 1.1;
/// The share of reads that must miss the block cache.
const MISS_SHARE_MIN: f64 = 0.9;

const SETTINGS: [&str; 3] = [
    "stop_delay_ms=0",
    "write_timeout_ms=60000",
    "block_cache_bytes=8MiB",
];
const INSERT: &str = "INSERT INTO bench.kv (k, v) VALUES (?, ?)";
const SELECT: &str = "SELECT v FROM bench.kv WHERE k = ?";

struct Node {
    cluster: Cluster,
    connection: Connection,
}

impl Node {
    fn start(runtime: &Runtime, settings: &[&str]) -> anyhow::Result<Self> {
        let cluster = Cluster::start(1, &[SETTINGS.as_slice(), settings].concat())?;
        runtime.block_on(cluster.wait_until_ready())?;
        let mut connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::One)?;
        connection.query("CREATE KEYSPACE bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")?;
        connection.query("CREATE TABLE bench.kv (k bigint PRIMARY KEY, v blob)")?;
        Ok(Self {
            cluster,
            connection,
        })
    }

    /// Runs a statement `count` times and flushes. Returns the microseconds of CPU time for each request.
    fn measure(
        &mut self,
        text: &str,
        count: u64,
        mut values: impl FnMut() -> Vec<WireValue>,
    ) -> anyhow::Result<f64> {
        let statement = self.connection.prepare(text)?;
        let before = self.cluster.cpu()?;
        self.connection
            .drive(IN_FLIGHT, up_to(usize::try_from(count)?), || {
                statement.execute(values())
            })?;
        self.cluster.flush()?;
        cpu::wait_until_idle(|| self.cluster.cpu())?;
        Ok(micros(self.cluster.cpu()?.saturating_sub(before), count))
    }

    fn write(&mut self, round: u64, count: u64) -> anyhow::Result<f64> {
        let mut random = Random::new(round);
        let mut next_key = round * count;
        self.measure(INSERT, count, || {
            next_key += 1;
            vec![
                bigint(next_key - 1),
                WireValue::Bytes(random.bytes(VALUE_BYTES).into()),
            ]
        })
    }

    fn read(&mut self, round: u64, count: u64) -> anyhow::Result<f64> {
        let mut random = Random::new(round);
        let before = self.cache_misses()?;
        let cost = self.measure(SELECT, count, || vec![bigint(random.below(ROUNDS * count))])?;
        let share = (self.cache_misses()? - before) / count as f64;
        ensure!(
            share >= MISS_SHARE_MIN,
            "only {:.0}% of the reads missed the cache; load more rows",
            100.0 * share
        );
        Ok(cost)
    }

    fn cache_misses(&self) -> anyhow::Result<f64> {
        self.cluster
            .metric(1, r#"quorate_cache_total{result="miss"}"#)
    }
}

/// One round of requests on one node, which returns the cost of a request.
type Workload = fn(&mut Node, u64, u64) -> anyhow::Result<f64>;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("encryption") else {
        return Ok(());
    };
    let count = run.rows(ROWS)?.div_ceil(ROUNDS);
    let runtime = Runtime::new()?;
    let mut plain = Node::start(&runtime, &[])?;
    let mut encrypted = Node::start(&runtime, &[ENCRYPTED])?;
    let mut table = Table::new(
        "Encryption at rest: CPU µs per request",
        &["request", "plain", "encrypted", "encrypted : plain"],
    );
    let workloads: [(&str, Workload); 2] = [("write", Node::write), ("uncached read", Node::read)];
    let mut too_costly = Vec::new();
    for (name, workload) in workloads {
        // Compactions fall into different rounds on the two nodes, so only the sums are comparable.
        let mut plain_cost = 0.0;
        let mut encrypted_cost = 0.0;
        for round in 0..ROUNDS {
            plain_cost += workload(&mut plain, round, count)? / ROUNDS as f64;
            encrypted_cost += workload(&mut encrypted, round, count)? / ROUNDS as f64;
        }
        let ratio = encrypted_cost / plain_cost;
        table.row([
            name.to_owned(),
            format!("{plain_cost:.2}"),
            format!("{encrypted_cost:.2}"),
            format!("{ratio:.3}"),
        ]);
        if ratio > RATIO_MAX {
            too_costly.push(name);
        }
        // Both nodes then read from the same layout of files.
        for node in [&plain, &encrypted] {
            node.cluster.admin(1, "compact")?;
            cpu::wait_until_idle(|| node.cluster.cpu())?;
        }
    }
    table.print();
    ensure!(
        too_costly.is_empty(),
        "the ratio exceeds {RATIO_MAX} for: {}",
        too_costly.join(", ")
    );
    Ok(())
}

fn bigint(number: u64) -> WireValue {
    WireValue::Bytes(Bytes::copy_from_slice(&number.to_be_bytes()))
}
