//! Tests a node on a small file system that is filled by the node itself or by another process.

use crate::MINUTE;
use crate::rows::Rows;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Random, Setup, skipped, until, wire, with_cluster};
use std::fs;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const VALUE_BYTES: usize = 64 << 10;
const OUTBOX_FULL: &str = "quorate_feed_outbox_full{keyspace=\"shop\",table=\"log\"}";

/// A 192 MiB file system: ext4, or tmpfs if loop devices are unavailable.
struct Disk(TempDir);

impl Disk {
    fn mount() -> anyhow::Result<Option<Self>> {
        let disk = Self(tempfile::Builder::new().prefix("quorate-test-").tempdir()?);
        let is_mounted = disk.run("mkdir disk && { truncate -s 192M image && mkfs.ext4 -q -m 0 -b 4096 image && mount -o loop image disk || mount -t tmpfs -o size=192M tmpfs disk; }");
        Ok(is_mounted.then_some(disk))
    }

    fn run(&self, script: &str) -> bool {
        let done = Command::new("sh")
            .args(["-c", script])
            .current_dir(self.0.path())
            .output();
        done.is_ok_and(|done| done.status.success())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("disk").join(name)
    }

    /// Fills all remaining blocks.
    fn fill(&self) -> anyhow::Result<()> {
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(self.path("filler"))?;
        for bytes in [1 << 20, 1 << 10] {
            while file.write_all(&vec![1; bytes]).is_ok() {}
        }
        Ok(())
    }

    /// Fills the disk, including the space that the node then frees by deleting its spare file.
    async fn fill_to_the_last_block(&self) -> anyhow::Result<()> {
        until("the spare file is given up", MINUTE, async || {
            self.fill()?;
            ensure!(!self.path("data/spare").exists());
            Ok(())
        })
        .await?;
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            self.fill()?;
        }
        Ok(())
    }

    fn free(&self) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.path("filler"))?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.run("umount --lazy disk");
    }
}

/// Runs a test on a cluster whose first node is on a small disk.
fn on_small_disk(
    name: &str,
    nodes: u8,
    test: impl AsyncFnOnce(&mut Cluster, &Disk) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(disk) = Disk::mount()? else {
        return skipped(name, "no file system can be mounted here");
    };
    let setup = Setup::nodes(nodes).set("write_timeout_ms=10000");
    with_cluster(setup, async |cluster| {
        cluster.stop(1).await?;
        ensure!(disk.run(&format!(
            "cp -a '{}' disk",
            cluster.data_directory(1)?.display()
        )));
        cluster.set(
            1,
            &format!("data_directory={}", disk.path("data").display()),
        )?;
        cluster.set(1, "disk_free_bytes_min=0")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        test(cluster, &disk).await
    })
}

async fn until_refusing(cluster: &Cluster, is_refusing: bool) -> anyhow::Result<()> {
    until(
        "the metric says whether writes are refused",
        MINUTE,
        async || {
            ensure!((cluster.metric(1, "quorate_disk_writes_refused").await? > 0.0) == is_refusing);
            Ok(())
        },
    )
    .await
}

/// Writes rows until one is rejected, and returns its key. The rate is throttled to suit so small a disk.
async fn write_until_refused(rows: Rows, mut key: i64) -> anyhow::Result<i64> {
    loop {
        ensure!(key < 100_000, "writes are never refused");
        if let Err(error) = rows.write(key).await {
            // A write that was being logged when the disk filled up waits for space, so retry to get the
            // rejection.
            let error = rows.write(key).await.err().unwrap_or(error);
            ensure!(error.to_string().contains("DISK_FULL"), "{error}");
            return Ok(key);
        }
        key += 1;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn writes_are_rejected_before_the_disk_fills_and_resume_after_drop_table() -> anyhow::Result<()> {
    on_small_disk("a disk that the node fills", 1, async |cluster, disk| {
        let kept = Rows::of(cluster, "kept", VALUE_BYTES).await?;
        let ballast = Rows::of(cluster, "ballast", VALUE_BYTES).await?;
        for key in 0..10 {
            kept.write(key).await?;
        }
        let mut refused = 0;
        // A compaction takes space only while it runs, so the disk may have to be filled several times.
        for fills in 1.. {
            ensure!(fills <= 20, "the disk does not stay full");
            let before = refused;
            refused = write_until_refused(ballast.clone(), before).await?;
            // On a busy machine, background compactions can outlast any pause.
            let is_compacted = refused == before && cluster.admin(1, &["compact"]).await.is_ok();
            tokio::time::sleep(Duration::from_secs(2)).await;
            if is_compacted && ballast.write(refused).await.is_err() {
                break;
            }
        }
        until_refusing(cluster, true).await?;
        let (status, printed) = cluster.page(1, "/ready").await?;
        ensure!(
            status == 200 && printed.contains("the disk is full"),
            "{printed}"
        );
        ensure!(
            cluster
                .metric(1, "quorate_dropped_total{reason=\"disk_full\"}")
                .await?
                > 0.0
        );
        ballast.expect(0..refused).await?;
        kept.client
            .execute("DELETE FROM shop.kept WHERE k = 0", ())
            .await?;
        ensure!(!kept.has(0).await?);
        cluster.admin(1, &["compact"]).await?;

        kept.client.execute("DROP TABLE shop.ballast", ()).await?;
        until_refusing(cluster, false).await?;
        kept.write(10).await?;
        kept.expect(1..=10).await?;
        cluster.stop(1).await?;
        let printed = fs::read_to_string(disk.path("data/rocksdb/LOG"))?;
        ensure!(
            !printed.contains("No space left"),
            "RocksDB has met the full disk"
        );
        Ok(())
    })
}

#[test]
fn node_recovers_from_a_full_disk_without_restart_or_data_loss() -> anyhow::Result<()> {
    on_small_disk(
        "a disk that somebody else fills",
        1,
        async |cluster, disk| {
            let rows = Rows::of(cluster, "log", VALUE_BYTES / 16).await?;
            let mut refused = 0;
            for is_flushed in [false, true, true] {
                rows.write(refused).await?;
                let writing = tokio::spawn(write_until_refused(rows.clone(), refused));
                until("writes are under way", MINUTE, async || {
                    rows.expect([refused + 20]).await
                })
                .await?;
                disk.fill_to_the_last_block().await?;
                refused = writing.await??;
                if is_flushed {
                    // Force the flush that the free space thresholds normally prevent. It may succeed if a
                    // block has become free.
                    eprintln!("{:?}", cluster.admin(1, &["flush"]).await);
                }
                until_refusing(cluster, true).await?;
                rows.expect(0..refused).await?;
                disk.free()?;
                until_refusing(cluster, false).await?;
                until("there is a spare file again", MINUTE, async || {
                    ensure!(fs::metadata(disk.path("data/spare"))?.len() > 16 << 20);
                    Ok(())
                })
                .await?;
            }
            rows.write(refused).await?;

            // A node also starts on a full disk, and has every acknowledged write.
            cluster.kill(1)?;
            disk.fill()?;
            cluster.start(1)?;
            cluster.wait_until_ready().await?;
            let rows = Rows::of(cluster, "log", VALUE_BYTES / 16).await?;
            rows.expect(0..=refused).await
        },
    )
}

#[test]
fn compact_fails_while_no_step_fits() -> anyhow::Result<()> {
    on_small_disk("a compaction without space", 1, async |cluster, disk| {
        cluster.stop(1).await?;
        cluster.set(1, "disk_free_bytes_min=1")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let rows = Rows::of(cluster, "log", VALUE_BYTES).await?;
        for _ in 0..2 {
            for key in 0..20 {
                rows.write(key).await?;
            }
            cluster.admin(1, &["flush"]).await?;
        }
        ensure!(
            disk.run(
                "fallocate -l $(($(df -B1 --output=avail disk | tail -1) - 500000)) disk/filler"
            )
        );
        let refusal = cluster.admin(1, &["compact"]).await;
        ensure!(
            refusal
                .as_ref()
                .is_err_and(|error| error.to_string().contains("to compact table shop.log")),
            "{refusal:?}"
        );
        disk.free()?;
        cluster.admin(1, &["compact"]).await?;
        rows.expect(0..20).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_table_larger_than_the_free_space_is_compacted() -> anyhow::Result<()> {
    compacts_overwrites("write_buffer_bytes=8MiB")
}

#[test]
#[ignore = "release tier: process"]
fn small_files_do_not_stall_a_table_larger_than_the_free_space() -> anyhow::Result<()> {
    compacts_overwrites("write_buffer_bytes=2MiB")
}

fn compacts_overwrites(write_buffer: &str) -> anyhow::Result<()> {
    const KEYS: i64 = 1_200;
    on_small_disk("overwrites on a small disk", 1, async |cluster, _| {
        cluster.stop(1).await?;
        for setting in [
            write_buffer,
            "commit_log_bytes_max=16MiB",
            "commit_log_segment_bytes=2MiB",
        ] {
            cluster.set(1, setting)?;
        }
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let rows = Rows::of(cluster, "log", VALUE_BYTES).await?;
        for key in (0..KEYS).chain(0..KEYS) {
            until("the write is accepted", MINUTE, async || {
                rows.write(key).await
            })
            .await?;
        }
        cluster.admin(1, &["compact"]).await?;
        // These deletions form one small file that overlaps the whole table.
        for key in 0..40 {
            rows.client
                .execute(&format!("DELETE FROM shop.log WHERE k = {key}"), ())
                .await?;
        }
        cluster.admin(1, &["compact"]).await?;
        let stats = cluster
            .admin(1, &["--output", "json", "tablestats", "shop.log"])
            .await?;
        let bytes = serde_json::from_str::<serde_json::Value>(&stats)?
            .pointer("/tables/0/bytes_on_disk")
            .and_then(serde_json::Value::as_u64);
        ensure!(bytes.is_some_and(|bytes| bytes < 74 << 20), "{stats}");
        rows.expect((40..KEYS).step_by(10)).await
    })
}

#[test]
fn a_full_disk_does_not_stop_a_commit_log_without_preallocation() -> anyhow::Result<()> {
    on_small_disk("a growing commit log", 1, async |cluster, disk| {
        cluster.stop(1).await?;
        fs::remove_dir_all(disk.path("data"))?;
        cluster.set(1, "disk_preallocation=false")?;
        // No threshold rejects the write first, as when another process fills the disk between two checks.
        cluster.set(1, "disk_free_bytes_min=1")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let rows = Rows::of(cluster, "log", VALUE_BYTES).await?;
        rows.write(0).await?;
        ensure!(
            disk.run(
                "fallocate -l $(($(df -B1 --output=avail disk | tail -1) - 200000)) disk/filler"
            )
        );
        let refused = write_until_refused(rows.clone(), 1).await?;
        disk.free()?;
        until("writes resume", MINUTE, async || rows.write(refused).await).await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        Rows::of(cluster, "log", VALUE_BYTES)
            .await?
            .expect(0..=refused)
            .await
    })
}

#[test]
fn one_full_replica_fails_no_request_and_catches_up() -> anyhow::Result<()> {
    on_small_disk("a replica with a full disk", 3, async |cluster, disk| {
        let rows = Rows::of(cluster, "log", 1 << 10).await?;
        disk.fill_to_the_last_block().await?;
        for key in 0..100 {
            rows.write(key).await?;
        }
        rows.expect(0..100).await?;
        let make = "CREATE TABLE shop.later (k int PRIMARY KEY)";
        cluster
            .direct(2)?
            .execute(make, Vec::new(), Consistency::One)
            .await?;
        disk.free()?;
        until_refusing(cluster, false).await?;
        let full = cluster.direct(1)?;
        until("it has the new table", MINUTE, async || {
            Ok(full
                .execute(
                    "INSERT INTO shop.later (k) VALUES (1)",
                    Vec::new(),
                    Consistency::All,
                )
                .await?)
        })
        .await?;
        // The full node had no space for the hints of writes that it coordinated, so repair is needed.
        until("nobody takes it for full", MINUTE, async || {
            ensure!(
                full.status()
                    .await?
                    .nodes
                    .iter()
                    .all(|node| node.up && !node.full)
            );
            Ok(())
        })
        .await?;
        cluster.admin(1, &["repair"]).await?;
        cluster.kill(2)?;
        cluster.kill(3)?;
        let held = full
            .read_all_pages("SELECT k FROM shop.log", Consistency::One, 1_000)
            .await?;
        ensure!(held.len() == 100, "{}", held.len());
        Ok(())
    })
}

#[test]
fn requests_and_joins_succeed_while_one_node_is_full() -> anyhow::Result<()> {
    on_small_disk("a join beside a full node", 3, async |cluster, disk| {
        let rows = Rows::of(cluster, "log", 1 << 10).await?;
        let client = &rows.client;
        client
            .execute("CREATE TABLE shop.sums (k int PRIMARY KEY, n counter)", ())
            .await?;
        // The node keeps the space of its spare file, which is too little for repair.
        ensure!(disk.run(
            "fallocate -l $(($(df -B1 --output=avail disk | tail -1) - 4000000)) disk/filler"
        ));
        for number in 1..=3 {
            until("all know that it is full", MINUTE, async || {
                ensure!(
                    cluster
                        .direct(number)?
                        .status()
                        .await?
                        .nodes
                        .iter()
                        .any(|node| node.full)
                );
                Ok(())
            })
            .await?;
        }
        for (key, number) in (1..=30).zip((1..=3).cycle()) {
            rows.write(key).await?;
            for statement in [
                format!("UPDATE shop.sums SET n = n + 1 WHERE k = {key}"),
                format!("INSERT INTO shop.log (k) VALUES (-{key}) IF NOT EXISTS"),
                format!(
                    "BEGIN BATCH INSERT INTO shop.log (k) VALUES ({key}); INSERT INTO shop.log (k) VALUES (0); APPLY BATCH"
                ),
            ] {
                cluster
                    .direct(number)?
                    .execute(&statement, Vec::new(), Consistency::Quorum)
                    .await?;
            }
        }
        ensure!(
            cluster
                .admin(2, &["status"])
                .await?
                .contains("out of disk space")
        );
        let restarted = cluster.admin(2, &["restart", "--rolling"]).await;
        ensure!(restarted.is_err_and(|why| why.to_string().contains("out of disk space")));
        cluster.add()?;
        cluster.wait_until_ready().await?;
        rows.expect(1..=30).await?;
        assert_eq!(
            client
                .execute("SELECT sum(n) FROM shop.sums", ())
                .await?
                .single::<i64>()?,
            30
        );
        assert_eq!(
            client
                .execute("SELECT count(*) FROM shop.log", ())
                .await?
                .single::<i64>()?,
            61
        );
        Ok(())
    })
}

#[test]
fn a_full_node_is_not_ready_and_full_replicas_do_not_block_a_join() -> anyhow::Result<()> {
    const FULL: &str = "disk_free_bytes_min=1000000000000000";
    let setup = Setup::nodes(3)
        .set("hinted_handoff=false")
        .set("num_tokens=2");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
        ] {
            client.execute(statement, ()).await?;
        }
        for number in [3, 2, 1] {
            cluster.stop(number).await?;
            cluster.set(number, FULL)?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
            if number == 3 {
                let (status, reason) = cluster.page(3, "/ready").await?;
                ensure!(
                    status == 503 && reason.contains("the disk is full"),
                    "{reason}"
                );
                let client = cluster.client().await?;
                for key in 0..50 {
                    client
                        .execute(&format!("INSERT INTO shop.t (k) VALUES ({key})"), ())
                        .await?;
                }
            }
        }
        cluster.add()?;
        cluster.wait_until_ready().await?;
        let client = cluster.client().await?;
        let counted = client.execute("SELECT count(*) FROM shop.t", ()).await?;
        assert_eq!(counted.single::<i64>()?, 50);
        Ok(())
    })
}

/// Fills the first node's disk with the changes of a feed that cannot publish without the other two nodes.
async fn fill_with_changes(cluster: &mut Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.log (k int PRIMARY KEY, v blob) WITH cdc = true",
    ] {
        node.execute(statement, vec![], Consistency::One).await?;
    }
    cluster.stop(1).await?;
    cluster.set(1, "hinted_handoff=false")?;
    cluster.start(1)?;
    cluster.wait_until_ready().await?;
    cluster.stop(2).await?;
    cluster.stop(3).await?;
    cluster.wait_until_ready().await?;
    let node = cluster.direct(1)?;
    // The writes replace one row, so only their changes need space.
    let insert = "INSERT INTO shop.log (k, v) VALUES (1, ?)";
    let (mut written, mut refusals) = (0, 0);
    // A compaction takes space only while it runs.
    while refusals < 10 {
        ensure!(written < 100_000, "writes are never refused");
        let value = wire(Random::new(written).bytes(VALUE_BYTES));
        let pause_millis = match node.execute(insert, vec![value], Consistency::One).await {
            Ok(_) => {
                (written, refusals) = (written + 1, 0);
                1
            }
            Err(error) => {
                ensure!(error.to_string().contains("DISK_FULL"), "{error}");
                refusals += 1;
                300
            }
        };
        tokio::time::sleep(Duration::from_millis(pause_millis)).await;
    }
    // That is far more than a quarter of the free space, which only raises an alert.
    ensure!(written > 700, "only {written} writes succeeded");
    ensure!(cluster.metric(1, OUTBOX_FULL).await? > 0.0);
    Ok(())
}

async fn disable_feed_and_write(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in [
        "ALTER TABLE shop.log WITH cdc = false",
        "INSERT INTO shop.log (k, v) VALUES (2, 0x00)",
    ] {
        until(statement, MINUTE, async || {
            Ok(node.execute(statement, vec![], Consistency::All).await?)
        })
        .await?;
    }
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn stalled_feed_takes_writes_until_the_disk_is_full_and_then_publishes() -> anyhow::Result<()> {
    on_small_disk("a feed that fills the disk", 3, async |cluster, _| {
        fill_with_changes(cluster).await?;
        cluster.start(2)?;
        cluster.start(3)?;
        until("the outboxes are emptied", MINUTE * 2, async || {
            ensure!(cluster.metric(1, OUTBOX_FULL).await? < 1.0);
            Ok(())
        })
        .await?;
        disable_feed_and_write(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn disabling_a_feed_frees_the_disk_of_its_unpublished_changes() -> anyhow::Result<()> {
    on_small_disk("a feed on a full disk", 3, async |cluster, _| {
        fill_with_changes(cluster).await?;
        cluster.start(2)?;
        cluster.start(3)?;
        disable_feed_and_write(cluster).await
    })
}
