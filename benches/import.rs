//! Benchmarks `quorate import cassandra` with one node on each side and rows of 300 bytes.
//!
//! The small table has `QUORATE_BENCH_ROWS` rows and is always imported. The optional sections are `large` (ten times
//! the rows), `verify`, `backup`, `cqlsh` (its COPY TO and COPY FROM) and `files` (the COPY of `quorate shell`).

use anyhow::{Context, ensure};
use quorate_benches::bulk::IN_FLIGHT;
use quorate_benches::cassandra::Cassandra;
use quorate_benches::native::{Connection, number, up_to, value};
use quorate_benches::nodes::{Cluster, binary};
use quorate_benches::{Run, Table, cpu, micros, per_second};
use quorate_harness::tools::cassandra_python;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const COLUMNS: &str = "(k bigint PRIMARY KEY, a bigint, b bigint, name text, body text)";
/// The lengths of the two text columns. With the three numbers, a row has 300 bytes.
const TEXT_BYTES: [usize; 2] = [26, 250];

struct Bench {
    source: Cassandra,
    target: Cluster,
    directory: TempDir,
    results: Table,
}

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("import") else {
        return Ok(());
    };
    let (rows, runtime) = (run.rows(200_000)?, Runtime::new()?);
    let mut bench = Bench {
        source: Cassandra::start_tuned(1)?.pop().context("no node")?,
        target: Cluster::start(1, &[])?,
        directory: TempDir::new()?,
        results: Table::new(
            "Rows of 300 bytes: CPU time per row, and peak memory of the client's main process",
            &[
                "command",
                "rows",
                "seconds",
                "rows/s",
                "Cassandra µs",
                "client µs",
                "Quorate µs",
                "client MiB",
            ],
        ),
    };
    runtime.block_on(bench.target.wait_until_ready())?;
    // The large table goes first, so that the JVM is warm for both the importer and cqlsh on the small one.
    if run.wants("large") {
        bench.fill("large", rows * 10)?;
        bench.import("large", rows * 10, "--no-verify")?;
    }
    bench.fill("small", rows)?;
    bench.import("small", rows, "--no-verify")?;
    if run.wants("verify") {
        bench.import("small", rows, "--verify")?;
    }
    if run.wants("backup") {
        bench.import("small", rows, "--to-backup=backup")?;
    }
    if run.wants("cqlsh") {
        bench.cqlsh(rows)?;
    }
    if run.wants("files") {
        for format in ["csv", "jsonl", "parquet"] {
            bench.shell(format, rows)?;
        }
    }
    bench.results.print();
    Ok(())
}

impl Bench {
    /// Creates a keyspace in Cassandra, with a table `t` of flushed rows.
    fn fill(&self, keyspace: &str, rows: u64) -> anyhow::Result<()> {
        let mut connection = Connection::open(&Cassandra::address(), ConsistencyLevel::One)?;
        connection.query(&format!(
            "CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 1}}"
        ))?;
        connection.query(&format!("CREATE TABLE {keyspace}.t {COLUMNS}"))?;
        let insert = connection.prepare(&format!(
            "INSERT INTO {keyspace}.t (k, a, b, name, body) VALUES (?, ?, ?, ?, ?)"
        ))?;
        let (mut random, mut key) = (Random::new(20), 0);
        connection.drive(IN_FLIGHT, up_to(rows as usize), || {
            key += 1;
            let mut values = vec![
                number(key),
                number(random.number()),
                number(random.below(1_000)),
            ];
            for length in TEXT_BYTES {
                let letters: Vec<u8> = random
                    .bytes(length)
                    .iter()
                    .map(|byte| b'a' + byte % 26)
                    .collect();
                values.push(value(&letters));
            }
            insert.execute(values)
        })?;
        self.source.flush()?;
        self.source.wait_for_compactions()
    }

    fn import(&mut self, keyspace: &str, rows: u64, mode: &str) -> anyhow::Result<()> {
        let mut command = Command::new(binary()?);
        command.args([
            "import",
            "cassandra",
            "--from",
            &Cassandra::address(),
            "--keyspace",
            keyspace,
            mode,
            "--rate=0",
        ]);
        if !mode.starts_with("--to-backup") {
            command.args(["--host", &self.target.address(1), "--checkpoint", keyspace]);
        }
        self.measure(&format!("import {mode}"), rows, &mut command)?;
        self.check_count(&format!("{keyspace}.t"), rows)
    }

    /// Moves the small table from Cassandra to Quorate with cqlsh.
    fn cqlsh(&mut self, rows: u64) -> anyhow::Result<()> {
        let cqlsh = cassandra_python()?.with_file_name("cqlsh");
        self.connect()?
            .query(&format!("CREATE TABLE small.cqlsh {COLUMNS}"))?;
        for (direction, table, address) in [
            ("TO", "t", Cassandra::address()),
            ("FROM", "cqlsh", self.target.native_address(1)),
        ] {
            let mut command = Command::new(&cqlsh);
            command
                .args(address.split(':'))
                .args(["-e", &format!("COPY small.{table} {direction} 'cqlsh.csv'")]);
            self.measure(&format!("cqlsh COPY {direction}"), rows, &mut command)?;
        }
        self.check_count("small.cqlsh", rows)
    }

    /// Exports the small table from Quorate to a file, and loads the file into a new table.
    fn shell(&mut self, format: &str, rows: u64) -> anyhow::Result<()> {
        self.connect()?
            .query(&format!("CREATE TABLE small.{format} {COLUMNS}"))?;
        for (direction, table) in [("TO", "t"), ("FROM", format)] {
            let cql =
                format!("COPY small.{table} {direction} 'rows.{format}' WITH FORMAT = '{format}'");
            let mut command = Command::new(binary()?);
            command.args(["shell", "--host", &self.target.address(1), "-e", &cql]);
            self.measure(
                &format!("shell COPY {direction}, {format}"),
                rows,
                &mut command,
            )?;
        }
        self.check_count(&format!("small.{format}"), rows)
    }

    fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(&self.target.native_address(1), ConsistencyLevel::One)
    }

    /// Checks the number of rows in Quorate. It counts in slices, so that no query times out.
    fn check_count(&self, table: &str, expected: u64) -> anyhow::Result<()> {
        let (mut connection, mut count) = (self.connect()?, 0);
        for first in (i64::MIN..i64::MAX).step_by(1 << 58) {
            let last = first + ((1 << 58) - 1);
            let cql = format!(
                "SELECT count(*) FROM {table} WHERE token(k) >= {first} AND token(k) <= {last}"
            );
            let cell = connection
                .rows(&cql)?
                .concat()
                .pop()
                .flatten()
                .context("no count")?;
            count += u64::from_be_bytes((*cell).try_into()?);
        }
        ensure!(
            count == expected,
            "{table} has {count} rows, expected {expected}"
        );
        Ok(())
    }

    /// Returns the CPU time of Cassandra, of the clients that have exited, and of Quorate.
    fn cpu(&self) -> anyhow::Result<[Duration; 3]> {
        Ok([
            cpu::of_process(self.source.process())?,
            cpu::of_exited_children()?,
            self.target.cpu()?,
        ])
    }

    /// Runs a client when both servers are idle, and adds a row to the results.
    fn measure(&mut self, name: &str, rows: u64, command: &mut Command) -> anyhow::Result<()> {
        cpu::wait_until_idle(|| Ok(self.cpu()?.iter().sum()))?;
        let directory = self.directory.path();
        command
            .current_dir(directory)
            .env("HOME", directory)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let (before, begun, mut peak) = (self.cpu()?, Instant::now(), 0);
        let mut child = command.spawn()?;
        while child.try_wait()?.is_none() {
            // An error only means that the process has just exited.
            peak = cpu::resident_bytes(child.id()).unwrap_or(0).max(peak);
            std::thread::sleep(Duration::from_millis(10));
        }
        let elapsed = begun.elapsed();
        ensure!(child.wait()?.success(), "{name} failed");
        let mut cells = vec![
            name.to_owned(),
            rows.to_string(),
            format!("{:.1}", elapsed.as_secs_f64()),
            per_second(rows, elapsed),
        ];
        for (after, before) in self.cpu()?.into_iter().zip(before) {
            cells.push(format!("{:.1}", micros(after.saturating_sub(before), rows)));
        }
        cells.push((peak >> 20).to_string());
        self.results.row(cells);
        Ok(())
    }
}
