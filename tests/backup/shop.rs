//! A keyspace with every kind of object and cell, and a way to compare its contents.

use anyhow::{Context, ensure};
use quorate_client::proto::{Consistency, Value};
use quorate_tests::{Cluster, Setup, until};
use std::time::Duration;

pub(crate) const WITHIN: Duration = Duration::from_mins(1);
pub(crate) const ITEMS: usize = 60;

const SCHEMA: [&str; 7] = [
    "CREATE TYPE shop.place (city text, zip int)",
    "CREATE TABLE shop.items (k int PRIMARY KEY, gone int, name text, tags set<text>, sizes list<int>, \
     stock map<text, frozen<place>>, home place, pair tuple<int, text>, price decimal, big varint, raw blob, id uuid, \
     at timestamp, wait duration, ip inet, embedding vector<float, 2>)",
    "ALTER TABLE shop.items DROP gone",
    "CREATE INDEX by_tag ON shop.items (tags)",
    "CREATE MATERIALIZED VIEW shop.by_name AS SELECT name, k FROM shop.items \
     WHERE name IS NOT NULL AND k IS NOT NULL PRIMARY KEY (name, k)",
    "CREATE TABLE shop.events (k int, n int, owner text STATIC, body text, PRIMARY KEY (k, n)) WITH CLUSTERING ORDER BY (n DESC)",
    "CREATE TABLE shop.hits (k int PRIMARY KEY, n counter)",
];

/// Nodes without hints, so that a replica that has missed a write keeps lacking it.
pub(crate) fn setup(nodes: u8) -> Setup {
    Setup::nodes(nodes)
        .set("hinted_handoff=false")
        .set("num_tokens=2")
}

/// Runs a statement through node 1 at QUORUM, and returns its rows.
pub(crate) async fn cql(cluster: &Cluster, statement: &str) -> anyhow::Result<Vec<Vec<Value>>> {
    let node = cluster.direct(1)?;
    let response = node
        .execute(statement, Vec::new(), Consistency::Quorum)
        .await;
    Ok(quorate_tests::rows_of(response.with_context(|| {
        statement.chars().take(100).collect::<String>()
    })?))
}

/// Runs an admin command, given as words separated by spaces, through node 1.
pub(crate) async fn admin(cluster: &Cluster, command: &str) -> anyhow::Result<serde_json::Value> {
    let words: Vec<&str> = ["--output", "json"]
        .into_iter()
        .chain(command.split(' '))
        .collect();
    Ok(serde_json::from_str(&cluster.admin(1, &words).await?)?)
}

/// Runs an admin command, and returns a field of its output as text.
pub(crate) async fn admin_field(
    cluster: &Cluster,
    command: &str,
    pointer: &str,
) -> anyhow::Result<String> {
    let output = admin(cluster, command).await?;
    let field = output
        .pointer(pointer)
        .with_context(|| format!("no {pointer} in {output}"))?;
    Ok(field
        .as_str()
        .map_or_else(|| field.to_string(), str::to_owned))
}

/// Checks that an admin command fails with a message that contains `expected`.
pub(crate) async fn admin_fails(
    cluster: &Cluster,
    command: &str,
    expected: &str,
) -> anyhow::Result<()> {
    let error = admin(cluster, command)
        .await
        .err()
        .with_context(|| format!("{command} succeeded"))?
        .to_string();
    // The harness puts the command before the output.
    let (_, output) = error.split_once("]: ").unwrap_or_default();
    ensure!(
        output.contains(expected),
        "expected '{expected}' in {error}"
    );
    Ok(())
}

pub(crate) async fn create(cluster: &Cluster, replicas: u32) -> anyhow::Result<()> {
    cql(cluster, &format!("CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}")).await?;
    for statement in SCHEMA {
        cql(cluster, statement).await?;
    }
    Ok(())
}

pub(crate) async fn fill(cluster: &Cluster) -> anyhow::Result<()> {
    for k in 0..ITEMS {
        for statement in [
            format!(
                "INSERT INTO shop.items (k, name, tags, sizes, stock, home, pair, price, big, raw, id, at, wait, ip, embedding) \
                 VALUES ({k}, 'item {k}', {{'all', 't{k}'}}, [{k}, 1], {{'a': {{city: 'Oslo', zip: {k}}}}}, {{city: 'Rome'}}, ({k}, 'x'), \
                 1.50, 123456789012345678901234567890, 0x00ff, uuid(), '2020-01-02', 1h30m, '::1', [0.5, {k}])"
            ),
            // One partition spans several pages.
            format!(
                "INSERT INTO shop.events (k, n, owner, body) VALUES (0, {k}, 'o', '{}')",
                format!("{k:010}").repeat(1_500)
            ),
            format!("UPDATE shop.hits SET n = n + {k} WHERE k = {}", k % 7),
        ] {
            cql(cluster, &statement).await?;
        }
    }
    for statement in [
        "UPDATE shop.events USING TTL 630720000 SET body = 'expires' WHERE k = 1 AND n = 1",
        "INSERT INTO shop.events (k, n, body) VALUES (2, 2, 'lock') IF NOT EXISTS",
        "DELETE FROM shop.events WHERE k = 0 AND n >= 5 AND n < 10",
        "DELETE FROM shop.events WHERE k = 3",
    ] {
        cql(cluster, statement).await?;
    }
    Ok(())
}

/// Returns the rows and write times of a copy of the keyspace, also as read through its index and its view.
pub(crate) async fn contents(
    cluster: &Cluster,
    keyspace: &str,
    level: Consistency,
) -> anyhow::Result<Vec<Vec<Value>>> {
    let node = cluster.direct(1)?;
    until("the view is built", WITHIN, async || {
        node.execute(
            &format!("SELECT k FROM {keyspace}.by_name LIMIT 1"),
            Vec::new(),
            level,
        )
        .await?;
        Ok(())
    })
    .await?;
    let mut rows = Vec::new();
    for select in [
        "SELECT JSON * FROM KS.items",
        "SELECT writetime(name) FROM KS.items WHERE tags CONTAINS 'all'",
        "SELECT * FROM KS.by_name",
        "SELECT k, n, owner, body, writetime(body) FROM KS.events",
        "SELECT * FROM KS.hits",
    ] {
        rows.extend(
            node.read_all_pages(&select.replace("KS", keyspace), level, 1_000)
                .await?,
        );
    }
    ensure!(
        rows.len() > 3 * ITEMS,
        "{keyspace} has only {} rows",
        rows.len()
    );
    Ok(rows)
}

/// Waits until every node knows that no node is behind on a table.
pub(crate) async fn wait_until_caught_up(cluster: &mut Cluster) -> anyhow::Result<()> {
    until("no node is behind", WITHIN, async || {
        let status = cluster.admin(1, &["status"]).await?;
        ensure!(!status.contains("is behind"), "{status}");
        Ok(())
    })
    .await?;
    cluster.wait_until_ready().await
}

/// Returns the number that a query selects.
pub(crate) async fn number(cluster: &Cluster, select: &str) -> anyhow::Result<i64> {
    let rows = cql(cluster, select).await?;
    match rows.first().and_then(|row| row.first()?.kind.clone()) {
        Some(quorate_client::proto::value::Kind::Integer(number)) => Ok(number),
        other => anyhow::bail!("{select} returned {other:?}"),
    }
}

/// Checks that a restored copy has its tombstones and TTLs, and that LWTs and increments continue from its state.
pub(crate) async fn expect_usable(cluster: &Cluster, keyspace: &str) -> anyhow::Result<()> {
    let of = |text: &str| text.replace("KS", keyspace);
    let (count, hits) = (
        of("SELECT count(*) FROM KS.events"),
        of("SELECT n FROM KS.hits WHERE k = 1"),
    );
    let before = (
        number(cluster, &count).await?,
        number(cluster, &hits).await?,
    );
    for statement in [
        "INSERT INTO KS.events (k, n) VALUES (0, 7) USING TIMESTAMP 1",
        "INSERT INTO KS.events (k, n) VALUES (3, 7) USING TIMESTAMP 1",
        "DELETE FROM KS.events WHERE k = 2 AND n = 2 IF body = 'lock'",
        "UPDATE KS.hits SET n = n + 1 WHERE k = 1",
    ] {
        cql(cluster, &of(statement)).await?;
    }
    assert_eq!(
        (
            number(cluster, &count).await?,
            number(cluster, &hits).await?
        ),
        (before.0 - 1, before.1 + 1)
    );
    // The cell must expire 20 years after it was written, however much later it was restored.
    let cell = of("FROM KS.events WHERE k = 1 AND n = 1");
    let written = number(cluster, &format!("SELECT writetime(body) {cell}")).await? / 1_000_000;
    let now = || anyhow::Ok(std::time::UNIX_EPOCH.elapsed()?.as_secs() as i64);
    let (from, ttl, to) = (
        now()?,
        number(cluster, &format!("SELECT ttl(body) {cell}")).await?,
        now()?,
    );
    ensure!(
        (from - 1..=to + 1).contains(&(written + 630_720_000 - ttl)),
        "the TTL is {ttl}"
    );
    Ok(())
}
