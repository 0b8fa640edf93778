//! A node whose clock is wrong uses the time of its peers.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, preloading_program, until, with_cluster};
use std::fs;
use std::ops::Range;
use std::time::Duration;

/// A preloaded library that adds two hours to the wall clock while the file `TRIGGER` exists.
const CLOCK_AHEAD: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && access(TRIGGER, F_OK) == 0) time->tv_sec += 7200;
    return result;
}
";

/// Writes rows by LWT and by increment through node 1, and checks that their timestamps are not an hour ahead.
async fn expect_current_timestamps(cluster: &Cluster, keys: Range<u32>) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let in_an_hour = (std::time::UNIX_EPOCH.elapsed()? + Duration::from_hours(1)).as_micros();
    for key in keys {
        for statement in [
            format!("INSERT INTO shop.t (k) VALUES ({key}) IF NOT EXISTS"),
            format!("UPDATE shop.n SET c = c + 1 WHERE k = {key}"),
            format!("DELETE FROM shop.t USING TIMESTAMP {in_an_hour} WHERE k = {key}"),
            format!("DELETE FROM shop.n WHERE k = {key}"),
        ] {
            node.execute(&statement, Vec::new(), Consistency::Quorum)
                .await?;
        }
    }
    for select in ["SELECT k FROM shop.t", "SELECT k FROM shop.n"] {
        let left = node
            .read_all_pages(select, Consistency::Quorum, 100)
            .await?
            .len();
        ensure!(left == 0, "{select}: {left} rows survived their deletion");
    }
    Ok(())
}

#[test]
fn a_clock_that_is_ahead_gives_no_future_timestamps_to_lwts_and_counters() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let ahead = directory.path().join("ahead");
    let program = preloading_program(directory.path(), &ahead, CLOCK_AHEAD)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
            "CREATE TABLE shop.n (k int PRIMARY KEY, c counter)",
        ] {
            client.execute(statement, ()).await?;
        }
        cluster.stop(3).await?;
        cluster.install(3, Some(program))?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;

        fs::write(&ahead, "")?;
        until("node 3 is reported", Duration::from_mins(1), async || {
            let nodes = cluster.direct(1)?.status().await?.nodes;
            ensure!(nodes.iter().any(|node| node.conditions == ["clock_ahead"]));
            Ok(())
        })
        .await?;
        ensure!(
            cluster
                .metric(3, "quorate_condition{condition=\"clock_ahead\"}")
                .await?
                > 0.0
        );
        let (node, lwt) = (
            cluster.direct(3)?,
            "INSERT INTO shop.t (k) VALUES (-1) IF NOT EXISTS",
        );
        node.execute(lwt, Vec::new(), Consistency::Quorum).await?;
        // The row survives this deletion if the LWT had a future timestamp.
        let in_an_hour = (std::time::UNIX_EPOCH.elapsed()? + Duration::from_hours(1)).as_micros();
        let delete = format!("DELETE FROM shop.t USING TIMESTAMP {in_an_hour} WHERE k = -1");
        node.execute(&delete, Vec::new(), Consistency::All).await?;
        // Every quorum now includes node 3, which therefore stores a bound on its promises.
        cluster.stop(2).await?;
        cluster.wait_until_ready().await?;
        expect_current_timestamps(cluster, 0..20).await?;

        cluster.kill(3)?;
        fs::remove_file(&ahead)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        expect_current_timestamps(cluster, 20..40).await
    })
}

#[test]
fn a_clock_that_is_behind_loses_no_lease_increment_or_deletion() -> anyhow::Result<()> {
    const KEYS: usize = 10;
    let directory = tempfile::tempdir()?;
    let behind = directory.path().join("behind");
    let program = preloading_program(directory.path(), &behind, &CLOCK_AHEAD.replace("+=", "-="))?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.leases (k int PRIMARY KEY)",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
            "CREATE TABLE shop.n (k int PRIMARY KEY, c counter)",
        ] {
            client.execute(statement, ()).await?;
        }
        // The wrong clock then has as many votes as the right one.
        cluster.stop(2).await?;
        cluster.stop(3).await?;
        fs::write(&behind, "")?;
        cluster.install(3, Some(program))?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;

        let (right, slow) = (cluster.direct(1)?, cluster.direct(3)?);
        for (node, statement) in [
            (&right, "INSERT INTO shop.t (k) VALUES (?)"),
            (&right, "DELETE FROM shop.n WHERE k = ?"),
            (
                &slow,
                "INSERT INTO shop.leases (k) VALUES (?) IF NOT EXISTS USING TTL 3600",
            ),
            (&slow, "DELETE FROM shop.t WHERE k = ?"),
            (&slow, "UPDATE shop.n SET c = c + 1 WHERE k = ?"),
        ] {
            for key in 0..KEYS {
                node.execute(
                    &statement.replace('?', &key.to_string()),
                    Vec::new(),
                    Consistency::Quorum,
                )
                .await?;
            }
        }
        for (table, expected) in [("leases", KEYS), ("n", KEYS), ("t", 0)] {
            let select = format!("SELECT k FROM shop.{table}");
            let rows = right
                .read_all_pages(&select, Consistency::Quorum, 100)
                .await?
                .len();
            ensure!(
                rows == expected,
                "{table} has {rows} rows instead of {expected}"
            );
        }
        until(
            "node 3 reports its clock",
            Duration::from_mins(1),
            async || {
                let series = "quorate_condition{condition=\"clock_behind\"}";
                ensure!(cluster.metric(3, series).await? > 0.0);
                Ok(())
            },
        )
        .await
    })
}

#[test]
fn cluster_time_includes_a_suspension_of_the_machine() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let resumed = directory.path().join("resumed");
    let suspension = CLOCK_AHEAD.replace("7200", "20").replace(
        "clock == CLOCK_REALTIME",
        "(clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME)",
    );
    let program = preloading_program(directory.path(), &resumed, &suspension)?;
    with_cluster(Setup::nodes(2).running(program), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
        ] {
            client.execute(statement, ()).await?;
        }
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        let midway = (std::time::UNIX_EPOCH.elapsed()? + Duration::from_secs(10)).as_micros();
        let delete = format!("DELETE FROM shop.t USING TIMESTAMP {midway} WHERE k = 1");
        node.execute(&delete, Vec::new(), Consistency::All).await?;

        fs::write(&resumed, "")?;
        let insert = "INSERT INTO shop.t (k) VALUES (1)";
        node.execute(insert, Vec::new(), Consistency::One).await?;
        until("the row is read", Duration::from_mins(1), async || {
            let select = "SELECT k FROM shop.t";
            let rows = node.read_all_pages(select, Consistency::All, 10).await?;
            ensure!(rows.len() == 1, "the row is older than its deletion");
            Ok(())
        })
        .await
    })
}
