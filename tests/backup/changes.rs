//! Counts the bytes that the users of the change journal read: the repair of gaps, background repair and backups.

use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, cql};
use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::Consistency::{All, One};
use quorate_tests::{Cluster, integer, text, until, with_cluster};
use std::fs;
use std::path::Path;
use std::time::Instant;

const ROWS: u32 = 1_000;
const ROW_BYTES: u32 = 16_000;
/// A tenth of the table on three replicas.
const READ_BYTES_MAX: u64 = 3 * (ROWS * ROW_BYTES / 10) as u64;

fn rchar(task: &Path) -> anyhow::Result<u64> {
    let io = fs::read_to_string(task.join("io"))?;
    let bytes = io.lines().find_map(|line| line.strip_prefix("rchar: "));
    Ok(bytes.context("no rchar")?.parse()?)
}

/// Returns the bytes that nodes 1 and 2 have read from files, scaled to three nodes. Node 3 is restarted.
fn bytes_read(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut sum = 0;
    for number in 1..=2 {
        let process = cluster.process_directory(number)?;
        // This thread measures the wide partitions up to 30 s after they were written.
        let measure = fs::read_dir(process.join("task"))?
            .filter_map(|task| Some(task.ok()?.path()))
            .find(|task| fs::read(task.join("comm")).is_ok_and(|name| name == b"measure\n"))
            .context("no measure thread")?;
        sum += loop {
            let (measured, total) = (rchar(&measure)?, rchar(&process)?);
            if rchar(&measure)? == measured {
                break total - measured;
            }
        };
    }
    Ok(sum / 2 * 3)
}

/// Fills an uncompressed table with two wide partitions and many narrow ones.
async fn fill(cluster: &Cluster) -> anyhow::Result<()> {
    fill_table(cluster, "").await
}

async fn fill_table(cluster: &Cluster, options: &str) -> anyhow::Result<()> {
    cql(cluster, "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}").await?;
    cql(cluster, &format!("CREATE TABLE shop.t (k int, c int, s int STATIC, n int, v text, PRIMARY KEY (k, c)) WITH compression = {{'enabled': false}}{options}")).await?;
    let node = cluster.direct(1)?;
    let writes = (0..ROWS).map(|row| {
        let key = if row < 600 { row % 2 } else { row };
        let values = vec![
            integer(key),
            integer(row),
            text("x".repeat(ROW_BYTES as usize)),
        ];
        let written = node.execute("INSERT INTO shop.t (k, c, v) VALUES (?, ?, ?)", values, All);
        async move { written.await.map(drop) }
    });
    stream::iter(writes)
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;
    for number in 1..=3 {
        cluster.admin(number, &["flush"]).await?;
        // A later compaction would count as a read of the table.
        cluster.admin(number, &["compact", "shop"]).await?;
    }
    Ok(())
}

/// Makes one change of each kind.
async fn change(cluster: &Cluster, round: u32) -> anyhow::Result<()> {
    for statement in [
        format!("INSERT INTO shop.t (k, c, n) VALUES (0, 500{round}, 1)"),
        format!("UPDATE shop.t SET s = {round} WHERE k = 1"),
        format!("DELETE FROM shop.t WHERE k = 0 AND c = {round}0"),
        format!("DELETE FROM shop.t WHERE k = 0 AND c > {round}00 AND c < {round}04"),
        format!("DELETE FROM shop.t WHERE k = 70{round}"),
        format!("UPDATE shop.t SET n = {round} WHERE k = 800 AND c = 800"),
    ] {
        cql(cluster, &statement).await?;
    }
    Ok(())
}

async fn change_without_node_3(cluster: &mut Cluster, round: u32) -> anyhow::Result<()> {
    cluster.kill(3)?;
    change(cluster, round).await?;
    cluster.start(3)?;
    cluster.wait_until_ready().await
}

/// Checks that node 3 alone has the same rows in `table` as all replicas have in `shop.t`.
async fn expect_equal(cluster: &Cluster, table: &str) -> anyhow::Result<()> {
    let node = cluster.direct(3)?;
    let select = |table: &str| format!("SELECT k, c, s, n, WRITETIME(v) FROM {table}");
    let found = node.read_all_pages(&select(table), One, 5_000).await?;
    let expected = node.read_all_pages(&select("shop.t"), All, 5_000).await?;
    let missing: Vec<_> = expected.iter().filter(|row| !found.contains(row)).collect();
    let extra: Vec<_> = found.iter().filter(|row| !expected.contains(row)).collect();
    ensure!(found == expected, "missing: {missing:?}; extra: {extra:?}");
    Ok(())
}

#[test]
fn gaps_after_a_crash_are_closed_without_reading_the_table() -> anyhow::Result<()> {
    with_cluster(shop::setup(3), async |cluster| {
        fill(cluster).await?;
        cql(
            cluster,
            "ALTER TABLE shop.t WITH consistency = {'max_staleness': '1s'}",
        )
        .await?;
        let checkpoints = cluster.data_directory(1)?.join("blobs/repair-checkpoints");
        until("there is a checkpoint", WITHIN, async || {
            Ok(checkpoints.metadata()?)
        })
        .await?;
        let before = bytes_read(cluster)?;
        change_without_node_3(cluster, 1).await?;
        let restarted = Instant::now();
        until("the gaps are closed", WITHIN, async || {
            for number in 1..=3 {
                let elapsed = restarted.elapsed().as_secs_f64();
                ensure!(
                    cluster
                        .metric(number, "quorate_replica_lag_seconds")
                        .await?
                        < elapsed
                );
                ensure!(
                    cluster
                        .metric(
                            number,
                            r#"quorate_ranges_with_gap{keyspace="shop",table="t"}"#
                        )
                        .await?
                        < 1.0
                );
            }
            Ok(())
        })
        .await?;
        let read = bytes_read(cluster)? - before;
        ensure!(read < READ_BYTES_MAX, "{read} bytes");
        expect_no_difference(cluster).await
    })
}

/// Checks that a requested repair reads everything and finds nothing.
async fn expect_no_difference(cluster: &Cluster) -> anyhow::Result<()> {
    let before = bytes_read(cluster)?;
    let repaired = shop::admin_field(cluster, "repair shop", "/partitions").await?;
    let read = bytes_read(cluster)? - before;
    ensure!(
        repaired == "0" && read > 8 * READ_BYTES_MAX,
        "{repaired} partitions, {read} bytes"
    );
    Ok(())
}

#[test]
fn backups_and_background_repair_read_only_the_changes() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        fill(cluster).await?;
        expect_no_difference(cluster).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        for round in 1..=2 {
            change_without_node_3(cluster, round).await?;
            let read = back_up(cluster, "backup run main").await?;
            ensure!(read < READ_BYTES_MAX, "backup {round} read {read} bytes");
        }
        let before = bytes_read(cluster)?;
        admin(cluster, "settings set repair_interval_ms 1s").await?;
        until("every node has repaired its ranges", WITHIN, async || {
            for number in 1..=3 {
                let log = cluster.log(number)?;
                ensure!(
                    log.lines()
                        .any(|line| line.contains("incomplete_ranges=0 failed_ranges=0"))
                );
            }
            Ok(())
        })
        .await?;
        let read = bytes_read(cluster)? - before;
        ensure!(read < READ_BYTES_MAX, "repair read {read} bytes");
        admin(cluster, "settings set repair_interval_ms 0").await?;
        expect_no_difference(cluster).await?;
        admin(cluster, "restore main shop --as store").await?;
        expect_equal(cluster, "store.t").await
    })
}

/// Runs a backup, and returns the bytes that it has read.
async fn back_up(cluster: &Cluster, command: &str) -> anyhow::Result<u64> {
    let before = bytes_read(cluster)?;
    admin(cluster, command).await?;
    Ok(bytes_read(cluster)? - before)
}

#[test]
#[ignore = "release tier: process"]
fn a_replica_that_missed_backups_is_not_read_in_full() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        fill(cluster).await?;
        admin(cluster, "backup init main").await?;
        // Only node 3 has these cells. The backups without it replace the first one's row.
        cluster.kill(1)?;
        cluster.kill(2)?;
        let node = cluster.direct(3)?;
        for key in [800, 801] {
            let statement = format!("UPDATE shop.t SET s = 9 WHERE k = {key}");
            node.execute(&statement, Vec::new(), One).await?;
        }
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        admin(cluster, "backup run main").await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        for round in 1..=2 {
            change(cluster, round).await?;
            admin(cluster, "backup run main").await?;
        }
        // The only backup that has read node 3 is gone.
        admin(cluster, "backup prune main --keep 1").await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let read = back_up(cluster, "backup run main").await?;
        ensure!(read < READ_BYTES_MAX, "the backup read {read} bytes");
        admin(cluster, "restore main shop --as store").await?;
        expect_equal(cluster, "store.t").await
    })
}

/// Starts a backup, runs `meanwhile`, and waits for the backup.
async fn back_up_during(
    cluster: &mut Cluster,
    meanwhile: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let job = shop::admin_field(cluster, "backup run main --detach", "/job").await?;
    meanwhile(cluster).await?;
    admin(cluster, &format!("job wait {job}")).await.map(drop)
}

#[test]
#[ignore = "release tier: process"]
fn a_replica_that_dies_during_a_backup_causes_no_full_read() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        fill(cluster).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        change(cluster, 1).await?;
        let before = bytes_read(cluster)?;
        // The backup begins with node 3, which answers no request.
        cluster.pause(3)?;
        back_up_during(cluster, async |cluster| cluster.kill(3)).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        admin(cluster, "backup run main").await?;
        let read = bytes_read(cluster)? - before;
        ensure!(read < 2 * READ_BYTES_MAX, "the backups read {read} bytes");
        admin(cluster, "restore main shop --as store").await?;
        expect_equal(cluster, "store.t").await
    })
}

#[test]
#[ignore = "release tier: process"]
fn backups_of_a_transactional_table_continue_from_its_snapshot() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        fill_table(cluster, " AND transactional_mode = 'full'").await?;
        admin(cluster, "backup init main").await?;
        // These writes follow the snapshot, so the next backup must read them.
        back_up_during(cluster, async |cluster| change(cluster, 1).await).await?;
        change(cluster, 2).await?;
        let read = back_up(cluster, "backup run main").await?;
        ensure!(read < READ_BYTES_MAX, "the backup read {read} bytes");
        admin(cluster, "restore main shop --as store").await?;
        expect_equal(cluster, "store.t").await
    })
}

#[test]
fn a_full_backup_needs_no_object_of_an_earlier_one() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        cql(cluster, "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}").await?;
        cql(cluster, "CREATE TABLE shop.t (k int PRIMARY KEY, v text)").await?;
        // The table is large enough to be patched.
        let value = "x".repeat(100_000);
        for key in 0..10 {
            cql(
                cluster,
                &format!("INSERT INTO shop.t (k, v) VALUES ({key}, '{value}')"),
            )
            .await?;
        }
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        let first = repository.data();
        admin(cluster, "backup run main").await?;
        ensure!(repository.data() == first);
        admin(cluster, "backup run main --full").await?;
        for (_, path) in first {
            fs::remove_file(path)?;
        }
        admin(cluster, "backup verify main --deep").await?;
        admin(cluster, "backup prune main --keep 1").await?;
        let left = quorate_tests::paths_below(&repository.path("objects/parts"));
        ensure!(!left.iter().any(|path| path.is_file()), "{left:?}");
        Ok(())
    })
}
