//! Measures the cost of sets, counters and `count(*)`, compared with plain rows in the same run.

use crate::load::{Measurement, Stopwatch, at, histogram};
use anyhow::Context;
use hdrhistogram::Histogram;
use quorate_benches::nodes::Cluster;
use quorate_client::{Client, ConsistencyLevel, PreparedStatement, Value};
use quorate_random::Random;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const TABLES: [&str; 5] = [
    "CREATE KEYSPACE model WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE model.columns (k int PRIMARY KEY, a int, b int, c int, d int, e int, f int, g int, h int, i int, j int)",
    "CREATE TABLE model.sets (k int PRIMARY KEY, s set<int>)",
    "CREATE TABLE model.counts (k int PRIMARY KEY, n counter)",
    "CREATE TABLE model.plain (k int PRIMARY KEY, n bigint)",
];

/// Each request's name, CQL, number of bind values, and whether the key is the first value or the last.
const REQUESTS: [(&str, &str, usize, bool); 6] = [
    (
        "write 10 columns",
        "INSERT INTO model.columns (k, a, b, c, d, e, f, g, h, i, j) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        11,
        true,
    ),
    (
        "write a set of 10",
        "INSERT INTO model.sets (k, s) VALUES (?, {?, ?, ?, ?, ?, ?, ?, ?, ?, ?})",
        11,
        true,
    ),
    (
        "read 10 columns",
        "SELECT * FROM model.columns WHERE k = ?",
        1,
        true,
    ),
    (
        "read a set of 10",
        "SELECT * FROM model.sets WHERE k = ?",
        1,
        true,
    ),
    (
        "write one number",
        "UPDATE model.plain SET n = ? WHERE k = ?",
        2,
        false,
    ),
    (
        "add to a counter",
        "UPDATE model.counts SET n = n + ? WHERE k = ?",
        2,
        false,
    ),
];

const ROWS: u64 = 20_000;
const IN_FLIGHT: u64 = 16;
/// The number of rows for `count(*)`.
const COUNTED: i64 = 1_000_000;

pub(crate) async fn prepare(client: &Client) -> anyhow::Result<()> {
    for cql in TABLES {
        client.execute(cql, ()).await.context(cql)?;
    }
    Ok(())
}

/// Measures each request once. The caller repeats this, so that noise affects all requests alike.
pub(crate) async fn drive(
    cluster: &Cluster,
    client: &Client,
    time: Duration,
    mut done: impl FnMut(&str, &Measurement),
) -> anyhow::Result<()> {
    for (name, cql, count, key_first) in REQUESTS {
        let statement = client.prepare(cql).await?;
        let begun = Stopwatch::now(cluster)?;
        let ends = Instant::now() + time;
        let mut workers = JoinSet::new();
        for number in 0..IN_FLIGHT {
            let (client, statement) = (client.clone(), statement.clone());
            let random = Random::new(number);
            workers.spawn(async move {
                run_worker(&client, &statement, (count, key_first), random, ends).await
            });
        }
        let mut latencies = histogram()?;
        while let Some(asked) = workers.join_next().await {
            latencies.add(asked??)?;
        }
        done(name, &begun.end(cluster, latencies)?);
    }
    Ok(())
}

async fn run_worker(
    client: &Client,
    statement: &PreparedStatement,
    (count, key_first): (usize, bool),
    mut random: Random,
    ends: Instant,
) -> anyhow::Result<Histogram<u64>> {
    let mut latencies = histogram()?;
    let mut asked = Instant::now();
    while asked < ends {
        let key = i64::try_from(random.below(ROWS))?;
        let mut values: Vec<Value> = (1..count)
            .map(|number| (number as i64 * 7).into())
            .collect();
        values.insert(if key_first { 0 } else { values.len() }, key.into());
        let options = at(ConsistencyLevel::One);
        client.execute_prepared(statement, values, options).await?;
        let answered = Instant::now();
        latencies.saturating_record(u64::try_from((answered - asked).as_micros())?);
        asked = answered;
    }
    Ok(latencies)
}

/// Writes a million rows and returns the time that counting them takes.
pub(crate) async fn count(client: &Client) -> anyhow::Result<Duration> {
    let table = "CREATE TABLE model.many (k int, c int, v int, PRIMARY KEY (k, c))";
    client.execute(table, ()).await?;
    let insert = client
        .prepare("INSERT INTO model.many (k, c, v) VALUES (?, ?, ?)")
        .await?;
    let mut writers = JoinSet::new();
    for writer in 0..64 {
        let (client, insert) = (client.clone(), insert.clone());
        writers.spawn(async move {
            for number in (writer..COUNTED).step_by(64) {
                let values: Vec<Value> =
                    vec![(number / 100).into(), (number % 100).into(), number.into()];
                client
                    .execute_prepared(&insert, values, at(ConsistencyLevel::One))
                    .await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }
    let begun = Instant::now();
    let counted = client
        .execute("SELECT count(*) FROM model.many", ())
        .await?;
    let took = begun.elapsed();
    let count = format!("{:?}", counted.rows.first());
    anyhow::ensure!(count.contains(&COUNTED.to_string()), "{count}");
    Ok(took)
}
