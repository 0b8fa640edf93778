//! Sends the same requests to one Quorate node and one Apache Cassandra node on this machine, in
//! alternating rounds, and reports the medians. If Cassandra cannot run, only Quorate is measured.
//!
//! Both use their defaults, except that Cassandra's heap is smaller than its scripts would choose. By
//! default, Quorate syncs its commit log before it acknowledges a write; Cassandra syncs every ten
//! seconds.
//!
//! The sections `application` and `replicated` ([`suites`]) start their own servers, give Cassandra its
//! fastest storage settings, and use latte as the client. `QUORATE_BENCH_ROWS` sets their size. The
//! [`transactions`] sections run on three nodes, and compare with Cassandra 6.

mod charts;
mod curves;
mod deployment;
mod runner;
mod suites;
mod transactions;
mod workloads;

use anyhow::Context;
use charts::Bar;
use quorate_benches::cassandra::Cassandra;
use quorate_benches::native::{Connection, OpenLoopResult, until};
use quorate_benches::nodes::Cluster;
use quorate_benches::slow_disk::SlowDisk;
use quorate_benches::{Run, Table, cpu, warm_up};
use quorate_types::ConsistencyLevel;
use std::iter::once;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use workloads::{Client, QUEUE_ROW_PERIOD, WORKLOADS};

/// The measurement time for each kind of request in each round. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 4;
const ROUNDS: usize = 3;
/// The rate of small reads, per second, during concurrent writes.
const SMALL_READS: f64 = 1_000.0;
/// The number of intervals in the queue benchmark. The p99 latency is reported for each.
const INTERVALS: u32 = 10;
/// The length of a queue interval as a multiple of the measurement time. By default, all intervals
/// together take ten minutes.
const QUEUE_INTERVAL_FACTOR: u32 = 15;
/// The delays that the slow disk adds to each sync, in milliseconds.
const SLOW: [u64; 4] = [0, 1, 5, 20];
/// The sections that share one [`ServerPair`].
const PAIR_SECTIONS: [&str; 8] = [
    "requests",
    "beside",
    "overload",
    "queue",
    "connections",
    "rows",
    "tables",
    "processes",
];

/// A server under test.
struct Server {
    name: &'static str,
    address: String,
    process: u32,
    /// The disk usage in MiB after the initial load.
    disk: String,
    started_after: Duration,
    connection: Connection,
    client: Client,
}

/// CPU microseconds per request, requests per second, and p99 latency in milliseconds.
type RoundStats = [f64; 3];

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("compare") else {
        return Ok(());
    };
    let time = run.seconds(SECONDS)?;
    let runtime = Runtime::new()?;
    if PAIR_SECTIONS.iter().any(|section| run.wants(section)) {
        let pair = ServerPair::start(&runtime, &[])?;
        side_by_side(pair, &run, time)?;
    }
    if run.wants("slow disk") {
        let disk = SlowDisk::new()?;
        let pair = ServerPair::start(&runtime, &disk.launcher())?;
        on_a_slow_disk(pair, &disk, time)?;
    }
    if run.wants("nodes") {
        curves::nodes(&runtime, time)?;
    }
    if run.wants("threads") {
        curves::threads(&runtime, time)?;
    }
    transactions::measure(&run, &runtime, time)?;
    for suite in [
        suites::application(run.rows(3_000_000)?),
        suites::replicated(run.rows(1_000_000)?),
    ] {
        if run.wants(suite.name) {
            runner::measure(&suite, &run, &runtime)?;
        }
    }
    Ok(())
}

fn side_by_side(pair: ServerPair, run: &Run, time: Duration) -> anyhow::Result<()> {
    let ServerPair { mut servers, .. } = pair;
    let charts = charts::folder()?;
    if run.wants("requests") {
        requests(&mut servers, run, time, &charts)?;
    }
    if run.wants("beside") {
        beside(&mut servers, time)?;
    }
    if run.wants("overload") {
        overload(&mut servers, time, &charts)?;
    }
    if run.wants("queue") {
        queue(&mut servers, time * QUEUE_INTERVAL_FACTOR, &charts)?;
    }
    if run.wants("connections") {
        curves::connections(&mut servers, time)?;
    }
    if run.wants("rows") {
        curves::rows(&mut servers, time, &charts)?;
    }
    if run.wants("tables") {
        curves::tables(&mut servers, time)?;
    }
    processes(&servers)
}

/// One Quorate node and one Cassandra node, with the same rows.
struct ServerPair {
    servers: Vec<Server>,
    _ours: Cluster,
    _theirs: Option<Cassandra>,
}

impl ServerPair {
    /// Starts both servers, under `launcher` if it is not empty.
    fn start(runtime: &Runtime, launcher: &[String]) -> anyhow::Result<Self> {
        let begun = Instant::now();
        let ours = Cluster::start_with(launcher, &std::env::temp_dir(), 1, &[])?;
        drop(runtime.block_on(ours.wait_until_ready())?);
        let started_after = begun.elapsed();
        let process = *ours.pids().first().context("no process")?;
        let (address, folder) = (ours.native_address(1), ours.folder());
        let mut servers = vec![Server::new(
            "Quorate",
            address,
            process,
            folder,
            started_after,
        )?];
        let theirs = Cassandra::start(launcher);
        let theirs = theirs.inspect_err(|error| eprintln!("    without Cassandra: {error:#}"));
        if let Ok(theirs) = &theirs {
            let (address, folder) = (Cassandra::address(), theirs.folder());
            let (process, after) = (theirs.process(), theirs.started_after);
            servers.push(Server::new("Cassandra", address, process, folder, after)?);
        }
        Ok(Self {
            servers,
            _ours: ours,
            _theirs: theirs.ok(),
        })
    }
}

impl Server {
    fn new(
        name: &'static str,
        address: String,
        process: u32,
        folder: &Path,
        started_after: Duration,
    ) -> anyhow::Result<Self> {
        let mut connection = Connection::open(&address, ConsistencyLevel::One)?;
        Client::fill(&mut connection)?;
        let du = Command::new("du").args(["-sm"]).arg(folder).output()?;
        let disk = String::from_utf8_lossy(&du.stdout);
        let disk = disk.split_whitespace().next().unwrap_or("?").to_owned();
        Ok(Self {
            name,
            client: Client::new(&mut connection, 1)?,
            address,
            process,
            disk,
            started_after,
            connection,
        })
    }

    fn warm_up(&mut self, workload: &workloads::Workload) -> anyhow::Result<()> {
        warm_up::until_steady(self.name, |period| {
            self.measure(workload, period).map(|[cpu, ..]| cpu)
        })
        .map(drop)
    }

    fn measure(
        &mut self,
        workload: &workloads::Workload,
        time: Duration,
    ) -> anyhow::Result<RoundStats> {
        let before = cpu::of_process(self.process)?;
        let client = &mut self.client;
        let seen = self
            .connection
            .drive(workload.in_flight, until(time), || workload.next(client))
            .with_context(|| format!("{}: {}", self.name, workload.name))?;
        let cpu = cpu::of_process(self.process)?.saturating_sub(before);
        let count = seen.latencies.len().max(1) as f64;
        let p99 = seen.latencies.value_at_quantile(0.99) as f64 / 1e3;
        let rate = count / seen.elapsed.as_secs_f64();
        Ok([cpu.as_secs_f64() * 1e6 / count, rate, p99])
    }
}

/// Returns the median of each statistic.
fn medians<const N: usize>(rounds: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|place| {
        let mut column: Vec<f64> = rounds
            .iter()
            .filter_map(|one| one.get(place).copied())
            .collect();
        column.sort_by(f64::total_cmp);
        column.get(column.len() / 2).copied().unwrap_or_default()
    })
}

/// Formats one figure of each server as `Quorate / Cassandra`, with a decimal place for small ones.
fn pair_of(figures: impl IntoIterator<Item = f64>) -> String {
    let texts: Vec<_> = figures
        .into_iter()
        .map(|figure| match figure.round() as u64 {
            0..10 => format!("{figure:.1}"),
            whole @ 10..1_000 => whole.to_string(),
            whole => format!("{},{:03}", whole / 1_000, whole % 1_000),
        })
        .collect();
    texts.join(" / ")
}

/// Applies [`pair_of`] to each of the servers' statistics.
fn pairs<const N: usize>(servers: &[[f64; N]]) -> [String; N] {
    std::array::from_fn(|place| pair_of(servers.iter().filter_map(|one| one.get(place).copied())))
}

fn requests(
    servers: &mut [Server],
    run: &Run,
    time: Duration,
    charts: &Path,
) -> anyhow::Result<()> {
    let mut table = Table::new(
        "Requests",
        &["Workload", "In flight", "CPU, µs", "Requests/s", "p99, ms"],
    );
    let (mut costs, mut tails) = (Vec::new(), Vec::new());
    for workload in &WORKLOADS {
        if !workload.is_wanted(run) {
            continue;
        }
        for server in servers.iter_mut() {
            server.warm_up(workload)?;
        }
        let mut rounds = vec![Vec::new(); servers.len()];
        for _ in 0..ROUNDS {
            for (server, stats) in servers.iter_mut().zip(&mut rounds) {
                stats.push(server.measure(workload, time)?);
            }
        }
        let found: Vec<RoundStats> = rounds.iter().map(|rounds| medians(rounds)).collect();
        table.row(
            [workload.name.to_owned(), workload.in_flight.to_string()]
                .into_iter()
                .chain(pairs(&found)),
        );
        let bar = |place: usize| Bar {
            name: workload.name.to_owned(),
            values: found
                .iter()
                .filter_map(|one| one.get(place).copied())
                .collect(),
        };
        costs.push(bar(0));
        tails.push(bar(2));
    }
    table.print_for_manual();
    let names: Vec<&str> = servers.iter().map(|server| server.name).collect();
    charts::bars(
        charts,
        "cpu",
        "CPU time of the server for each request, µs",
        &names,
        &costs,
    )?;
    charts::bars(charts, "p99", "p99 latency, ms", &names, &tails)
}

/// Runs the queue workload on both servers at once, since its load is light.
fn queue(servers: &mut [Server], interval: Duration, charts: &Path) -> anyhow::Result<()> {
    let mut table = Table::new("Queues", &["Elapsed", "Read p99, ms"]);
    let all = thread::scope(|scope| {
        let work = |server: &mut Server, turn: u32| {
            // The servers take turns. Otherwise the slower one would hold the cores while the other reads.
            thread::sleep(QUEUE_ROW_PERIOD / 2 * turn);
            let queue = server
                .client
                .queue(&mut server.connection, INTERVALS, interval);
            anyhow::Ok((server.name, queue?))
        };
        let working = servers
            .iter_mut()
            .zip(0..)
            .map(|(server, turn)| scope.spawn(move || work(server, turn)));
        let working: Vec<_> = working.collect();
        let ended = working.into_iter().map(joined);
        ended.collect::<anyhow::Result<Vec<_>>>()
    })?;
    let (names, lines): (Vec<_>, Vec<Vec<f64>>) = all.into_iter().unzip();
    for count in [1, INTERVALS] {
        table.row([
            format!("{} s", (interval * count).as_secs()),
            pair_of(
                lines
                    .iter()
                    .filter_map(|line| line.get(count as usize - 1).copied()),
            ),
        ]);
    }
    table.print_for_manual();
    let title = "Oldest row of a queue, p99 in ms, while more and more are deleted";
    charts::lines(charts, "queue", title, &names, &lines)
}

/// Measures small reads at a fixed rate, with and without concurrent writes of 1 MiB.
fn beside(servers: &mut [Server], time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "1,000 small reads per second, p99 in ms",
        &["server", "alone", "beside writes of 1 MiB", "times"],
    );
    for server in servers {
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            let alone = server.paced_reads(time)?;
            let write = |mut connection: Connection, mut writer: Client, time| {
                let written = connection.drive(1, until(time), || writer.write_large(1 << 20));
                Ok(written?.latencies.value_at_quantile(0.99) as f64 / 1e3)
            };
            let [together, _] = server.reads_beside(1, write, time)?;
            rounds.push([alone, together]);
        }
        let [alone, together] = medians(&rounds);
        table.row([
            server.name.to_owned(),
            format!("{alone:.2}"),
            format!("{together:.2}"),
            format!("{:.1}", together / alone),
        ]);
    }
    table.print();
    Ok(())
}

/// Measures whether slow syncs delay reads that need no disk access.
fn on_a_slow_disk(pair: ServerPair, disk: &SlowDisk, time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new("Slow disks", &["Delay", "Read p99, ms", "Write p99, ms"]);
    let ServerPair { mut servers, .. } = pair;
    for server in &mut servers {
        let maps = std::fs::read_to_string(format!("/proc/{}/maps", server.process))?;
        anyhow::ensure!(
            maps.contains("libc.so"),
            "{} is linked statically, so its syncs cannot be delayed",
            server.name
        );
        // These are the point writes and point reads.
        for workload in WORKLOADS.iter().take(2) {
            server.warm_up(workload)?;
        }
    }
    for slower in SLOW.map(Duration::from_millis) {
        disk.slow_by(slower)?;
        let mut found = Vec::new();
        for server in &mut servers {
            // Two writers, one for each of two cores.
            let write = |mut connection: Connection, mut writer: Client, time| {
                let written =
                    connection.drive_open_loop(SMALL_READS / 2.0, time, || writer.write(300));
                Ok(written?.latencies.value_at_quantile(0.99) as f64 / 1e3)
            };
            found.push(server.reads_beside(2, write, time)?);
        }
        table.row(once(format!("{} ms", slower.as_millis())).chain(pairs(&found)));
    }
    table.print_for_manual();
    Ok(())
}

/// Joins a client thread and returns its result.
pub(crate) fn joined<T>(
    thread: thread::ScopedJoinHandle<'_, anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let ended = thread.join();
    ended.unwrap_or_else(|_| Err(anyhow::anyhow!("a client panicked")))
}

impl Server {
    /// Measures small reads while `writers` clients write on their own connections. Returns the reads'
    /// p99 latency and the highest p99 of the writers, in milliseconds.
    fn reads_beside(
        &mut self,
        writers: u64,
        write: impl Fn(Connection, Client, Duration) -> anyhow::Result<f64> + Copy + Send,
        time: Duration,
    ) -> anyhow::Result<[f64; 2]> {
        thread::scope(|scope| {
            let mut writing = Vec::new();
            for seed in 0..writers {
                let mut other = Connection::open(&self.address, ConsistencyLevel::One)?;
                let writer = Client::new(&mut other, 2 + seed)?;
                let longer = time + Duration::from_millis(500);
                writing.push(scope.spawn(move || write(other, writer, longer)));
            }
            thread::sleep(Duration::from_millis(250));
            let reads = self.paced_reads(time)?;
            let mut slowest = 0.0;
            for writes in writing {
                slowest = joined(writes)?.max(slowest);
            }
            Ok([reads, slowest])
        })
    }

    /// Returns the p99 latency of reads at a fixed rate, in milliseconds from their scheduled time.
    fn paced_reads(&mut self, time: Duration) -> anyhow::Result<f64> {
        let client = &mut self.client;
        let seen = self
            .connection
            .drive_open_loop(SMALL_READS, time, || client.read())?;
        Ok(seen.latencies.value_at_quantile(0.99) as f64 / 1e3)
    }
}

/// Sends open-loop writes at one, two and four times the server's capacity.
fn overload(servers: &mut [Server], time: Duration, charts: &Path) -> anyhow::Result<()> {
    let mut table = Table::new(
        "Overload",
        &[
            "Load",
            "Offered/s",
            "Answered within 100 ms",
            "Rejected",
            "Recovery, ms",
        ],
    );
    let mut bars = Vec::new();
    let mut loads = [1.0, 2.0, 4.0].map(|times| (times, Vec::new()));
    for server in servers {
        let workload = WORKLOADS.first().context("no workload")?;
        let [_, capacity, ..] = server.measure(workload, time)?;
        for (times, found) in &mut loads {
            let client = &mut server.client;
            let next = || client.write(300);
            let OpenLoopResult {
                due,
                in_time,
                refused,
                recovery_time,
                ..
            } = server
                .connection
                .drive_open_loop(capacity * *times, time, next)?;
            let rate = |count: u64| count as f64 / time.as_secs_f64();
            found.push([
                rate(due),
                rate(in_time),
                rate(refused),
                recovery_time.as_secs_f64() * 1e3,
            ]);
            bars.push(Bar {
                name: format!("{}, {times:.0} times as much", server.name),
                values: vec![in_time as f64 / (capacity * time.as_secs_f64()) * 100.0],
            });
        }
    }
    for (times, found) in loads {
        table.row(once(format!("{times}×")).chain(pairs(&found)));
    }
    table.print_for_manual();
    let title = "Writes answered within 100 ms, percent of the capacity";
    charts::bars(charts, "overload", title, &["in time"], &bars)
}

fn processes(servers: &[Server]) -> anyhow::Result<()> {
    let mut table = Table::new(
        "The processes: memory after all requests, disk for the same rows",
        &[
            "server",
            "from start to service, s",
            "memory, MiB",
            "disk, MiB",
        ],
    );
    for server in servers {
        table.row([
            server.name.to_owned(),
            format!("{:.1}", server.started_after.as_secs_f64()),
            (cpu::resident_bytes(server.process)? >> 20).to_string(),
            server.disk.clone(),
        ]);
    }
    table.print();
    Ok(())
}
