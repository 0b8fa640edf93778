//! Tests ScyllaDB's unmodified Rust driver against three nodes, with one contact point.

use crate::clients::{NATIVE_PORT, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::{Context, bail, ensure};
use futures_util::TryStreamExt;
use quorate_tests::{Cluster, Setup, integer, proto, until};
use scylla::client::Compression;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use scylla::value::{
    Counter, CqlDate, CqlDecimal, CqlDuration, CqlTime, CqlTimestamp, CqlTimeuuid, CqlValue,
    CqlVarint,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::{JoinSet, yield_now};
use uuid::Uuid;

/// The number of nodes.
const NODES: u8 = 3;
/// The number of rows and the page sizes of the paging test.
const ROWS: i32 = 10_000;
const PAGE_SIZES: [i32; 2] = [7, 5_000];
/// The number of concurrent workers while nodes are restarted.
const WORKERS: usize = 4;
/// The number of write and read rounds between two events.
const ROUNDS: u64 = 200;
/// Timeout for the driver to notice a change.
const WITHIN: Duration = Duration::from_secs(20);

/// Opens a session at QUORUM with one contact point and the driver's default policies.
async fn session(host: &str, compression: Option<Compression>) -> anyhow::Result<Session> {
    let profile = ExecutionProfile::builder()
        .consistency(Consistency::Quorum)
        .build();
    SessionBuilder::new()
        .user(ROLE, PASSWORD)
        .known_node(format!("{host}:{NATIVE_PORT}"))
        .default_execution_profile_handle(profile.into_handle())
        .compression(compression)
        // The driver fetches a schema change only at its next metadata refresh.
        .cluster_metadata_refresh_interval(Duration::from_millis(200))
        .build()
        .await
        .with_context(|| format!("no session with {host}"))
}

/// Runs a test with a session whose contact point is node 2.
fn with_session(
    compression: Option<Compression>,
    test: impl AsyncFnOnce(Arc<Session>, &mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(NODES), async |cluster| {
        wait_for_native_port(cluster, NODES).await?;
        let session = session(&host(cluster, 2)?, compression).await?;
        create_schema(&session).await?;
        test(Arc::new(session), cluster).await
    })
}

/// Creates the keyspaces and tables of the tests.
async fn create_schema(session: &Session) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
        "CREATE KEYSPACE single WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        "CREATE TABLE shop.carts (user text, item int, note text, PRIMARY KEY (user, item))",
        "CREATE TABLE single.keys (k int PRIMARY KEY, v int)",
    ] {
        let made = session.query_unpaged(statement, ()).await;
        made.context(statement)?;
    }
    Ok(())
}

async fn insert_of(session: &Session) -> anyhow::Result<PreparedStatement> {
    let insert = "INSERT INTO shop.carts (user, item, note) VALUES (?, ?, ?)";
    let mut insert = session.prepare(insert).await?;
    // Otherwise the driver does not retry the statement when a connection closes.
    insert.set_is_idempotent(true);
    Ok(insert)
}

async fn select_of(session: &Session) -> anyhow::Result<PreparedStatement> {
    let select = "SELECT note FROM shop.carts WHERE user = ? AND item = ?";
    let mut select = session.prepare(select).await?;
    select.set_is_idempotent(true);
    Ok(select)
}

#[test]
fn the_rust_driver_sees_three_nodes_and_routes_to_replicas() -> anyhow::Result<()> {
    with_session(None, async |session, cluster| {
        let known = session.get_cluster_state();
        let known = known.get_nodes_info().iter().map(|node| node.address.ip());
        let known: BTreeSet<IpAddr> = known.collect();
        let mut wanted = BTreeSet::new();
        for number in 1..=NODES {
            wanted.insert(host(cluster, number)?.parse::<IpAddr>()?);
        }
        ensure!(known == wanted, "the driver knows {known:?}");

        let insert = "INSERT INTO single.keys (k, v) VALUES (?, ?)";
        let insert = session.prepare(insert).await?;
        ensure!(insert.is_token_aware(), "no partition key is known");
        let mut asked = BTreeSet::new();
        for key in 0..40 {
            let result = session.execute_unpaged(&insert, (key, key)).await?;
            let sent_to = result.request_coordinator().node().address.ip();
            let kept_by = replica(cluster, key).await?;
            ensure!(sent_to == kept_by, "key {key}: {sent_to} and not {kept_by}");
            asked.insert(sent_to);
        }
        ensure!(asked == wanted, "only {asked:?} were asked");
        Ok(())
    })
}

/// Returns the replica of a key of `single.keys`, according to a receipt.
async fn replica(cluster: &Cluster, key: i32) -> anyhow::Result<IpAddr> {
    let options = proto::Options {
        consistency: proto::Consistency::One.into(),
        receipt: true,
        ..proto::Options::default()
    };
    let select = "SELECT v FROM single.keys WHERE k = ?";
    let node = cluster.direct(1)?;
    let answer = node
        .execute_with(select, vec![integer(key)], options)
        .await?;
    let receipt = answer.receipt.context("no receipt")?;
    let [replica] = &*receipt.replicas else {
        bail!("the key has the replicas {:?}", receipt.replicas);
    };
    let (address, _port) = replica.address.rsplit_once(':').context("no port")?;
    Ok(address.parse()?)
}

/// The name of a type, and its minimum, maximum and edge-case values.
type Scalars = (&'static str, Vec<CqlValue>);

/// Returns values of the text, blob, address and UUID types.
fn texts() -> Vec<Scalars> {
    let texts = || [String::new(), "\0".to_owned(), "x".repeat(300_000)];
    let timeuuid = |number| CqlValue::Timeuuid(CqlTimeuuid::from_u128(number));
    let least_of_version_1 = 0x1000 << 64;
    let greatest_of_version_1 = u128::MAX ^ (0xe000 << 64);
    let inets = [
        IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V4(Ipv4Addr::BROADCAST),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        IpAddr::V6(Ipv6Addr::from_bits(u128::MAX)),
    ];
    let blobs = [Vec::new(), vec![0], (0..=255).collect()];
    let uuids = [Uuid::nil(), Uuid::max()];
    let timeuuids = [least_of_version_1, greatest_of_version_1];
    vec![
        ("ascii", texts().map(CqlValue::Ascii).to_vec()),
        ("blob", blobs.map(CqlValue::Blob).to_vec()),
        ("inet", inets.map(CqlValue::Inet).to_vec()),
        ("text", texts().map(CqlValue::Text).to_vec()),
        ("timeuuid", timeuuids.map(timeuuid).to_vec()),
        ("uuid", uuids.map(CqlValue::Uuid).to_vec()),
    ]
}

/// Returns values of the numeric types and of boolean.
fn numbers() -> Vec<Scalars> {
    let decimal = |(bytes, scale): (Vec<u8>, i32)| {
        CqlValue::Decimal(CqlDecimal::from_signed_be_bytes_and_exponent(bytes, scale))
    };
    let decimals = [
        (vec![0], 0),
        (vec![0x80; 40], i32::MAX),
        (vec![1], i32::MIN),
    ];
    let varint = |bytes| CqlValue::Varint(CqlVarint::from_signed_bytes_be(bytes));
    let varints = [vec![0], vec![0x80; 300], vec![0x7f; 300]];
    let floats = [f32::MIN, f32::MAX, f32::MIN_POSITIVE, -0.0, f32::INFINITY];
    let doubles = [f64::MIN, f64::MAX, f64::MIN_POSITIVE, -0.0, f64::INFINITY];
    let ints = [i32::MIN, -1, i32::MAX];
    let bigints = [i64::MIN, -1, i64::MAX];
    let smallints = [i16::MIN, -1, i16::MAX];
    let tinyints = [i8::MIN, -1, i8::MAX];
    vec![
        ("bigint", bigints.map(CqlValue::BigInt).to_vec()),
        ("boolean", [true, false].map(CqlValue::Boolean).to_vec()),
        ("decimal", decimals.map(decimal).to_vec()),
        ("double", doubles.map(CqlValue::Double).to_vec()),
        ("float", floats.map(CqlValue::Float).to_vec()),
        ("int", ints.map(CqlValue::Int).to_vec()),
        ("smallint", smallints.map(CqlValue::SmallInt).to_vec()),
        ("tinyint", tinyints.map(CqlValue::TinyInt).to_vec()),
        ("varint", varints.map(varint).to_vec()),
    ]
}

/// Returns values of the date, time and duration types.
fn times() -> Vec<Scalars> {
    let date = |day| CqlValue::Date(CqlDate(day));
    let time = |nanoseconds| CqlValue::Time(CqlTime(nanoseconds));
    let timestamp = |millis| CqlValue::Timestamp(CqlTimestamp(millis));
    let duration = |(months, days, nanoseconds)| {
        CqlValue::Duration(CqlDuration {
            months,
            days,
            nanoseconds,
        })
    };
    let greatest = (i32::MAX, i32::MAX, i64::MAX);
    let least = (i32::MIN, i32::MIN, i64::MIN);
    vec![
        ("date", [0, 1 << 31, u32::MAX].map(date).to_vec()),
        (
            "duration",
            [least, (0, 0, 0), greatest].map(duration).to_vec(),
        ),
        ("time", [0, 86_399_999_999_999].map(time).to_vec()),
        ("timestamp", [i64::MIN, 0, i64::MAX].map(timestamp).to_vec()),
    ]
}

/// The types other than text and blob that accept an empty value.
const EMPTY: [&str; 11] = [
    "bigint",
    "boolean",
    "decimal",
    "double",
    "float",
    "inet",
    "int",
    "timestamp",
    "timeuuid",
    "uuid",
    "varint",
];

#[test]
fn the_rust_driver_binds_and_reads_every_scalar_type() -> anyhow::Result<()> {
    with_session(Some(Compression::Lz4), async |session, _cluster| {
        let scalars = [texts(), numbers(), times()].concat();
        let columns: Vec<String> = scalars
            .iter()
            .map(|(name, _)| format!("v_{name} {name}"))
            .collect();
        let table = format!(
            "CREATE TABLE shop.scalars (k text PRIMARY KEY, {})",
            columns.join(", ")
        );
        session.query_unpaged(table, ()).await?;
        for (name, values) in scalars {
            let insert = format!("INSERT INTO shop.scalars (k, v_{name}) VALUES (?, ?)");
            let insert = session.prepare(insert).await?;
            let select = format!("SELECT v_{name} FROM shop.scalars WHERE k = ?");
            let select = session.prepare(select).await?;
            let empty = EMPTY.contains(&name).then_some(CqlValue::Empty);
            let values = values.into_iter().chain(empty).map(Some);
            for wanted in values.chain([None]) {
                session.execute_unpaged(&insert, (name, &wanted)).await?;
                let result = session.execute_unpaged(&select, (name,)).await?;
                let rows = result.into_rows_result()?;
                let (got,) = rows.single_row::<(Option<CqlValue>,)>()?;
                ensure!(got == wanted, "{name}: wrote {wanted:?}, read {got:?}");
            }
        }
        Ok(())
    })
}

/// A user-defined type as an application would declare it.
#[derive(Debug, Clone, PartialEq, scylla::SerializeValue, scylla::DeserializeValue)]
struct Address {
    street: Option<String>,
    numbers: Vec<i32>,
}

/// The collection, tuple, user-defined and vector columns of a row, in order.
type Composites = (
    Vec<i32>,
    BTreeSet<String>,
    BTreeMap<String, BTreeMap<i32, String>>,
    (i32, String),
    Address,
    Vec<Address>,
    Vec<f32>,
);

#[test]
fn the_rust_driver_binds_and_reads_composite_types() -> anyhow::Result<()> {
    with_session(Some(Compression::Lz4), async |session, _cluster| {
        let create_schema = [
            "CREATE TYPE shop.address (street text, numbers frozen<list<int>>)",
            "CREATE TABLE shop.made (k int PRIMARY KEY, l list<int>, s set<text>, \
             m map<text, frozen<map<int, text>>>, t tuple<int, text>, a address, \
             la list<frozen<address>>, v vector<float, 3>)",
            "CREATE TABLE shop.counts (k int PRIMARY KEY, n counter)",
        ];
        for cql in create_schema {
            session.query_unpaged(cql, ()).await?;
        }
        let address = |street: Option<&str>, numbers: &[i32]| Address {
            street: street.map(str::to_owned),
            numbers: numbers.to_vec(),
        };
        let inner = BTreeMap::from([(1, "a".to_owned()), (2, "b".to_owned())]);
        let wanted: Composites = (
            vec![3, 1, 1],
            BTreeSet::from(["a".to_owned(), "b".to_owned()]),
            BTreeMap::from([("x".to_owned(), inner)]),
            (1, "a".to_owned()),
            address(Some("Main"), &[1, 2]),
            vec![address(None, &[7])],
            vec![0.5, -1.0, 2.0],
        );
        let columns = "l, s, m, t, a, la, v";
        let insert =
            format!("INSERT INTO shop.made (k, {columns}) VALUES (1, ?, ?, ?, ?, ?, ?, ?)");
        let insert = session.prepare(insert).await?;
        session.execute_unpaged(&insert, &wanted).await?;
        let select = format!("SELECT {columns} FROM shop.made WHERE k = 1");
        let rows = session
            .query_unpaged(select, ())
            .await?
            .into_rows_result()?;
        let got = rows.single_row::<Composites>()?;
        ensure!(got == wanted, "wrote {wanted:?}, read {got:?}");
        let add = session
            .prepare("UPDATE shop.counts SET n = n + ? WHERE k = 1")
            .await?;
        let mut batch = Batch::new(BatchType::Counter);
        batch.append_statement(add.clone());
        batch.append_statement(add.clone());
        let counts = vec![(Counter(5),), (Counter(-2),)];
        session.batch(&batch, counts).await?;
        session.execute_unpaged(&add, (Counter(4),)).await?;
        let rows = session.query_unpaged("SELECT n FROM shop.counts WHERE k = 1", ());
        let rows = rows.await?.into_rows_result()?;
        let (Counter(count),) = rows.single_row::<(Counter,)>()?;
        ensure!(count == 7, "the counter is {count}");
        Ok(())
    })
}

#[test]
fn the_rust_driver_pages() -> anyhow::Result<()> {
    with_session(Some(Compression::Snappy), async |session, _cluster| {
        let insert = insert_of(&session).await?;
        let mut writes = JoinSet::new();
        for item in 0..ROWS {
            if writes.len() == 64 {
                writes.join_next().await.context("no write")???;
            }
            let (session, insert) = (Arc::clone(&session), insert.clone());
            writes.spawn(async move {
                let written = session.execute_unpaged(&insert, ("ada", item, "a note"));
                written.await.map(drop)
            });
        }
        while let Some(written) = writes.join_next().await {
            written??;
        }
        for size in PAGE_SIZES {
            let select = "SELECT item FROM shop.carts WHERE user = 'ada'";
            let mut select = session.prepare(select).await?;
            select.set_page_size(size);
            let rows = session
                .execute_iter(select, ())
                .await?
                .rows_stream::<(i32,)>()?;
            let items: Vec<(i32,)> = rows.try_collect().await?;
            let wanted = (0..ROWS).map(|item| (item,));
            ensure!(
                wanted.eq(items.iter().copied()),
                "{} rows in pages of {size}",
                items.len()
            );
        }
        Ok(())
    })
}

#[test]
fn the_rust_driver_sends_batches() -> anyhow::Result<()> {
    with_session(None, async |session, _cluster| {
        let insert = insert_of(&session).await?;
        let select = select_of(&session).await?;
        for (kind, user) in [(BatchType::Logged, "bob"), (BatchType::Unlogged, "eve")] {
            let mut batch = Batch::new(kind);
            batch.append_statement(insert.clone());
            batch.append_statement(insert.clone());
            batch.append_statement("DELETE FROM shop.carts WHERE user = 'ada' AND item = 1");
            let too = format!("{user} too");
            let values = ((user, 1, "first"), (&*too, 2, "second"), ());
            session.batch(&batch, values).await?;
            for (user, item, wanted) in [(user, 1, "first"), (&*too, 2, "second")] {
                let note = note(&session, &select, user, item).await?;
                ensure!(note.as_deref() == Some(wanted), "{user}'s note is {note:?}");
            }
        }
        Ok(())
    })
}

/// Returns the note of an item, if it has one.
async fn note(
    session: &Session,
    select: &PreparedStatement,
    user: &str,
    item: i32,
) -> anyhow::Result<Option<String>> {
    let result = session.execute_unpaged(select, (user, item)).await?;
    let rows = result.into_rows_result()?;
    let row = rows.maybe_first_row::<(Option<String>,)>()?;
    Ok(row.and_then(|(note,)| note))
}

#[test]
fn the_rust_drivers_metadata_follows_other_sessions() -> anyhow::Result<()> {
    with_session(None, async |session, cluster| {
        let other = self::session(&host(cluster, 3)?, None).await?;
        let has_table = || {
            let state = other.get_cluster_state();
            let shop = state.get_keyspace("shop");
            shop.is_some_and(|shop| shop.tables.contains_key("things"))
        };
        let table = "CREATE TABLE shop.things (k int PRIMARY KEY, v text)";
        for (statement, wanted) in [(table, true), ("DROP TABLE shop.things", false)] {
            session.query_unpaged(statement, ()).await?;
            until("the other session's metadata follows", WITHIN, async || {
                yield_now().await;
                ensure!(has_table() == wanted, "after {statement}: {}", has_table());
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
}

/// Writes rows and reads them back until `ends` is set.
async fn work(
    session: Arc<Session>,
    user: String,
    rounds: Arc<AtomicU64>,
    ends: Arc<AtomicBool>,
) -> anyhow::Result<()> {
    let insert = insert_of(&session).await?;
    let select = select_of(&session).await?;
    let mut item = 0;
    while !ends.load(Ordering::Relaxed) {
        let wanted = format!("note {item} of {user}");
        let written = session.execute_unpaged(&insert, (&user, item, &wanted));
        written.await.context("a write")?;
        let note = note(&session, &select, &user, item)
            .await
            .context("a read")?;
        ensure!(
            note.as_ref() == Some(&wanted),
            "{user}'s item {item} has {note:?}"
        );
        item += 1;
        rounds.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

#[test]
fn the_rust_driver_sees_no_errors_during_restarts() -> anyhow::Result<()> {
    with_session(Some(Compression::Lz4), async |session, cluster| {
        let select = select_of(&session).await?;
        let ends = Arc::new(AtomicBool::new(false));
        let rounds = Arc::new(AtomicU64::new(0));
        let mut workers = JoinSet::new();
        for worker in 0..WORKERS {
            workers.spawn(work(
                Arc::clone(&session),
                format!("user {worker}"),
                Arc::clone(&rounds),
                Arc::clone(&ends),
            ));
        }
        for number in 1..=NODES {
            wait_for_progress(&mut workers, &rounds).await?;
            cluster.stop(number).await?;
            wait_for_progress(&mut workers, &rounds)
                .await
                .with_context(|| format!("without node {number}"))?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
            wait_for_native_port(cluster, number).await?;
            connected(&session).await?;
        }
        wait_for_progress(&mut workers, &rounds).await?;
        ends.store(true, Ordering::Relaxed);
        while let Some(ended) = workers.join_next().await {
            ended??;
        }
        // This statement was prepared before the nodes were restarted.
        let note = note(&session, &select, "user 0", 0).await?;
        ensure!(
            note.as_deref() == Some("note 0 of user 0"),
            "the note is {note:?}"
        );
        Ok(())
    })
}

/// Waits until the workers have completed `ROUNDS` more rounds. Fails if a worker has failed.
async fn wait_for_progress(
    workers: &mut JoinSet<anyhow::Result<()>>,
    rounds: &AtomicU64,
) -> anyhow::Result<()> {
    let wanted = rounds.load(Ordering::Relaxed) + ROUNDS;
    until("the load goes on", WITHIN, async || {
        yield_now().await;
        if let Some(ended) = workers.try_join_next() {
            // The inner result ends the wait at once.
            return Ok(ended.map_err(anyhow::Error::from).and_then(|ended| ended));
        }
        let done = rounds.load(Ordering::Relaxed);
        ensure!(done >= wanted, "{done} rounds are done of {wanted}");
        Ok(Ok(()))
    })
    .await?
}

/// Waits until the driver has connections to every node.
async fn connected(session: &Session) -> anyhow::Result<()> {
    until(
        "the driver is connected to every node",
        WITHIN,
        async || {
            let state = session.get_cluster_state();
            let nodes = state.get_nodes_info();
            let connected = nodes.iter().filter(|node| node.is_connected()).count();
            ensure!(connected == usize::from(NODES), "it is to {connected}");
            Ok(())
        },
    )
    .await
}

#[test]
fn evicted_prepared_statements_are_reprepared_transparently() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).set("prepared_statements_max=16");
    with_ordinary_role(setup, async |cluster| {
        wait_for_native_port(cluster, 1).await?;
        let session = session(&host(cluster, 1)?, None).await?;
        for statement in [
            "CREATE KEYSPACE few WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            "CREATE TABLE few.rows (k int PRIMARY KEY, v int)",
        ] {
            session.query_unpaged(statement, ()).await?;
        }
        let mut inserts = Vec::new();
        for key in 0..40 {
            let insert = format!("INSERT INTO few.rows (k, v) VALUES ({key}, ?)");
            inserts.push(session.prepare(insert).await?);
        }
        for round in 0..10 {
            for insert in &inserts {
                session.execute_unpaged(insert, (round,)).await?;
            }
        }
        let kept = "SELECT prepared_id FROM system.prepared_statements";
        let kept = cluster
            .direct(1)?
            .read_all_pages(kept, proto::Consistency::One, 100)
            .await?;
        ensure!(kept.len() <= 16, "{} are kept", kept.len());
        let counted = "SELECT count(*) FROM few.rows WHERE v = 9 ALLOW FILTERING";
        let counted = session.query_unpaged(counted, ()).await?;
        let counted = counted.into_rows_result()?.single_row::<(i64,)>()?;
        ensure!(counted == (40,), "{counted:?} rows have the last value");
        Ok(())
    })
}
