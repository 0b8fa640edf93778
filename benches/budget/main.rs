//! Checks the cost of a request to a three-node cluster against a budget of instructions, allocations
//! and context switches. Unlike timings, instruction counts rise by only a few percent on a busy
//! machine. The budgets are in this file, and the measurements are in `docs/performance.md`.
//!
//! Run it with `make budget`, which requires Valgrind. The profiles are kept in `budget/` in the build
//! directory.

mod callgrind;

use anyhow::{Context, ensure};
use bytes::Bytes;
use callgrind::Counting;
use quorate_benches::native::{Connection, Statement, up_to};
use quorate_benches::nodes::{Cluster, Stop};
use quorate_benches::{Run, Table, switches};
use quorate_frame::WireValue;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The allowed cost of one request at QUORUM, summed over all three nodes.
struct Budget {
    request: &'static str,
    /// Instructions, measured with 32 requests in flight.
    instructions: f64,
    /// Allocations, measured with 32 requests in flight.
    allocations: f64,
    /// Context switches, measured at 1,500 requests per second. Other processes add to them, so this
    /// budget has some slack.
    switches: f64,
}

const KINDS: usize = 3;
const BUDGETS: [Budget; KINDS] = [
    Budget {
        request: "write",
        instructions: 64_000.0,
        allocations: 42.0,
        switches: 5.5,
    },
    Budget {
        request: "read",
        instructions: 65_000.0,
        allocations: 72.0,
        switches: 4.5,
    },
    Budget {
        request: "conditional write",
        instructions: 332_000.0,
        allocations: 464.0,
        switches: 7.0,
    },
];
/// The factor by which a measurement may exceed its budget.
const TOLERANCE: f64 = 1.02;

const ROWS: u64 = 1_000;
const VALUE_BYTES: usize = 100;
const IN_FLIGHT: usize = 32;
/// The number of requests measured under callgrind in each round.
const COUNTED: usize = 4_000;
/// The duration of the idle measurement, whose rate is subtracted as background work.
const IDLE: Duration = Duration::from_secs(5);
const PER_SECOND: f64 = 1_500.0;
const PACED: Duration = Duration::from_secs(4);
/// Node settings. Each node has one worker thread, regardless of the number of cores.
const SETTINGS: [&str; 6] = [
    "worker_threads=1",
    // Under callgrind, code that runs for the first time can take seconds. Also, a Paxos round waits a
    // hundredth of these timeouts for promises before it contacts a third replica.
    "write_timeout_ms=60000",
    "read_timeout_ms=60000",
    "slow_query_ms=60000",
    // Many tokens keep each node's share of LWT leadership nearly the same in every run. An LWT costs
    // more if its leader is not the coordinator.
    "num_tokens=256",
    // The data is on a memory file system, which may be small.
    "commit_log_segment_bytes=4194304",
];
/// The number of rounds. The minimum counts, because interference only adds cost.
const ROUNDS: u32 = 3;

fn main() -> anyhow::Result<()> {
    let Some(_run) = Run::begin("budget") else {
        return Ok(());
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let counted = count(&runtime).context("under callgrind")?;
    let paced = pace(&runtime)?;
    let mut table = Table::new(
        "What a request costs three nodes, and may cost",
        &[
            "request",
            "instructions, k",
            "budget",
            "allocations",
            "budget",
            "context switches",
            "budget",
            "CPU µs (for information)",
        ],
    );
    let mut over = Vec::new();
    for (budget, (counted, paced)) in BUDGETS.iter().zip(counted.into_iter().zip(paced)) {
        let [instructions, allocations] = counted;
        let [switches, cpu_micros] = paced;
        table.row([
            budget.request.to_owned(),
            format!("{:.1}", instructions / 1e3),
            format!("{:.1}", budget.instructions / 1e3),
            format!("{allocations:.1}"),
            format!("{:.1}", budget.allocations),
            format!("{switches:.2}"),
            format!("{:.2}", budget.switches),
            format!("{cpu_micros:.0}"),
        ]);
        for (what, measured, limit) in [
            ("instructions", instructions, budget.instructions),
            ("allocations", allocations, budget.allocations),
            ("context switches", switches, budget.switches),
        ] {
            if measured > limit * TOLERANCE {
                over.push(format!("{} {what}", budget.request));
            }
        }
    }
    table.print();
    ensure!(over.is_empty(), "over the budget: {}", over.join(", "));
    Ok(())
}

/// The requests: prepared writes and reads of rows of 100 bytes.
struct Requests {
    connection: Connection,
    /// The statements, in the order of [`BUDGETS`].
    statements: [NamedStatement; KINDS],
    random: Random,
}

impl Requests {
    /// Creates and fills the table.
    fn prepare(cluster: &Cluster) -> anyhow::Result<Self> {
        let address = cluster.native_address(1);
        let mut connection = Connection::open(&address, ConsistencyLevel::Quorum)?;
        connection.query(
            "CREATE KEYSPACE budget WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        )?;
        // With the default, the rate of speculative reads would depend on the machine's speed.
        connection.query(
            "CREATE TABLE budget.kv (k bigint PRIMARY KEY, v blob) WITH speculative_retry = '1000ms'",
        )?;
        let write = connection.prepare("INSERT INTO budget.kv (k, v) VALUES (?, ?)")?;
        let read = connection.prepare("SELECT v FROM budget.kv WHERE k = ?")?;
        let conditional = "UPDATE budget.kv SET v = ? WHERE k = ? IF v != null";
        let conditional = connection.prepare(conditional)?;
        let mut key = 0;
        connection.drive(IN_FLIGHT, up_to(usize::try_from(ROWS)?), || {
            key += 1;
            write.execute(values("write", key - 1))
        })?;
        Ok(Self {
            connection,
            statements: [
                ("write", write),
                ("read", read),
                ("conditional write", conditional),
            ],
            random: Random::new(14),
        })
    }

    fn drive(&mut self, (name, statement): &NamedStatement, count: usize) -> anyhow::Result<()> {
        let random = &mut self.random;
        let next = || statement.execute(values(name, random.below(ROWS)));
        self.connection.drive(IN_FLIGHT, up_to(count), next)?;
        Ok(())
    }

    /// Sends requests at a fixed rate and returns their number.
    fn pace(&mut self, (name, statement): &NamedStatement) -> anyhow::Result<u64> {
        let random = &mut self.random;
        let next = || statement.execute(values(name, random.below(ROWS)));
        let seen = self.connection.drive_open_loop(PER_SECOND, PACED, next)?;
        let answered = seen.in_time + seen.late;
        ensure!(
            answered == seen.due,
            "{answered} of {} were answered",
            seen.due
        );
        Ok(answered)
    }
}

/// A statement with its name in [`BUDGETS`].
type NamedStatement = (&'static str, Statement);

fn values(request: &str, key: u64) -> Vec<WireValue> {
    let key = WireValue::Bytes(Bytes::copy_from_slice(&key.to_be_bytes()));
    let value = WireValue::Bytes(Bytes::from_static(&[7; VALUE_BYTES]));
    match request {
        "write" => vec![key, value],
        "conditional write" => vec![value, key],
        _ => vec![key],
    }
}

/// Starts three nodes, with their data in `/dev/shm` if it exists. Otherwise the disk's fsync latency
/// would affect the size of group commits and the number of waits.
fn start() -> anyhow::Result<Cluster> {
    let (memory, temporary) = (Path::new("/dev/shm"), std::env::temp_dir());
    let parent = if memory.is_dir() { memory } else { &temporary };
    Cluster::start_with(&[], parent, 3, &SETTINGS)
}

/// Measures the instructions and allocations per request of each kind.
fn count(runtime: &tokio::runtime::Runtime) -> anyhow::Result<[[f64; 2]; KINDS]> {
    let folder = profiles()?;
    // Form the cluster without callgrind. With this many tokens, metadata log rounds would time out
    // under it.
    let mut cluster = start()?;
    runtime.block_on(cluster.wait_until_ready())?;
    cluster.stop(Stop::Kill)?;
    cluster.launch_with(callgrind::launcher(&folder));
    runtime.block_on(cluster.start_again("SELECT key FROM system.local"))?;
    runtime.block_on(cluster.wait_until_ready())?;
    let counted = count_in(&folder, &cluster);
    if counted.is_err() {
        cluster.print_logs();
    }
    counted
}

fn count_in(folder: &Path, cluster: &Cluster) -> anyhow::Result<[[f64; 2]; KINDS]> {
    let mut requests = Requests::prepare(cluster)?;
    let counting = Counting::begin(folder, cluster.pids())?;
    std::thread::sleep(IDLE);
    let idle = counting.end("idle")?;
    let statements = requests.statements.clone();
    let mut least = [[f64::MAX; 2]; KINDS];
    for _ in 0..ROUNDS {
        for (statement, least) in statements.iter().zip(&mut least) {
            requests.drive(statement, COUNTED / 4)?;
            let counting = Counting::begin(folder, cluster.pids())?;
            let begun = Instant::now();
            requests.drive(statement, COUNTED)?;
            let idle_times = begun.elapsed().as_secs_f64() / IDLE.as_secs_f64();
            let counted = counting.end(statement.0)?;
            let each =
                |all: u64, idle: u64| (all as f64 - idle as f64 * idle_times) / COUNTED as f64;
            let [instructions, allocations] = least;
            *instructions = instructions.min(each(counted.instructions, idle.instructions));
            *allocations = allocations.min(each(counted.allocations, idle.allocations));
        }
    }
    Ok(least)
}

/// Creates an empty directory for profiles in the build directory.
fn profiles() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let build = program.ancestors().nth(3).context("no build folder")?;
    let folder = build.join("budget");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Measures the context switches and CPU microseconds per request of each kind.
fn pace(runtime: &tokio::runtime::Runtime) -> anyhow::Result<[[f64; 2]; KINDS]> {
    let cluster = start()?;
    runtime.block_on(cluster.wait_until_ready())?;
    let mut requests = Requests::prepare(&cluster)?;
    let statements = requests.statements.clone();
    let mut least = [[f64::MAX; 2]; KINDS];
    for _ in 0..ROUNDS {
        for (statement, least) in statements.iter().zip(&mut least) {
            let before = (switches::of(&cluster.pids())?, cluster.cpu()?);
            let count = requests.pace(statement)?;
            let switches = switches::of(&cluster.pids())? - before.0;
            let cpu = cluster.cpu()?.saturating_sub(before.1);
            let [switches_least, cpu_least] = least;
            *switches_least = switches_least.min(switches as f64 / count as f64);
            *cpu_least = cpu_least.min(cpu.as_secs_f64() * 1e6 / count as f64);
        }
    }
    Ok(least)
}
