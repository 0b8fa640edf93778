//! The closed-loop workload: prepared writes and reads of `bench.kv`. Each of a fixed number of workers
//! waits for its response before it sends the next request.

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdrhistogram::Histogram;
use quorate_benches::flights::Flights;
use quorate_benches::nodes::Cluster;
use quorate_benches::{cpu, flights, samples};
use quorate_client::{Client, ConsistencyLevel, PreparedStatement, RequestOptions};
use quorate_random::Random;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Values are slices of this many random bytes.
const VALUES_BYTES: usize = 1 << 20;
const FILLERS: usize = 128;

/// The kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Write,
    Read,
    /// An LWT whose condition holds.
    Conditional,
    /// An LWT whose condition does not hold.
    FailedCondition,
    SerialRead,
}

impl Kind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Conditional => "conditional write",
            Self::FailedCondition => "refused write",
            Self::SerialRead => "serial read",
        }
    }
}

/// The result of a measurement.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) operations: u64,
    pub(crate) elapsed: Duration,
    pub(crate) server_cpu: Duration,
    pub(crate) client_cpu: Duration,
    /// Latencies in microseconds.
    pub(crate) latencies: Histogram<u64>,
}

/// CPU times and the clock at the beginning of a measurement.
pub(crate) struct Stopwatch {
    at: Instant,
    server: Duration,
    client: Duration,
}

impl Stopwatch {
    pub(crate) fn now(cluster: &Cluster) -> anyhow::Result<Self> {
        Ok(Self {
            at: Instant::now(),
            server: cluster.cpu()?,
            client: cpu::of_this_process()?,
        })
    }

    pub(crate) fn end(
        self,
        cluster: &Cluster,
        latencies: Histogram<u64>,
    ) -> anyhow::Result<Measurement> {
        Ok(Measurement {
            operations: latencies.len(),
            elapsed: self.at.elapsed(),
            server_cpu: cluster.cpu()?.saturating_sub(self.server),
            client_cpu: cpu::of_this_process()?.saturating_sub(self.client),
            latencies,
        })
    }
}

/// The table's statements.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    insert: PreparedStatement,
    select: PreparedStatement,
    replace: PreparedStatement,
    insert_once: PreparedStatement,
    values: Bytes,
    /// Requests use the keys below this number.
    pub(crate) rows: u64,
}

impl Load {
    /// Creates the keyspace and table, and prepares the statements.
    pub(crate) async fn prepare(client: &Client, replicas: u8, rows: u64) -> anyhow::Result<Self> {
        let keyspace = format!(
            "CREATE KEYSPACE bench WITH replication = \
             {{'class': 'NetworkTopologyStrategy', 'dc1': {replicas}}}"
        );
        let made = client.execute(&keyspace, ()).await;
        made.context("the keyspace cannot be made")?;
        let table = "CREATE TABLE bench.kv (k bigint PRIMARY KEY, v blob)";
        let made = client.execute(table, ()).await;
        made.context("the table cannot be made")?;
        let insert = "INSERT INTO bench.kv (k, v) VALUES (?, ?)";
        let select = "SELECT v FROM bench.kv WHERE k = ?";
        let replace = "UPDATE bench.kv SET v = ? WHERE k = ? IF v != null";
        let insert_once = "INSERT INTO bench.kv (k, v) VALUES (?, ?) IF NOT EXISTS";
        Ok(Self {
            insert: client.prepare(insert).await?,
            select: client.prepare(select).await?,
            replace: client.prepare(replace).await?,
            insert_once: client.prepare(insert_once).await?,
            values: Bytes::from(Random::new(6).bytes(VALUES_BYTES)),
            rows,
        })
    }

    /// Writes every row once.
    pub(crate) async fn fill(
        &self,
        client: &Client,
        level: ConsistencyLevel,
    ) -> anyhow::Result<()> {
        let mut random = Random::new(7);
        let mut waiting = FuturesUnordered::new();
        for number in 0..self.rows {
            if waiting.len() >= FILLERS
                && let Some(written) = waiting.next().await
            {
                let written: anyhow::Result<()> = written;
                written?;
            }
            waiting.push(self.write(client, level, number, random.number()));
        }
        while let Some(written) = waiting.next().await {
            written?;
        }
        Ok(())
    }

    /// Runs `in_flight` workers for `time`.
    pub(crate) async fn drive(
        &self,
        cluster: &Cluster,
        client: &Client,
        kind: Kind,
        level: ConsistencyLevel,
        in_flight: usize,
        time: Duration,
    ) -> anyhow::Result<Measurement> {
        let begun = Stopwatch::now(cluster)?;
        let ends = begun.at + time;
        let mut workers = JoinSet::new();
        for number in 0..in_flight {
            let (load, client) = (self.clone(), client.clone());
            let random = Random::new(100 + number as u64);
            workers.spawn(async move { load.run_worker(&client, kind, level, random, ends).await });
        }
        let mut latencies = histogram()?;
        while let Some(asked) = workers.join_next().await {
            latencies.add(asked??)?;
        }
        begun.end(cluster, latencies)
    }

    async fn run_worker(
        &self,
        client: &Client,
        kind: Kind,
        level: ConsistencyLevel,
        mut random: Random,
        ends: Instant,
    ) -> anyhow::Result<Histogram<u64>> {
        let mut latencies = histogram()?;
        let mut asked = Instant::now();
        while asked < ends {
            let number = random.below(self.rows);
            match kind {
                Kind::Write => self.write(client, level, number, random.number()).await?,
                Kind::Read => self.read(client, level, number).await?,
                Kind::SerialRead => self.read(client, ConsistencyLevel::Serial, number).await?,
                Kind::Conditional => {
                    let (key, value) = (i64::try_from(number)?, self.value(random.number())?);
                    let values = (value, key);
                    let done = client.execute_prepared(&self.replace, values, at(level));
                    ensure!(done.await?.was_applied()?, "row {number} was not replaced");
                }
                Kind::FailedCondition => {
                    let values = (i64::try_from(number)?, self.value(random.number())?);
                    let done = client.execute_prepared(&self.insert_once, values, at(level));
                    ensure!(!done.await?.was_applied()?, "row {number} was not there");
                }
            }
            let answered = Instant::now();
            latencies.saturating_record(u64::try_from((answered - asked).as_micros())?);
            asked = answered;
        }
        Ok(latencies)
    }

    fn value(&self, random: u64) -> anyhow::Result<Bytes> {
        let start = usize::try_from(random % (VALUES_BYTES - samples::VALUE_BYTES) as u64)?;
        Ok(self.values.slice(start..start + samples::VALUE_BYTES))
    }

    async fn write(
        &self,
        client: &Client,
        level: ConsistencyLevel,
        number: u64,
        random: u64,
    ) -> anyhow::Result<()> {
        let values = (i64::try_from(number)?, self.value(random)?);
        let written = client
            .execute_prepared(&self.insert, values, at(level))
            .await;
        written.with_context(|| format!("row {number} cannot be written at {level}"))?;
        Ok(())
    }

    async fn read(
        &self,
        client: &Client,
        level: ConsistencyLevel,
        number: u64,
    ) -> anyhow::Result<()> {
        let values = (i64::try_from(number)?,);
        let result = client
            .execute_prepared(&self.select, values, at(level))
            .await
            .with_context(|| format!("row {number} cannot be read at {level}"))?;
        ensure!(result.rows.len() == 1, "row {number} is missing");
        Ok(())
    }
}

pub(crate) fn at(level: ConsistencyLevel) -> RequestOptions {
    RequestOptions {
        consistency: Some(level),
        ..RequestOptions::default()
    }
}

pub(crate) fn histogram() -> anyhow::Result<Histogram<u64>> {
    // The range is one minute, with three significant digits.
    Histogram::new_with_bounds(1, 60_000_000, 3).context("the histogram's bounds")
}

/// Writes all flights at QUORUM.
pub(crate) async fn load_flights(
    cluster: &Cluster,
    client: &Client,
    flights: Flights,
    in_flight: usize,
) -> anyhow::Result<Measurement> {
    client.execute(flights::TABLE, ()).await?;
    let insert = &client.prepare(flights::INSERT).await?;
    let begun = Stopwatch::now(cluster)?;
    let mut latencies = histogram()?;
    let mut waiting = FuturesUnordered::new();
    for flight in flights {
        if waiting.len() >= in_flight
            && let Some(written) = waiting.next().await
        {
            let written: anyhow::Result<Duration> = written;
            latencies.saturating_record(u64::try_from(written?.as_micros())?);
        }
        let flight = flight?;
        waiting.push(async move {
            let asked = Instant::now();
            let options = at(ConsistencyLevel::Quorum);
            client.execute_prepared(insert, flight, options).await?;
            Ok(asked.elapsed())
        });
    }
    while let Some(written) = waiting.next().await {
        latencies.saturating_record(u64::try_from(written?.as_micros())?);
    }
    begun.end(cluster, latencies)
}
