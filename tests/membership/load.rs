//! A background workload that detects failed requests and lost writes.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::{Client, PreparedStatement, RequestOptions};
use quorate_tests::{Cluster, until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const WORKERS: i64 = 6;
/// The delay between requests, which leaves the nodes time for background work.
const PAUSE: Duration = Duration::from_millis(4);

/// The number and size of the large rows. Streaming them takes more than a second.
const SCANS: i64 = 200;
const SCAN_BYTES: usize = 1 << 20;

/// The state that the workers share.
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    done: AtomicI64,
}

/// Workers that continuously write rows and read them back.
pub(crate) struct Load {
    shared: Arc<Shared>,
    workers: Vec<JoinHandle<Vec<Failed>>>,
}

/// The description of a failed request.
type Failed = String;

/// Repeatedly writes a key and reads it back. Returns the failures.
async fn work(
    client: Client,
    statements: [PreparedStatement; 2],
    worker: i64,
    load: Arc<Shared>,
) -> Vec<Failed> {
    let [insert, select] = statements;
    let mut failed = Vec::new();
    for iteration in 0_i64.. {
        if load.stop.load(Ordering::Relaxed) || failed.len() > 5 {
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
        let took = started.elapsed();
        failed.extend(problem.map(|problem| format!("key {key}: {problem}, after {took:?}")));
        load.done.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
    failed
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

    /// Adds large rows, so that a movement lasts long enough for the test to intervene.
    pub(crate) async fn fill(cluster: &mut Cluster) -> anyhow::Result<()> {
        let client = cluster.client().await?;
        client
            .execute("CREATE TABLE shop.scans (k bigint PRIMARY KEY, v blob)", ())
            .await?;
        let insert = client
            .prepare("INSERT INTO shop.scans (k, v) VALUES (?, ?)")
            .await?;
        for key in 0..SCANS {
            let scan = vec![0xa5_u8; SCAN_BYTES];
            let options = RequestOptions::default();
            client
                .execute_prepared(&insert, (key, scan), options)
                .await?;
        }
        Ok(())
    }

    /// Waits until the workers have completed `count` more rounds.
    pub(crate) async fn wait_for_requests(&self, count: i64) -> anyhow::Result<()> {
        let done = || self.shared.done.load(Ordering::Relaxed);
        let enough = done() + count;
        until(
            "requests are answered",
            Duration::from_secs(30),
            async || {
                let done = done();
                ensure!(done >= enough, "{done} of {enough}");
                Ok(())
            },
        )
        .await
    }

    /// Stops the workers, asserts that no request failed, and returns the number of rows written.
    pub(crate) async fn end(self) -> anyhow::Result<i64> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut failed = Vec::new();
        for worker in self.workers {
            failed.extend(worker.await?);
        }
        let done = self.shared.done.load(Ordering::Relaxed);
        assert!(
            failed.is_empty(),
            "{} of {done} failed: {failed:#?}",
            failed.len()
        );
        eprintln!("{done} requests, none failed");
        Ok(done)
    }
}
