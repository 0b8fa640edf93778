//! Tests how metrics, reports, health checks, guardrails and receipts treat change feeds.

use anyhow::{Context, ensure};
use quorate_client::ConsistencyLevel::One;
use quorate_client::Query;
use quorate_diagnostics::{FeedBlocker, Report};
use quorate_tests::native::{self, Native};
use quorate_tests::proto::change_event::Event;
use quorate_tests::proto::changes_request::Start;
use quorate_tests::proto::{self, Consistency};
use quorate_tests::{Cluster, Random, Setup, fails_with, until, wire, with_cluster};
use serde_json::Value;
use std::time::Duration;
use tonic::Streaming;

const TIMEOUT: Duration = Duration::from_mins(2);
const INSERT: &str = "INSERT INTO shop.t (k) VALUES (1)";

async fn execute(cluster: &Cluster, cql: &str) -> anyhow::Result<()> {
    cluster
        .direct(1)?
        .execute(cql, Vec::new(), Consistency::One)
        .await?;
    Ok(())
}

async fn create_feed(cluster: &Cluster, keyspace: &str, factor: u8) -> anyhow::Result<()> {
    for cql in [
        format!(
            "CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
        ),
        format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY, v blob) WITH cdc = true"),
    ] {
        execute(cluster, &cql).await?;
    }
    Ok(())
}

/// Overwrites one row with 1.5 MiB that cannot be compressed.
async fn write_large(cluster: &Cluster) -> anyhow::Result<()> {
    let values = vec![wire(Random::new(1).bytes(3 << 19))];
    cluster
        .direct(1)?
        .execute(
            "INSERT INTO shop.t (k, v) VALUES (0, ?)",
            values,
            Consistency::One,
        )
        .await?;
    Ok(())
}

async fn subscribe(
    cluster: &Cluster,
    stop_at_end: bool,
) -> anyhow::Result<Streaming<proto::ChangesResponse>> {
    let request = proto::ChangesRequest {
        keyspace: "shop".to_owned(),
        table: "t".to_owned(),
        start: Some(Start::Oldest(proto::Void {})),
        stop_at_end,
        ..Default::default()
    };
    Ok(cluster
        .direct(1)?
        .service
        .changes(request)
        .await?
        .into_inner())
}

/// Returns the IDs of all changes so far, in hexadecimal.
async fn published_ids(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let mut pages = subscribe(cluster, true).await?;
    let mut ids = Vec::new();
    while let Some(page) = tokio::time::timeout(TIMEOUT, pages.message()).await?? {
        for event in page.events {
            if let Some(Event::Change(change)) = event.event {
                ids.push(format!("{:x}", change.id));
            }
        }
    }
    ids.sort();
    Ok(ids)
}

async fn report(cluster: &Cluster, path: &str) -> anyhow::Result<Report> {
    let (status, json) = cluster.page(1, &format!("/api/v1/{path}")).await?;
    ensure!(status == 200, "{json}");
    Ok(Report::from_json(json.as_bytes())?)
}

async fn metric(cluster: &Cluster, name: &str) -> anyhow::Result<f64> {
    let series = format!(r#"quorate_feed_{name}{{keyspace="shop",table="t"}}"#);
    cluster.metric(1, &series).await
}

#[test]
fn stalled_feeds_are_reported_with_their_causes_until_they_catch_up() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        create_feed(cluster, "shop", 2).await?;
        create_feed(cluster, "wide", 5).await?;
        cluster.stop(2).await?;
        execute(cluster, INSERT).await?;
        execute(cluster, "INSERT INTO wide.t (k) VALUES (1)").await?;
        until("the doctor reports both feeds", TIMEOUT, async || {
            ensure!(metric(cluster, "outbox_age_seconds").await? >= 10.0);
            for cause in ["the log lacks a majority", "there are too few nodes"] {
                let message = format!("8 of its 8 streams cannot publish, because {cause}");
                fails_with(cluster.admin(1, &["doctor"]).await, &message)?;
            }
            Ok(())
        })
        .await?;
        ensure!(metric(cluster, "outbox_bytes").await? > 0.0);
        assert_eq!(metric(cluster, "streams_blocked").await? as u32, 8);

        cluster.start(2)?;
        until("only one feed has caught up", TIMEOUT, async || {
            let feeds = report(cluster, "feeds").await?.feeds;
            let states: Vec<_> = feeds
                .iter()
                .map(|feed| (feed.keyspace.as_str(), feed.blocked_by, feed.outbox_changes))
                .collect();
            // The hint has put the change into the second outbox.
            ensure!(
                states
                    == [
                        ("wide", Some(FeedBlocker::TooFewNodes), 2),
                        ("shop", None, 0)
                    ],
                "{feeds:?}"
            );
            ensure!(metric(cluster, "outbox_age_seconds").await? < 1.0);
            Ok(())
        })
        .await?;

        execute(cluster, "ALTER TABLE wide.t WITH cdc = false").await?;
        execute(cluster, "ALTER TABLE wide.t WITH cdc = true").await?;
        let feeds = report(cluster, "feeds?node=local&keyspace=wide")
            .await?
            .feeds;
        ensure!(
            matches!(&feeds[..], [feed] if feed.outbox_changes == 0 && feed.outbox_age_secs == 0),
            "{feeds:?}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn consumer_that_stops_reading_is_reported_until_it_disconnects() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_feed(cluster, "shop", 1).await?;
        execute(cluster, "ALTER TABLE shop.t WITH cdc = {'ttl': 60}").await?;
        let consumer = subscribe(cluster, false).await?;
        // The changes must exceed the buffers of the connection.
        for _ in 0..16 {
            write_large(cluster).await?;
        }
        until("the consumer is reported", TIMEOUT, async || {
            ensure!(metric(cluster, "consumer_lag_ratio").await? > 0.75);
            fails_with(
                cluster.admin(1, &["doctor"]).await,
                "Its cursor expires when it is 60 s behind",
            )
        })
        .await?;
        // The changes that it has yet to read keep their ttl.
        execute(cluster, "ALTER TABLE shop.t WITH cdc = {'ttl': 86400}").await?;
        let feeds = report(cluster, "feeds?node=local").await?.feeds;
        ensure!(
            matches!(&feeds[..], [feed] if feed.ttl_secs == 86_400 && feed.consumer_lag_share() > 0.75),
            "{feeds:?}"
        );
        ensure!(metric(cluster, "consumer_lag_seconds").await? > 45.0);
        assert_eq!(metric(cluster, "consumers").await? as u32, 1);
        drop(consumer);
        until("the consumer is gone", TIMEOUT, async || {
            ensure!(metric(cluster, "consumers").await? < 1.0);
            ensure!(metric(cluster, "consumer_lag_seconds").await? < 1.0);
            Ok(())
        })
        .await
    })
}

#[test]
fn log_table_is_exempt_from_the_table_guardrail_and_from_large_partitions() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(1).set("tables_fail_threshold=2"),
        async |cluster| {
            create_feed(cluster, "shop", 1).await?;
            create_feed(cluster, "second", 1).await?;
            fails_with(
                create_feed(cluster, "third", 1).await,
                "results in 3 tables",
            )?;

            write_large(cluster).await?;
            assert_eq!(published_ids(cluster).await?.len(), 1);
            cluster.admin(1, &["flush"]).await?;
            cluster.admin(1, &["compact"]).await?;
            let partitions = report(cluster, "large_partitions").await?.large_partitions;
            let tables: Vec<_> = partitions
                .iter()
                .map(|large| &large.partition.table)
                .collect();
            assert_eq!(tables, ["t"]);
            Ok(())
        },
    )
}

fn change_ids(receipt: &[u8]) -> anyhow::Result<Vec<String>> {
    let receipt: Value = serde_json::from_slice(receipt)?;
    let ids = receipt.get("change_ids").context("no change_ids")?;
    Ok(serde_json::from_value(ids.clone())?)
}

#[test]
fn receipts_name_the_changes_that_are_published_and_counted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_feed(cluster, "shop", 1).await?;
        execute(cluster, "CREATE TABLE shop.plain (k int PRIMARY KEY)").await?;
        let client = cluster.client().await?;
        let mut connection = Native::open(&cluster.host(1)).await?;
        let plain = "INSERT INTO shop.plain (k) VALUES (1)";
        let batch = format!("BATCH {INSERT}; {plain}; DELETE FROM shop.t WHERE k = 2; APPLY BATCH");
        let mut ids = Vec::new();
        for (cql, count) in [
            (plain, 0),
            (INSERT, 1),
            (&format!("BEGIN {batch}"), 2),
            (&format!("BEGIN UNLOGGED {batch}"), 2),
        ] {
            let response = client.send(Query::new(cql).with_receipt()).await?;
            let receipt = response.receipt().context("no receipt")?;
            assert_eq!(receipt.change_ids().len(), count, "{cql}");
            ids.extend(change_ids(receipt.to_json().as_bytes())?);

            let frame = connection
                .exchange(&native::statement(cql, One, &[("quorate-receipt", b"")]))
                .await?;
            ids.extend(change_ids(&frame.custom_payload["quorate-receipt"])?);
        }
        ids.sort();
        assert_eq!(published_ids(cluster).await?, ids);
        until("the changes are counted", TIMEOUT, async || {
            for name in ["changes_published_total", "changes_delivered_total"] {
                ensure!(metric(cluster, name).await? as usize == ids.len(), "{name}");
            }
            Ok(())
        })
        .await
    })
}
