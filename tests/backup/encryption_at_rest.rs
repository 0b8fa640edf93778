//! Writes a marked value through every feature that stores rows, and searches every file of every node for it.

use crate::repository::TestRepository;
use crate::shop::{WITHIN, admin, cql, number, wait_until_caught_up};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, paths_below, until, with_cluster};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The marker as text, and in hexadecimal as RocksDB and CQL print it.
const MARKERS: [&str; 3] = ["zq7marker", "7A71376D61726B6572", "7a71376d61726b6572"];

/// In these statements, `@` stands for the marker. Compression could hide it, so it is off.
const SCHEMA: [&str; 9] = [
    "CREATE KEYSPACE vault WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE vault.plain (k text, c text, v text, tags set<text>, PRIMARY KEY (k, c)) \
     WITH compression = {'enabled': false} AND comment = '@'",
    "CREATE INDEX ON vault.plain (tags)",
    "CREATE MATERIALIZED VIEW vault.by_value AS SELECT v, k, c FROM vault.plain \
     WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, k, c)",
    "CREATE TABLE vault.claims (k text PRIMARY KEY, v text) WITH compression = {'enabled': false}",
    "CREATE TABLE vault.hits (k text PRIMARY KEY, n counter) WITH compression = {'enabled': false}",
    "CREATE TABLE vault.ledger (k text PRIMARY KEY, v text) \
     WITH compression = {'enabled': false} AND transactional_mode = 'full'",
    "CREATE TABLE vault.fed (k text PRIMARY KEY, v text) \
     WITH compression = {'enabled': false} AND cdc = {'enabled': true, 'streams': 2}",
    "CREATE TABLE vault.dropped (k text PRIMARY KEY, v text) WITH compression = {'enabled': false}",
];
const WRITES: [&str; 8] = [
    "INSERT INTO vault.plain (k, c, v, tags) VALUES ('@', '@', '@', {'@'})",
    "DELETE FROM vault.plain WHERE k = '@' AND c > '@ 1' AND c < '@ 2'",
    "INSERT INTO vault.claims (k, v) VALUES ('@', '@') IF NOT EXISTS",
    "UPDATE vault.hits SET n = n + 1 WHERE k = '@'",
    "BEGIN TRANSACTION INSERT INTO vault.ledger (k, v) VALUES ('@ 1', '@'); \
     INSERT INTO vault.ledger (k, v) VALUES ('@ 2', '@'); COMMIT TRANSACTION",
    "INSERT INTO vault.fed (k, v) VALUES ('@', '@')",
    "BEGIN BATCH INSERT INTO vault.dropped (k, v) VALUES ('@ 1', '@'); \
     INSERT INTO vault.dropped (k, v) VALUES ('@ 2', '@'); APPLY BATCH",
    "SELECT k FROM vault.plain WHERE k = '@' AND v = '@' ALLOW FILTERING",
];

async fn run_marked(cluster: &Cluster, statements: &[&str]) -> anyhow::Result<()> {
    for statement in statements {
        cql(cluster, &statement.replace('@', MARKERS[0])).await?;
    }
    Ok(())
}

fn has_marker(path: &Path) -> bool {
    // A running node deletes files, and reading a directory fails too.
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    MARKERS.iter().any(|marker| text.contains(marker))
}

/// Adds the entries of the data directories that contain the marker, and `log` if a node has logged it.
fn search(cluster: &Cluster, places: &mut BTreeSet<String>) -> anyhow::Result<()> {
    for node in 1..=3 {
        let data = cluster.data_directory(node)?;
        for path in paths_below(data.parent().context("no parent")?) {
            if has_marker(&path) {
                let entry = path
                    .strip_prefix(&data)
                    .ok()
                    .and_then(|inner| inner.iter().next());
                places
                    .insert(entry.map_or("log".into(), |name| name.to_string_lossy().into_owned()));
            }
        }
    }
    Ok(())
}

/// Returns the places that held the marker after any step.
fn places_with_marker(setup: Setup) -> anyhow::Result<BTreeSet<String>> {
    let repository = TestRepository::new()?;
    let setup = setup
        .set(&repository.setting())
        .set("num_tokens=2")
        .set("disk_preallocation=false")
        .set("audit_log=audit")
        .set("audit_tables=vault")
        .set("span_log=spans")
        .set("slow_query_ms=1");
    let mut places = BTreeSet::new();
    with_cluster(setup, async |cluster| {
        run_marked(cluster, &SCHEMA).await?;
        // From now on, the change journals record the keys of writes.
        for command in [
            "backup init main",
            "backup archive main --on",
            "backup run main",
        ] {
            admin(cluster, command).await?;
        }
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        run_marked(cluster, &WRITES).await?;
        until("the feed and the hints are stored", WITHIN, async || {
            ensure!(
                !cql(cluster, "SELECT k FROM vault.fed_scylla_cdc_log")
                    .await?
                    .is_empty()
            );
            ensure!(cluster.direct(1)?.pending_hints().await? > 0);
            Ok(())
        })
        .await?;
        search(cluster, &mut places)?;

        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        for command in [
            "repair vault",
            "snapshot create nightly vault",
            "backup run main",
        ] {
            admin(cluster, command).await?;
        }
        cql(cluster, "DROP TABLE vault.dropped").await?;
        search(cluster, &mut places)?;

        for command in [
            "undrop vault.dropped",
            "restore main vault --as copy",
            "flush",
            "compact",
        ] {
            admin(cluster, command).await?;
        }
        wait_until_caught_up(cluster).await?;
        for table in ["vault.dropped", "copy.dropped", "copy.ledger"] {
            let count = number(cluster, &format!("SELECT count(*) FROM {table}")).await?;
            ensure!(count == 2, "{table} has {count} rows");
        }
        for node in 1..=3 {
            cluster.stop(node).await?;
        }
        search(cluster, &mut places)
    })?;
    Ok(places)
}

#[test]
fn no_file_of_an_encrypted_node_reveals_a_marked_value() -> anyhow::Result<()> {
    let places = places_with_marker(Setup::nodes(3).encrypted_at_rest())?;
    ensure!(places.is_empty(), "the marker is readable in {places:?}");
    Ok(())
}

/// Without this control, the test above would pass if its search were broken.
#[test]
#[ignore = "release tier: process"]
fn search_finds_the_marked_value_in_each_store_of_a_plain_node() -> anyhow::Result<()> {
    let places = places_with_marker(Setup::nodes(3))?;
    for name in ["blobs", "commitlog", "hints", "rocksdb", "snapshots"] {
        ensure!(places.contains(name), "{name} is not among {places:?}");
    }
    Ok(())
}
