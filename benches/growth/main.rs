//! Measures usage patterns whose cost could grow with their history, each at one size and at ten times that size. Every
//! measurement gets a new node. An argument selects patterns by name.
//!
//! The slow sections `curve rows` and `curve tables` run only if an argument selects them.

mod curve;

use quorate_benches::bulk::wait_until_idle;
use quorate_benches::native::{Connection, number, until, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table, micros};
use quorate_frame::{BatchKind, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

type Pattern = fn(&mut Node, u64) -> anyhow::Result<String>;

const PATTERNS: [(&str, u64, Pattern); 11] = [
    ("queue trims", 20_000, queue),
    ("disjoint range deletions", 20_000, disjoint_ranges),
    ("COUNT over range deletions", 20_000, count_over_ranges),
    ("expired LWT rows", 5_000, expired_lwt_rows),
    ("deleted rows", 110_000, deleted_rows),
    ("expired rows", 110_000, expired_rows),
    ("rows of a deleted partition", 300_000, deleted_partition),
    ("updates of a hot row", 35_000, hot_row),
    ("elements of a map", 50_000, large_map),
    ("partitions beyond the cache", 1_000_000, partitions),
    ("tables", 240, tables),
];
const INSERT: &str = "INSERT INTO g.t (k, c) VALUES (0, ?)";
const FIRST_ROW: &str = "SELECT c FROM g.t WHERE k = ? LIMIT 1";
const ONE_ROW: &str = "SELECT c FROM g.t WHERE k = 0 AND c = ?";
const DELETE_RANGE: &str = "DELETE FROM g.t WHERE k = 0 AND c >= ? AND c <= ?";
const IN_FLIGHT: usize = 16;
const BATCH_ROWS: u64 = 100;

struct Node {
    cluster: Cluster,
    connection: Connection,
}

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("growth") else {
        return Ok(());
    };
    let runtime = Runtime::new()?;
    if PATTERNS.iter().any(|(name, ..)| run.wants(name)) {
        patterns(&run, &runtime)?;
    }
    if run.names("curve") {
        if run.wants("curve rows") {
            curve::rows(&run, &runtime)?;
        }
        if run.wants("curve tables") {
            curve::tables(&run, &runtime)?;
        }
    }
    Ok(())
}

fn patterns(run: &Run, runtime: &Runtime) -> anyhow::Result<()> {
    let mut table = Table::new("CPU time per request", &["pattern", "size", "measured"]);
    let mut failures = 0;
    for (name, size, pattern) in PATTERNS.into_iter().filter(|(name, ..)| run.wants(name)) {
        for size in [size, 10 * size] {
            let mut node = Node::start(runtime, &["block_cache_bytes=8388608"])?;
            node.connection.query("CREATE TABLE g.t (k bigint, c bigint, v bigint, m map<bigint, text>, PRIMARY KEY (k, c))")?;
            let measured = pattern(&mut node, size);
            failures += u32::from(measured.is_err());
            table.row([
                name.to_owned(),
                size.to_string(),
                measured.unwrap_or_else(|error| format!("failed: {error}")),
            ]);
        }
    }
    table.print();
    anyhow::ensure!(failures == 0, "{failures} measurements failed");
    Ok(())
}

impl Node {
    fn start(runtime: &Runtime, settings: &[&str]) -> anyhow::Result<Self> {
        let cluster = Cluster::start(1, settings)?;
        runtime.block_on(cluster.wait_until_ready())?;
        let mut connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::One)?;
        connection.query("CREATE KEYSPACE g WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")?;
        Ok(Self {
            cluster,
            connection,
        })
    }

    /// Executes a statement with all its markers set to each number below `count`.
    fn fill(&mut self, text: &str, count: u64) -> anyhow::Result<()> {
        let markers = text.matches('?').count();
        self.fill_with(text, count, |row| vec![number(row); markers])
    }

    /// Executes a statement with the `values` for each number below `count`.
    fn fill_with(
        &mut self,
        text: &str,
        count: u64,
        values: impl Fn(u64) -> Vec<WireValue>,
    ) -> anyhow::Result<()> {
        let (statement, mut rows) = (self.connection.prepare(text)?, (0..count).map(values));
        let batches = up_to(count.div_ceil(BATCH_ROWS) as usize);
        self.connection.drive(IN_FLIGHT, batches, || {
            statement.batch(BatchKind::Unlogged, rows.by_ref().take(BATCH_ROWS as usize))
        })?;
        Ok(())
    }

    /// Executes a statement once, and then measures it with random numbers below `bound`.
    fn cost(&mut self, text: &str, bound: u64) -> anyhow::Result<String> {
        let (statement, mut random) = (self.connection.prepare(text)?, Random::new(1));
        let first = self
            .connection
            .drive(1, up_to(1), || statement.execute(vec![number(bound - 1)]))?
            .elapsed;
        wait_until_idle(&self.cluster)?;
        let before = self.cluster.cpu()?;
        let seen = self
            .connection
            .drive(IN_FLIGHT, until(Duration::from_secs(1)), || {
                statement.execute(vec![number(random.below(bound))])
            })?;
        let each = micros(
            self.cluster.cpu()?.saturating_sub(before),
            seen.latencies.len(),
        );
        Ok(format!("{each:.0} µs (first: {first:.0?})"))
    }

    /// Measures a `COUNT` query and checks its result.
    fn count(&mut self, text: &str, expected: u64) -> anyhow::Result<String> {
        let begun = Instant::now();
        let rows = self.connection.rows(text)?;
        anyhow::ensure!(
            rows == [[Some(expected.to_be_bytes().to_vec().into())]],
            "expected a count of {expected}, got {rows:?}"
        );
        Ok(format!("COUNT takes {:.0?}", begun.elapsed()))
    }

    fn duration(&mut self, text: &str) -> anyhow::Result<Duration> {
        let begun = Instant::now();
        self.connection.query(text)?;
        Ok(begun.elapsed())
    }
}

fn queue(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill(&format!("{INSERT} USING TIMESTAMP 0"), size + 1)?;
    node.fill(
        "DELETE FROM g.t USING TIMESTAMP ? WHERE k = 0 AND c <= ?",
        size,
    )?;
    node.cost(FIRST_ROW, 1)
}

fn disjoint_ranges(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill(DELETE_RANGE, size)?;
    node.cost(ONE_ROW, size)
}

/// Counts a partition in which live rows alternate with deleted ranges.
fn count_over_ranges(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill_with(DELETE_RANGE, size, |row| {
        vec![number(3 * row), number(3 * row + 1)]
    })?;
    node.fill_with(INSERT, size, |row| vec![number(3 * row + 2)])?;
    node.count("SELECT count(*) FROM g.t WHERE k = 0", size)
}

/// Measures the table's files after its rows have expired, when only Paxos state can remain.
fn expired_lwt_rows(node: &mut Node, size: u64) -> anyhow::Result<String> {
    const LWT: &str = "INSERT INTO g.t (k, c, v) VALUES (?, 0, 1) IF NOT EXISTS USING TTL 1";
    node.connection
        .query("ALTER TABLE g.t WITH gc_grace_seconds = 0")?;
    let (insert, mut keys) = (node.connection.prepare(LWT)?, 0..size);
    node.connection.drive(IN_FLIGHT, up_to(size as usize), || {
        insert.execute(vec![number(keys.next().unwrap_or_default())])
    })?;
    node.cluster.flush()?;
    let before = node.cluster.table_bytes("g", "t")?;
    // Expiry and the purge cutoff are both rounded to whole seconds.
    std::thread::sleep(Duration::from_secs(3));
    node.cluster.admin(1, "compact g.t")?;
    let after = node.cluster.table_bytes("g", "t")?;
    Ok(format!("{after} of {before} bytes remain"))
}

fn deleted_rows(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill("DELETE FROM g.t WHERE k = 0 AND c = ?", size)?;
    node.count("SELECT count(*) FROM g.t", 0)
}

fn expired_rows(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill(
        "INSERT INTO g.t (k, c, v) VALUES (0, ?, 1) USING TTL 1",
        size,
    )?;
    // Expiry is rounded to whole seconds.
    std::thread::sleep(Duration::from_secs(2));
    node.count("SELECT count(*) FROM g.t WHERE v = 1 ALLOW FILTERING", 0)
}

fn deleted_partition(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill(INSERT, size)?;
    node.cluster.flush()?;
    node.connection.query("DELETE FROM g.t WHERE k = 0")?;
    node.cost(FIRST_ROW, 1)
}

fn hot_row(node: &mut Node, size: u64) -> anyhow::Result<String> {
    const UPDATE: &str = "UPDATE g.t SET v = ? WHERE k = 0 AND c = 2500";
    node.fill(INSERT, 5_000)?;
    node.cluster.flush()?;
    let update = node.connection.prepare(UPDATE)?;
    node.connection.drive(128, up_to(size as usize), || {
        update.execute(vec![number(1)])
    })?;
    node.cost(UPDATE, size)
}

fn large_map(node: &mut Node, size: u64) -> anyhow::Result<String> {
    const UPDATE: &str = "UPDATE g.t SET m[?] = 'the value of an element' WHERE k = 0 AND c = 0";
    node.fill(UPDATE, size)?;
    node.cost(UPDATE, size)
}

fn partitions(node: &mut Node, size: u64) -> anyhow::Result<String> {
    node.fill("INSERT INTO g.t (k, c) VALUES (?, 0)", size)?;
    node.cluster.flush()?;
    node.cost("SELECT c FROM g.t WHERE k = ? AND c = 0", size)
}

fn tables(node: &mut Node, size: u64) -> anyhow::Result<String> {
    const MEASURED: u32 = 20;
    let created = (0..size)
        .map(|table| node.duration(&format!("CREATE TABLE g.t{table} (k int PRIMARY KEY)")));
    let created = created.collect::<anyhow::Result<Vec<_>>>()?;
    let create = created
        .iter()
        .rev()
        .take(MEASURED as usize)
        .sum::<Duration>()
        / MEASURED;
    let (write, memory) = (
        node.cost(INSERT, size)?,
        node.cluster.resident_bytes()? >> 20,
    );
    for table in 0..size {
        node.connection
            .query(&format!("INSERT INTO g.t{table} (k) VALUES (0)"))?;
    }
    let (truncate, drop) = (
        node.duration("TRUNCATE g.t")?,
        node.duration("DROP KEYSPACE g")?,
    );
    Ok(format!(
        "write {write}; {memory} MiB; CREATE takes {create:.0?}, TRUNCATE {truncate:.0?}, dropping all {drop:.1?}"
    ))
}
