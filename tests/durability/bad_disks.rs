//! Disk faults, alone and in pairs, affect only the tables that are in doubt.

use crate::fencing::{host_id, until_logged};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_client::proto::Consistency::{All, One, Quorum};
use quorate_tests::{
    Cluster, Random, ReplyGate, Setup, fails_with, paths_below, preloading_program, until,
    with_cluster,
};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const ROWS: usize = 40;
const WITHIN: Duration = Duration::from_mins(1);

/// Fails each read of the byte at `OFFSET` in the file that `TRIGGER` links to.
const BAD_SECTOR: &str = "#define _GNU_SOURCE
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t pread(int fd, void *to, size_t n, off_t at) {
    struct stat bad, file;
    if (!stat(TRIGGER, &bad) && !fstat(fd, &file) && file.st_ino == bad.st_ino && at <= OFFSET && OFFSET < at + n) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, to, n, at);
}
ssize_t pread64(int fd, void *to, size_t n, off64_t at) { return pread(fd, to, n, at); }
ssize_t read(int fd, void *to, size_t n) {
    off_t at = lseek(fd, 0, SEEK_CUR);
    return at >= 0 && pread(fd, to, n, at) < 0 && errno == EIO ? -1 : syscall(SYS_read, fd, to, n);
}
";

fn setup() -> Setup {
    Setup::nodes(3)
        .set("num_tokens=1")
        .set("write_timeout_ms=4000")
}

async fn run(cluster: &Cluster, number: u8, text: &str, level: Consistency) -> anyhow::Result<()> {
    cluster
        .direct(number)?
        .execute(text, Vec::new(), level)
        .await?;
    Ok(())
}

/// Creates a table whose values have about 20 bytes for each of `numbers`.
async fn fill(cluster: &Cluster, table: &str, numbers: usize) -> anyhow::Result<()> {
    let keyspace = "CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
    run(cluster, 1, keyspace, One).await?;
    run(
        cluster,
        1,
        &format!("CREATE TABLE shop.{table} (k int PRIMARY KEY, v text)"),
        One,
    )
    .await?;
    let node = cluster.direct(1)?;
    let mut random = Random::new(Random::seed());
    for key in 0..ROWS {
        let value: String = (0..numbers).map(|_| random.number().to_string()).collect();
        let insert = format!("INSERT INTO shop.{table} (k, v) VALUES ({key}, '{value}')");
        node.execute(&insert, Vec::new(), All).await?;
    }
    Ok(())
}

async fn expect_rows(
    cluster: &Cluster,
    number: u8,
    table: &str,
    level: Consistency,
) -> anyhow::Result<()> {
    let select = format!("SELECT k FROM shop.{table}");
    let rows = until("the table is readable", WITHIN, async || {
        Ok(cluster
            .direct(number)?
            .read_all_pages(&select, level, 1_000)
            .await?
            .len())
    });
    assert_eq!(rows.await?, ROWS);
    Ok(())
}

async fn stop_at_largest_file(cluster: &mut Cluster, number: u8) -> anyhow::Result<PathBuf> {
    cluster.stop(number).await?;
    largest_file(cluster, number, "sst")
}

fn largest_file(cluster: &Cluster, number: u8, kind: &str) -> anyhow::Result<PathBuf> {
    paths_below(&cluster.data_directory(number)?)
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == kind))
        .max_by_key(|path| path.metadata().map_or(0, |file| file.len()))
        .with_context(|| format!("there is no {kind} file"))
}

async fn corrupt_largest_file(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    let path = stop_at_largest_file(cluster, number).await?;
    let mut bytes = fs::read(&path)?;
    let middle = bytes.len() / 2;
    *bytes.get_mut(middle).context("the file is empty")? ^= 0x10;
    fs::write(&path, bytes)?;
    cluster.start(number)?;
    cluster.wait_until_ready().await
}

/// Reads a table at ALL, so that every replica finds its corrupt block.
async fn touch(cluster: &Cluster, table: &str) {
    drop(run(cluster, 1, &format!("SELECT k FROM shop.{table}"), All).await);
}

fn heals_bad_sector(offset: &str) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let trigger = directory.path().join("bad");
    let program = preloading_program(
        directory.path(),
        &trigger,
        &BAD_SECTOR.replace("OFFSET", offset),
    )?;
    with_cluster(setup(), async |cluster| {
        fill(cluster, "logs", 50).await?;
        std::os::unix::fs::symlink(stop_at_largest_file(cluster, 3).await?, &trigger)?;
        cluster.install(3, Some(program))?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        touch(cluster, "logs").await;
        until_logged(cluster, 3, "no longer fenced").await?;
        expect_rows(cluster, 3, "logs", One).await?;
        expect_rows(cluster, 3, "logs", All).await
    })
}

#[test]
fn a_table_with_an_unreadable_block_is_rebuilt() -> anyhow::Result<()> {
    heals_bad_sector("bad.st_size / 2")
}

#[test]
#[ignore = "release tier: process"]
fn a_table_with_an_unreadable_footer_is_rebuilt() -> anyhow::Result<()> {
    heals_bad_sector("bad.st_size - 1")
}

#[test]
#[ignore = "release tier: process"]
fn peers_read_only_the_damaged_range() -> anyhow::Result<()> {
    let bytes_read = |cluster: &Cluster| -> anyhow::Result<u64> {
        let counters = fs::read_to_string(cluster.process_directory(1)?.join("io"))?;
        let bytes = counters
            .lines()
            .find_map(|line| line.strip_prefix("rchar: "));
        Ok(bytes.context("there is no rchar")?.parse()?)
    };
    with_cluster(setup().set("repair_interval_ms=0"), async |cluster| {
        fill(cluster, "logs", 3_000).await?;
        cluster.admin(1, &["flush"]).await?;
        let table_bytes = largest_file(cluster, 1, "sst")?.metadata()?.len();
        corrupt_largest_file(cluster, 3).await?;
        let before = bytes_read(cluster)?;
        // The compaction finds the block, unless a background job has already done so.
        drop(cluster.admin(3, &["compact", "shop.logs"]).await);
        until_logged(cluster, 3, "no longer fenced").await?;
        let read = bytes_read(cluster)? - before;
        ensure!(
            read < table_bytes / 2,
            "node 1 read {read} of {table_bytes} bytes"
        );
        expect_rows(cluster, 3, "logs", One).await
    })
}

fn two_corrupt_nodes_heal(tables: [&str; 2]) -> anyhow::Result<()> {
    let [first, second] = tables;
    with_cluster(setup(), async |cluster| {
        fill(cluster, first, 50).await?;
        corrupt_largest_file(cluster, 2).await?;
        if first != second {
            fill(cluster, second, 80).await?;
        }
        corrupt_largest_file(cluster, 3).await?;
        for table in tables {
            touch(cluster, table).await;
        }
        for (number, table) in (2..).zip(tables) {
            until_logged(cluster, number, "quarantined").await?;
            expect_rows(cluster, number, table, All).await?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn two_nodes_rebuild_different_tables() -> anyhow::Result<()> {
    two_corrupt_nodes_heal(["logs", "orders"])
}

#[test]
#[ignore = "release tier: process"]
fn two_nodes_rebuild_the_same_block() -> anyhow::Result<()> {
    two_corrupt_nodes_heal(["logs", "logs"])
}

/// **RC5**.
#[test]
#[ignore = "release tier: process"]
fn an_interrupted_rebuild_fences_only_its_table() -> anyhow::Result<()> {
    let gate = ReplyGate::default();
    with_cluster(setup().with_gate(&gate, [1, 2]), async |cluster| {
        fill(cluster, "orders", 1).await?;
        fill(cluster, "logs", 50).await?;
        corrupt_largest_file(cluster, 3).await?;
        // The sources can compare their digests, but not one row of `logs` reaches node 3.
        gate.close(900);
        touch(cluster, "logs").await;
        until_logged(cluster, 3, "quarantined").await?;
        cluster.kill(2)?;
        expect_rows(cluster, 1, "orders", Quorum).await?;
        cluster.kill(3)?;
        gate.open();
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        for number in [1, 3] {
            expect_rows(cluster, number, "orders", Quorum).await?;
            run(
                cluster,
                number,
                "UPDATE shop.orders SET v = '' WHERE k = 1 IF EXISTS",
                Quorum,
            )
            .await?;
            expect_rows(cluster, number, "logs", One).await?;
            expect_no_quorum(cluster, number).await?;
        }
        cluster.start(2)?;
        expect_rows(cluster, 3, "logs", All).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn repair_fails_while_a_range_cannot_be_read() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        fill(cluster, "logs", 50).await?;
        // Without this replica, the corrupt table cannot be rebuilt.
        cluster.stop(2).await?;
        corrupt_largest_file(cluster, 3).await?;
        fails_with(
            cluster.admin(1, &["repair", "shop"]).await,
            "could not be repaired",
        )
    })
}

async fn expect_no_quorum(cluster: &Cluster, number: u8) -> anyhow::Result<()> {
    let read = run(cluster, number, "SELECT k FROM shop.logs", Quorum).await;
    fails_with(read, "Cannot achieve consistency level")
}

#[test]
fn survivors_of_a_power_failure_serve_one_and_can_accept_the_loss() -> anyhow::Result<()> {
    with_cluster(setup().set("commit_log_sync=periodic"), async |cluster| {
        fill(cluster, "logs", 1).await?;
        let running = host_id(cluster, 2).await?;
        let lost = host_id(cluster, 3).await?;
        for number in [1, 2] {
            cluster.admin(number, &["flush"]).await?;
        }
        cluster.kill_all()?;
        for number in [1, 2] {
            fs::remove_dir_all(cluster.data_directory(number)?.join("commitlog"))?;
            cluster.start(number)?;
        }
        for number in [1, 2] {
            expect_rows(cluster, number, "logs", One).await?;
            run(
                cluster,
                number,
                "UPDATE shop.logs SET v = '' WHERE k = 1",
                One,
            )
            .await?;
            expect_no_quorum(cluster, number).await?;
            ensure!(
                cluster
                    .admin(number, &["status"])
                    .await?
                    .contains("is fenced")
            );
        }
        let refusal = cluster.admin(1, &["accept-data-loss", &running]).await;
        ensure!(refusal.is_err_and(|error| error.to_string().contains("is up")));
        cluster.admin(1, &["accept-data-loss", &lost]).await?;
        expect_rows(cluster, 2, "logs", Quorum).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_corrupt_table_is_rebuilt_once_the_loss_of_another_replica_is_accepted() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        fill(cluster, "logs", 50).await?;
        let lost = host_id(cluster, 2).await?;
        cluster.stop(2).await?;
        corrupt_largest_file(cluster, 3).await?;
        drop(run(cluster, 3, "SELECT k FROM shop.logs", Quorum).await);
        until("the loss is accepted", WITHIN, async || {
            cluster.admin(1, &["accept-data-loss", &lost]).await
        })
        .await?;
        expect_rows(cluster, 3, "logs", Quorum).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn corrupt_encrypted_file_is_rebuilt_from_the_other_replicas() -> anyhow::Result<()> {
    with_cluster(setup().encrypted_at_rest(), async |cluster| {
        fill(cluster, "logs", 50).await?;
        corrupt_largest_file(cluster, 3).await?;
        touch(cluster, "logs").await;
        until_logged(cluster, 3, "no longer fenced").await?;
        expect_rows(cluster, 3, "logs", One).await?;
        expect_rows(cluster, 3, "logs", All).await
    })
}

#[test]
fn unreadable_hints_do_not_hold_up_the_others() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let trigger = directory.path().join("bad");
    let program = preloading_program(
        directory.path(),
        &trigger,
        &BAD_SECTOR.replace("OFFSET", "bad.st_size / 2"),
    )?;
    with_cluster(Setup::nodes(2).set("num_tokens=1"), async |cluster| {
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";
        run(cluster, 1, keyspace, One).await?;
        run(
            cluster,
            1,
            "CREATE TABLE shop.logs (k int PRIMARY KEY, v text)",
            One,
        )
        .await?;
        cluster.stop(2).await?;
        for key in 0..10 {
            let insert = format!(
                "INSERT INTO shop.logs (k, v) VALUES ({key}, '{}')",
                "x".repeat(5_000)
            );
            run(cluster, 1, &insert, One).await?;
        }
        cluster.stop(1).await?;
        std::os::unix::fs::symlink(largest_file(cluster, 1, "hints")?, &trigger)?;
        cluster.install(1, Some(program))?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let pending = cluster.direct(1)?.pending_hints().await?;
        ensure!((8..10).contains(&pending), "{pending} hints are left");
        cluster.start(2)?;
        until_logged(cluster, 1, "hints were delivered").await
    })
}

#[test]
fn an_unreadable_file_stops_the_node_with_advice() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let trigger = directory.path().join("bad");
    let program = preloading_program(
        directory.path(),
        &trigger,
        &BAD_SECTOR.replace("OFFSET", "0"),
    )?;
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.kill(1)?;
        cluster.install(1, Some(program))?;
        let data = cluster.data_directory(1)?;
        for (file, advice) in [
            ("blobs/host-id", "--replace"),
            ("commitlog/", "commitlog away"),
            ("blobs/metadata-log", "--renew-metadata"),
        ] {
            let path = paths_below(&data)
                .into_iter()
                .filter(|path| {
                    path.starts_with(data.join(file))
                        && path
                            .metadata()
                            .is_ok_and(|file| file.is_file() && file.len() > 0)
                })
                .min();
            std::os::unix::fs::symlink(path.context(file)?, &trigger)?;
            cluster.start(1)?;
            ensure!(!cluster.wait_for_exit(1, WITHIN).await?.success());
            let log = cluster.log(1)?;
            ensure!(
                log.lines()
                    .rfind(|line| line.starts_with("error: "))
                    .is_some_and(|line| line.contains(advice)),
                "{file}: {log}"
            );
            fs::remove_file(&trigger)?;
        }
        Ok(())
    })
}

/// **RC3**.
#[test]
#[ignore = "release tier: process"]
fn rows_that_no_replica_can_read_are_given_up_only_on_request() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        fill(cluster, "logs", 50).await?;
        for number in 1..=3 {
            corrupt_largest_file(cluster, number).await?;
        }
        until("a node asks for consent", WITHIN, async || {
            touch(cluster, "logs").await;
            let logs = [cluster.log(1)?, cluster.log(2)?, cluster.log(3)?].concat();
            assert!(!logs.contains("quarantined"));
            ensure!(logs.contains("accept-data-loss --corrupt-rows"));
            let nodes = cluster.direct(1)?.status().await?.nodes;
            ensure!(nodes.iter().all(|node| !node.conditions.is_empty()));
            Ok(())
        })
        .await?;
        cluster
            .admin(1, &["accept-data-loss", "--corrupt-rows"])
            .await?;
        let rows = until("the three rebuilds end", 3 * WITHIN, async || {
            Ok(cluster
                .direct(1)?
                .read_all_pages("SELECT k FROM shop.logs", All, 1_000)
                .await?
                .len())
        })
        .await?;
        ensure!((ROWS / 2..ROWS).contains(&rows), "{rows} rows are left");
        Ok(())
    })
}
