//! Requests avoid a replica whose fsync does not return, and the metadata log tolerates a slow one.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Setup, copy_directory, preloading_program, until, with_cluster};
use std::fs;
use std::time::Duration;

const WITHIN: Duration = Duration::from_mins(1);

/// A preloaded library that blocks fdatasync while the file `TRIGGER` exists, and then gives that file one byte.
const STALLING_SYNC: &str = r"
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    while (truncate(TRIGGER, 1) == 0) usleep(20000);
    return syscall(SYS_fdatasync, fd);
}
";

/// A preloaded library that delays each sync by 300 ms while the file `TRIGGER` exists.
const SLOW_SYNC: &str = r"
#include <sys/syscall.h>
#include <unistd.h>
static int slowly(long call, int fd) {
    if (access(TRIGGER, F_OK) == 0) usleep(300000);
    return syscall(call, fd);
}
int fsync(int fd) { return slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
";

#[test]
fn batches_lwts_and_increments_succeed_with_one_stalled_disk() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let stall = directory.path().join("stall");
    let program = preloading_program(directory.path(), &stall, STALLING_SYNC)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.t (k int PRIMARY KEY, v int)",
            "CREATE TABLE shop.n (k int PRIMARY KEY, c counter)",
        ] {
            client.execute(statement, ()).await?;
        }
        cluster.stop(3).await?;
        cluster.install(3, Some(program))?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;

        fs::write(&stall, "")?;
        until("node 3 is reported", WITHIN, async || {
            node.execute(
                "INSERT INTO shop.t (k) VALUES (0)",
                Vec::new(),
                Consistency::Quorum,
            )
            .await?;
            let status = node.status().await?;
            // The node is marked down instead if the sync blocks the thread that gossips.
            ensure!(
                status
                    .nodes
                    .iter()
                    .any(|node| node.conditions == ["disk_stalled"] || !node.up)
            );
            Ok(())
        })
        .await?;
        for key in 1..=20 {
            for statement in [
                format!("INSERT INTO shop.t (k, v) VALUES ({key}, 1) IF NOT EXISTS"),
                format!("UPDATE shop.n SET c = c + 1 WHERE k = {key}"),
                format!(
                    "BEGIN BATCH INSERT INTO shop.t (k) VALUES ({key}); INSERT INTO shop.t (k) VALUES (-{key}); APPLY BATCH"
                ),
            ] {
                node.execute(&statement, Vec::new(), Consistency::Quorum)
                    .await?;
            }
        }
        let (status, reason) = cluster.page(3, "/ready").await?;
        ensure!(status == 503, "{reason}");

        fs::remove_file(&stall)?;
        until("node 3 is ready again", WITHIN, async || {
            ensure!(cluster.page(3, "/ready").await?.0 == 200);
            Ok(())
        })
        .await
    })
}

#[test]
fn node_with_a_stalled_disk_exits_at_sigterm() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let stall = directory.path().join("stall");
    let program = preloading_program(directory.path(), &stall, STALLING_SYNC)?;
    with_cluster(Setup::nodes(1).short_timeouts(), async |cluster| {
        cluster.stop(1).await?;
        cluster.install(1, Some(program))?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        let execute = async |text| node.execute(text, Vec::new(), Consistency::One).await;
        execute("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}").await?;
        execute("CREATE TABLE shop.t (k int PRIMARY KEY)").await?;
        fs::write(&stall, "")?;
        let blocked = until("a sync is blocked", WITHIN, async || {
            ensure!(fs::metadata(&stall)?.len() > 0);
            Ok(())
        });
        let write = async {
            execute("INSERT INTO shop.t (k) VALUES (0)").await.ok();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            result = blocked => result?,
            () = write => {}
        }
        let stopped = cluster.stop(1).await;
        ensure!(stopped.is_err_and(|error| error.to_string().contains("exit status: 1")));
        ensure!(cluster.log(1)?.contains("exiting without a flush"));
        Ok(fs::remove_file(&stall)?)
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_fenced_node_recovers_although_a_promise_takes_over_a_second() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let stall = directory.path().join("stall");
    let code = SLOW_SYNC.replace("300000", "600000");
    let program = preloading_program(directory.path(), &stall, &code)?;
    with_cluster(Setup::nodes(3).set("num_tokens=1"), async |cluster| {
        let data = cluster.data_directory(3)?;
        let copy = data.with_extension("copy");
        cluster.stop(3).await?;
        copy_directory(&data, &copy)?;
        cluster.start(3)?;
        for number in [1, 2] {
            cluster.stop(number).await?;
            cluster.install(number, Some(program.clone()))?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
        }
        cluster.stop(3).await?;
        fs::remove_dir_all(&data)?;
        fs::rename(&copy, &data)?;

        fs::write(&stall, "")?;
        cluster.start(3)?;
        until("node 3 has recovered", WITHIN, async || {
            ensure!(cluster.log(3)?.contains("no longer fenced"));
            Ok(())
        })
        .await?;
        Ok(fs::remove_file(&stall)?)
    })
}

/// This test depends on the node's timeouts.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn a_schema_change_succeeds_although_a_paxos_round_takes_over_a_second() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let stall = directory.path().join("stall");
        let program = preloading_program(directory.path(), &stall, SLOW_SYNC)?;
        with_cluster(
            Setup::nodes(1).set("metadata_timeout_ms=20000"),
            async |cluster| {
                cluster.stop(1).await?;
                cluster.install(1, Some(program))?;
                cluster.start(1)?;
                cluster.wait_until_ready().await?;
                let client = cluster.client().await?;
                fs::write(&stall, "")?;
                let create = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
                client.execute(create, ()).await?;
                Ok(fs::remove_file(&stall)?)
            },
        )
    }
}
