//! Measures the goodput of each kind of request at three times its peak rate.

use anyhow::Context;
use quorate_benches::native::{Connection, Encoded, Statement, number, up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table};
use quorate_frame::{BatchKind, Request};
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// The length of the overload. It must be far longer than the timeouts. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 15;
const LOAD_FACTOR: f64 = 3.0;
/// The peak is measured with the best of these numbers of requests in flight.
const IN_FLIGHT: [usize; 4] = [16, 64, 256, 1_024];
/// The client waits three seconds for its last responses, so no timeout may be longer.
const SETTINGS: [&str; 2] = ["read_timeout_ms=2000", "range_timeout_ms=2000"];
const KEYS: u64 = 10_000;
const LARGE_BYTES: usize = 1 << 20;
const LARGE_KEYS: u64 = 100;
/// No key may be offered again while it is locked, because contention is not what is measured.
const SERIAL_KEYS: u64 = 200_000;

const SCHEMA: [&str; 7] = [
    "CREATE TABLE o.points (k bigint PRIMARY KEY, g bigint, v blob)",
    "CREATE INDEX ON o.points (g)",
    "CREATE TABLE o.written (k bigint PRIMARY KEY, v blob)",
    "CREATE TABLE o.series (k bigint, c bigint, v blob, PRIMARY KEY (k, c))",
    "CREATE TABLE o.counts (k bigint PRIMARY KEY, n counter)",
    "CREATE TABLE o.locks (k bigint PRIMARY KEY, n bigint)",
    "CREATE TABLE o.accounts (k bigint PRIMARY KEY, n bigint) WITH transactional_mode = 'full'",
];
const PUT: &str = "INSERT INTO o.written (k, v) VALUES (?, ?)";
const APPEND: &str = "INSERT INTO o.series (k, c, v) VALUES (?, ?, ?)";

/// Builds the request for a key.
type Build = fn(&Statement, u64) -> Request;

/// The name, the statement and the requests of each kind. Reads come first, so that no compaction competes with them.
const KINDS: [(&str, &str, Build); 10] = [
    ("point read", "SELECT v FROM o.points WHERE k = ?", by_key),
    (
        "slice",
        "SELECT c FROM o.series WHERE k = 0 AND c >= ? LIMIT 4000",
        |statement, key| by_key(statement, key % 100),
    ),
    (
        "scan",
        "SELECT k FROM o.points WHERE token(k) > ? LIMIT 1000",
        by_key,
    ),
    (
        "index query",
        "SELECT k FROM o.points WHERE g = ?",
        |statement, key| by_key(statement, key % 100),
    ),
    ("write", PUT, |statement, key| {
        statement.execute(vec![number(key), value(&[7; 300])])
    }),
    (
        "counter",
        "UPDATE o.counts SET n = n + 1 WHERE k = ?",
        by_key,
    ),
    (
        "LWT",
        "UPDATE o.locks SET n = 1 WHERE k = ? IF n != 2",
        by_key,
    ),
    (
        "transaction",
        "BEGIN TRANSACTION UPDATE o.accounts SET n = 1 WHERE k = ?; \
         UPDATE o.accounts SET n = 2 WHERE k = ?; COMMIT TRANSACTION",
        |statement, key| statement.execute(vec![number(key), number(SERIAL_KEYS + key)]),
    ),
    ("batch", APPEND, |statement, key| {
        let row = |c| vec![number(1 + key), number(c), value(&[7; 20])];
        statement.batch(BatchKind::Unlogged, (0..100).map(row))
    }),
    ("large write", PUT, |statement, key| {
        statement.execute(vec![number(key), value(&vec![7; LARGE_BYTES])])
    }),
];

fn by_key(statement: &Statement, key: u64) -> Request {
    statement.execute(vec![number(key)])
}

/// Prints the goodputs. Fails if any request got an error other than `Overloaded`.
pub(crate) async fn measure(run: &Run) -> anyhow::Result<()> {
    let mut table = Table::new(
        "Goodput at three times the peak rate; the target is 80% of the peak",
        &[
            "request",
            "nodes",
            "peak/s",
            "offered/s",
            "answered/s",
            "rejected/s",
            "other errors",
            "p99 ms",
            "of the peak",
            "of the peak, per server CPU-s",
        ],
    );
    let time = run.seconds(SECONDS)?;
    let mut failures = Vec::new();
    for nodes in [1, 3] {
        let cluster = Cluster::start(nodes, &SETTINGS)?;
        cluster.wait_until_ready().await?;
        fill(&cluster, nodes)?;
        for (name, text, build) in KINDS {
            if run.wants(&format!("overload {name} {nodes}")) {
                let keys = match name {
                    "large write" => LARGE_KEYS,
                    "LWT" | "transaction" => SERIAL_KEYS,
                    _ => KEYS,
                };
                let figures =
                    overload(&cluster, text, build, keys, time, &mut failures).context(name)?;
                let labels = [name.to_owned(), nodes.to_string()];
                table.row(labels.into_iter().chain(figures));
            }
        }
    }
    table.print();
    anyhow::ensure!(
        failures.is_empty(),
        "errors other than `Overloaded`: {failures:?}"
    );
    Ok(())
}

fn connect(cluster: &Cluster) -> anyhow::Result<Connection> {
    Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)
}

fn fill(cluster: &Cluster, replicas: u8) -> anyhow::Result<()> {
    let mut connection = connect(cluster)?;
    connection.query(&format!(
        "CREATE KEYSPACE o WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    ))?;
    for statement in SCHEMA {
        connection.query(statement)?;
    }
    let points = "INSERT INTO o.points (k, g, v) VALUES (?, ?, ?)";
    for (text, is_series) in [(points, false), (APPEND, true)] {
        let (statement, mut row) = (connection.prepare(text)?, 0);
        connection.drive(64, up_to(usize::try_from(KEYS)?), || {
            row += 1;
            let (first, second) = if is_series {
                (0, row)
            } else {
                (row, row % 100)
            };
            statement.execute(vec![number(first), number(second), value(&[7; 100])])
        })?;
    }
    cluster.flush()
}

/// Measures the peak and the overload of one kind.
///
/// The peak is measured for as long as the overload, half before it and half after it. Both then include flushes and
/// compactions, and tables of the same average size.
fn overload(
    cluster: &Cluster,
    text: &str,
    build: Build,
    keys: u64,
    time: Duration,
    failures: &mut Vec<anyhow::Error>,
) -> anyhow::Result<[String; 8]> {
    let mut connection = connect(cluster)?;
    let statement = connection.prepare(text)?;
    let requests = (0..keys).map(|key| Encoded::new(build(&statement, key)));
    let requests: Vec<Encoded> = requests.collect::<anyhow::Result<_>>()?;
    let mut next = Encoded::in_turn(&requests)?;

    let (mut burst_rate, mut best_in_flight) = (0.0, 0);
    for in_flight in IN_FLIGHT {
        let trial = time / 15;
        let rate = connection.saturate(in_flight, trial, &mut next)? as f64 / trial.as_secs_f64();
        if rate > burst_rate {
            (burst_rate, best_in_flight) = (rate, in_flight);
        } else if rate < burst_rate / 2.0 {
            break;
        }
    }
    anyhow::ensure!(burst_rate > 0.0, "all requests were rejected");

    let cpu_at_start = cluster.cpu()?;
    let before = connection.saturate(best_in_flight, time / 2, &mut next)?;
    let cpu_before = cluster.cpu()?;
    let offered = LOAD_FACTOR * burst_rate.max(2.0 * before as f64 / time.as_secs_f64());
    let mut loaded = connection.offer(offered, time, &mut next)?;
    let cpu = cluster.cpu()?.saturating_sub(cpu_before);
    let after = connect(cluster)?.saturate(best_in_flight, time / 2, &mut next)?;
    let peak_cpu = cluster.cpu()?.saturating_sub(cpu_at_start + cpu);
    failures.extend(loaded.failure.take());

    let (at_peak, answered) = (
        (before + after) as f64,
        (loaded.in_time + loaded.late) as f64,
    );
    let peak = at_peak / time.as_secs_f64();
    let goodput = answered / (time + loaded.recovery_time).as_secs_f64();
    let per_cpu = answered / cpu.as_secs_f64() / (at_peak / peak_cpu.as_secs_f64());
    let rate = |count: u64| format!("{:.0}", count as f64 / time.as_secs_f64());
    Ok([
        format!("{peak:.0}"),
        rate(loaded.due),
        format!("{goodput:.0}"),
        rate(loaded.refused),
        loaded.failed.to_string(),
        format!(
            "{:.0}",
            loaded.latencies.value_at_quantile(0.99) as f64 / 1e3
        ),
        format!("{:.0}%", 100.0 * goodput / peak),
        format!("{:.0}%", 100.0 * per_cpu),
    ])
}
