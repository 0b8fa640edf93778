//! Compares a cluster with the reference model under random statements, while random replicas are
//! unreachable.
//!
//! Statements are written at QUORUM and retried until they are acknowledged. They have explicit timestamps,
//! so retries are idempotent. Hinted handoff is disabled, so only read repair delivers missed writes.

use crate::model::{Model, PARTITIONS, TimeSpan};
use crate::queries::Query;
use crate::statements::{Statement, Statements};
use anyhow::{Context, bail};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::execute_response::Result as Outcome;
use quorate_client::proto::{Consistency, Options, Value};
use quorate_tests::{Cluster, Direct, Random, Setup, until, with_cluster};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const WRITES_PER_ROUND: usize = 500;
const QUERIES_PER_ROUND: usize = 340;
const IN_FLIGHT: usize = 8;
/// The time for which one statement or page is retried.
const TIMEOUT: Duration = Duration::from_secs(30);

/// An unreachable node, and the fault that made it so.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Outage {
    Paused(u8),
    Killed(u8),
}

pub(crate) fn inject_outage(cluster: &mut Cluster, random: &mut Random) -> anyhow::Result<Outage> {
    let number = u8::try_from(random.below(3))? + 1;
    if random.one_in(2) {
        cluster.pause(number)?;
        Ok(Outage::Paused(number))
    } else {
        cluster.kill(number)?;
        Ok(Outage::Killed(number))
    }
}

pub(crate) async fn restore(cluster: &mut Cluster, outage: Outage) -> anyhow::Result<()> {
    match outage {
        Outage::Paused(number) => cluster.resume(number)?,
        Outage::Killed(number) => cluster.start(number)?,
    }
    cluster.wait_until_ready().await
}

/// Returns clients for the reachable nodes.
pub(crate) fn reachable(cluster: &Cluster, outage: Outage) -> anyhow::Result<Vec<Direct>> {
    let (Outage::Paused(out) | Outage::Killed(out)) = outage;
    (1..=3)
        .filter(|number| *number != out)
        .map(|number| cluster.direct(number))
        .collect()
}

fn seconds_now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| i64::try_from(now.as_secs()).unwrap_or(0))
}

/// Executes statements, as a batch if there are several, until they are acknowledged. Returns the time span.
async fn write(node: &Direct, statements: &[Statement], logged: bool) -> anyhow::Result<TimeSpan> {
    let cql = match statements {
        [one] => one.cql.clone(),
        several => {
            let kind = if logged { "" } else { "UNLOGGED " };
            let inner: Vec<&str> = several.iter().map(|one| one.cql.as_str()).collect();
            format!("BEGIN {kind}BATCH {} APPLY BATCH", inner.join("; "))
        }
    };
    let from = seconds_now();
    until("the write is acknowledged", TIMEOUT, async || {
        node.execute(&cql, Vec::new(), Consistency::Quorum).await?;
        Ok(())
    })
    .await
    .with_context(|| cql.clone())?;
    let to = seconds_now();
    Ok(TimeSpan { from, to })
}

/// Returns the rows of all pages, fetching each page through the next node.
async fn read_pages(
    nodes: &[Direct],
    cql: &str,
    page_size: u32,
) -> anyhow::Result<Vec<Vec<Value>>> {
    let mut options = Options {
        consistency: Consistency::Quorum.into(),
        page_size,
        ..Options::default()
    };
    let mut every = Vec::new();
    for node in nodes.iter().cycle() {
        let answer = until("the page is read", TIMEOUT, async || {
            Ok(node.execute_with(cql, Vec::new(), options.clone()).await?)
        })
        .await
        .with_context(|| cql.to_owned())?;
        let Some(Outcome::Rows(rows)) = answer.result else {
            bail!("{cql} was answered without rows");
        };
        if rows.rows.len() > page_size as usize {
            bail!(
                "a page of {} rows, {page_size} were asked for",
                rows.rows.len()
            );
        }
        every.extend(rows.rows.into_iter().map(|row| row.values));
        if rows.paging_state.is_empty() {
            break;
        }
        options.paging_state = rows.paging_state;
    }
    Ok(every)
}

/// Compares a query's result with the model. Repeats the query while an expiry makes the result ambiguous.
async fn check(
    nodes: &[Direct],
    model: &Model,
    query: &Query,
    page_size: u32,
) -> anyhow::Result<()> {
    let cql = query.cql();
    let started = Instant::now();
    loop {
        let from = seconds_now();
        let answer = read_pages(nodes, &cql, page_size).await?;
        let to = seconds_now();
        match query.answer(model, TimeSpan { from, to }) {
            Ok(expected) if expected == answer => return Ok(()),
            Ok(expected) => {
                let effects: Vec<String> = query
                    .partitions()
                    .iter()
                    .flat_map(|partition| {
                        model
                            .effects(*partition)
                            .iter()
                            .map(move |effect| (partition, effect))
                    })
                    .map(|(partition, effect)| format!("  {partition}: {effect:?}\n"))
                    .collect();
                let effects = effects.concat();
                let (answer, expected) = (shown(&answer), shown(&expected));
                bail!(
                    "{cql}\nin pages of {page_size} gave\n{answer}expected\n{expected}after\n{effects}"
                );
            }
            // A cell expires at about this time.
            Err(_) if started.elapsed() < TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(_) => bail!("{cql}: something is always about to expire"),
        }
    }
}

fn shown(rows: &[Vec<Value>]) -> String {
    use quorate_client::proto::value::Kind;
    let cell = |value: &Value| match &value.kind {
        None => "null".to_owned(),
        Some(Kind::Integer(number)) => number.to_string(),
        Some(Kind::Text(text)) => text.clone(),
        Some(other) => format!("{other:?}"),
    };
    let line = |row: &Vec<Value>| {
        let cells: Vec<String> = row.iter().map(cell).collect();
        format!("  {}\n", cells.join(" | "))
    };
    rows.iter().map(line).collect()
}

/// Makes a node unreachable, writes random statements, and restores the node.
async fn write_round(
    cluster: &mut Cluster,
    model: &mut Model,
    statements: &mut Statements,
    random: &mut Random,
) -> anyhow::Result<()> {
    let outage = inject_outage(cluster, random)?;
    let nodes = reachable(cluster, outage)?;
    let mut jobs = Vec::new();
    while jobs.len() < WRITES_PER_ROUND {
        let count = if random.one_in(5) {
            2 + random.below(3)
        } else {
            1
        };
        let together: Vec<Statement> = (0..count).map(|_| statements.next(random)).collect();
        let node = random.choice(&nodes).context("no node is left")?.clone();
        jobs.push((node, together, random.one_in(2)));
    }
    let running = stream::iter(jobs).map(|(node, together, logged)| async move {
        let when = write(&node, &together, logged).await?;
        anyhow::Ok((together, when))
    });
    let done: Vec<_> = running.buffer_unordered(IN_FLIGHT).try_collect().await?;
    for (together, when) in done {
        for statement in together {
            statement.apply_to(model, when);
        }
    }
    restore(cluster, outage).await
}

/// Makes a random node unreachable, and compares the results of random queries with the model.
async fn read_round(
    cluster: &mut Cluster,
    model: &Model,
    random: &mut Random,
) -> anyhow::Result<()> {
    let outage = inject_outage(cluster, random)?;
    let nodes = reachable(cluster, outage)?;
    let mut queries = Vec::new();
    for (page_size, partition) in (1..=10).zip((0..PARTITIONS).cycle()) {
        queries.push((Query::whole(partition, false), page_size));
        queries.push((Query::whole(partition, true), page_size));
    }
    while queries.len() < QUERIES_PER_ROUND {
        queries.push((Query::any(random), u32::try_from(random.below(10))? + 1));
    }
    let checks = stream::iter(queries).map(|(query, page_size)| {
        let mut nodes = nodes.clone();
        nodes.rotate_left(usize::from(random.one_in(2)));
        async move { check(&nodes, model, &query, page_size).await }
    });
    checks
        .buffer_unordered(IN_FLIGHT)
        .try_collect::<()>()
        .await?;
    restore(cluster, outage).await
}

#[test]
fn random_statements_match_the_model_with_unreachable_replicas() -> anyhow::Result<()> {
    compare_with_the_model(2)
}

#[test]
#[ignore = "release tier: process"]
fn random_statements_match_the_model_for_eight_rounds() -> anyhow::Result<()> {
    compare_with_the_model(8)
}

fn compare_with_the_model(rounds: u32) -> anyhow::Result<()> {
    let seed = Random::seed();
    let mut random = Random::new(seed);
    let setup = Setup::nodes(3)
        .short_timeouts()
        .set("hinted_handoff=false")
        .set("range_timeout_ms=2000")
        .set("read_timeout_ms=2000");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
        client.execute(keyspace, ()).await?;
        let table = "CREATE TABLE shop.model (p int, c1 int, c2 text, s int static, v int, w text, e set<int>, m map<int, int>, PRIMARY KEY (p, c1, c2)) WITH CLUSTERING ORDER BY (c1 ASC, c2 DESC)";
        client.execute(table, ()).await?;
        let (mut model, mut statements) = (Model::default(), Statements::new());
        for _ in 0..rounds {
            write_round(cluster, &mut model, &mut statements, &mut random).await?;
            read_round(cluster, &model, &mut random).await?;
        }
        Ok(())
    })
    .with_context(|| format!("seed {seed}: repeat its statements with QUORATE_SEED={seed}"))
}
