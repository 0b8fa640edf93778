//! Demonstrates the driver against a running cluster: `cluster_tour [CONTACT_POINT]`.
//!
//! Creates a keyspace, writes, reads page by page, runs a batch and requests a
//! receipt. With `QUORATE_TOUR_SECS=30` it then writes and reads at QUORUM for that long and prints how
//! many requests failed. Restart nodes during that time to observe failover.

use quorate_client::{Client, ConsistencyLevel};
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

const INSERT: &str = "INSERT INTO steps (walk, step, word) VALUES (?, ?, ?)";
const SELECT: &str = "SELECT word FROM steps WHERE walk = ? AND step = ?";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let contact_point = std::env::args().nth(1);
    let contact_point = contact_point.unwrap_or_else(|| "127.0.0.1:9160".to_owned());
    let client = Client::builder()
        .contact_points([contact_point])
        .consistency(ConsistencyLevel::Quorum)
        .page_size(100)
        .build()
        .await?;
    let mut out = std::io::stdout();
    let nodes = client.cluster().nodes.len();
    let factor = nodes.min(3);
    writeln!(out, "{nodes} nodes")?;
    let create = format!(
        "CREATE KEYSPACE IF NOT EXISTS tour WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    );
    client.cql(&create).execute().await?;
    client.use_keyspace("tour").await?;
    let create = "CREATE TABLE IF NOT EXISTS steps (walk int, step int, word text, \
                  PRIMARY KEY (walk, step))";
    client.cql(create).execute().await?;
    for step in 0..1_000 {
        client
            .cql(INSERT)
            .bind((1, step, format!("word {step}")))
            .execute()
            .await?;
    }
    let walk = client
        .cql("SELECT step, word FROM steps WHERE walk = ?")
        .bind((1,));
    let rows: Vec<(i32, String)> = walk.fetch_all().await?;
    writeln!(out, "{} rows read in pages of 100", rows.len())?;
    let mut batch = client.cql_batch();
    for step in 0..10 {
        batch = batch.statement(INSERT, (2, step, "batched"));
    }
    if let Some(receipt) = batch.with_receipt().execute().await?.receipt() {
        writeln!(out, "{}", receipt.summary())?;
    }
    if let Ok(secs) = std::env::var("QUORATE_TOUR_SECS") {
        let (done, failures) = load(&client, Duration::from_secs(secs.parse()?)).await;
        let failed: u64 = failures.values().sum();
        writeln!(out, "{done} requests, {failed} failed")?;
        for (error, count) in failures {
            writeln!(out, "{count} times: {error}")?;
        }
    }
    Ok(())
}

/// Writes and reads from 32 tasks. Returns the number of requests and a count for each error.
async fn load(client: &Client, time: Duration) -> (u64, BTreeMap<String, u64>) {
    let end = Instant::now() + time;
    let tasks: Vec<_> = (0..32_i32)
        .map(|task| {
            let client = client.clone();
            tokio::spawn(async move {
                let (mut done, mut step) = (0_u64, 0_i32);
                let mut failures: BTreeMap<String, u64> = BTreeMap::new();
                while Instant::now() < end {
                    let key = (100 + task, step % 1_000);
                    let written = client
                        .cql(INSERT)
                        .bind((key.0, key.1, "load"))
                        .execute()
                        .await;
                    let read = client.cql(SELECT).bind(key).execute().await;
                    for outcome in [written, read] {
                        done += 1;
                        if let Err(error) = outcome {
                            let shown = format!("{}: {error}", error.error().name());
                            *failures.entry(shown).or_default() += 1;
                        }
                    }
                    step += 1;
                }
                (done, failures)
            })
        })
        .collect();
    let mut total: (u64, BTreeMap<String, u64>) = Default::default();
    for task in tasks {
        let (done, failures) = task.await.unwrap_or_default();
        total.0 += done;
        for (error, count) in failures {
            *total.1.entry(error).or_default() += count;
        }
    }
    total
}
