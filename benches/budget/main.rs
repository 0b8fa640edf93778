//! Checks the cost of a request against a budget of instructions, allocations, atomic operations
//! and context switches. Unlike timings, instruction counts rise by only a few percent on a busy
//! machine. The budgets are in this file and `one_node.rs`, and
//! the measurements are in `benches/README.md`.
//!
//! Run it with `make budget`, which requires Valgrind. The profiles are kept in `budget/` in the build
//! directory.

mod callgrind;
mod one_node;

use anyhow::{Context, ensure};
use bytes::Bytes;
use callgrind::{Counts, Meter};
use quorate_benches::native::{Connection, Statement, up_to};
use quorate_benches::nodes::{Cluster, Stop};
use quorate_benches::{Run, Table, switches};
use quorate_frame::WireValue;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The allowed cost of one request at QUORUM, summed over all three nodes.
struct Budget {
    request: &'static str,
    /// Instructions, measured with 32 requests in flight.
    instructions: f64,
    /// Allocations, measured with 32 requests in flight.
    allocations: f64,
    /// Atomic operations on the coordinator alone.
    atomics: f64,
    /// Context switches, measured at 1,500 requests per second. Other processes add to them, so this
    /// budget has some slack.
    switches: f64,
}

const KINDS: usize = 3;
const BUDGETS: [Budget; KINDS] = [
    Budget {
        request: "write",
        instructions: 55_500.0,
        allocations: 32.0,
        atomics: 149.0,
        switches: 5.5,
    },
    Budget {
        request: "read",
        instructions: 58_000.0,
        allocations: 52.0,
        atomics: 149.0,
        switches: 4.5,
    },
    Budget {
        request: "conditional write",
        instructions: 305_000.0,
        allocations: 400.0,
        atomics: 558.0,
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
    let Some(run) = Run::begin("budget") else {
        return Ok(());
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let (folder, mut verdict) = (profiles()?, Verdict::default());
    if run.wants("one node") {
        one_node::measure(&runtime, &folder, &mut verdict)?;
    }
    if run.wants("three nodes") {
        three_nodes(&runtime, &folder, &mut verdict)?;
    }
    let over = verdict.over;
    ensure!(over.is_empty(), "over the budget: {}", over.join(", "));
    Ok(())
}

/// Collects the measurements that exceed their budgets.
#[derive(Default)]
struct Verdict {
    over: Vec<String>,
}

impl Verdict {
    fn check(&mut self, request: &str, what: &str, measured: f64, budget: f64) {
        if measured > budget * TOLERANCE {
            self.over.push(format!("{request} {what}"));
        }
    }
}

fn three_nodes(
    runtime: &tokio::runtime::Runtime,
    folder: &Path,
    verdict: &mut Verdict,
) -> anyhow::Result<()> {
    let counted = count(runtime, folder).context("under callgrind")?;
    let paced = pace(runtime)?;
    let mut table = Table::new(
        "What a request costs three nodes, and may cost",
        &[
            "request",
            "instructions, k",
            "budget",
            "allocations",
            "budget",
            "atomic operations",
            "budget",
            "context switches",
            "budget",
            "CPU µs (for information)",
        ],
    );
    for (budget, (counted, paced)) in BUDGETS.iter().zip(counted.into_iter().zip(paced)) {
        let Counts {
            instructions,
            allocations,
            atomics,
            ..
        } = counted;
        let [switches, cpu_micros] = paced;
        table.row([
            budget.request.to_owned(),
            format!("{:.1}", instructions / 1e3),
            format!("{:.1}", budget.instructions / 1e3),
            format!("{allocations:.1}"),
            format!("{:.1}", budget.allocations),
            format!("{atomics:.0}"),
            format!("{:.0}", budget.atomics),
            format!("{switches:.2}"),
            format!("{:.2}", budget.switches),
            format!("{cpu_micros:.0}"),
        ]);
        for (what, measured, limit) in [
            ("instructions", instructions, budget.instructions),
            ("allocations", allocations, budget.allocations),
            ("atomic operations", atomics, budget.atomics),
            ("context switches", switches, budget.switches),
        ] {
            verdict.check(budget.request, what, measured, limit);
        }
    }
    table.print();
    Ok(())
}

/// The requests: prepared writes and reads of rows of 100 bytes.
struct Requests {
    connection: Connection,
    /// The statements, in the order of [`BUDGETS`].
    statements: [NamedStatement; KINDS],
    /// A write at ALL, which ends when the slowest replica has caught up.
    write_to_all: Statement,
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
        let insert = "INSERT INTO budget.kv (k, v) VALUES (?, ?)";
        let write = connection.prepare(insert)?;
        let write_to_all = Connection::open(&address, ConsistencyLevel::All)?.prepare(insert)?;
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
            write_to_all,
            random: Random::new(14),
        })
    }

    /// Sends requests and waits for all replicas, so that none of their work falls into the next round.
    fn drive(&mut self, (name, statement): &NamedStatement, count: usize) -> anyhow::Result<()> {
        let random = &mut self.random;
        let next = || statement.execute(values(name, random.below(ROWS)));
        self.connection.drive(IN_FLIGHT, up_to(count), next)?;
        let last = || self.write_to_all.execute(values("write", 0));
        self.connection.drive(1, up_to(1), last)?;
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

/// Returns `/dev/shm` if it exists, as the place for the nodes' data. A disk's fsync latency
/// would affect the size of group commits and the number of waits.
fn memory_directory() -> PathBuf {
    let memory = PathBuf::from("/dev/shm");
    if memory.is_dir() {
        memory
    } else {
        std::env::temp_dir()
    }
}

fn start() -> anyhow::Result<Cluster> {
    Cluster::start_with(&[], &memory_directory(), 3, &SETTINGS)
}

/// Measures the work per request of each kind.
fn count(runtime: &tokio::runtime::Runtime, folder: &Path) -> anyhow::Result<[Counts; KINDS]> {
    // Form the cluster without callgrind. With this many tokens, metadata log rounds would time out
    // under it.
    let mut cluster = start()?;
    runtime.block_on(cluster.wait_until_ready())?;
    cluster.stop(Stop::Kill)?;
    cluster.launch_with(callgrind::launcher(folder));
    runtime.block_on(cluster.start_again("SELECT key FROM system.local"))?;
    runtime.block_on(cluster.wait_until_ready())?;
    let counted = count_in(folder, &cluster);
    if counted.is_err() {
        cluster.print_logs();
    }
    counted
}

fn count_in(folder: &Path, cluster: &Cluster) -> anyhow::Result<[Counts; KINDS]> {
    let mut requests = Requests::prepare(cluster)?;
    let meter = Meter::new(folder, cluster.pids())?;
    let statements = requests.statements.clone();
    let mut least = [None; KINDS];
    for _ in 0..ROUNDS {
        for (statement, least) in statements.iter().zip(&mut least) {
            let send = |count| requests.drive(statement, count);
            let cost = meter.least(statement.0, 1, COUNTED, send)?;
            *least = Some(cost.zip(least.unwrap_or(cost), f64::min));
        }
    }
    Ok(least.map(Option::unwrap_or_default))
}

/// Creates an empty directory for profiles in the build directory.
fn profiles() -> anyhow::Result<PathBuf> {
    let profile = quorate_benches::nodes::profile_directory()?;
    let build = profile.parent().context("no build folder")?;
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
