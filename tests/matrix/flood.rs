//! Other clients, who offer the coordinator three times the batches that it can write.
//!
//! Each batch that succeeds is followed by three more, so the load depends on no clock. Each also writes a row of its
//! own, which shows whether it took effect. The clients use more connections while the node keeps up with them.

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
const CONNECTIONS_MIN: usize = 4;
const CONNECTIONS_MAX: usize = 64;
/// The number of calls that a connection can have in progress.
const CALLS_MAX: usize = 256;
const ROWS: usize = 50;

/// The running clients.
pub(crate) struct Flood {
    is_stopped: Arc<AtomicBool>,
    /// Returns the replies, and the number of calls that could be in progress.
    clients: JoinHandle<(Replies, usize)>,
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
    let columns = "(k int, c bigint, PRIMARY KEY (k, c))";
    let create = format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.flood {columns}");
    execute(site, &create).await?;
    site.wait_for_live_nodes().await?;
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        let client = site.cluster().await.direct(site.plan.coordinator)?;
        until("a client logs in", STATE_TIMEOUT, async || {
            client.snapshot().await
        })
        .await?;
        connections.push(client);
    }
    let (is_stopped, has_failed) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let sending = send(
        connections,
        Arc::clone(&is_stopped),
        Arc::clone(&has_failed),
    );
    let clients = tokio::spawn(sending);
    site.flood.replace(Some(Flood {
        is_stopped,
        clients,
    }));
    until("the load exceeds the capacity", STATE_TIMEOUT, async || {
        ensure!(has_failed.load(Relaxed));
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
    let (replies, in_flight_max) = (&mut flood.clients).await.context("the clients failed")?;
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
        unrefused <= in_flight_max + served / 4,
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

/// Sends batches until it is stopped.
async fn send(
    connections: Vec<Direct>,
    is_stopped: Arc<AtomicBool>,
    has_failed: Arc<AtomicBool>,
) -> (Replies, usize) {
    let mut in_flight = FuturesUnordered::new();
    let mut replies = Vec::new();
    let (mut sent, mut due) = (0_usize, 1);
    let (mut used, mut successes_in_a_row) = (CONNECTIONS_MIN, 0);
    loop {
        for _ in 0..due {
            if in_flight.len() < used * CALLS_MAX
                && !is_stopped.load(Relaxed)
                && let Some(client) = connections.get(sent % used)
            {
                in_flight.push(write(client.clone(), sent as i64));
                sent += 1;
            }
        }
        let Some((number, failure)) = in_flight.next().await else {
            return (replies, used * CALLS_MAX);
        };
        if failure.is_some() {
            has_failed.store(true, Relaxed);
            (due, successes_in_a_row) = (usize::from(in_flight.is_empty()), 0);
        } else {
            (due, successes_in_a_row) = (LOAD_FACTOR, successes_in_a_row + 1);
        }
        if successes_in_a_row >= 2 * used * CALLS_MAX && !is_stopped.load(Relaxed) {
            (used, successes_in_a_row) = (CONNECTIONS_MAX.min(2 * used), 0);
        }
        replies.push((number, failure));
    }
}

/// Writes the batch with this number. All batches share their other rows, so that the table stays small.
async fn write(client: Direct, number: i64) -> (i64, Option<Failure>) {
    let insert = |c: i64| format!("INSERT INTO {KEYSPACE}.flood (k, c) VALUES (0, {c})");
    let mut inserts = vec![insert(number)];
    inserts.extend((1..ROWS).map(|row| insert(-(row as i64))));
    let batch = format!("BEGIN UNLOGGED BATCH {}; APPLY BATCH", inserts.join("; "));
    let reply = client
        .execute(&batch, Vec::new(), Consistency::Quorum)
        .await;
    let failure = reply.err().map(|error| Failure {
        code: error.code(),
        message: error.to_string(),
    });
    (number, failure)
}
