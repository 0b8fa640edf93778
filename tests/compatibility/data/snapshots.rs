//! Restores the snapshots in a fixture: a manual one, and the automatic ones of a DROP and a TRUNCATE.

use super::clock::{self, LEVEL_4_TIME, LEVEL_5_TIME};
use super::fixture::{Fixture, read_transcript};
use super::transcript::{self, TIMEOUT};
use super::upgrade::expect;
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, until, with_cluster};

/// Queries of the restored tables, with the rows that `workload.cql` had written at the time of each snapshot.
const RESTORED: &[(&str, &[&str])] = &[
    ("SELECT k, v FROM shop.undropped", &["1 | \"before DROP\""]),
    (
        "SELECT k FROM shop.untruncated WHERE k IN (1, 2, 3)",
        &["1", "2"],
    ),
    (
        "SELECT c FROM old.events WHERE p = 'kept'",
        &["3", "4", "5", "6", "7", "8"],
    ),
    (
        "SELECT v FROM old.events WHERE p = 'kept' AND c <= 4",
        &["null", "\"flushed\""],
    ),
    ("SELECT early, late FROM old.altered", &["null | 1"]),
    (
        "SELECT l, a.street FROM old.nested",
        &["[3, 1, 2] | \"High\""],
    ),
    ("SELECT n FROM old.counters", &["5"]),
    ("SELECT v FROM old.conditional", &["1"]),
    (
        "SELECT k FROM old.items_by_name WHERE name = 'pear'",
        &["2"],
    ),
    (
        "SELECT k FROM old.reviews WHERE body LIKE 'brewing'",
        &["1"],
    ),
];

/// The same for the tables that exist from level 5.
const RESTORED_FROM_LEVEL_5: &[(&str, &[&str])] = &[
    (
        "SELECT balance FROM old.accounts WHERE k IN (1, 2)",
        &["70", "30"],
    ),
    (
        "SELECT amount FROM old.ledger WHERE k IN (0, 1, 2)",
        &["0", "30"],
    ),
    ("SELECT count(*) FROM old.orders", &["4"]),
    (
        "SELECT toJson(c), toJson(m) FROM old.spelled",
        &[r#""1.50" | "{\"2.500\": 1}""#],
    ),
];

/// The tables with options of level 5, and the changes that `workload.cql` makes to them after the manual snapshot.
const LATER_CHANGES: &[(&str, &[(&str, &str)])] = &[
    (
        "options",
        &[("'3600'", "'7200'"), ("'500'", "'600'"), ("'50'", "'60'")],
    ),
    ("newer_options", &[("'full'", "'mixed_reads'")]),
    ("quorums", &[]),
    ("accounts", &[]),
    ("ledger", &[]),
];

/// Checks that restored tables have the options with which the release described the originals.
async fn check_options(fixture: Fixture, cluster: &Cluster) -> anyhow::Result<()> {
    let recorded = read_transcript(&fixture.files().transcript)?;
    let address = cluster.client_address(1)?;
    for (table, changes) in LATER_CHANGES {
        let original = format!("DESCRIBE TABLE shop.{table}");
        let found = recorded.iter().find(|(query, _)| *query == original);
        let (_, expected) = found.context("the table is not in the transcript")?;
        let query = format!("DESCRIBE TABLE old.{table}");
        let answer = transcript::answer(&address, &query, Consistency::One).await?;
        let mut altered = answer
            .replace("\"old\"", "\"shop\"")
            .replace(" old.", " shop.");
        for (before, after) in *changes {
            ensure!(altered.contains(before), "{before} is not in {answer}");
            altered = altered.replace(before, after);
        }
        ensure!(
            altered == *expected,
            "expected:\n{expected}found:\n{altered}"
        );
    }
    Ok(())
}

/// The nodes' clocks start at `time`, because automatic snapshots expire after a day.
fn restores_snapshots(fixture: Fixture, time: i64) -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        let _clock = clock::set(cluster, fixture.nodes, time)?;
        fixture.open(cluster).await?;
        for command in [
            "undrop shop.dropped --as undropped",
            "undrop shop.emptied --as untruncated",
            "restore --snapshot manual shop --as old",
        ] {
            cluster
                .admin(1, &command.split(' ').collect::<Vec<_>>())
                .await?;
        }
        // Indexes and views are built in the background.
        for (query, rows) in RESTORED {
            until(query, TIMEOUT, async || expect(cluster, query, rows).await).await?;
        }
        if fixture.level >= 5 {
            for (query, rows) in RESTORED_FROM_LEVEL_5 {
                expect(cluster, query, rows).await?;
            }
            check_options(fixture, cluster).await?;
        }
        Ok(())
    })
}

#[test]
fn level_4_snapshots_are_restored() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_4, LEVEL_4_TIME)
}

#[test]
fn level_4_snapshots_are_restored_with_a_node_that_missed_the_drop() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_4.on_three_nodes(), LEVEL_4_TIME)
}

#[test]
fn level_5_snapshots_are_restored() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_5, LEVEL_5_TIME)
}

#[test]
fn level_5_snapshots_are_restored_with_a_node_that_missed_the_drop() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_5.on_three_nodes(), LEVEL_5_TIME)
}
