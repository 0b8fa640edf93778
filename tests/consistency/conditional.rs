//! Conditional writes while nodes are killed and stopped, through both protocols: each happens once or not at all, and
//! whoever does not know can find out.

use crate::KEYSPACE;
use crate::disturb;
use anyhow::Context;
use anyhow::ensure;
use futures_util::future::join_all;
use quorate_client::Client;
use quorate_client::ClientError;
use quorate_client::ConsistencyLevel;
use quorate_client::Operation;
use quorate_client::Query;
use quorate_client::QueryResult;
use quorate_client::RequestOptions;
use quorate_tests::Cluster;
use quorate_tests::Random;
use quorate_tests::Setup;
use quorate_tests::until;
use quorate_tests::with_cluster;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;
use scylla::statement::SerialConsistency;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::AtomicI32;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

const CLIENTS: u64 = 16;
/// Additions, by all clients together.
const ADDITIONS: i32 = 4_000;
const NUMBERS: i32 = 4;
const PATIENCE: Duration = Duration::from_secs(30);
/// Who wants to insert a row, and how often that is tried.
const RIVALS: i32 = 50;
const RACES: i32 = 100;

/// One of the two protocols.
#[derive(Clone)]
enum Asker {
    Grpc(Client),
    Native(Arc<Session>),
}

/// What a client knows of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Known {
    Applied,
    Refused,
    /// With a ticket, if there is one.
    Unknown(Option<String>),
    /// Unknown for good: too many replicas were killed since.
    Forgotten,
}

impl Asker {
    async fn native(cluster: &Cluster, number: u8) -> anyhow::Result<Self> {
        let address = cluster.client_address(number)?;
        let (host, _) = address.rsplit_once(':').context("no port")?;
        let profile = ExecutionProfile::builder()
            .consistency(Consistency::Quorum)
            .serial_consistency(Some(SerialConsistency::Serial))
            .build();
        let session = until("the driver connects", PATIENCE, async || {
            let builder = SessionBuilder::new().known_node(format!("{host}:9042"));
            let profile = profile.clone().into_handle();
            Ok(builder
                .default_execution_profile_handle(profile)
                .build()
                .await?)
        });
        Ok(Self::Native(Arc::new(session.await?)))
    }

    async fn decide(&self, cql: &str) -> Known {
        match self {
            Self::Grpc(client) => {
                let options = RequestOptions {
                    operation: Some(Operation::new()),
                    timeout: Some(PATIENCE),
                    ..RequestOptions::default()
                };
                let done = client.query(Query::new(cql).options(options)).await;
                match done.as_ref().map(QueryResult::was_applied) {
                    Ok(Ok(true)) => Known::Applied,
                    Ok(Ok(false)) => Known::Refused,
                    _ => Known::Unknown(None),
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
                        Some(true) => Known::Applied,
                        Some(false) => Known::Refused,
                        None => Known::Unknown(None),
                    }
                }
                Err(error) => {
                    let said = error.to_string();
                    if said.contains("no longer recorded") {
                        return Known::Forgotten;
                    }
                    let ticket = said.split_once("SETTLE ").map(|(_, after)| {
                        let ticket = after.chars().take_while(char::is_ascii_alphanumeric);
                        ticket.collect()
                    });
                    Known::Unknown(ticket)
                }
            },
        }
    }
}

/// What became of additions, by their names.
#[derive(Debug, Default)]
struct Tally {
    applied: BTreeSet<i32>,
    refused: BTreeSet<i32>,
    unknown: BTreeSet<i32>,
}

async fn value_of(client: &Client, cql: &str) -> Result<QueryResult, ClientError> {
    let options = RequestOptions {
        consistency: Some(ConsistencyLevel::Serial),
        ..RequestOptions::default()
    };
    client.query(Query::new(cql).options(options)).await
}

/// Adds one to a number, by comparing and replacing it; notes its own name there.
async fn add(reader: &Client, asker: &Asker, key: i32, name: i32) -> Option<Known> {
    let cql = format!("SELECT n FROM shop.numbers WHERE k = {key}");
    let seen: i32 = value_of(reader, &cql).await.ok()?.single().ok()?;
    let next = seen + 1;
    let cql = format!(
        "UPDATE shop.numbers SET n = {next}, names = names + {{{name}}} WHERE k = {key} IF n = {seen}"
    );
    let mut known = asker.decide(&cql).await;
    while let Known::Unknown(Some(ticket)) = &known {
        match asker.decide(&format!("SETTLE {ticket}")).await {
            Known::Unknown(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            settled => known = settled,
        }
    }
    Some(known)
}

#[test]
fn numbers_are_exact_whatever_befalls_the_nodes() -> anyhow::Result<()> {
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
        let askers = [
            Asker::Grpc(client.clone()),
            Asker::native(cluster, 2).await?,
        ];
        let tallies: Arc<[Mutex<Tally>]> = (0..NUMBERS).map(|_| Mutex::default()).collect();
        let names = Arc::new(AtomicI32::new(0));
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let asker = askers[number as usize % 2].clone();
            let (reader, tallies, names) =
                (client.clone(), Arc::clone(&tallies), Arc::clone(&names));
            let mut random = Random::new(seed.wrapping_add(number));
            clients.spawn(async move {
                loop {
                    let name = names.fetch_add(1, Ordering::Relaxed);
                    if name >= ADDITIONS {
                        return;
                    }
                    let key = i32::try_from(random.below(NUMBERS as u64)).unwrap_or(0);
                    let Some(known) = add(&reader, &asker, key, name).await else {
                        tokio::time::sleep(Duration::from_millis(10)).await;
                        continue;
                    };
                    let Some(tally) = tallies.get(key as usize) else {
                        return;
                    };
                    let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
                    match known {
                        Known::Applied => tally.applied.insert(name),
                        Known::Refused => tally.refused.insert(name),
                        Known::Unknown(_) | Known::Forgotten => tally.unknown.insert(name),
                    };
                }
            });
        }
        disturb(cluster, clients, Random::new(seed)).await?;
        let (mut applied, mut unknown) = (0, 0);
        for (key, tally) in (0..NUMBERS).zip(tallies.iter()) {
            let cql = format!("SELECT n, names FROM shop.numbers WHERE k = {key}");
            let found = until("the number is read", PATIENCE, async || {
                Ok(value_of(&client, &cql).await?)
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
            let tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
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
        eprintln!("{applied} of {ADDITIONS} additions were applied, {unknown} answers were lost");
        ensure!(applied > 200, "only {applied} additions were applied");
        Ok(())
    })
    .with_context(|| format!("seed {seed}"))
}

#[test]
fn of_fifty_clients_who_insert_a_row_one_does() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let create = "CREATE TABLE shop.rows (k int PRIMARY KEY, owner int)";
        client.execute(create, ()).await?;
        let askers = [Asker::Grpc(client), Asker::native(cluster, 1).await?];
        for race in 0..RACES {
            let asked = (0..RIVALS)
                .zip(askers.iter().cycle())
                .map(async |(rival, asker)| {
                    let cql = format!(
                        "INSERT INTO shop.rows (k, owner) VALUES ({race}, {rival}) IF NOT EXISTS"
                    );
                    asker.decide(&cql).await
                });
            let known = join_all(asked).await;
            let count = |wanted: &Known| known.iter().filter(|known| *known == wanted).count();
            let counts = (count(&Known::Applied), count(&Known::Refused));
            ensure!(counts == (1, RIVALS as usize - 1), "race {race}: {known:?}");
        }
        Ok(())
    })
}
