//! Loads a cluster with incompressible rows of 300 bytes, for the benchmarks that move whole tables.

use crate::cpu;
use crate::native::{Connection, up_to};
use crate::nodes::Cluster;
use bytes::Bytes;
use quorate_frame::WireValue;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const JOIN_MAX: Duration = Duration::from_mins(30);
const COMPACTION_MAX: Duration = Duration::from_mins(30);
const ROW_BYTES: usize = 300;
/// The number of requests that a client keeps in flight.
pub const IN_FLIGHT: usize = 128;
/// Takes the values of [`row`].
pub const INSERT: &str = "INSERT INTO elastic.kv (k, v) VALUES (?, ?)";
/// Takes a [`key`].
pub const SELECT: &str = "SELECT v FROM elastic.kv WHERE k = ?";

/// Returns the size of the table in the large measurements: `QUORATE_MOVED_MB`, or 1,000.
pub fn moved_megabytes() -> anyhow::Result<usize> {
    Ok(std::env::var("QUORATE_MOVED_MB").map_or(Ok(1_000), |wanted| wanted.parse())?)
}

/// Returns the number of rows of this total size.
pub const fn rows_in(megabytes: usize) -> usize {
    megabytes * 1_000_000 / ROW_BYTES
}

/// Returns the key of a row.
pub fn key(number: u64) -> WireValue {
    WireValue::Bytes(Bytes::copy_from_slice(&number.to_be_bytes()))
}

/// Returns a key and a random value.
pub fn row(number: u64, random: &mut Random) -> Vec<WireValue> {
    vec![
        key(number),
        WireValue::Bytes(random.bytes(ROW_BYTES - 8).into()),
    ]
}

/// Starts nodes that each hold the flushed rows with these keys, and waits until they are idle.
pub fn loaded(
    runtime: &Runtime,
    count: u8,
    mut keys: impl ExactSizeIterator<Item = usize>,
    repair_interval: Duration,
    settings: &[&str],
) -> anyhow::Result<Cluster> {
    let repair = format!("repair_interval_ms={}", repair_interval.as_millis());
    let cluster = Cluster::start(
        count,
        &[
            &[&repair, "stop_delay_ms=0", "write_timeout_ms=60000"],
            settings,
        ]
        .concat(),
    )?;
    runtime.block_on(cluster.wait_until_ready())?;
    let level = if count < 3 {
        ConsistencyLevel::One
    } else {
        ConsistencyLevel::All
    };
    let mut connection = Connection::open(&cluster.native_address(1), level)?;
    connection.query(
        "CREATE KEYSPACE elastic WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    )?;
    connection.query("CREATE TABLE elastic.kv (k bigint PRIMARY KEY, v blob)")?;
    let insert = connection.prepare(INSERT)?;
    let mut random = Random::new(16);
    connection.drive(8 * IN_FLIGHT, up_to(keys.len()), || {
        insert.execute(row(keys.next().unwrap_or_default() as u64, &mut random))
    })?;
    cluster.flush()?;
    wait_until_idle(&cluster)?;
    Ok(cluster)
}

/// Waits until the nodes use little CPU time.
pub fn wait_until_idle(cluster: &Cluster) -> anyhow::Result<()> {
    cpu::wait_until_idle(|| cluster.cpu())
}

/// Waits until the nodes have no compaction backlog and are idle. Compactions have a low priority, so
/// on a busy machine a node with a backlog can appear idle.
pub fn wait_for_compactions(cluster: &Cluster) -> anyhow::Result<()> {
    let begun = Instant::now();
    while cluster.total("quorate_compaction_pending_bytes")? > 0.0 {
        anyhow::ensure!(begun.elapsed() < COMPACTION_MAX, "compactions did not end");
        thread::sleep(Duration::from_secs(1));
    }
    wait_until_idle(cluster)
}

/// Waits, and returns the CPU time that the nodes used meanwhile.
pub fn cpu_within(cluster: &Cluster, time: Duration) -> anyhow::Result<Duration> {
    let before = cluster.cpu()?;
    thread::sleep(time);
    Ok(cluster.cpu()?.saturating_sub(before))
}

/// Adds a node. Returns the time until it finished streaming and the time until it served requests.
pub fn grow(cluster: &mut Cluster) -> anyhow::Result<(Duration, Duration)> {
    let (begun, new) = (Instant::now(), cluster.add()?);
    let log = cluster.folder().join(format!("node{new}/log"));
    let until = |word| {
        while !std::fs::read_to_string(&log)?.contains(word) {
            anyhow::ensure!(begun.elapsed() < JOIN_MAX, "the new node is not {word}");
            thread::sleep(Duration::from_millis(100));
        }
        Ok(begun.elapsed())
    };
    Ok((until("\"settling\"")?, until("serving")?))
}
