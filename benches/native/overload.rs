//! Measures the goodput of each kind of request at three times its peak rate.

use anyhow::Context;
use quorate_benches::native::{Connection, Statement, number, until, up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table};
use quorate_frame::{BatchKind, Request};
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// The length of the overload. It must be far longer than the timeouts. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 15;
const LOAD_FACTOR: f64 = 3.0;
/// The peak is the best result with these numbers of requests in flight.
const IN_FLIGHT: [usize; 2] = [16, 128];
/// The client waits three seconds for its last responses, so no timeout may be longer.
const SETTINGS: [&str; 2] = ["read_timeout_ms=2000", "range_timeout_ms=2000"];
const KEYS: u64 = 10_000;
const LARGE_BYTES: usize = 1 << 20;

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
        |statement, key| statement.execute(vec![number(key), number(KEYS + key)]),
    ),
    ("batch", APPEND, |statement, key| {
        let row = |c| vec![number(1 + key), number(c), value(&[7; 20])];
        statement.batch(BatchKind::Unlogged, (0..100).map(row))
    }),
    ("large write", PUT, |statement, key| {
        statement.execute(vec![number(key % 100), value(&vec![7; LARGE_BYTES])])
    }),
];

fn by_key(statement: &Statement, key: u64) -> Request {
    statement.execute(vec![number(key)])
}

pub(crate) async fn measure(run: &Run) -> anyhow::Result<Table> {
    let mut table = Table::new(
        "Goodput at three times the peak rate; the target is 80% of the peak",
        &[
            "request",
            "nodes",
            "peak/s",
            "offered/s",
            "answered/s",
            "rejected/s",
            "of the peak",
            "of the peak, per server CPU-s",
        ],
    );
    let time = run.seconds(SECONDS)?;
    for nodes in [1, 3] {
        let cluster = Cluster::start(nodes, &SETTINGS)?;
        cluster.wait_until_ready().await?;
        fill(&cluster, nodes)?;
        for (name, text, build) in KINDS {
            if run.wants(&format!("overload {name}")) {
                let figures = overload(&cluster, text, build, time).context(name)?;
                let labels = [name.to_owned(), nodes.to_string()];
                table.row(labels.into_iter().chain(figures));
            }
        }
    }
    Ok(table)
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

/// Measures the peak and then the overload of one kind. Fails on any error other than `Overloaded`.
fn overload(
    cluster: &Cluster,
    text: &str,
    build: Build,
    time: Duration,
) -> anyhow::Result<[String; 6]> {
    let mut connection = connect(cluster)?;
    let statement = connection.prepare(text)?;
    let mut key = 0;
    let mut next = || {
        key = (key + 1) % KEYS;
        build(&statement, key)
    };
    let (mut peak, mut peak_per_cpu) = (0.0_f64, 0.0_f64);
    for in_flight in IN_FLIGHT {
        let cpu_before = cluster.cpu()?;
        let Ok(driven) = connection.drive(in_flight, until(time / 5), &mut next) else {
            // This many large requests already exceed the capacity. The connection still has responses to read.
            anyhow::ensure!(peak > 0.0, "requests failed with {in_flight} in flight");
            connection = connect(cluster)?;
            break;
        };
        let (count, cpu) = (
            driven.latencies.len() as f64,
            cluster.cpu()?.saturating_sub(cpu_before),
        );
        peak = peak.max(count / driven.elapsed.as_secs_f64());
        peak_per_cpu = peak_per_cpu.max(count / cpu.as_secs_f64());
    }
    let cpu_before = cluster.cpu()?;
    let loaded = connection.drive_open_loop(LOAD_FACTOR * peak, time, &mut next)?;
    let cpu = cluster.cpu()?.saturating_sub(cpu_before);
    let answered = (loaded.in_time + loaded.late) as f64;
    let goodput = answered / (time + loaded.recovery_time).as_secs_f64();
    let rate = |count: u64| format!("{:.0}", count as f64 / time.as_secs_f64());
    Ok([
        format!("{peak:.0}"),
        rate(loaded.due),
        format!("{goodput:.0}"),
        rate(loaded.refused),
        format!("{:.0}%", 100.0 * goodput / peak),
        format!(
            "{:.0}%",
            100.0 * answered / cpu.as_secs_f64() / peak_per_cpu
        ),
    ])
}
