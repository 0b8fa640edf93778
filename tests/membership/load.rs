//! A background workload that detects failed requests and lost writes.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::{Client, PreparedStatement, RequestOptions};
use quorate_tests::{Cluster, until_count};
use quorate_types::sync::lock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const WORKERS: i64 = 6;
/// The delay between requests, which leaves the nodes time for background work.
const PAUSE: Duration = Duration::from_millis(4);

/// The time without a finished round after which the workload counts as stalled. It exceeds the driver's timeouts for a
/// write and a read, so that a slow request is reported as such.
const STALL: Duration = Duration::from_secs(30);

/// The size of a large row.
pub(crate) const SCAN_BYTES: usize = 1 << 20;

/// The state that the workers share.
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    done: AtomicI64,
    /// The descriptions of the failed requests.
    failed: Mutex<Vec<String>>,
}

/// Workers that continuously write rows and read them back.
pub(crate) struct Load {
    shared: Arc<Shared>,
    workers: Vec<JoinHandle<()>>,
}

/// Repeatedly writes a key and reads it back, until the load is stopped or a request fails.
async fn work(client: Client, statements: [PreparedStatement; 2], worker: i64, load: Arc<Shared>) {
    let [insert, select] = statements;
    for iteration in 0_i64.. {
        if load.stop.load(Ordering::Relaxed) {
            break;
        }
        let key = iteration * WORKERS + worker;
        let started = Instant::now();
        let options = RequestOptions::default();
        let written = client
            .execute_prepared(&insert, (key, iteration), options.clone())
            .await;
        let outcome = match written {
            Ok(_) => client.execute_prepared(&select, (key,), options).await,
            Err(error) => Err(error),
        };
        let value = outcome.and_then(|answer| answer.single::<i64>());
        let problem = match value {
            Ok(value) if value == iteration => None,
            Ok(value) => Some(format!("{value} was read, expected {iteration}")),
            Err(error) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            let took = started.elapsed();
            let now = jiff::Timestamp::now();
            let failure = format!("{now} key {key}: {problem}, after {took:?}");
            // The test may end with another error first.
            eprintln!("a request failed: {failure}");
            lock(&load.failed).push(failure);
            break;
        }
        load.done.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
}

impl Load {
    /// Creates the table `shop.log` with three replicas and starts the workers.
    pub(crate) async fn begin(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client
            .execute("CREATE TABLE shop.log (k bigint PRIMARY KEY, v bigint)", ())
            .await?;
        let insert = client
            .prepare("INSERT INTO shop.log (k, v) VALUES (?, ?)")
            .await?;
        let select = client.prepare("SELECT v FROM shop.log WHERE k = ?").await?;
        let shared = Arc::new(Shared::default());
        let workers = (0..WORKERS).map(|worker| {
            let statements = [insert.clone(), select.clone()];
            tokio::spawn(work(
                client.clone(),
                statements,
                worker,
                Arc::clone(&shared),
            ))
        });
        let load = Self {
            workers: workers.collect(),
            shared,
        };
        load.wait_for_requests(100).await?;
        Ok(load)
    }

    /// Creates the table `shop.scans` with `rows` rows of [`SCAN_BYTES`].
    pub(crate) async fn fill(cluster: &mut Cluster, rows: i64) -> anyhow::Result<()> {
        let client = cluster.client().await?;
        client
            .execute("CREATE TABLE shop.scans (k bigint PRIMARY KEY, v blob)", ())
            .await?;
        let insert = client
            .prepare("INSERT INTO shop.scans (k, v) VALUES (?, ?)")
            .await?;
        for key in 0..rows {
            let scan = vec![0xa5_u8; SCAN_BYTES];
            let options = RequestOptions::default();
            client
                .execute_prepared(&insert, (key, scan), options)
                .await?;
        }
        Ok(())
    }

    /// Waits until the workers have completed `count` more rounds. Fails as soon as a request has failed.
    pub(crate) async fn wait_for_requests(&self, count: i64) -> anyhow::Result<()> {
        let done = || self.shared.done.load(Ordering::Relaxed);
        let target = done() + count;
        until_count("requests are answered", STALL, target, async || {
            Ok(if self.check().is_ok() { done() } else { target })
        })
        .await?;
        self.check()
    }

    /// Stops the workers, checks that no request failed, and returns the number of rows written.
    pub(crate) async fn end(mut self) -> anyhow::Result<i64> {
        self.shared.stop.store(true, Ordering::Relaxed);
        for worker in &mut self.workers {
            worker.await?;
        }
        self.check()?;
        let done = self.shared.done.load(Ordering::Relaxed);
        eprintln!("{done} requests, none failed");
        Ok(done)
    }

    fn check(&self) -> anyhow::Result<()> {
        let failed = lock(&self.shared.failed);
        ensure!(failed.is_empty(), "requests failed: {:#?}", *failed);
        Ok(())
    }
}
