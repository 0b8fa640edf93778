//! The cluster and the writes that all sections use.

use anyhow::{Context, ensure};
use bytes::Bytes;
use quorate_benches::micros;
use quorate_benches::native::{Connection, Statement, number};
use quorate_benches::nodes::Cluster;
use quorate_benches::samples::VALUE_BYTES;
use quorate_frame::{Request, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use serde_json::Value;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const IN_FLIGHT: usize = 128;
/// Values are slices of random bytes, which are generated once and far exceed the window of any compression.
const POOL_VALUES: usize = 1 << 16;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_TIMEOUT: Duration = Duration::from_mins(5);

/// Three nodes with the keyspace `bench`.
pub(crate) struct Bench {
    pub(crate) cluster: Cluster,
    pub(crate) connection: Connection,
}

/// The cost of a series of writes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) writes: u64,
    /// The CPU time of all nodes per write, including its publication.
    pub(crate) cpu_micros: f64,
    pub(crate) per_second: f64,
}

/// Returns the part of a CREATE or ALTER statement that defines a keyspace.
pub(crate) fn keyspace(name: &str, factor: u8) -> String {
    format!(
        "KEYSPACE {name} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    )
}

impl Bench {
    pub(crate) fn start(settings: &[&str]) -> anyhow::Result<Self> {
        let cluster = Cluster::start(3, settings)?;
        Runtime::new()?.block_on(cluster.wait_until_ready())?;
        let mut connection =
            Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)?;
        connection.query(&format!("CREATE {}", keyspace("bench", 3)))?;
        Ok(Self {
            cluster,
            connection,
        })
    }

    /// Creates a table with this value of the `cdc` option, and returns a writer that uses node 1.
    pub(crate) fn table(
        &mut self,
        name: &str,
        cdc: &str,
        level: ConsistencyLevel,
    ) -> anyhow::Result<Writer> {
        self.connection.query(&format!(
            "CREATE TABLE {name} (k bigint PRIMARY KEY, v blob) WITH cdc = {cdc}"
        ))?;
        let mut connection = Connection::open(&self.cluster.native_address(1), level)?;
        let inserts = Inserts {
            statement: connection.prepare(&format!("INSERT INTO {name} (k, v) VALUES (?, ?)"))?,
            pool: Random::new(11).bytes(POOL_VALUES * VALUE_BYTES).into(),
            count: 0,
        };
        Ok(Writer {
            connection,
            inserts,
        })
    }

    /// Returns the sum of a field of the report `feeds` over all feeds and nodes. A node's own report is not cached.
    pub(crate) fn total(&self, field: &str) -> anyhow::Result<u64> {
        let mut total = 0;
        for number in 1..=3 {
            let report: Value =
                serde_json::from_str(&self.cluster.page(number, "/api/v1/feeds?node=local")?)?;
            for feed in report
                .get("feeds")
                .and_then(Value::as_array)
                .context("the report has no feeds")?
            {
                total += feed
                    .get(field)
                    .and_then(Value::as_u64)
                    .with_context(|| format!("the report has no {field}"))?;
            }
        }
        Ok(total)
    }

    /// Waits until [`Self::total`] satisfies a condition. Returns the start of the last poll at which it did not.
    pub(crate) fn wait_for(
        &self,
        field: &str,
        is_reached: impl Fn(u64) -> bool,
    ) -> anyhow::Result<Instant> {
        let started_at = Instant::now();
        let mut unreached_at = started_at;
        loop {
            thread::sleep(POLL_INTERVAL);
            let polled_at = Instant::now();
            let total = self.total(field)?;
            if is_reached(total) {
                return Ok(unreached_at);
            }
            ensure!(
                started_at.elapsed() < POLL_TIMEOUT,
                "{field} is still {total}"
            );
            unreached_at = polled_at;
        }
    }

    pub(crate) fn wait_until_published(&self) -> anyhow::Result<()> {
        self.wait_for("outbox_changes", |changes| changes == 0)
            .map(drop)
    }

    /// Runs a load, which returns the number of its writes, and waits for their publication.
    pub(crate) fn cost(&self, load: impl FnOnce() -> anyhow::Result<u64>) -> anyhow::Result<Cost> {
        let cpu_before = self.cluster.cpu()?;
        let started_at = Instant::now();
        let writes = load()?;
        let per_second = writes as f64 / started_at.elapsed().as_secs_f64();
        self.wait_until_published()?;
        Ok(Cost {
            writes,
            cpu_micros: micros(self.cluster.cpu()?.saturating_sub(cpu_before), writes),
            per_second,
        })
    }
}

/// A connection that inserts into one table.
pub(crate) struct Writer {
    connection: Connection,
    inserts: Inserts,
}

struct Inserts {
    statement: Statement,
    pool: Bytes,
    count: u64,
}

impl Inserts {
    fn next(&mut self, key: impl Fn(u64) -> u64) -> Request {
        self.count += 1;
        let start = self.count as usize % POOL_VALUES * VALUE_BYTES;
        let value = WireValue::Bytes(self.pool.slice(start..start + VALUE_BYTES));
        self.statement.execute(vec![number(key(self.count)), value])
    }
}

impl Writer {
    /// Inserts new rows as fast as possible, and returns their number.
    pub(crate) fn saturate(
        &mut self,
        may_begin: impl FnMut(Instant) -> bool,
    ) -> anyhow::Result<u64> {
        let result = self
            .connection
            .drive(IN_FLIGHT, may_begin, || self.inserts.next(|serial| serial))?;
        Ok(result.latencies.len())
    }

    /// Overwrites the rows with keys below `rows` in turn, as fast as possible. Returns the number of writes.
    pub(crate) fn overwrite(
        &mut self,
        rows: u64,
        may_begin: impl FnMut(Instant) -> bool,
    ) -> anyhow::Result<u64> {
        let result = self.connection.drive(IN_FLIGHT, may_begin, || {
            self.inserts.next(|serial| serial % rows)
        })?;
        Ok(result.latencies.len())
    }

    /// Reads the same rows of `table` in turn, as fast as possible. Returns the number of reads.
    pub(crate) fn read(
        &mut self,
        table: &str,
        rows: u64,
        may_begin: impl FnMut(Instant) -> bool,
    ) -> anyhow::Result<u64> {
        let select = self
            .connection
            .prepare(&format!("SELECT * FROM {table} WHERE k = ?"))?;
        let mut serial = 0;
        let result = self.connection.drive(IN_FLIGHT, may_begin, || {
            serial += 1;
            select.execute(vec![number(serial % rows)])
        })?;
        Ok(result.latencies.len())
    }

    /// Writes at a fixed rate, and returns the number of writes. `key` is called with each one's serial number.
    pub(crate) fn pace(
        &mut self,
        per_second: f64,
        time: Duration,
        key: impl Fn(u64) -> u64,
    ) -> anyhow::Result<u64> {
        let result = self
            .connection
            .drive_open_loop(per_second, time, || self.inserts.next(&key))?;
        let succeeded = result.latencies.len();
        ensure!(
            succeeded == result.due,
            "only {succeeded} of {} writes succeeded",
            result.due
        );
        Ok(succeeded)
    }
}
