//! Compares the same requests in flight on one connection and on sixteen.
//!
//! One connection must be able to use all cores, and offloading its requests must not cost more than it gains.

use anyhow::anyhow;
use quorate_benches::native::{Connection, Encoded, number, up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table, micros, per_second};
use quorate_types::ConsistencyLevel;
use std::thread;
use std::time::Duration;

/// The length of each round. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 2;
const ROUNDS: u32 = 3;
const CONNECTIONS: [usize; 2] = [1, 16];
/// The requests in flight on all connections together.
const IN_FLIGHT: [usize; 2] = [128, 1_024];
const KEYS: u64 = 50_000;

const READ: &str = "SELECT v FROM p.points WHERE k = ?";
const WRITE: &str = "INSERT INTO p.points (k, v) VALUES (?, ?)";

#[derive(Default)]
struct Totals {
    requests: u64,
    elapsed: Duration,
    cpu: Duration,
}

pub(crate) async fn measure(run: &Run) -> anyhow::Result<Table> {
    let mut table = Table::new(
        "One node, with one connection and with sixteen",
        &[
            "request",
            "in flight",
            "connections",
            "CPU µs/op",
            "ops/s",
            "cores used",
        ],
    );
    let time = run.seconds(SECONDS)?;
    let cluster = Cluster::start(1, &[])?;
    cluster.wait_until_ready().await?;
    let mut connection = connect(&cluster)?;
    connection.query(
        "CREATE KEYSPACE p WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    )?;
    connection.query("CREATE TABLE p.points (k bigint PRIMARY KEY, v blob)")?;
    let (read, write) = (connection.prepare(READ)?, connection.prepare(WRITE)?);
    let put = |key| write.execute(vec![number(key), value(&[7; 300])]);
    let mut key = 0;
    connection.drive(128, up_to(usize::try_from(KEYS)?), || {
        key += 1;
        put(key)
    })?;
    cluster.flush()?;
    let reads = (1..=KEYS).map(|key| Encoded::new(read.execute(vec![number(key)])));
    let reads: Vec<Encoded> = reads.collect::<anyhow::Result<_>>()?;
    let writes = (1..=KEYS).map(|key| Encoded::new(put(key)));
    let writes: Vec<Encoded> = writes.collect::<anyhow::Result<_>>()?;
    for (name, requests) in [("read", &reads), ("write", &writes)] {
        for in_flight in IN_FLIGHT {
            let totals = alternate(&cluster, requests, in_flight, time)?;
            for (connections, total) in CONNECTIONS.into_iter().zip(totals) {
                table.row([
                    name.to_owned(),
                    in_flight.to_string(),
                    connections.to_string(),
                    format!("{:.1}", micros(total.cpu, total.requests)),
                    per_second(total.requests, total.elapsed),
                    format!("{:.2}", total.cpu.div_duration_f64(total.elapsed)),
                ]);
            }
        }
    }
    Ok(table)
}

fn connect(cluster: &Cluster) -> anyhow::Result<Connection> {
    Connection::open(&cluster.native_address(1), ConsistencyLevel::One)
}

/// Runs rounds with each number of connections in turn. The first round is not counted.
fn alternate(
    cluster: &Cluster,
    requests: &[Encoded],
    in_flight: usize,
    time: Duration,
) -> anyhow::Result<[Totals; 2]> {
    let mut totals: [Totals; 2] = Default::default();
    for round in 0..=ROUNDS {
        for (connections, total) in CONNECTIONS.into_iter().zip(&mut totals) {
            let before = cluster.cpu()?;
            let answered = saturate(cluster, requests, connections, in_flight, time)?;
            if round > 0 {
                total.requests += answered;
                total.elapsed += time;
                total.cpu += cluster.cpu()?.saturating_sub(before);
            }
        }
    }
    Ok(totals)
}

/// Divides the requests among connections that each have a thread, and returns the number of answers.
fn saturate(
    cluster: &Cluster,
    requests: &[Encoded],
    connections: usize,
    in_flight: usize,
    time: Duration,
) -> anyhow::Result<u64> {
    thread::scope(|scope| {
        let mut clients = Vec::new();
        for own in requests.chunks(requests.len().div_ceil(connections)) {
            let (mut connection, next) = (connect(cluster)?, Encoded::in_turn(own)?);
            let client = move || connection.saturate(in_flight / connections, time, next);
            clients.push(scope.spawn(client));
        }
        let answers = clients.into_iter().map(thread::ScopedJoinHandle::join);
        answers
            .map(|answered| answered.map_err(|_| anyhow!("a client panicked"))?)
            .sum()
    })
}
