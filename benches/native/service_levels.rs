//! Measures an interactive role beside a batch role that offers three times the cluster's capacity.

use anyhow::{Context, anyhow};
use quorate_benches::native::{Connection, Encoded, OpenLoopResult, number, until, up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table};
use quorate_harness::{SUPERUSER, SUPERUSER_PASSWORD};
use quorate_types::ConsistencyLevel;
use std::thread;
use std::time::Duration;

/// The length of each measurement. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 15;
const LOAD_FACTOR: f64 = 3.0;
const INTERACTIVE_PER_SECOND: f64 = 1_000.0;
/// The requests in flight with which the capacity is measured.
const IN_FLIGHT: usize = 128;
const KEYS: u64 = 10_000;
const PASSWORD: &str = "benchmark";

const READ: &str = "SELECT v FROM s.points WHERE k = ?";
const WRITE: &str = "INSERT INTO s.points (k, v) VALUES (?, ?)";
const LEVELS: [&str; 4] = [
    "CREATE SERVICE LEVEL web WITH workload_type = 'interactive'",
    "CREATE SERVICE LEVEL jobs WITH workload_type = 'batch' AND shares = 100",
    "ATTACH SERVICE LEVEL web TO web",
    "ATTACH SERVICE LEVEL jobs TO jobs",
];

/// A connection that repeats one statement.
struct Client {
    connection: Connection,
    /// One request for each key.
    requests: Vec<Encoded>,
}

impl Client {
    fn open(cluster: &Cluster, node: u8, role: &str, text: &str) -> anyhow::Result<Self> {
        let mut connection = log_in(cluster, node, role, PASSWORD)?;
        let statement = connection.prepare(text)?;
        let requests = (0..KEYS).map(|key| {
            let mut values = vec![number(key)];
            if text == WRITE {
                values.push(value(&[7; 300]));
            }
            Encoded::new(statement.execute(values))
        });
        Ok(Self {
            connection,
            requests: requests.collect::<anyhow::Result<_>>()?,
        })
    }

    fn capacity(&mut self, time: Duration) -> anyhow::Result<f64> {
        let requests = Encoded::in_turn(&self.requests)?;
        let driven = self.connection.drive(IN_FLIGHT, until(time), requests)?;
        Ok(driven.latencies.len() as f64 / driven.elapsed.as_secs_f64())
    }

    fn offer(&mut self, per_second: f64, time: Duration) -> anyhow::Result<OpenLoopResult> {
        let requests = Encoded::in_turn(&self.requests)?;
        self.connection.drive_open_loop(per_second, time, requests)
    }
}

fn log_in(cluster: &Cluster, node: u8, role: &str, password: &str) -> anyhow::Result<Connection> {
    let address = cluster.native_address(node);
    Connection::open_as(&address, ConsistencyLevel::Quorum, Some((role, password)))
}

pub(crate) async fn measure(run: &Run) -> anyhow::Result<Table> {
    let mut table = Table::new(
        "Interactive reads beside three times the capacity in batch requests; the target is 100% answered, at most 3 times the usual p99",
        &[
            "batch request",
            "shared",
            "levels",
            "capacity/s",
            "batch answered, of the capacity",
            "interactive answered",
            "usual p99 ms",
            "p99 ms",
            "times the usual",
        ],
    );
    let time = run.seconds(SECONDS)?;
    let superuser = format!("initial_superuser={SUPERUSER}");
    // A client waits three seconds for its last responses, so no timeout may be longer.
    let settings = ["authentication=true", &superuser, "read_timeout_ms=2000"];
    let cluster = Cluster::start(3, &settings)?;
    cluster.wait_until_ready().await?;
    let mut admin = log_in(&cluster, 1, SUPERUSER, SUPERUSER_PASSWORD)?;
    fill(&cluster, &mut admin)?;
    for (levels, statements) in [("no", &[][..]), ("yes", &LEVELS[..])] {
        for statement in statements {
            admin.query(statement)?;
        }
        for (kind, text) in [("read", READ), ("write", WRITE)] {
            for (shared, node) in [("coordinator", 1), ("replicas", 2)] {
                let name = format!("service levels {kind} {shared} {levels}");
                if !run.wants(&name) {
                    continue;
                }
                let batch = Client::open(&cluster, 1, "jobs", text)?;
                let interactive = Client::open(&cluster, node, "web", READ)?;
                let figures = compete(batch, interactive, time).context(name)?;
                let labels = [kind, shared, levels].map(str::to_owned);
                table.row(labels.into_iter().chain(figures));
            }
        }
    }
    Ok(table)
}

fn fill(cluster: &Cluster, admin: &mut Connection) -> anyhow::Result<()> {
    admin.query(
        "CREATE KEYSPACE s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    )?;
    admin.query("CREATE TABLE s.points (k bigint PRIMARY KEY, v blob)")?;
    for role in ["web", "jobs"] {
        admin.query(&format!(
            "CREATE ROLE {role} WITH LOGIN = true AND PASSWORD = '{PASSWORD}'"
        ))?;
        admin.query(&format!("GRANT ALL ON KEYSPACE s TO {role}"))?;
    }
    let mut writer = Client::open(cluster, 1, "jobs", WRITE)?;
    let requests = Encoded::in_turn(&writer.requests)?;
    writer
        .connection
        .drive(IN_FLIGHT, up_to(usize::try_from(KEYS)?), requests)?;
    Ok(())
}

/// Measures each client alone, and then both together.
fn compete(
    mut batch: Client,
    mut interactive: Client,
    time: Duration,
) -> anyhow::Result<[String; 6]> {
    // A level stays active for five seconds, and the capacity must be that of a level on its own.
    thread::sleep(Duration::from_secs(6));
    let capacity = batch.capacity(time)?;
    let alone = interactive.offer(INTERACTIVE_PER_SECOND, time)?;
    let (flood, beside) = thread::scope(|scope| {
        let flood = scope.spawn(|| batch.offer(LOAD_FACTOR * capacity, time));
        let beside = interactive.offer(INTERACTIVE_PER_SECOND, time);
        (flood.join(), beside)
    });
    let flood = flood.map_err(|_| anyhow!("the batch client panicked"))??;
    let beside = beside?;
    let answered = |result: &OpenLoopResult| (result.in_time + result.late) as f64;
    let p99_ms = |result: &OpenLoopResult| result.latencies.value_at_quantile(0.99) as f64 / 1e3;
    let goodput = answered(&flood) / (time + flood.recovery_time).as_secs_f64();
    Ok([
        format!("{capacity:.0}"),
        format!("{:.0}%", 100.0 * goodput / capacity),
        format!("{:.2}%", 100.0 * answered(&beside) / beside.due as f64),
        format!("{:.2}", p99_ms(&alone)),
        format!("{:.2}", p99_ms(&beside)),
        format!("{:.1}", p99_ms(&beside) / p99_ms(&alone)),
    ])
}
