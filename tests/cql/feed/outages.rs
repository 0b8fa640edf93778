//! Feeds while a node or a datacenter is down or hung.

use super::mirror::{Mirror, check_once};
use super::{NOTES, WITHIN, next_changes, printed, shop};
use anyhow::{Context, ensure};
use quorate_client::ChangeStart;
use quorate_tests::proto::Consistency::{self, All, LocalQuorum, One, Quorum};
use quorate_tests::{Cluster, Setup, fails_with, until, with_cluster};
use serde_json::Value;
use std::time::Duration;

const MIRROR: &str = "shop.notes --initial-scan --rows --print-cursors";

async fn execute(cluster: &Cluster, node: u8, cql: &str, level: Consistency) -> anyhow::Result<()> {
    cluster
        .direct(node)?
        .execute(cql, Vec::new(), level)
        .await?;
    Ok(())
}

fn insert(k: u32, c: u32, v: &str) -> String {
    format!("INSERT INTO shop.notes (k, c, v) VALUES ({k}, {c}, '{v}')")
}

fn count(events: &[Value], kind: &str) -> usize {
    events
        .iter()
        .filter(|event| event.get("type").is_some_and(|other| other == kind))
        .count()
}

/// Appends the events after the last cursor.
async fn resume(cluster: &Cluster, events: &mut Vec<Value>) -> anyhow::Result<()> {
    let cursor = events
        .iter()
        .rev()
        .find_map(|event| event.get("cursor")?.as_str());
    let arguments = format!("{MIRROR} --cursor {}", cursor.context("no cursor")?);
    events.extend(printed(cluster, &arguments).await?);
    Ok(())
}

async fn wait_for_mirror(cluster: &Cluster, events: &mut Vec<Value>) -> anyhow::Result<()> {
    until("the mirror equals its table", WITHIN, async || {
        resume(cluster, events).await?;
        Mirror::of(events).check(cluster, "shop.notes").await
    })
    .await?;
    check_once(events)
}

/// Creates `shop.notes` with one replica in each of two datacenters.
async fn create_in_datacenters(cluster: &mut Cluster, table: &str) -> anyhow::Result<()> {
    let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1, 'dc2': 1}";
    for cql in [keyspace, table] {
        execute(cluster, 1, cql, All).await?;
    }
    cluster.wait_until_ready().await
}

#[test]
fn rows_of_a_large_change_with_old_timestamps_need_no_third_replica() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        shop(cluster, 3, &[NOTES]).await?;
        cluster.wait_until_ready().await?;
        let value = "x".repeat(1_000);
        let inserts: Vec<String> = (0..400).map(|c| insert(1, c, &value)).collect();
        let batch = format!(
            "BEGIN UNLOGGED BATCH USING TIMESTAMP 1000 {}; APPLY BATCH",
            inserts.join("; ")
        );
        execute(cluster, 1, &batch, All).await?;
        cluster.stop(3).await?;
        let events = printed(cluster, "shop.notes --from oldest --rows").await?;
        ensure!(count(&events, "change") == 1);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn scan_ends_without_a_replica_and_gets_its_writes_when_it_returns() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            shop(cluster, 3, &[&NOTES.replace("true", "false")]).await?;
            cluster.wait_until_ready().await?;
            for k in 1..=2 {
                execute(cluster, 1, &insert(k, 0, "on all replicas"), All).await?;
            }
            cluster.stop(1).await?;
            cluster.stop(2).await?;
            for cql in [
                &insert(3, 0, "on one replica"),
                "DELETE FROM shop.notes WHERE k = 2",
            ] {
                execute(cluster, 3, cql, One).await?;
            }
            cluster.stop(3).await?;
            cluster.start(1)?;
            cluster.start(2)?;
            cluster.wait_until_ready().await?;
            // After a restart of the majority, the metadata waits for the third node for a minute.
            let enable = "ALTER TABLE shop.notes WITH cdc = true";
            until(enable, Duration::from_mins(2), async || {
                execute(cluster, 1, enable, Quorum).await
            })
            .await?;

            let mut events = printed(cluster, MIRROR).await?;
            ensure!(
                count(&events, "stored") == 2 && count(&events, "scan_finished") == 1,
                "{events:?}"
            );
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            wait_for_mirror(cluster, &mut events).await
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn no_page_of_a_rescan_removes_the_rows_of_another() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        shop(cluster, 3, &[&NOTES.replace("true", "false")]).await?;
        cluster.wait_until_ready().await?;
        let delete = "DELETE FROM shop.notes USING TIMESTAMP 1 WHERE k = 1";
        execute(cluster, 1, delete, All).await?;
        for c in 0..40 {
            execute(cluster, 1, &insert(1, c, &"x".repeat(20_000)), All).await?;
        }
        execute(cluster, 1, "ALTER TABLE shop.notes WITH cdc = true", All).await?;
        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        let mut events = printed(cluster, MIRROR).await?;
        let (scanned, pages) = (events.len(), count(&events, "stored"));
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        until("the rescan has several pages", WITHIN, async || {
            resume(cluster, &mut events).await?;
            ensure!(count(&events, "stored") > pages + 1);
            Ok(())
        })
        .await?;
        for end in scanned..=events.len() {
            let mirror = Mirror::of(events.split_at(end).0);
            mirror.check(cluster, "shop.notes").await?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn cursor_expires_if_tombstones_are_purged_before_its_rescan() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).set("hint_window_ms=1000");
    with_cluster(setup, async |cluster| {
        shop(cluster, 3, &[&format!("{NOTES} AND gc_grace_seconds = 1")]).await?;
        cluster.wait_until_ready().await?;
        execute(cluster, 1, &insert(1, 0, "stored"), All).await?;
        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        let events = printed(cluster, MIRROR).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        // A tombstone is kept for at least a minute, and repairs raise the watermark only once a minute.
        until("the cursor has expired", 2 * WITHIN, async || {
            cluster.admin(1, &["repair", "shop.notes"]).await?;
            fails_with(
                resume(cluster, &mut events.clone()).await,
                "may have been purged",
            )
        })
        .await
    })
}

#[test]
#[ignore = "release tier: process"]
fn feed_is_enabled_scanned_truncated_and_disabled_while_a_node_hangs() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        shop(cluster, 3, &[&NOTES.replace("true", "false")]).await?;
        cluster.wait_until_ready().await?;
        cluster.pause(3)?;
        for cql in [
            &insert(1, 0, "stored"),
            "ALTER TABLE shop.notes WITH cdc = true",
            "ALTER TABLE shop.notes WITH cdc = {'ttl': 600}",
        ] {
            execute(cluster, 1, cql, Quorum).await?;
        }
        let mut events = printed(cluster, MIRROR).await?;
        ensure!(count(&events, "stored") == 1, "{events:?}");
        for cql in ["TRUNCATE shop.notes", &insert(2, 0, "changed")] {
            execute(cluster, 1, cql, Quorum).await?;
        }
        resume(cluster, &mut events).await?;
        ensure!(
            count(&events, "truncate") == 1 && count(&events, "change") == 1,
            "{events:?}"
        );
        execute(
            cluster,
            1,
            "SELECT * FROM shop.notes_scylla_cdc_log",
            Quorum,
        )
        .await?;
        execute(
            cluster,
            1,
            "ALTER TABLE shop.notes WITH cdc = false",
            Quorum,
        )
        .await?;
        cluster.resume(3)
    })
}

#[test]
#[ignore = "release tier: process"]
fn published_changes_are_served_without_the_second_datacenter() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(2).in_datacenters(&["dc1", "dc2"]),
        async |cluster| {
            create_in_datacenters(cluster, NOTES).await?;
            execute(cluster, 1, &insert(1, 0, "published"), All).await?;
            printed(cluster, "shop.notes --from oldest").await?;
            cluster.kill(2)?;
            cluster.wait_until_ready().await?;

            let client = cluster.client().await?;
            let changes = client.changes("shop", "notes").start(ChangeStart::Oldest);
            next_changes(&mut changes.open().await?, 1).await?;
            execute(
                cluster,
                1,
                "SELECT * FROM shop.notes_scylla_cdc_log",
                LocalQuorum,
            )
            .await?;
            fails_with(
                printed(cluster, "shop.notes --from oldest --retry-timeout 2").await,
                &format!("{}, which does not answer", cluster.internode_address(2)?),
            )
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn feed_in_one_datacenter_is_published_while_the_other_is_down() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(2).in_datacenters(&["dc1", "dc2"]),
        async |cluster| {
            let table = NOTES.replace("true", "{'enabled': true, 'datacenter': 'dc1'}");
            create_in_datacenters(cluster, &table).await?;
            execute(cluster, 2, &insert(1, 0, "before"), All).await?;
            printed(cluster, "shop.notes --from oldest").await?;
            let shrink = "ALTER KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 0, 'dc2': 1}";
            fails_with(
                execute(cluster, 1, shrink, Quorum).await,
                "is published in datacenter 'dc1'",
            )?;
            cluster.kill(2)?;
            cluster.wait_until_ready().await?;

            let mut events = printed(cluster, MIRROR).await?;
            execute(cluster, 1, &insert(2, 0, "during"), LocalQuorum).await?;
            resume(cluster, &mut events).await?;
            ensure!(
                count(&events, "stored") == 1 && count(&events, "change") == 1,
                "{events:?}"
            );

            cluster.start(2)?;
            cluster.wait_until_ready().await?;
            execute(cluster, 2, &insert(3, 0, "after"), LocalQuorum).await?;
            wait_for_mirror(cluster, &mut events).await?;
            // A node of the other datacenter reads the same log.
            until("the other datacenter serves the log", WITHIN, async || {
                execute(
                    cluster,
                    2,
                    "SELECT * FROM shop.notes_scylla_cdc_log",
                    LocalQuorum,
                )
                .await
            })
            .await
        },
    )
}
