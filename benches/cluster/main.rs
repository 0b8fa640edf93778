//! Benchmarks real nodes on one machine through the Rust driver: server CPU time per write and read,
//! client-side latency, memory and startup time.
//!
//! The primary measurement is the nodes' CPU time (`utime + stime` of their processes). The client shares
//! the machine's cores with the nodes, so throughput depends as much on the client as on them.

mod load;
mod model;

use load::{Kind, Load, Measurement};
use quorate_benches::flights::Flights;
use quorate_benches::nodes::{Cluster, Started, Stop, binary};
use quorate_benches::{Run, Table, micros, per_second};
use quorate_client::{Client, ConsistencyLevel};
use std::time::{Duration, Instant};

/// The number of rows that are read and written.
const ROWS: u64 = 50_000;
const IN_FLIGHT: [usize; 3] = [1, 16, 128];
const WARM_UP: Duration = Duration::from_millis(400);
/// The measurement time for each kind of request. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 2;
const IDLE: Duration = Duration::from_secs(3);

/// A cluster configuration and the loads to measure on it.
struct Section {
    name: &'static str,
    nodes: u8,
    sync: &'static str,
    levels: &'static [ConsistencyLevel],
    in_flight: &'static [usize],
}

const SECTIONS: [Section; 3] = [
    Section {
        name: "one",
        nodes: 1,
        sync: "group",
        levels: &[ConsistencyLevel::One],
        in_flight: &IN_FLIGHT,
    },
    Section {
        name: "three",
        nodes: 3,
        sync: "group",
        levels: &[ConsistencyLevel::One, ConsistencyLevel::Quorum],
        in_flight: &IN_FLIGHT,
    },
    Section {
        name: "periodic",
        nodes: 3,
        sync: "periodic",
        levels: &[ConsistencyLevel::Quorum],
        in_flight: &[16, 128],
    },
];

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("cluster") else {
        return Ok(());
    };
    eprintln!("    nodes run {}", binary()?.display());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut report = Report::new();
        if run.wants("start") {
            start_up(&mut report).await?;
        }
        let time = run.seconds(SECONDS)?;
        for section in &SECTIONS {
            if run.wants(section.name) {
                requests(&mut report, &run, section, time).await?;
            }
        }
        if run.wants("model") {
            data_model(&mut report, time).await?;
        }
        if run.wants("conditional") {
            conditional(&mut report, &run, time).await?;
        }
        if run.wants("flights") {
            flights(&mut report).await?;
        }
        report.print();
        Ok(())
    })
}

/// The result tables, which are printed at the end of the run.
struct Report {
    requests: Table,
    memory: Table,
    start: Table,
}

impl Report {
    fn new() -> Self {
        Self {
            requests: Table::new(
                "Requests through gRPC sessions, rows of 300 bytes",
                &[
                    "request",
                    "nodes",
                    "log sync",
                    "in flight",
                    "cluster CPU µs/op",
                    "ops per server CPU-s",
                    "client CPU µs/op",
                    "ops/s",
                    "p50 ms",
                    "p99 ms",
                ],
            ),
            memory: Table::new(
                "Memory and idle CPU",
                &["nodes", "when", "RSS of each node, MiB", "CPU of all, ms/s"],
            ),
            start: Table::new(
                "From exec to the first answered request, one node",
                &["start", "ms", "CPU ms"],
            ),
        }
    }

    fn request(
        &mut self,
        name: &str,
        section: &Section,
        in_flight: usize,
        measurement: &Measurement,
    ) {
        let quantile = |share| measurement.latencies.value_at_quantile(share) as f64 / 1e3;
        self.requests.row([
            name.to_owned(),
            section.nodes.to_string(),
            section.sync.to_owned(),
            in_flight.to_string(),
            format!(
                "{:.1}",
                micros(measurement.server_cpu, measurement.operations)
            ),
            per_second(measurement.operations, measurement.server_cpu),
            format!(
                "{:.1}",
                micros(measurement.client_cpu, measurement.operations)
            ),
            per_second(measurement.operations, measurement.elapsed),
            format!("{:.2}", quantile(0.5)),
            format!("{:.2}", quantile(0.99)),
        ]);
    }

    async fn memory(&mut self, cluster: &Cluster, when: &str) -> anyhow::Result<()> {
        let before = cluster.cpu()?;
        tokio::time::sleep(IDLE).await;
        let spent = cluster.cpu()?.saturating_sub(before);
        let resident: Vec<String> = cluster.resident_mib()?.iter().map(u64::to_string).collect();
        let idle = spent.as_secs_f64() * 1e3 / IDLE.as_secs_f64();
        self.memory.row([
            resident.len().to_string(),
            when.to_owned(),
            resident.join(", "),
            format!("{idle:.0}"),
        ]);
        Ok(())
    }

    fn started(&mut self, how: &str, started: Started) {
        self.start.row([
            how.to_owned(),
            format!("{:.0}", started.after.as_secs_f64() * 1e3),
            format!("{:.0}", started.cpu.as_secs_f64() * 1e3),
        ]);
    }

    fn print(&self) {
        self.requests.print();
        self.memory.print();
        self.start.print();
    }
}

/// Measures one node's startup: on an empty directory, after a clean stop, and after `kill -9`.
async fn start_up(report: &mut Report) -> anyhow::Result<()> {
    let begun = Instant::now();
    let mut cluster = Cluster::start(1, &[])?;
    let first = "CREATE KEYSPACE IF NOT EXISTS first WITH replication = \
                 {'class': 'SimpleStrategy', 'replication_factor': 1}";
    let started = cluster.first_answer(begun, first).await?;
    report.started("first, on an empty directory", started);

    let client = cluster.wait_until_ready().await?;
    let load = Load::prepare(&client, 1, ROWS).await?;
    load.fill(&client, ConsistencyLevel::One).await?;
    cluster.stop(Stop::Clean)?;
    let read = "SELECT v FROM bench.kv WHERE k = 7";
    let started = cluster.start_again(read).await?;
    report.started(&format!("after a clean stop, {ROWS} rows"), started);

    let client = cluster.wait_until_ready().await?;
    load.fill(&client, ConsistencyLevel::One).await?;
    cluster.stop(Stop::Kill)?;
    let started = cluster.start_again(read).await?;
    report.started(&format!("after kill -9, {ROWS} records to replay"), started);
    Ok(())
}

/// Measures reads and writes at each of the section's consistency and concurrency levels.
async fn requests(
    report: &mut Report,
    run: &Run,
    section: &Section,
    time: Duration,
) -> anyhow::Result<()> {
    let setting = format!("commit_log_sync={}", section.sync);
    let cluster = Cluster::start(section.nodes, &[&setting])?;
    let client = cluster.wait_until_ready().await?;
    if section.sync == "group" {
        report.memory(&cluster, "idle, empty").await?;
    }
    let result = measure_requests(report, run, section, &cluster, &client, time).await;
    if result.is_err() {
        cluster.print_logs();
    }
    result
}

async fn measure_requests(
    report: &mut Report,
    run: &Run,
    section: &Section,
    cluster: &Cluster,
    client: &Client,
    time: Duration,
) -> anyhow::Result<()> {
    let load = Load::prepare(client, section.nodes, ROWS).await?;
    load.fill(client, ConsistencyLevel::All).await?;
    // Flush, so that reads go to files, as most reads in a real cluster do.
    cluster.flush()?;
    for kind in [Kind::Read, Kind::Write] {
        for &level in section.levels {
            for &in_flight in section.in_flight {
                let request = format!("{} {level}", kind.name());
                if !run.wants(&format!("{} {request} {in_flight}", section.name)) {
                    continue;
                }
                load.drive(cluster, client, kind, level, in_flight, WARM_UP)
                    .await?;
                let measurement = load
                    .drive(cluster, client, kind, level, in_flight, time)
                    .await?;
                report.request(&request, section, in_flight, &measurement);
            }
        }
    }
    Ok(())
}

/// Compares LWTs and serial reads with plain requests, first on many partitions and then on one.
async fn conditional(report: &mut Report, run: &Run, time: Duration) -> anyhow::Result<()> {
    let level = ConsistencyLevel::Quorum;
    let [_, three, _] = &SECTIONS;
    let cluster = Cluster::start(three.nodes, &[])?;
    let client = cluster.wait_until_ready().await?;
    let mut load = Load::prepare(&client, three.nodes, ROWS).await?;
    load.fill(&client, ConsistencyLevel::All).await?;
    cluster.flush()?;
    let kinds = [
        Kind::Read,
        Kind::SerialRead,
        Kind::FailedCondition,
        Kind::Write,
        Kind::Conditional,
    ];
    for (rows, kinds, in_flight) in [
        (ROWS, &kinds[..], &IN_FLIGHT[..]),
        (1, &kinds[4..], &[1, 50][..]),
    ] {
        load.rows = rows;
        for kind in kinds {
            for in_flight in in_flight.iter().copied() {
                let of = if rows == 1 { ", one partition" } else { "" };
                let request = format!("{}{of}", kind.name());
                if !run.wants(&format!("conditional {request} {in_flight}")) {
                    continue;
                }
                let drive = |time| load.drive(&cluster, &client, *kind, level, in_flight, time);
                drive(WARM_UP).await?;
                report.request(&request, three, in_flight, &drive(time).await?);
            }
        }
    }
    Ok(())
}

/// Compares sets with columns and counters with plain numbers, and times a count of many rows.
async fn data_model(report: &mut Report, time: Duration) -> anyhow::Result<()> {
    const ROUNDS: u32 = 3;
    let [one, ..] = &SECTIONS;
    let cluster = Cluster::start(1, &[])?;
    let client = cluster.wait_until_ready().await?;
    model::prepare(&client).await?;
    for _ in 0..ROUNDS {
        let done =
            |name: &str, measurement: &Measurement| report.request(name, one, 16, measurement);
        model::drive(&cluster, &client, time, done).await?;
    }
    let took = model::count(&client).await?;
    eprintln!("    a million rows counted in {} ms", took.as_millis());
    Ok(())
}

/// Loads the flights data set at QUORUM, and measures the nodes' memory afterwards.
async fn flights(report: &mut Report) -> anyhow::Result<()> {
    let cluster = Cluster::start(3, &[])?;
    let client = cluster.wait_until_ready().await?;
    Load::prepare(&client, 3, 0).await?;
    let loaded = load::load_flights(&cluster, &client, Flights::open()?, 128).await;
    if loaded.is_err() {
        cluster.print_logs();
    }
    let measurement = loaded?;
    let [_, three, _] = &SECTIONS;
    report.request("load of the flights, QUORUM", three, 128, &measurement);
    let when = format!("after the load of {} flights", measurement.operations);
    report.memory(&cluster, &when).await
}
