//! Tests lightweight transactions (LWTs) over both protocols while nodes are killed and paused. Each LWT is
//! applied at most once, and a client can resolve an unknown outcome.

use crate::{KEYSPACE, Workload, inject_faults};
use anyhow::{Context, ensure};
use futures_util::future::join_all;
use quorate_client::{
    Client, ClientError, ConsistencyLevel, Operation, Query, QueryResult, RequestOptions,
};
use quorate_tests::{Cluster, Random, Setup, until, with_cluster};
use quorate_types::sync::lock;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::{Consistency, SerialConsistency};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

const CLIENTS: u64 = 16;
/// The number of increments that must be applied or refused.
const INCREMENTS: u64 = 4_000;
const NUMBERS: i32 = 4;
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of clients that compete to insert a row, and the number of such races.
const CONTENDERS: i32 = 50;
const RACES: i32 = 100;

/// A client of the gRPC or the native protocol.
#[derive(Clone)]
enum LwtClient {
    Grpc(Client),
    Native(Arc<Session>),
}

/// The outcome of an LWT as the client sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Outcome {
    Applied,
    NotApplied,
    /// The outcome is unknown. Holds the ticket for `SETTLE`, if the error had one.
    Unknown(Option<String>),
    /// The outcome can no longer be resolved, because too many replicas have been killed since.
    Unresolvable,
}

impl LwtClient {
    async fn native(cluster: &Cluster, number: u8) -> anyhow::Result<Self> {
        let address = cluster.client_address(number)?;
        let (host, _) = address.rsplit_once(':').context("no port")?;
        let profile = ExecutionProfile::builder()
            .consistency(Consistency::Quorum)
            .serial_consistency(Some(SerialConsistency::Serial))
            .build();
        let session = until("the driver connects", TIMEOUT, async || {
            let builder = SessionBuilder::new().known_node(format!("{host}:9042"));
            let profile = profile.clone().into_handle();
            Ok(builder
                .default_execution_profile_handle(profile)
                .build()
                .await?)
        });
        Ok(Self::Native(Arc::new(session.await?)))
    }

    async fn execute_lwt(&self, cql: &str) -> Outcome {
        match self {
            Self::Grpc(client) => {
                let options = RequestOptions {
                    operation: Some(Operation::new()),
                    timeout: Some(TIMEOUT),
                    ..RequestOptions::default()
                };
                let done = client.query(Query::new(cql).options(options)).await;
                match done.as_ref().map(QueryResult::was_applied) {
                    Ok(Ok(true)) => Outcome::Applied,
                    Ok(Ok(false)) => Outcome::NotApplied,
                    _ => Outcome::Unknown(None),
                }
            }
            Self::Native(session) => match session.query_unpaged(cql, ()).await {
                Ok(result) => {
                    let rows = result.into_rows_result();
                    let row = rows
                        .ok()
                        .and_then(|rows| rows.first_row::<scylla::value::Row>().ok());
                    let first = row.and_then(|row| row.columns.into_iter().next().flatten());
                    match first.and_then(|value| value.as_boolean()) {
                        Some(true) => Outcome::Applied,
                        Some(false) => Outcome::NotApplied,
                        None => Outcome::Unknown(None),
                    }
                }
                Err(error) => {
                    let message = error.to_string();
                    if message.contains("no longer recorded") {
                        return Outcome::Unresolvable;
                    }
                    let ticket = message.split_once("SETTLE ").map(|(_, after)| {
                        let ticket = after.chars().take_while(char::is_ascii_alphanumeric);
                        ticket.collect()
                    });
                    Outcome::Unknown(ticket)
                }
            },
        }
    }
}

/// The IDs of the increments of one number, by outcome.
#[derive(Debug, Default)]
struct Tally {
    applied: BTreeSet<i32>,
    refused: BTreeSet<i32>,
    unknown: BTreeSet<i32>,
}

async fn serial_read(client: &Client, cql: &str) -> Result<QueryResult, ClientError> {
    let options = RequestOptions {
        consistency: Some(ConsistencyLevel::Serial),
        ..RequestOptions::default()
    };
    client.query(Query::new(cql).options(options)).await
}

/// Increments a number by compare-and-set, and records the increment's ID `name` in the same row.
async fn add(reader: &Client, lwt_client: &LwtClient, key: i32, name: i32) -> Option<Outcome> {
    let cql = format!("SELECT n FROM shop.numbers WHERE k = {key}");
    let seen: i32 = serial_read(reader, &cql).await.ok()?.single().ok()?;
    let next = seen + 1;
    let cql = format!(
        "UPDATE shop.numbers SET n = {next}, names = names + {{{name}}} WHERE k = {key} IF n = {seen}"
    );
    let mut outcome = lwt_client.execute_lwt(&cql).await;
    while let Outcome::Unknown(Some(ticket)) = &outcome {
        match lwt_client.execute_lwt(&format!("SETTLE {ticket}")).await {
            Outcome::Unknown(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            resolved => outcome = resolved,
        }
    }
    Some(outcome)
}

#[test]
#[ignore = "release tier: stress"]
fn lwt_increments_are_exact_while_nodes_are_killed_and_paused() -> anyhow::Result<()> {
    let seed = Random::seed();
    let setup = Setup::nodes(3)
        .short_timeouts()
        .set("write_timeout_ms=1000");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let create = "CREATE TABLE shop.numbers (k int PRIMARY KEY, n int, names set<int>)";
        client.execute(create, ()).await?;
        for key in 0..NUMBERS {
            let cql = format!("INSERT INTO shop.numbers (k, n) VALUES ({key}, 0)");
            client.execute(&cql, ()).await?;
        }
        let lwt_clients = [
            LwtClient::Grpc(client.clone()),
            LwtClient::native(cluster, 2).await?,
        ];
        let tallies: Arc<[Mutex<Tally>]> = (0..NUMBERS).map(|_| Mutex::default()).collect();
        let names = Arc::new(AtomicI32::new(0));
        let workload = Arc::new(Workload::default());
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let lwt_client = lwt_clients[number as usize % 2].clone();
            let (reader, tallies, names) =
                (client.clone(), Arc::clone(&tallies), Arc::clone(&names));
            let mut random = Random::new(seed.wrapping_add(number));
            let workload = Arc::clone(&workload);
            clients.spawn(async move {
                while !workload.is_stopped.load(Ordering::Relaxed) {
                    let name = names.fetch_add(1, Ordering::Relaxed);
                    let key = i32::try_from(random.below(NUMBERS as u64)).unwrap_or(0);
                    let Some(outcome) = add(&reader, &lwt_client, key, name).await else {
                        tokio::time::sleep(Duration::from_millis(10)).await;
                        continue;
                    };
                    let Some(tally) = tallies.get(key as usize) else {
                        return;
                    };
                    if matches!(outcome, Outcome::Applied | Outcome::NotApplied) {
                        workload.answered.fetch_add(1, Ordering::Relaxed);
                    }
                    let mut tally = lock(tally);
                    match outcome {
                        Outcome::Applied => tally.applied.insert(name),
                        Outcome::NotApplied => tally.refused.insert(name),
                        Outcome::Unknown(_) | Outcome::Unresolvable => tally.unknown.insert(name),
                    };
                }
            });
        }
        inject_faults(cluster, &workload, INCREMENTS, clients, Random::new(seed)).await?;
        let (mut applied, mut unknown) = (0, 0);
        for (key, tally) in (0..NUMBERS).zip(tallies.iter()) {
            let cql = format!("SELECT n, names FROM shop.numbers WHERE k = {key}");
            let found = until("the number is read", TIMEOUT, async || {
                Ok(serial_read(&client, &cql).await?)
            });
            let found = found.await?;
            let row = found.first().context("no row")?;
            let value: i32 = row.get("n")?;
            let names = row.text("names")?.unwrap_or_default();
            let names: BTreeSet<i32> = names
                .trim_matches(['{', '}'])
                .split(", ")
                .filter_map(|name| name.parse().ok())
                .collect();
            let tally = lock(tally);
            ensure!(
                value as usize == names.len(),
                "{value} is the sum of {}",
                names.len()
            );
            let lost: Vec<_> = tally.applied.difference(&names).collect();
            ensure!(lost.is_empty(), "{lost:?} were applied, and are not there");
            let invented: Vec<_> = tally.refused.intersection(&names).collect();
            ensure!(
                invented.is_empty(),
                "{invented:?} were not applied, and are there"
            );
            applied += tally.applied.len();
            unknown += tally.unknown.len();
        }
        eprintln!("{applied} additions were applied, {unknown} answers were lost");
        ensure!(applied > 200, "only {applied} additions were applied");
        Ok(())
    })
    .with_context(|| format!("seed {seed}"))
}

#[test]
fn exactly_one_of_fifty_concurrent_lwt_inserts_is_applied() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let create = "CREATE TABLE shop.rows (k int PRIMARY KEY, owner int)";
        client.execute(create, ()).await?;
        let lwt_clients = [
            LwtClient::Grpc(client),
            LwtClient::native(cluster, 1).await?,
        ];
        for race in 0..RACES {
            let inserts = (0..CONTENDERS).zip(lwt_clients.iter().cycle()).map(
                async |(rival, lwt_client)| {
                    let cql = format!(
                        "INSERT INTO shop.rows (k, owner) VALUES ({race}, {rival}) IF NOT EXISTS"
                    );
                    lwt_client.execute_lwt(&cql).await
                },
            );
            let outcome = join_all(inserts).await;
            let count =
                |wanted: &Outcome| outcome.iter().filter(|outcome| *outcome == wanted).count();
            let counts = (count(&Outcome::Applied), count(&Outcome::NotApplied));
            ensure!(
                counts == (1, CONTENDERS as usize - 1),
                "race {race}: {outcome:?}"
            );
        }
        Ok(())
    })
}
