//! Kills all nodes at once under load, repeatedly, and checks that no acknowledged write is lost.

use anyhow::{Context, ensure};
use futures_util::TryStreamExt;
use quorate_client::{Client, ClientError, PreparedStatement, Query, RequestOptions};
use quorate_tests::{Cluster, Random, Setup, until_count, with_cluster};
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const ROUNDS: u32 = 20;
const WRITERS: i64 = 8;
/// Keys below this one are overwritten repeatedly. Each key from this one on is written once.
const FIRST_FRESH_KEY: i64 = 1_000;

/// The writers' shared record of attempted and acknowledged writes.
#[derive(Debug, Default)]
struct WriteLog {
    next_key: AtomicI64,
    next_value: AtomicI64,
    acknowledged: Mutex<BTreeMap<i64, i64>>,
    count: AtomicI64,
    stop: AtomicBool,
}

impl WriteLog {
    fn note(&self, key: i64, value: i64) {
        let mut acknowledged = lock(&self.acknowledged);
        acknowledged.insert(key, value);
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self) -> i64 {
        self.count.load(Ordering::Relaxed)
    }

    fn acknowledged(&self) -> BTreeMap<i64, i64> {
        lock(&self.acknowledged).clone()
    }
}

/// Alternately overwrites the writer's own key and writes a new key, one request at a time.
async fn write(client: Client, insert: PreparedStatement, writer: i64, write_log: Arc<WriteLog>) {
    let options = RequestOptions {
        timeout: Some(Duration::from_secs(3)),
        ..RequestOptions::default()
    };
    for iteration in 0_u64.. {
        if write_log.stop.load(Ordering::Relaxed) {
            return;
        }
        let key = if iteration.is_multiple_of(2) {
            writer
        } else {
            FIRST_FRESH_KEY + write_log.next_key.fetch_add(1, Ordering::Relaxed)
        };
        let value = write_log.next_value.fetch_add(1, Ordering::Relaxed);
        let written = client
            .execute_prepared(&insert, (key, value), options.clone())
            .await;
        if written.is_ok() {
            write_log.note(key, value);
        }
    }
}

/// Puts the cluster under load and kills all nodes during the load.
async fn round(
    cluster: &mut Cluster,
    write_log: &Arc<WriteLog>,
    random: &mut Random,
) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    let insert = client
        .prepare("INSERT INTO shop.log (k, v) VALUES (?, ?)")
        .await?;
    write_log.stop.store(false, Ordering::Relaxed);
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let (client, insert) = (client.clone(), insert.clone());
            tokio::spawn(write(client, insert, writer, Arc::clone(write_log)))
        })
        .collect();
    let enough = write_log.count() + 50 + i64::try_from(random.below(250))?;
    let loaded = until_count(
        "writes are acknowledged",
        Duration::from_secs(20),
        enough,
        async || Ok(write_log.count()),
    )
    .await;
    cluster.kill_all()?;
    write_log.stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await?;
    }
    loaded
}

/// Returns every row, read at QUORUM.
async fn read_back(client: &Client) -> Result<BTreeMap<i64, i64>, ClientError> {
    let query = Query::new("SELECT k, v FROM shop.log").options(RequestOptions {
        page_size: Some(500),
        ..RequestOptions::default()
    });
    client
        .rows(query)
        .and_then(|row| async move { Ok((row.get::<i64>("k")?, row.get::<i64>("v")?)) })
        .try_collect()
        .await
}

#[test]
fn no_acknowledged_write_is_lost_when_all_nodes_are_killed_at_once_twenty_times()
-> anyhow::Result<()> {
    kill_all_repeatedly(Setup::nodes(3))
}

#[test]
#[ignore = "release tier: process"]
fn encrypted_nodes_lose_no_acknowledged_write_when_all_are_killed() -> anyhow::Result<()> {
    kill_all_repeatedly(Setup::nodes(3).encrypted_at_rest())
}

fn kill_all_repeatedly(setup: Setup) -> anyhow::Result<()> {
    let seed = Random::seed();
    let mut random = Random::new(seed);
    with_cluster(
        setup.set("commit_log_segment_bytes=1048576"),
        async |cluster| {
            let client = cluster.client().await?;
            let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
            client.execute(keyspace, ()).await?;
            client
                .execute("CREATE TABLE shop.log (k bigint PRIMARY KEY, v bigint)", ())
                .await?;
            drop(client);
            let write_log = Arc::new(WriteLog::default());
            for number in 0..ROUNDS {
                round(cluster, &write_log, &mut random)
                    .await
                    .with_context(|| format!("in round {number}"))?;
                for node in 1..=3 {
                    cluster.start(node)?;
                }
                cluster
                    .wait_until_ready()
                    .await
                    .with_context(|| format!("after round {number}"))?;
            }
            let client = cluster.client().await?;
            let found = read_back(&client).await?;
            let acknowledged = write_log.acknowledged();
            ensure!(
                acknowledged.len() > 500,
                "only {} keys were written",
                acknowledged.len()
            );
            let lost: Vec<_> = acknowledged
                .iter()
                .filter(|(key, value)| {
                    let found = found.get(key);
                    // An overwritten key may hold a later value whose write was never acknowledged.
                    let fresh = **key >= FIRST_FRESH_KEY;
                    found.is_none_or(|found| {
                        if fresh {
                            found != *value
                        } else {
                            found < *value
                        }
                    })
                })
                .collect();
            assert!(
                lost.is_empty(),
                "{} of {} are lost: {lost:?}",
                lost.len(),
                acknowledged.len()
            );
            Ok(())
        },
    )
}
