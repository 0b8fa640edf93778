//! Benchmarks the cost of indexes and the recall of vector search, on real processes through the native
//! protocol.
//!
//! | section | what |
//! |---|---|
//! | `matches` | 100 of 100,000 rows by equality, beside Apache Cassandra's SAI |
//! | `writes` | a write with one index against none, beside the same |
//! | `quorum` | the 100 rows from three nodes, at ONE and at QUORUM |
//! | `building` | an index of a table that has rows |
//! | `nearest` | the best 10 of 10,000 vectors of 128 dimensions |
//! | `large` | only when named: of `QUORATE_BENCH_VECTORS` vectors of 768 dimensions, or else a million |
//! | `counting` | only when named: `COUNT(*)` of `QUORATE_BENCH_ROWS` rows, or else ten million, at ONE and at QUORUM |
//!
//! CPU time is counted until the servers are idle again, and is summed over all rounds, because an
//! index defers work that medians would hide. If Cassandra cannot run, only Quorate is measured.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use quorate_benches::cassandra::Cassandra;
use quorate_benches::native::{Connection, Statement, number, until, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::vectors::{Space, point, product};
use quorate_benches::{Run, Table, cpu, micros, per_second};
use quorate_frame::{QueryParameters, Request, Response, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The measurement time for each kind of request in each round. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 2;
const ROUNDS: usize = 3;
/// The warm-up time for each kind of request. Cassandra gets longer, for its JIT compiler.
const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_CASSANDRA: Duration = Duration::from_secs(5);
/// Servers count as idle if they use the CPU for at most a tenth of this interval.
const QUIET: Duration = Duration::from_millis(200);
const QUIET_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for an index build.
const BUILD_TIMEOUT: Duration = Duration::from_hours(1);
/// The timeout for a built index to accept queries.
const QUERYABLE_TIMEOUT: Duration = Duration::from_secs(30);
const WRITES_IN_FLIGHT: usize = 128;

/// With key and indexed column, a row has 300 bytes.
const VALUE_BYTES: usize = 284;
/// The number of rows that are searched.
const ROWS: u64 = 100_000;
/// The number of rows that share each indexed value.
const MATCHES: u64 = 100;
/// The number of rows in the index build benchmark.
const ROWS_BUILT: u64 = 500_000;

const BEST: usize = 10;
/// The number of searches whose results are compared with the exact ones.
const SEARCHES: usize = 100;
/// Cosine similarities that differ by less than this count as equal.
const ROUNDING: f32 = 1e-6;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("indexes") else {
        return Ok(());
    };
    let time = run.seconds(SECONDS)?;
    if run.wants("matches") || run.wants("writes") {
        side_by_side(&run, time)?;
    }
    if run.wants("quorum") {
        quorum(time)?;
    }
    if run.wants("building") {
        building()?;
    }
    if run.wants("nearest") {
        nearest(10_000, 128, time)?;
    }
    if run.names("large") {
        let count = std::env::var("QUORATE_BENCH_VECTORS").ok();
        nearest(count.map_or(Ok(1_000_000), |text| text.parse())?, 768, time)?;
    }
    if run.names("counting") {
        let rows = std::env::var("QUORATE_BENCH_ROWS").ok();
        counting(rows.map_or(Ok(10_000_000), |text| text.parse())?)?;
    }
    Ok(())
}

fn counting(rows: u64) -> anyhow::Result<()> {
    let (cluster, server) = Server::quorate(3)?;
    let mut connection = server.connect(ConsistencyLevel::All)?;
    let insert = create_table(&mut connection, "counted", false)?;
    fill(&mut connection, &insert, rows)?;
    cluster.flush()?;
    let title = format!("COUNT(*) of {rows} rows of 300 bytes, from files; three replicas");
    let mut table = Table::new(&title, &["level", "s", "CPU s of all nodes"]);
    for level in [ConsistencyLevel::One, ConsistencyLevel::Quorum] {
        let (before, begun) = (server.cpu_when_quiet()?, Instant::now());
        let mut paging_state = None;
        let counted = loop {
            connection.send(Request::Query {
                text: "SELECT count(*) FROM bench.counted".to_owned(),
                parameters: QueryParameters {
                    page_size: Some(5_000),
                    paging_state,
                    ..QueryParameters::at(level)
                },
            })?;
            let page = match connection.answer()? {
                Response::Rows(page) => page,
                other => bail!("no rows: {other:?}"),
            };
            paging_state = page.metadata.paging_state;
            if paging_state.is_none() {
                break page.rows;
            }
        };
        let wanted = Bytes::copy_from_slice(&rows.to_be_bytes());
        ensure!(counted == [[Some(wanted)]], "{counted:?}");
        let times = [begun.elapsed(), server.cpu()?.saturating_sub(before)];
        let [elapsed, cpu] = times.map(|time| format!("{:.2}", time.as_secs_f64()));
        table.row([level.to_string(), elapsed, cpu]);
    }
    table.print();
    Ok(())
}

fn side_by_side(run: &Run, time: Duration) -> anyhow::Result<()> {
    let (_cluster, ours) = Server::quorate(1)?;
    let mut servers = vec![ours];
    let theirs = Cassandra::start(&[]);
    match &theirs {
        Ok(theirs) => servers.push(Server::cassandra(theirs)?),
        Err(error) => eprintln!("    without Cassandra: {error:#}"),
    }
    if run.wants("matches") {
        let title = "100 of 100,000 rows of 300 bytes by equality, just written, one node";
        matches(title, &servers, &[ConsistencyLevel::One], time)?;
    }
    if run.wants("writes") {
        writes(&servers, time)?;
    }
    Ok(())
}

fn quorum(time: Duration) -> anyhow::Result<()> {
    let (_cluster, server) = Server::quorate(3)?;
    let title = "100 of 100,000 rows by equality, three replicas that agree; CPU of all three";
    let levels = [ConsistencyLevel::One, ConsistencyLevel::Quorum];
    matches(title, &[server], &levels, time)
}

fn matches(
    title: &str,
    servers: &[Server],
    levels: &[ConsistencyLevel],
    time: Duration,
) -> anyhow::Result<()> {
    let (mut names, mut loads) = (Vec::new(), Vec::new());
    for server in servers {
        let mut connection = server.connect(ConsistencyLevel::All)?;
        let insert = create_table(&mut connection, "searched", true)?;
        fill(&mut connection, &insert, ROWS)?;
        for &level in levels {
            for in_flight in [1, 16] {
                let mut connection = server.connect(level)?;
                let select = select_matches(&mut connection, "searched")?;
                let mut random = Random::new(1);
                let next = move || select.execute(vec![number(random.below(ROWS / MATCHES))]);
                loads.push(Load::new(server, connection, in_flight, next)?);
                names.push([
                    server.name.to_owned(),
                    level.to_string(),
                    in_flight.to_string(),
                ]);
            }
        }
    }
    alternate(&mut loads, time)?;
    let columns = ["server", "level", "in flight", "CPU ms", "p50 ms", "p99 ms"];
    let mut table = Table::new(title, &columns);
    for (name, load) in names.into_iter().zip(&loads) {
        table.row(name.into_iter().chain(load.milliseconds()));
    }
    table.print();
    Ok(())
}

fn writes(servers: &[Server], time: Duration) -> anyhow::Result<()> {
    let mut table = Table::new(
        "A write of 300 bytes, one node: CPU µs",
        &["rows", "server", "no index", "one index", "more"],
    );
    // Each write to an existing row leaves a stale index entry.
    let kinds = [("new", u64::MAX), ("old", ROWS)];
    for (kind, keys) in kinds {
        let mut loads = Vec::new();
        for server in servers {
            for is_indexed in [false, true] {
                let name = format!("{kind}_{is_indexed}");
                let mut connection = server.connect(ConsistencyLevel::One)?;
                let insert = create_table(&mut connection, &name, is_indexed)?;
                let mut random = Random::new(2);
                let next = move || {
                    let (key, group) = (random.below(keys), random.below(ROWS / MATCHES));
                    insert.execute(row(key, group, &mut random))
                };
                loads.push(Load::new(server, connection, WRITES_IN_FLIGHT, next)?);
            }
        }
        alternate(&mut loads, time)?;
        for [plain, indexed] in loads.as_chunks().0 {
            let (without, with) = (plain.micros(), indexed.micros());
            let cells = [without, with, with - without].map(|value| format!("{value:.1}"));
            let name = [kind, plain.server.name].map(str::to_owned);
            table.row(name.into_iter().chain(cells));
        }
    }
    table.print();
    Ok(())
}

fn building() -> anyhow::Result<()> {
    let (cluster, server) = Server::quorate(1)?;
    let mut connection = server.connect(ConsistencyLevel::One)?;
    let insert = create_table(&mut connection, "built", false)?;
    fill(&mut connection, &insert, ROWS_BUILT)?;
    cluster.flush()?;
    let (elapsed, cpu) = server.build("built")?;
    select_matches(&mut connection, "built")?;
    let mut table = Table::new(
        "Building an index of rows of 300 bytes, from files",
        &["rows", "s", "rows/s", "rows/s of CPU"],
    );
    table.row([
        ROWS_BUILT.to_string(),
        format!("{:.1}", elapsed.as_secs_f64()),
        per_second(ROWS_BUILT, elapsed),
        per_second(ROWS_BUILT, cpu),
    ]);
    table.print();
    Ok(())
}

fn nearest(count: usize, dimensions: usize, time: Duration) -> anyhow::Result<()> {
    let (cluster, server) = Server::quorate(1)?;
    let mut connection = server.connect(ConsistencyLevel::One)?;
    connection.query(&format!(
        "CREATE TABLE bench.vectors (k bigint PRIMARY KEY, indexed vector<float, {dimensions}>)"
    ))?;
    let insert = connection.prepare("INSERT INTO bench.vectors (k, indexed) VALUES (?, ?)")?;
    let mut random = Random::new(3);
    let space = Space::new(dimensions, &mut random);
    let points: Vec<Vec<f32>> = (0..count).map(|_| point(&mut random)).collect();
    let mut rows = (0..)
        .zip(&points)
        .map(|(key, point)| vec![number(key), space.vector(point)]);
    connection.drive(32, up_to(count), || {
        insert.execute(rows.next().unwrap_or_default())
    })?;
    cluster.flush()?;
    let (built_in, _) = server.build("vectors")?;

    let text = format!("SELECT k FROM bench.vectors ORDER BY indexed ANN OF ? LIMIT {BEST}");
    let any = space.vector(&point(&mut random));
    let select = prepare_when_queryable(&mut connection, &text, &any, BEST)?;
    let mut hits = 0;
    for _ in 0..SEARCHES {
        let wanted = point(&mut random);
        let found = fetch_rows(&mut connection, select.execute(vec![space.vector(&wanted)]))?;
        hits += count_true_neighbours(&found, &wanted, &points)?;
    }
    let next = move || select.execute(vec![space.vector(&point(&mut random))]);
    let mut loads = [Load::new(&server, connection, 1, next)?];
    alternate(&mut loads, time)?;
    let [load] = loads;

    let mut table = Table::new(
        "The best 10 by cosine, one search at a time; vectors spread evenly over 24 dimensions",
        &[
            "vectors",
            "built in s",
            "recall",
            "CPU ms",
            "p50 ms",
            "p99 ms",
        ],
    );
    let first = [
        format!("{count} x {dimensions}"),
        format!("{:.1}", built_in.as_secs_f64()),
        format!("{:.3}", hits as f64 / (SEARCHES * BEST) as f64),
    ];
    table.row(first.into_iter().chain(load.milliseconds()));
    table.print();
    Ok(())
}

/// Creates a table and returns the prepared INSERT for a [`row`].
fn create_table(
    connection: &mut Connection,
    table: &str,
    is_indexed: bool,
) -> anyhow::Result<Statement> {
    connection.query(&format!(
        "CREATE TABLE bench.{table} (k bigint PRIMARY KEY, indexed bigint, v blob)"
    ))?;
    // Create the index first, because Cassandra drops a table's prepared statements when it changes.
    if is_indexed {
        create_index(connection, table)?;
    }
    connection.prepare(&format!(
        "INSERT INTO bench.{table} (k, indexed, v) VALUES (?, ?, ?)"
    ))
}

fn create_index(connection: &mut Connection, table: &str) -> anyhow::Result<()> {
    connection.query(&format!(
        "CREATE INDEX ON bench.{table} (indexed) USING 'sai'"
    ))
}

fn row(key: u64, group: u64, random: &mut Random) -> Vec<WireValue> {
    let value = WireValue::Bytes(random.bytes(VALUE_BYTES).into());
    vec![number(key), number(group), value]
}

/// Writes `rows` rows, in groups of [`MATCHES`].
fn fill(connection: &mut Connection, insert: &Statement, rows: u64) -> anyhow::Result<()> {
    let (mut key, mut random) = (0, Random::new(0));
    connection.drive(WRITES_IN_FLIGHT, up_to(usize::try_from(rows)?), || {
        key += 1;
        insert.execute(row(key, key % (rows / MATCHES), &mut random))
    })?;
    Ok(())
}

fn select_matches(connection: &mut Connection, table: &str) -> anyhow::Result<Statement> {
    let text = format!("SELECT k, v FROM bench.{table} WHERE indexed = ?");
    prepare_when_queryable(connection, &text, &number(0), usize::try_from(MATCHES)?)
}

/// Prepares a query once its index is queryable, and checks that it returns `rows` rows for `value`.
fn prepare_when_queryable(
    connection: &mut Connection,
    text: &str,
    value: &WireValue,
    rows: usize,
) -> anyhow::Result<Statement> {
    let begun = Instant::now();
    loop {
        let tried = connection.prepare(text).and_then(|select| {
            let found = fetch_rows(connection, select.execute(vec![value.clone()]))?;
            Ok((select, found.len()))
        });
        if tried.is_ok() || begun.elapsed() > QUERYABLE_TIMEOUT {
            let (select, found) = tried?;
            ensure!(found == rows, "{found} rows instead of {rows}: {text}");
            return Ok(select);
        }
        thread::sleep(QUIET);
    }
}

/// Sends a request and returns the rows of its response.
fn fetch_rows(
    connection: &mut Connection,
    request: Request,
) -> anyhow::Result<Vec<Vec<Option<Bytes>>>> {
    connection.send(request)?;
    match connection.answer()? {
        Response::Rows(rows) => Ok(rows.rows),
        other => bail!("no rows: {other:?}"),
    }
}

/// A server under test: one or more nodes, each with a replica of the keyspace `bench`.
struct Server {
    name: &'static str,
    address: String,
    processes: Vec<u32>,
    warm_up: Duration,
}

impl Server {
    fn quorate(nodes: u8) -> anyhow::Result<(Cluster, Self)> {
        let cluster = Cluster::start(nodes, &[])?;
        Runtime::new()?.block_on(async { cluster.wait_until_ready().await.map(drop) })?;
        let server = Self {
            name: "Quorate",
            address: cluster.native_address(1),
            processes: cluster.pids(),
            warm_up: WARM_UP,
        };
        Ok((cluster, server.with_keyspace()?))
    }

    fn cassandra(cassandra: &Cassandra) -> anyhow::Result<Self> {
        let server = Self {
            name: "Cassandra",
            address: Cassandra::address(),
            processes: vec![cassandra.process()],
            warm_up: WARM_UP_CASSANDRA,
        };
        server.with_keyspace()
    }

    fn with_keyspace(self) -> anyhow::Result<Self> {
        self.connect(ConsistencyLevel::One)?.query(&format!(
            "CREATE KEYSPACE bench WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {}}}",
            self.processes.len()
        ))?;
        Ok(self)
    }

    fn connect(&self, level: ConsistencyLevel) -> anyhow::Result<Connection> {
        Connection::open(&self.address, level)
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.iter().copied().map(cpu::of_process).sum()
    }

    /// Waits until background work has finished or the wait times out, and returns the CPU time.
    fn cpu_when_quiet(&self) -> anyhow::Result<Duration> {
        let begun = Instant::now();
        loop {
            let before = self.cpu()?;
            thread::sleep(QUIET);
            let after = self.cpu()?;
            if after <= before + QUIET / 10 || begun.elapsed() > QUIET_TIMEOUT {
                return Ok(after);
            }
        }
    }

    /// Builds the only index of a single Quorate node. Returns the elapsed time and the CPU time.
    fn build(&self, table: &str) -> anyhow::Result<(Duration, Duration)> {
        let mut connection = self.connect(ConsistencyLevel::One)?;
        let state =
            connection.prepare("SELECT is_queryable, is_building FROM system_views.indexes")?;
        let built = [[1, 0].map(|truth| Some(Bytes::from(vec![truth])))];
        let (before, begun) = (self.cpu_when_quiet()?, Instant::now());
        create_index(&mut connection, table)?;
        let mut is_built =
            || anyhow::Ok(fetch_rows(&mut connection, state.execute(Vec::new()))? == built);
        while begun.elapsed() < BUILD_TIMEOUT {
            if is_built()? {
                let (elapsed, after) = (begun.elapsed(), self.cpu_when_quiet()?);
                // A vector index may have started a rebuild with new centroids.
                if is_built()? {
                    return Ok((elapsed, after.saturating_sub(before)));
                }
            }
            thread::sleep(Duration::from_millis(50));
        }
        bail!("the index of {table} is not built within {BUILD_TIMEOUT:?}")
    }
}

/// Requests of one kind to one server, with their accumulated cost.
struct Load<'a> {
    server: &'a Server,
    connection: Connection,
    in_flight: usize,
    next: Box<dyn FnMut() -> Request>,
    cpu: Duration,
    latencies: Histogram<u64>,
}

impl<'a> Load<'a> {
    fn new(
        server: &'a Server,
        connection: Connection,
        in_flight: usize,
        next: impl FnMut() -> Request + 'static,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            server,
            connection,
            in_flight,
            next: Box::new(next),
            cpu: Duration::ZERO,
            latencies: Histogram::new(3)?,
        })
    }

    /// Sends requests for `time` and waits until the server is idle. Returns the latencies and CPU
    /// time.
    fn run(&mut self, time: Duration) -> anyhow::Result<(Histogram<u64>, Duration)> {
        let before = self.server.cpu()?;
        let seen = self
            .connection
            .drive(self.in_flight, until(time), &mut self.next);
        let seen = seen.context(self.server.name)?;
        let cpu = self.server.cpu_when_quiet()?.saturating_sub(before);
        Ok((seen.latencies, cpu))
    }

    /// Returns the CPU microseconds per request.
    fn micros(&self) -> f64 {
        micros(self.cpu, self.latencies.len())
    }

    /// Formats the CPU time per request and the p50 and p99 latency, in milliseconds.
    fn milliseconds(&self) -> [String; 3] {
        let at = |quantile| self.latencies.value_at_quantile(quantile) as f64;
        [self.micros(), at(0.5), at(0.99)].map(|micros| format!("{:.2}", micros / 1e3))
    }
}

/// Measures the loads in alternating rounds, so that noise affects them all alike.
fn alternate(loads: &mut [Load], time: Duration) -> anyhow::Result<()> {
    for load in &mut *loads {
        load.run(load.server.warm_up)?;
    }
    for _ in 0..ROUNDS {
        for load in &mut *loads {
            let (latencies, cpu) = load.run(time)?;
            load.latencies.add(latencies)?;
            load.cpu += cpu;
        }
    }
    Ok(())
}

/// Counts the rows, each an index into `points`, that are among the [`BEST`] exact matches for
/// `wanted`.
fn count_true_neighbours(
    rows: &[Vec<Option<Bytes>>],
    wanted: &[f32],
    points: &[Vec<f32>],
) -> anyhow::Result<usize> {
    ensure!(rows.len() == BEST, "{} rows instead of {BEST}", rows.len());
    let cosines: Vec<f32> = points.iter().map(|point| product(point, wanted)).collect();
    let mut ranked = cosines.clone();
    let (_, least, _) = ranked.select_nth_unstable_by(BEST - 1, |one, other| other.total_cmp(one));
    let mut hits = BTreeSet::new();
    for key in rows.iter().flatten().flatten() {
        let key = usize::try_from(u64::from_be_bytes(key.as_ref().try_into()?))?;
        if *cosines.get(key).context("a key that nobody wrote")? >= *least - ROUNDING {
            hits.insert(key);
        }
    }
    Ok(hits.len())
}
