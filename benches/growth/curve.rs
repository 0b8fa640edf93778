//! Measures one node with default memory as its rows or its tables grow by powers of ten. A row is a
//! partition with a `bigint` key and a random value of 16 bytes.

use crate::{BATCH_ROWS, IN_FLIGHT, Node};
use anyhow::ensure;
use quorate_benches::bulk::{self, wait_for_compactions};
use quorate_benches::native::{Connection, Statement, number, until, up_to, value};
use quorate_benches::{Run, Table, micros};
use quorate_frame::{BatchKind, Request, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The measurement time for reads. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 8;
const ROWS_MIN: u64 = 100_000;
/// The last size of the curve. `QUORATE_BENCH_ROWS` overrides it.
const ROWS_MAX: u64 = 100_000_000;
const TABLES: [u64; 3] = [20, 200, 2_000];
/// The most single-row inserts that are measured at each point.
const WRITES_MAX: u64 = 1_000_000;
/// The number of rows that the bulk load repeats if a request fails.
const CHUNK_ROWS: u64 = 1_000_000;
const RETRIES_MAX: u32 = 20;
const VALUE_BYTES: usize = 16;

/// A node whose rows are spread over its tables by key.
struct Dataset {
    node: Node,
    inserts: Vec<Statement>,
    selects: Vec<Statement>,
    random: Random,
}

/// Grows one table. Each step loads its first rows in batches and its last rows one per request.
pub(crate) fn rows(run: &Run, runtime: &Runtime) -> anyhow::Result<()> {
    let (last, time) = (run.rows(ROWS_MAX)?, run.seconds(SECONDS)?);
    let mut table = Table::new(
        "Rows in one table: CPU time per request, and per loaded row including compactions",
        &[
            "rows",
            "load µs",
            "load retries",
            "write µs",
            "read µs",
            "memory, MiB",
            "files, MiB",
        ],
    );
    let mut dataset = Dataset::new(runtime, 1)?;
    let mut loaded = 0;
    while loaded < last {
        let size = (10 * loaded).max(ROWS_MIN).min(last);
        let batched = size - (size - loaded).div_ceil(2).min(WRITES_MAX);
        let (load, retries) = dataset.load(loaded..batched)?;
        let cells = [size.to_string(), format!("{load:.1}"), retries.to_string()];
        table.row(
            cells
                .into_iter()
                .chain(dataset.measure(batched..size, time)?),
        );
        loaded = size;
    }
    table.print();
    Ok(())
}

/// Spreads the same rows over more and more tables, on a new node each time.
pub(crate) fn tables(run: &Run, runtime: &Runtime) -> anyhow::Result<()> {
    let (rows, time) = (run.rows(WRITES_MAX)?.min(WRITES_MAX), run.seconds(SECONDS)?);
    let mut table = Table::new(
        &format!("{rows} rows spread over many tables: CPU time per request"),
        &["tables", "write µs", "read µs", "memory, MiB", "files, MiB"],
    );
    for count in TABLES {
        let cells = Dataset::new(runtime, count)?.measure(0..rows, time)?;
        table.row(std::iter::once(count.to_string()).chain(cells));
    }
    table.print();
    Ok(())
}

impl Dataset {
    fn new(runtime: &Runtime, tables: u64) -> anyhow::Result<Self> {
        // If the open file limit is low, the default connection limit leaves too few descriptors for SST files.
        let mut node = Node::start(runtime, &["native_connections_max=100"])?;
        let connection = &mut node.connection;
        for table in 0..tables {
            connection.query(&format!(
                "CREATE TABLE g.t{table} (k bigint PRIMARY KEY, v blob)"
            ))?;
        }
        let (mut inserts, mut selects) = (Vec::new(), Vec::new());
        for table in 0..tables {
            inserts
                .push(connection.prepare(&format!("INSERT INTO g.t{table} (k, v) VALUES (?, ?)"))?);
            selects.push(connection.prepare(&format!("SELECT v FROM g.t{table} WHERE k = ?"))?);
        }
        wait_for_compactions(&node.cluster)?;
        Ok(Self {
            node,
            inserts,
            selects,
            random: Random::new(1),
        })
    }

    /// Loads the first table in batches. Returns the CPU microseconds per row, and the number of chunks
    /// that were repeated: the node can reject writes if compaction falls behind.
    fn load(&mut self, keys: Range<u64>) -> anyhow::Result<(f64, u32)> {
        let Node {
            cluster,
            connection,
        } = &mut self.node;
        let (before, insert) = (cluster.cpu()?, statement_for(&self.inserts, 0));
        let (mut start, mut retries) = (keys.start, 0);
        while start < keys.end {
            let end = keys.end.min(start + CHUNK_ROWS);
            let mut rows = (start..end).map(|key| row(key, &mut self.random));
            let batches = up_to((end - start).div_ceil(BATCH_ROWS) as usize);
            let next =
                || insert.batch(BatchKind::Unlogged, rows.by_ref().take(BATCH_ROWS as usize));
            if let Err(error) = connection.drive(IN_FLIGHT, batches, next) {
                eprintln!("    failed to load rows {start} to {end}: {error:#}");
                retries += 1;
                ensure!(retries <= RETRIES_MAX, "the load failed {retries} times");
                // The old connection still has responses outstanding.
                *connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::One)?;
                wait_for_compactions(cluster)?;
                continue;
            }
            if end.is_multiple_of(10 * CHUNK_ROWS) {
                eprintln!("    loaded {end} rows");
            }
            start = end;
        }
        cluster.flush()?;
        wait_for_compactions(cluster)?;
        let cpu = cluster.cpu()?.saturating_sub(before);
        Ok((micros(cpu, keys.end - keys.start), retries))
    }

    /// Inserts `keys`, flushes, and reads random keys among all that exist. Returns the cells for write
    /// CPU, read CPU, memory and file size. Memory is the larger of the values after writes and reads.
    fn measure(&mut self, mut keys: Range<u64>, time: Duration) -> anyhow::Result<[String; 4]> {
        let node = &mut self.node;
        let write = cpu_per_request(node, up_to((keys.end - keys.start) as usize), || {
            let key = keys.next().unwrap_or_default();
            statement_for(&self.inserts, key).execute(row(key, &mut self.random))
        })?;
        let memory = node.cluster.resident_bytes()?;
        node.cluster.flush()?;
        wait_for_compactions(&node.cluster)?;
        let mut select = || {
            let key = self.random.below(keys.end);
            statement_for(&self.selects, key).execute(vec![number(key)])
        };
        // Warm up the block cache.
        cpu_per_request(node, until(3 * time), &mut select)?;
        let read = cpu_per_request(node, until(time), select)?;
        let files = node.cluster.metric(1, "quorate_table_bytes")?;
        Ok([
            format!("{write:.1}"),
            format!("{read:.1}"),
            (memory.max(node.cluster.resident_bytes()?) >> 20).to_string(),
            format!("{:.1}", files / f64::from(1 << 20)),
        ])
    }
}

/// Returns the node's CPU microseconds per request.
fn cpu_per_request(
    node: &mut Node,
    may_begin: impl FnMut(Instant) -> bool,
    next: impl FnMut() -> Request,
) -> anyhow::Result<f64> {
    let before = node.cluster.cpu()?;
    let result = node.connection.drive(bulk::IN_FLIGHT, may_begin, next)?;
    let cpu = node.cluster.cpu()?.saturating_sub(before);
    Ok(micros(cpu, result.latencies.len()))
}

#[expect(
    clippy::indexing_slicing,
    reason = "the index is taken modulo the length"
)]
fn statement_for(statements: &[Statement], key: u64) -> &Statement {
    &statements[key as usize % statements.len()]
}

fn row(key: u64, random: &mut Random) -> Vec<WireValue> {
    vec![number(key), value(&random.bytes(VALUE_BYTES))]
}
