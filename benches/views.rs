//! Compares a materialized view with the manual alternative: a logged batch that writes each row to two
//! tables. It uses three nodes, three replicas, QUORUM and values of 250 bytes. `QUORATE_VIEW_ROWS`
//! sets the number of rows that each measurement writes.

use bytes::Bytes;
use quorate_benches::native::{Connection, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::samples::VALUE_BYTES;
use quorate_benches::{Run, Table, micros, per_second};
use quorate_frame::WireValue;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::thread;
use std::time::Duration;
use tokio::runtime::Runtime;

const ROWS: u64 = 100_000;
/// Rows of each partition of the view, and of the second table.
const GROUP_ROWS: u64 = 100;
const IN_FLIGHT: usize = 64;
/// The wait for background work that is part of the cost: slower replicas, batch log removal and
/// deletion of stale view entries.
const DRAIN_TIME: Duration = Duration::from_millis(500);

const SCHEMA: [&str; 6] = [
    "CREATE KEYSPACE bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE bench.first (k bigint PRIMARY KEY, g bigint, v blob)",
    "CREATE TABLE bench.second (g bigint, k bigint, v blob, PRIMARY KEY (g, k))",
    "CREATE TABLE bench.base (k bigint PRIMARY KEY, g bigint, v blob)",
    "CREATE MATERIALIZED VIEW bench.by_g AS SELECT * FROM bench.base \
     WHERE g IS NOT NULL AND k IS NOT NULL PRIMARY KEY (g, k)",
    // This read waits until the view is built.
    "SELECT k FROM bench.by_g WHERE g = 0",
];
const BATCH: &str = "BEGIN BATCH INSERT INTO bench.first (k, g, v) VALUES (?, ?, ?); \
    INSERT INTO bench.second (k, g, v) VALUES (?, ?, ?); APPLY BATCH";
const INSERT: &str = "INSERT INTO bench.base (k, g, v) VALUES (?, ?, ?)";

/// The cost of a series of requests.
#[derive(Debug, Clone, Copy)]
struct Cost {
    count: u64,
    /// The total of all nodes.
    cpu: Duration,
    elapsed: Duration,
}

struct Bench {
    cluster: Cluster,
    connection: Connection,
}

impl Bench {
    /// Runs a statement `count` times, with the values for each number.
    fn measure(
        &mut self,
        text: &str,
        (count, in_flight): (u64, usize),
        mut values: impl FnMut(u64) -> Vec<WireValue>,
    ) -> anyhow::Result<Cost> {
        let statement = self.connection.prepare(text)?;
        let (before, mut next) = (self.cluster.cpu()?, 0);
        let enough = up_to(usize::try_from(count)?);
        let seen = self.connection.drive(in_flight, enough, || {
            next += 1;
            statement.execute(values(next - 1))
        })?;
        thread::sleep(DRAIN_TIME);
        Ok(Cost {
            count,
            cpu: self.cluster.cpu()?.saturating_sub(before),
            elapsed: seen.elapsed,
        })
    }
}

fn main() -> anyhow::Result<()> {
    if Run::begin("views").is_none() {
        return Ok(());
    }
    let rows = std::env::var("QUORATE_VIEW_ROWS").map_or(Ok(ROWS), |wanted| wanted.parse())?;
    let groups = (rows / GROUP_ROWS).max(1);
    let cluster = Cluster::start(3, &["stop_delay_ms=0", "write_timeout_ms=60000"])?;
    Runtime::new()?.block_on(cluster.wait_until_ready())?;
    let mut connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)?;
    SCHEMA.iter().try_for_each(|text| connection.query(text))?;
    let mut bench = Bench {
        cluster,
        connection,
    };
    let columns = [
        "request",
        "two tables: µs of CPU",
        "a second",
        "view: µs of CPU",
        "a second",
        "CPU, view : two tables",
    ];
    let mut table = Table::new("A view and two tables, CPU time of all nodes", &columns);
    let mut note = |what: &str, tables: Cost, view: Cost| table.row(line(what, tables, view));
    let mut random = Random::new(30);
    let mut row = |key: u64, moved: u64| {
        let value = WireValue::Bytes(random.bytes(VALUE_BYTES).into());
        vec![number(key), number(key % groups + moved), value]
    };
    let twice = |values: Vec<WireValue>| [values.clone(), values].concat();
    let all = (rows, IN_FLIGHT);

    let batch = bench.measure(BATCH, all, |key| twice(row(key, 0)))?;
    note(
        "write",
        batch,
        bench.measure(INSERT, all, |key| row(key, 0))?,
    );

    let one = |table| format!("SELECT v FROM bench.{table} WHERE g = ? AND k = ?");
    let place = |key| vec![number(key % groups), number(key)];
    let of_second = bench.measure(&one("second"), all, place)?;
    let of_view = bench.measure(&one("by_g"), all, place)?;
    note("read of 1 row", of_second, of_view);

    let whole = |table| format!("SELECT v FROM bench.{table} WHERE g = ?");
    let (group, often) = (
        |iteration| vec![number(iteration % groups)],
        (4 * groups, 8),
    );
    let of_second = bench.measure(&whole("second"), often, group)?;
    let of_view = bench.measure(&whole("by_g"), often, group)?;
    note("read of 100 rows", of_second, of_view);

    // The batch leaves the old row in the second table. Deleting it would need a read first and a third
    // statement in the batch.
    let batch = bench.measure(BATCH, all, |key| twice(row(key, groups)))?;
    let mut moved = bench.measure(INSERT, all, |key| row(key, groups))?;
    note("write that changes the view's key", batch, moved);
    // Use one reader, so that the cleanup of stale entries keeps up. Read twice, to catch skipped
    // entries.
    let cleaning = bench.measure(&whole("by_g"), (2 * groups, 1), group)?;
    moved.cpu += cleaning.cpu;
    moved.elapsed += cleaning.elapsed;
    note("the same, with the reads that clean", batch, moved);
    let cleaned = bench.measure(&whole("by_g"), often, group)?;
    note("read past 100 deleted pointers", of_second, cleaned);
    table.print();
    Ok(())
}

fn number(number: u64) -> WireValue {
    WireValue::Bytes(Bytes::copy_from_slice(&number.to_be_bytes()))
}

fn line(what: &str, tables: Cost, view: Cost) -> [String; 6] {
    let [of_tables, of_view] = [tables, view].map(|cost| micros(cost.cpu, cost.count));
    [
        what.to_owned(),
        format!("{of_tables:.0}"),
        per_second(tables.count, tables.elapsed),
        format!("{of_view:.0}"),
        per_second(view.count, view.elapsed),
        format!("{:.2}", of_view / of_tables),
    ]
}
