//! Scaling benchmarks. Rows, tables and connections are compared with Cassandra. Nodes and threads are
//! measured for Quorate only, because each Cassandra node would need gigabytes of memory.

use crate::{Server, charts, joined};
use anyhow::Context;
use quorate_benches::native::{ClosedLoopResult, Connection, Statement, number, until, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Table, cpu, micros, per_second};
use quorate_frame::{Request, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The maximum number of rows, chosen to keep the run short. `QUORATE_BENCH_ROWS` overrides it.
const ROWS_MAX: u64 = 1_000_000;
const TABLES: [usize; 4] = [1, 100, 1_000, 5_000];
/// The time that a server gets to create its tables.
const CREATE_TABLES_TIMEOUT: Duration = Duration::from_mins(1);
const CONNECTIONS: [usize; 4] = [1, 100, 1_000, 9_000];
const NODES: [u8; 4] = [1, 3, 5, 9];
/// The number of rows in benchmarks that do not vary it.
const BASE_ROWS: u64 = 10_000;
const IN_FLIGHT: usize = 128;
const VALUE_BYTES: usize = 100;

/// The prepared statements for random point reads and writes of one table.
struct Points {
    write: Statement,
    read: Statement,
    random: Random,
}

impl Points {
    fn new(connection: &mut Connection, table: &str) -> anyhow::Result<Self> {
        connection.query(&format!(
            "CREATE TABLE {table} (k bigint PRIMARY KEY, v blob)"
        ))?;
        Self::of(connection, table)
    }

    fn of(connection: &mut Connection, table: &str) -> anyhow::Result<Self> {
        Ok(Self {
            write: connection.prepare(&format!("INSERT INTO {table} (k, v) VALUES (?, ?)"))?,
            read: connection.prepare(&format!("SELECT v FROM {table} WHERE k = ?"))?,
            random: Random::new(7),
        })
    }

    fn write(&mut self, key: u64) -> Request {
        let value = WireValue::Bytes(self.random.bytes(VALUE_BYTES).into());
        self.write.execute(vec![number(key), value])
    }

    fn read(&mut self, rows: u64) -> Request {
        self.read.execute(vec![number(self.random.below(rows))])
    }

    fn fill(
        &mut self,
        connection: &mut Connection,
        from: u64,
        to: u64,
    ) -> anyhow::Result<ClosedLoopResult> {
        let mut key = from;
        connection.drive(IN_FLIGHT, up_to(usize::try_from(to - from)?), || {
            key += 1;
            self.write(key - 1)
        })
    }
}

/// Returns the CPU microseconds per request and the p99 latency in milliseconds.
fn cost(
    cpu: impl Fn() -> anyhow::Result<Duration>,
    run: impl FnOnce() -> anyhow::Result<ClosedLoopResult>,
) -> anyhow::Result<(f64, f64)> {
    let before = cpu()?;
    let seen = run()?;
    let each = micros(cpu()?.saturating_sub(before), seen.latencies.len());
    let slow = seen.latencies.value_at_quantile(0.99) as f64 / 1e3;
    Ok((each, slow))
}

fn mib(process: u32) -> anyhow::Result<String> {
    Ok((cpu::resident_bytes(process)? >> 20).to_string())
}

pub(crate) fn rows(servers: &mut [Server], time: Duration, folder: &Path) -> anyhow::Result<()> {
    let most = std::env::var("QUORATE_BENCH_ROWS").ok();
    let most = most.map_or(Ok(ROWS_MAX), |text| text.parse())?;
    let mut table = Table::new(
        "More and more rows of 100 bytes, each written once, read at random",
        &[
            "rows",
            "server",
            "write, CPU µs",
            "read, CPU µs",
            "read, p99 ms",
            "memory, MiB",
        ],
    );
    let (mut lines, mut names) = (Vec::new(), Vec::new());
    for server in servers {
        let (connection, process) = (&mut server.connection, server.process);
        let mut points = Points::new(connection, "compare.rows")?;
        let (mut filled, mut line) = (0, Vec::new());
        while filled < most {
            let rows = (filled * 10).clamp(BASE_ROWS, most);
            let of_process = || cpu::of_process(process);
            let (write, _) = cost(of_process, || points.fill(connection, filled, rows))?;
            let reads = || connection.drive(IN_FLIGHT, until(time), || points.read(rows));
            let (read, slow) = cost(of_process, reads)?;
            table.row([
                rows.to_string(),
                server.name.to_owned(),
                format!("{write:.1}"),
                format!("{read:.1}"),
                format!("{slow:.2}"),
                mib(process)?,
            ]);
            line.push(read);
            filled = rows;
        }
        lines.push(line);
        names.push(server.name);
    }
    table.print();
    let title = format!("CPU µs for a read, ten times as many rows at each step: 10,000 to {most}");
    charts::lines(folder, "rows", &title, &names, &lines)
}

pub(crate) fn tables(servers: &mut [Server], time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "More and more tables, written to at random; a server has a minute to make them",
        &[
            "tables",
            "server",
            "ms to make one",
            "write, CPU µs",
            "write, p99 ms",
            "memory, MiB",
        ],
    );
    for server in servers {
        let (connection, process) = (&mut server.connection, server.process);
        let (mut all, begun) = (Vec::new(), Instant::now());
        for count in TABLES {
            let (had, since) = (all.len(), Instant::now());
            while all.len() < count && begun.elapsed() < CREATE_TABLES_TIMEOUT {
                all.push(Points::new(connection, &format!("compare.t{}", all.len()))?);
            }
            let made = all.len() - had;
            if made == 0 {
                break;
            }
            let each = since.elapsed().as_secs_f64() * 1e3 / made as f64;
            let mut random = Random::new(8);
            let next = || {
                let place = random.below(all.len() as u64) as usize;
                let key = random.below(BASE_ROWS);
                let table = all.get_mut(place);
                table.map_or(Request::Options, |table| table.write(key))
            };
            let writes = || connection.drive(IN_FLIGHT, until(time), next);
            let cost = cost(|| cpu::of_process(process), writes);
            let has_failed = cost.is_err();
            let [write, slow] = cost.map_or_else(
                |_| ["fails", "fails"].map(str::to_owned),
                |(write, slow)| [format!("{write:.1}"), format!("{slow:.2}")],
            );
            table.row([
                all.len().to_string(),
                server.name.to_owned(),
                format!("{each:.1}"),
                write,
                slow,
                mib(process)?,
            ]);
            if has_failed {
                break;
            }
        }
    }
    table.print();
    Ok(())
}

pub(crate) fn connections(servers: &mut [Server], time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "More and more connections, 128 of which ask for a row at a time",
        &[
            "connections",
            "server",
            "read, CPU µs",
            "reads/s",
            "memory, MiB",
        ],
    );
    for server in servers {
        let mut points = Points::new(&mut server.connection, "compare.asked")?;
        points.fill(&mut server.connection, 0, BASE_ROWS)?;
        let mut all = Vec::new();
        for count in CONNECTIONS {
            while all.len() < count {
                all.push(Connection::open(&server.address, ConsistencyLevel::One)?);
            }
            let (before, begun) = (cpu::of_process(server.process)?, Instant::now());
            let (mut next, mut reads) = (0, 0);
            while begun.elapsed() < time {
                let asked = next..count.min(next + IN_FLIGHT);
                let asked = all.get_mut(asked).context("no connections")?;
                for connection in &mut *asked {
                    connection.send(points.read(BASE_ROWS))?;
                }
                for connection in &mut *asked {
                    connection.answer()?;
                }
                reads += asked.len() as u64;
                next = (next + IN_FLIGHT) % count.next_multiple_of(IN_FLIGHT);
            }
            let cpu = cpu::of_process(server.process)?.saturating_sub(before);
            table.row([
                count.to_string(),
                server.name.to_owned(),
                format!("{:.1}", micros(cpu, reads)),
                per_second(reads, begun.elapsed()),
                mib(server.process)?,
            ]);
        }
    }
    table.print();
    Ok(())
}

/// Measures writes and reads on clusters of increasing size.
pub(crate) fn nodes(runtime: &Runtime, time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "More and more nodes, at most three replicas, QUORUM, 128 in flight: CPU of all nodes",
        &[
            "nodes",
            "write, CPU µs",
            "read, CPU µs",
            "write, p99 ms",
            "read, p99 ms",
            "memory of each, MiB",
        ],
    );
    for count in NODES {
        let cluster = Cluster::start(count, &[])?;
        drop(runtime.block_on(cluster.wait_until_ready())?);
        let mut connection =
            Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)?;
        let mut points = filled(&mut connection, count.min(3))?;
        let writes = || points.fill(&mut connection, BASE_ROWS, 5 * BASE_ROWS);
        let (write, slow_write) = cost(|| cluster.cpu(), writes)?;
        let reads = || connection.drive(IN_FLIGHT, until(time), || points.read(5 * BASE_ROWS));
        let (read, slow_read) = cost(|| cluster.cpu(), reads)?;
        table.row([
            count.to_string(),
            format!("{write:.1}"),
            format!("{read:.1}"),
            format!("{slow_write:.2}"),
            format!("{slow_read:.2}"),
            ((cluster.resident_bytes()? >> 20) / u64::from(count)).to_string(),
        ]);
    }
    table.print();
    Ok(())
}

fn filled(connection: &mut Connection, replicas: u8) -> anyhow::Result<Points> {
    connection.query(&format!(
        "CREATE KEYSPACE curve WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    ))?;
    let mut points = Points::new(connection, "curve.points")?;
    points.fill(connection, 0, BASE_ROWS)?;
    Ok(points)
}

/// Measures one node with an increasing number of worker threads. The client shares the same cores.
pub(crate) fn threads(runtime: &Runtime, time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "More and more threads for requests, one node, four connections with 32 reads in flight each",
        &["threads", "read, CPU µs", "reads/s"],
    );
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut count = 1;
    while count <= cores {
        let cluster = Cluster::start(1, &[&format!("worker_threads={count}")])?;
        drop(runtime.block_on(cluster.wait_until_ready())?);
        let address = cluster.native_address(1);
        filled(&mut Connection::open(&address, ConsistencyLevel::One)?, 1)?;
        let before = cluster.cpu()?;
        let reads = thread::scope(|scope| {
            let clients = [(); 4].map(|()| {
                scope.spawn(|| {
                    let mut connection = Connection::open(&address, ConsistencyLevel::One)?;
                    let mut points = Points::of(&mut connection, "curve.points")?;
                    let reads = connection.drive(32, until(time), || points.read(BASE_ROWS))?;
                    anyhow::Ok(reads.latencies.len())
                })
            });
            clients.into_iter().map(joined).sum::<anyhow::Result<u64>>()
        })?;
        let cpu = cluster.cpu()?.saturating_sub(before);
        table.row([
            count.to_string(),
            format!("{:.1}", micros(cpu, reads)),
            per_second(reads, time),
        ]);
        count *= 2;
    }
    table.print();
    Ok(())
}
