//! The workload from which `scripts/pgo.sh` records a profile. It measures nothing.
//!
//! The compiler optimizes for size the code that the profile has not seen, so the workload covers many kinds of request,
//! both protocols, change feeds, encryption at rest and the background work.

use anyhow::ensure;
use quorate_benches::Run;
use quorate_benches::application::{Application, Kind};
use quorate_benches::native::{Connection, number, up_to};
use quorate_benches::nodes::{Cluster, ENCRYPTED, Stop, binary};
use quorate_client::Client;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::process::{Command, Stdio};

const ROWS: u64 = 30_000;
const REQUESTS: [(Kind, usize); 8] = [
    (Kind::Read, 40_000),
    (Kind::Slice, 2_000),
    (Kind::Scan, 50),
    (Kind::Insert, 10_000),
    (Kind::Update, 15_000),
    (Kind::Append, 15_000),
    (Kind::Batch, 300),
    (Kind::Lwt, 5_000),
];
/// An instrumented server on a busy machine must not time out.
const SETTINGS: [&str; 3] = [
    "write_timeout_ms=60000",
    "read_timeout_ms=60000",
    "range_timeout_ms=60000",
];

const SCHEMA: [&str; 6] = [
    "CREATE TABLE shop.items (k bigint, c timeuuid, g bigint, name text, tags set<text>, history list<int>, PRIMARY KEY (k, c))",
    "CREATE INDEX ON shop.items (g) USING 'sai'",
    "CREATE MATERIALIZED VIEW shop.by_g AS SELECT * FROM shop.items \
     WHERE g IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (g, k, c)",
    "CREATE TABLE shop.counts (k bigint PRIMARY KEY, n counter)",
    "CREATE TABLE shop.vectors (k bigint PRIMARY KEY, v vector<float, 64>)",
    "CREATE INDEX ON shop.vectors (v) USING 'sai'",
];
/// Statements for the gRPC driver. Each takes one number.
const STATEMENTS: [&str; 11] = [
    "INSERT INTO shop.items (k, c, g, name, tags, history) VALUES (?, now(), 1, 'a', {'b', 'c'}, [1, 2]) USING TTL 600",
    "INSERT INTO shop.items (k, c, g, name) VALUES (1, now(), ?, 'a')",
    "INSERT INTO shop.ts (sensor, t, v, q) VALUES (99, ?, 'a', 1) USING TTL 600",
    "UPDATE shop.counts SET n = n + 1 WHERE k = ?",
    "DELETE FROM shop.ts WHERE sensor = 1 AND t = ?",
    "SELECT * FROM shop.orders WHERE id = ?",
    "SELECT * FROM shop.ts WHERE sensor = 99 AND t > ? ORDER BY t ASC LIMIT 20",
    "SELECT name, tags, writetime(name) FROM shop.items WHERE g = ? LIMIT 10",
    "SELECT * FROM shop.by_g WHERE g = ? LIMIT 10",
    "SELECT count(*), sum(total) FROM shop.orders WHERE token(id) > ? AND token(id) < 10000000000000000",
    "SELECT id FROM shop.orders WHERE token(id) > ? AND items = 3 LIMIT 5 ALLOW FILTERING",
];

const ACCOUNTS: usize = 1_000;
/// Statements on a transactional table, each with its number of requests. The list says which of a request's two
/// accounts each bind marker takes.
const TRANSACTIONS: [(&str, &[u64], usize); 3] = [
    (
        "INSERT INTO shop.accounts (id, balance) VALUES (?, 1000)",
        &[0],
        ACCOUNTS,
    ),
    (
        "BEGIN TRANSACTION LET payer = (SELECT balance FROM shop.accounts WHERE id = ?); \
         IF payer.balance >= 1 THEN UPDATE shop.accounts SET balance -= 1 WHERE id = ?; \
         UPDATE shop.accounts SET balance += 1 WHERE id = ?; END IF COMMIT TRANSACTION",
        &[0, 0, 1],
        5_000,
    ),
    (
        "BEGIN TRANSACTION LET a = (SELECT balance FROM shop.accounts WHERE id = ?); \
         LET b = (SELECT balance FROM shop.accounts WHERE id = ?); SELECT a.balance, b.balance; COMMIT TRANSACTION",
        &[0, 1],
        1_000,
    ),
];

/// Each table with a feed, its `cdc` option, and the flags of its reader.
const FEEDS: [(&str, &str, &[&str]); 2] = [
    ("shop.events", "true", &["--rows"]),
    (
        "shop.images",
        "{'enabled': true, 'preimage': true, 'postimage': true}",
        &[],
    ),
];
const FEED_WRITES: usize = 10_000;

fn main() -> anyhow::Result<()> {
    if Run::begin("training").is_none() {
        return Ok(());
    }
    let runtime = tokio::runtime::Runtime::new()?;
    for (nodes, level, encryption) in [
        (1, ConsistencyLevel::One, None),
        (3, ConsistencyLevel::Quorum, Some(ENCRYPTED)),
    ] {
        let settings: Vec<_> = SETTINGS.into_iter().chain(encryption).collect();
        let mut cluster = Cluster::start(nodes, &settings)?;
        let client = runtime.block_on(cluster.wait_until_ready())?;
        let connection = Connection::open(&cluster.native_address(1), level)?;
        let mut application = Application::create(connection, nodes, ROWS)?;
        for _ in 0..2 {
            for (kind, count) in REQUESTS {
                application.drive(kind, count)?;
            }
            cluster.flush()?;
        }
        runtime.block_on(drive_grpc(&client))?;
        drive_transactions(&cluster.native_address(1))?;
        drive_feeds(&cluster, level)?;
        cluster.admin(1, "compact shop.orders")?;
        if nodes > 1 {
            cluster.admin(1, "repair shop")?;
            cluster.add()?;
            runtime.block_on(cluster.wait_until_ready())?;
        }
        drop((client, application));
        // A node writes its profile when it exits.
        cluster.stop(Stop::Clean)?;
    }
    Ok(())
}

fn drive_transactions(address: &str) -> anyhow::Result<()> {
    let mut connection = Connection::open(address, ConsistencyLevel::Quorum)?;
    connection.query(
        "CREATE TABLE shop.accounts (id bigint PRIMARY KEY, balance bigint) WITH transactional_mode = 'full'",
    )?;
    // The requests in flight rarely share an account.
    let distance = ACCOUNTS as u64 / 2;
    for (text, markers, count) in TRANSACTIONS {
        let statement = connection.prepare(text)?;
        let mut ids = (0..ACCOUNTS as u64).cycle();
        connection.drive(32, up_to(count), || {
            let first = ids.next().unwrap_or(0);
            let account = |index: &u64| number((first + index * distance) % ACCOUNTS as u64);
            statement.execute(markers.iter().map(account).collect())
        })?;
    }
    Ok(())
}

fn drive_feeds(cluster: &Cluster, level: ConsistencyLevel) -> anyhow::Result<()> {
    let mut connection = Connection::open(&cluster.native_address(1), level)?;
    for (table, cdc, flags) in FEEDS {
        connection.query(&format!(
            "CREATE TABLE {table} (k bigint PRIMARY KEY, n bigint, note text) WITH cdc = {cdc}"
        ))?;
        let insert = connection.prepare(&format!(
            "INSERT INTO {table} (k, n, note) VALUES (?, ?, 'a short note')"
        ))?;
        let mut serial = 0;
        connection.drive(32, up_to(FEED_WRITES), || {
            serial += 1;
            // Each row is written twice, so that half of the changes have a row before them.
            insert.execute(vec![
                number(serial % (FEED_WRITES as u64 / 2)),
                number(serial),
            ])
        })?;
        let status = Command::new(binary()?)
            .args(["changes", table, "--from", "oldest", "--stop-at-end"])
            .args(flags)
            .args(["--host", &cluster.address(1)])
            .stdout(Stdio::null())
            .status()?;
        ensure!(status.success(), "cannot read the feed of {table}");
    }
    Ok(())
}

async fn drive_grpc(client: &Client) -> anyhow::Result<()> {
    for statement in SCHEMA {
        client.execute(statement, ()).await?;
    }
    let mut random = Random::new(1);
    for number in 0..500_i64 {
        for statement in STATEMENTS {
            client.execute(statement, (number,)).await?;
        }
        let vector: Vec<_> = (0..64).map(|_| 1 + random.below(100)).collect();
        for text in [
            format!("INSERT INTO shop.vectors (k, v) VALUES ({number}, {vector:?})"),
            format!("SELECT k FROM shop.vectors ORDER BY v ANN OF {vector:?} LIMIT 5"),
        ] {
            client.execute(text.as_str(), ()).await?;
        }
    }
    Ok(())
}
