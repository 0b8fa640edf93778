//! Future timestamps, start times before a feed, and nodes that return after the retention period.

use super::{NOTES, WITHIN, add_note, changes_in, printed, read_to_end, run, shop};
use anyhow::ensure;
use quorate_client::{ChangeError, ChangeStart};
use quorate_tests::proto::Consistency::Quorum;
use quorate_tests::{Cluster, Setup, fails_with, preloading_program, until, with_cluster};
use serde_json::Value;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A preloaded library that adds two days to the wall clock.
const TWO_DAYS_LATER: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += 2 * 86400;
    return result;
}
";

async fn count_changes(cluster: &Cluster) -> anyhow::Result<usize> {
    let events = printed(cluster, "shop.notes --from oldest").await?;
    let is_change = |event: &&Value| event.get("type").is_some_and(|kind| kind == "change");
    Ok(events.iter().filter(is_change).count())
}

#[test]
fn hints_for_a_node_that_returns_after_the_ttl_repeat_no_change() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let later = preloading_program(directory.path(), directory.path(), TWO_DAYS_LATER)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        shop(cluster, 3, &[NOTES]).await?;
        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        for k in 0..10 {
            let insert = format!("INSERT INTO shop.notes (k, c) VALUES ({k}, 0)");
            cluster
                .direct(1)?
                .execute(&insert, Vec::new(), Quorum)
                .await?;
        }
        ensure!(count_changes(cluster).await? == 10);

        for node in 1..=2 {
            cluster.stop(node).await?;
        }
        for node in 1..=3 {
            cluster.install(node, Some(later.clone()))?;
            cluster.start(node)?;
        }
        cluster.wait_until_ready().await?;
        until("the hints are delivered", WITHIN, async || {
            let series = r#"quorate_hints_total{outcome="delivered"}"#;
            ensure!(cluster.metric(1, series).await? >= 10.0);
            Ok(())
        })
        .await?;
        // TRUNCATE waits until the outboxes of all live nodes are empty.
        let truncate = "TRUNCATE shop.notes";
        cluster
            .direct(1)?
            .execute(truncate, Vec::new(), Quorum)
            .await?;
        let repeated = count_changes(cluster).await?;
        ensure!(repeated == 0, "{repeated} changes are repeated");
        Ok(())
    })
}

#[test]
fn end_includes_the_lwts_on_rows_with_future_timestamps() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let mut expected = Vec::new();
        for (k, ahead_secs) in [(1, 200 * 365 * 86_400), (2, 3_600), (3, 25)] {
            let micros = (UNIX_EPOCH.elapsed()? + Duration::from_secs(ahead_secs)).as_micros();
            let row = format!("WHERE k = {k} AND c = 0");
            let write = format!("UPDATE shop.notes USING TIMESTAMP {micros} SET v = 'open' {row}");
            let lwt = format!("UPDATE shop.notes SET v = 'paid' {row} IF v = 'open'");
            run(&client, &[&write, &lwt]).await?;
            expected.extend([(k, "open"), (k, "paid")]);
        }
        let mut changes = printed(cluster, "shop.notes --from oldest").await?;
        changes.retain(|event| event["type"] == "change");
        // The sort is stable, so each partition keeps its order.
        changes.sort_by_key(|change| change["key"]["k"].as_i64());
        ensure!(changes.len() == expected.len(), "{changes:?}");
        for (change, (k, v)) in changes.iter().zip(expected) {
            let value = &change["rows"][0]["cells"]["v"]["value"];
            ensure!(change["key"]["k"] == k && value == v, "{changes:?}");
        }
        Ok(())
    })
}

#[test]
fn start_time_before_the_feed_was_enabled_again_is_refused() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let before = SystemTime::now();
        add_note(&client, 1, 0, "deleted with its feed").await?;
        let statements = [
            "ALTER TABLE shop.notes WITH cdc = false",
            "ALTER TABLE shop.notes WITH cdc = true",
        ];
        run(&client, &statements).await?;
        let after = SystemTime::now();
        add_note(&client, 2, 0, "kept").await?;

        let from = |time| {
            client
                .changes("shop", "notes")
                .start(ChangeStart::Time(time))
        };
        let result = from(before).open().await;
        ensure!(matches!(result, Err(ChangeError::Expired(_))), "{result:?}");
        let (events, _) = read_to_end(from(after)).await?;
        ensure!(changes_in(events).len() == 1);
        fails_with(
            printed(cluster, "shop.notes --from 2020-01-01T00:00:00Z").await,
            "status: 3: error: the change feed began after this time",
        )?;

        for (time, warns) in [(before, true), (after + Duration::from_millis(1), false)] {
            let query = format!(
                r#"SELECT k FROM shop.notes_scylla_cdc_log WHERE "cdc$stream_id" = 0x00000000000000000000000000000001 AND "cdc$time" > minTimeuuid({})"#,
                time.duration_since(UNIX_EPOCH)?.as_millis()
            );
            let response = cluster
                .direct(1)?
                .execute(&query, Vec::new(), Quorum)
                .await?;
            ensure!(
                response.warnings.concat().contains("began after") == warns,
                "{response:?}"
            );
        }
        Ok(())
    })
}
