//! Other clients, who offer the coordinator three times the batches that it can write.
//!
//! Each batch that succeeds is followed by three more, so the load depends on no clock. Each also writes a row of its
//! own, which shows whether it took effect. The batches grow while the node keeps up, because an optimized server is
//! faster than these clients.

use crate::outcome::Failure;
use crate::queries::{execute, read};
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use anyhow::{Context, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_tests::proto::Consistency;
use quorate_tests::proto::value::Kind;
use quorate_tests::{Direct, until};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinHandle;

const LOAD_FACTOR: usize = 3;
const CONNECTIONS: usize = 4;
/// The number of calls that the connections can have in progress.
const IN_FLIGHT_MAX: usize = 256 * CONNECTIONS;
const ROWS_MIN: i64 = 50;
const ROWS_MAX: i64 = 3_200;

/// The running clients.
pub(crate) struct Flood {
    is_stopped: Arc<AtomicBool>,
    clients: JoinHandle<Replies>,
}

/// The error of each batch, by its number.
type Replies = Vec<(i64, Option<Failure>)>;

impl Drop for Flood {
    fn drop(&mut self) {
        self.clients.abort();
    }
}

/// Starts the clients, and waits until they exceed the capacity.
pub(crate) async fn begin(site: &Site) -> anyhow::Result<()> {
    let columns = "(k int, c bigint, v int, PRIMARY KEY (k, c))";
    let create = format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.flood {columns}");
    execute(site, &create).await?;
    site.wait_for_live_nodes().await?;
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        let client = site.cluster().await.direct(site.plan.coordinator)?;
        until("a client logs in", STATE_TIMEOUT, async || {
            client.snapshot().await
        })
        .await?;
        connections.push(client);
    }
    let (is_stopped, is_exceeded) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let sending = send(
        connections,
        Arc::clone(&is_stopped),
        Arc::clone(&is_exceeded),
    );
    let clients = tokio::spawn(sending);
    site.flood.replace(Some(Flood {
        is_stopped,
        clients,
    }));
    until("the load exceeds the capacity", STATE_TIMEOUT, async || {
        ensure!(is_exceeded.load(Relaxed));
        Ok(())
    })
    .await
}

/// Stops the clients, and checks rule 1 for their batches.
pub(crate) async fn end(site: &Site) -> anyhow::Result<()> {
    let Some(mut flood) = site.flood.take() else {
        return Ok(());
    };
    flood.is_stopped.store(true, Relaxed);
    let replies = (&mut flood.clients).await.context("the clients failed")?;
    let select = format!("SELECT c FROM {KEYSPACE}.flood WHERE k = 0 AND c >= 0");
    let rows = read(site, site.plan.coordinator, Consistency::All, &select).await?;
    let mut written = BTreeSet::new();
    for value in rows.accepted()?.iter().flatten() {
        if let Some(Kind::Integer(number)) = &value.kind {
            written.insert(*number);
        }
    }
    let failures = replies.iter().filter_map(|(_, failure)| failure.as_ref());
    let unrefused = failures.filter(|failure| !failure.is_overloaded()).count();
    let served = replies.iter().filter(|reply| reply.1.is_none()).count();
    // Only the batches that are admitted before their cost is known may time out.
    ensure!(
        unrefused <= IN_FLIGHT_MAX + served / 4,
        "{unrefused} batches failed without `Overloaded`, and {served} succeeded"
    );
    for (number, failure) in replies {
        let is_written = written.contains(&number);
        let Some(failure) = failure else {
            ensure!(is_written, "batch {number} succeeded, but is missing");
            continue;
        };
        ensure!(
            failure.may_be_load() && !failure.is_server_error() && !failure.is_write_failure(),
            "batch {number} failed: {failure}"
        );
        ensure!(
            !(is_written && failure.is_overloaded()),
            "batch {number} took effect: {failure}"
        );
    }
    Ok(())
}

/// Sends batches until it is stopped. `is_exceeded` is set once one in sixteen fails.
async fn send(
    connections: Vec<Direct>,
    is_stopped: Arc<AtomicBool>,
    is_exceeded: Arc<AtomicBool>,
) -> Replies {
    let mut in_flight = FuturesUnordered::new();
    let mut replies = Replies::new();
    let (mut sent, mut due) = (0_usize, 1);
    let (mut rows, mut shared) = (ROWS_MIN, shared_update(ROWS_MIN));
    loop {
        for _ in 0..due {
            if in_flight.len() < IN_FLIGHT_MAX
                && !is_stopped.load(Relaxed)
                && let Some(client) = connections.get(sent % CONNECTIONS)
            {
                let own = format!("INSERT INTO {KEYSPACE}.flood (k, c) VALUES (0, {sent})");
                let batch = format!("BEGIN UNLOGGED BATCH {own}; {shared}; APPLY BATCH");
                in_flight.push(write(client.clone(), sent as i64, batch));
                sent += 1;
            }
        }
        let Some((number, failure)) = in_flight.next().await else {
            return replies;
        };
        due = match failure {
            None => LOAD_FACTOR,
            Some(_) => usize::from(in_flight.is_empty()),
        };
        replies.push((number, failure));
        if replies.len().is_multiple_of(IN_FLIGHT_MAX) {
            let recent = replies.iter().rev().take(IN_FLIGHT_MAX);
            if 16 * recent.filter(|reply| reply.1.is_some()).count() >= IN_FLIGHT_MAX {
                is_exceeded.store(true, Relaxed);
            } else if !is_exceeded.load(Relaxed) {
                rows = ROWS_MAX.min(2 * rows);
                shared = shared_update(rows);
            }
        }
    }
}

/// All batches share their other rows, so that the table stays small. The statement is short, because flow control would
/// keep long ones waiting in the client.
fn shared_update(rows: i64) -> String {
    let keys: Vec<String> = (1..rows).map(|row| (-row).to_string()).collect();
    let keys = keys.join(",");
    format!("UPDATE {KEYSPACE}.flood SET v = 1 WHERE k = 0 AND c IN ({keys})")
}

async fn write(client: Direct, number: i64, batch: String) -> (i64, Option<Failure>) {
    let reply = client
        .execute(&batch, Vec::new(), Consistency::Quorum)
        .await;
    let failure = reply.err().map(|error| Failure {
        code: error.code(),
        message: error.to_string(),
    });
    (number, failure)
}
