//! Compares Quorate's Rust driver with the `scylla` crate, against one cluster and in alternating rounds. Both have
//! their default settings and decode into the same owned types. `scylla` gets statements that were prepared in advance.

use anyhow::ensure;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table, cpu, micros, per_second};
use quorate_client::Client;
use quorate_random::Random;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::prepared::PreparedStatement;
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

const ROUNDS: u32 = 4;
const PARTITION_ROWS: u64 = 100;
const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE bench WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    "CREATE TABLE bench.items (k bigint, c int, name text, price double, data blob, PRIMARY KEY (k, c))",
];
const READ: &str = "SELECT k, c, name, price, data FROM bench.items WHERE k = ? AND c = ?";
const WRITE: &str = "INSERT INTO bench.items (k, c, name, price, data) VALUES (?, ?, ?, ?, ?)";
const SCAN: &str = "SELECT k, c, name, price, data FROM bench.items";

type Item = (i64, i32, String, f64, Vec<u8>);

#[derive(Debug, Clone, Copy)]
enum Workload {
    Read,
    Write,
    Scan,
}

enum Driver {
    Quorate(Client),
    Scylla(Box<Scylla>),
}

struct Scylla {
    session: Session,
    read: PreparedStatement,
    write: PreparedStatement,
    scan: PreparedStatement,
}

impl Driver {
    /// Runs one statement, and returns the number of rows that it read or wrote.
    async fn run(&self, workload: Workload, row: u64) -> anyhow::Result<u64> {
        let key = ((row / PARTITION_ROWS) as i64, (row % PARTITION_ROWS) as i32);
        let values = (
            key.0,
            key.1,
            "a pot of green tea",
            2.5_f64,
            &[7_u8; 100][..],
        );
        let count = |count, item: Item| {
            black_box(item);
            count + 1
        };
        match (self, workload) {
            (Self::Quorate(client), Workload::Read) => {
                black_box(client.cql(READ).bind(key).fetch_one::<Item>().await?);
            }
            (Self::Scylla(scylla), Workload::Read) => {
                black_box(
                    scylla
                        .session
                        .execute_unpaged(&scylla.read, key)
                        .await?
                        .into_rows_result()?
                        .single_row::<Item>()?,
                );
            }
            (Self::Quorate(client), Workload::Write) => {
                client.cql(WRITE).bind(values).execute().await?;
            }
            (Self::Scylla(scylla), Workload::Write) => {
                scylla
                    .session
                    .execute_unpaged(&scylla.write, values)
                    .await?;
            }
            (Self::Quorate(client), Workload::Scan) => {
                let rows = client.cql(SCAN).fetch_stream().await?;
                return Ok(rows
                    .try_fold(0, |total, item| std::future::ready(Ok(count(total, item))))
                    .await?);
            }
            (Self::Scylla(scylla), Workload::Scan) => {
                let rows = Box::pin(scylla.session.execute_iter(scylla.scan.clone(), ()))
                    .await?
                    .rows_stream()?;
                return Ok(rows
                    .try_fold(0, |total, item| std::future::ready(Ok(count(total, item))))
                    .await?);
            }
        }
        Ok(1)
    }
}

#[derive(Default)]
struct Totals {
    rows: u64,
    elapsed: Duration,
    client_cpu: Duration,
    server_cpu: Duration,
}

/// Runs a workload in `tasks` tasks, and returns the number of rows.
async fn drive(
    driver: &Arc<Driver>,
    workload: Workload,
    tasks: u64,
    rows: u64,
    time: Duration,
) -> anyhow::Result<u64> {
    let end = Instant::now() + time;
    let tasks = (0..tasks).map(|seed| {
        let driver = Arc::clone(driver);
        tokio::spawn(async move {
            let mut random = Random::new(seed);
            let mut total = 0;
            while Instant::now() < end {
                let count = driver.run(workload, random.below(rows)).await?;
                ensure!(
                    count == 1 || count == rows,
                    "a scan returned {count} of {rows} rows"
                );
                total += count;
            }
            Ok(total)
        })
    });
    try_join_all(tasks).await?.into_iter().sum()
}

async fn connect(cluster: &Cluster, rows: u64) -> anyhow::Result<[Arc<Driver>; 2]> {
    cluster.wait_until_ready().await?;
    let client = Client::connect(&cluster.address(1)).await?;
    for statement in SCHEMA {
        client.cql(statement).execute().await?;
    }
    let quorate = Driver::Quorate(client);
    for first in (0..rows).step_by(200) {
        try_join_all((first..rows.min(first + 200)).map(|row| quorate.run(Workload::Write, row)))
            .await?;
    }
    cluster.flush()?;
    let session = Box::pin(
        SessionBuilder::new()
            .known_node(cluster.native_address(1))
            .build(),
    )
    .await?;
    let scylla = Scylla {
        read: session.prepare(READ).await?,
        write: session.prepare(WRITE).await?,
        scan: session.prepare(SCAN).await?,
        session,
    };
    Ok([quorate, Driver::Scylla(Box::new(scylla))].map(Arc::new))
}

async fn measure(run: &Run, cluster: &Cluster) -> anyhow::Result<()> {
    let rows = run.rows(50_000)?;
    let time = run.seconds(4)? / ROUNDS;
    let drivers = connect(cluster, rows).await?;
    let mut table = Table::new(
        "Rust drivers, three nodes, one replica",
        &[
            "workload",
            "in flight",
            "driver",
            "rows/s",
            "client CPU µs/row",
            "cluster CPU µs/row",
        ],
    );
    for (name, workload, tasks) in [
        ("read", Workload::Read, 1),
        ("read", Workload::Read, 128),
        ("scan", Workload::Scan, 1),
        ("write", Workload::Write, 1),
        ("write", Workload::Write, 128),
    ] {
        if !run.wants(&format!("{name} {tasks}")) {
            continue;
        }
        let mut totals: [Totals; 2] = Default::default();
        for round in 0..=ROUNDS {
            for (driver, total) in drivers.iter().zip(&mut totals) {
                let client_cpu = cpu::of_this_process()?;
                let server_cpu = cluster.cpu()?;
                let started = Instant::now();
                let count = drive(driver, workload, tasks, rows, time).await?;
                // The first round warms up.
                if round > 0 {
                    total.rows += count;
                    total.elapsed += started.elapsed();
                    total.client_cpu += cpu::of_this_process()?.saturating_sub(client_cpu);
                    total.server_cpu += cluster.cpu()?.saturating_sub(server_cpu);
                }
            }
        }
        for (driver, total) in ["quorate-client", "scylla"].into_iter().zip(totals) {
            table.row([
                name.to_owned(),
                tasks.to_string(),
                driver.to_owned(),
                per_second(total.rows, total.elapsed),
                format!("{:.2}", micros(total.client_cpu, total.rows)),
                format!("{:.2}", micros(total.server_cpu, total.rows)),
            ]);
        }
    }
    table.print();
    Ok(())
}

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("driver") else {
        return Ok(());
    };
    let cluster = Cluster::start(3, &["stop_delay_ms=0"])?;
    tokio::runtime::Runtime::new()?.block_on(measure(&run, &cluster))
}
