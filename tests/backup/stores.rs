//! The behavior of real stores: latency, the cost of requests, Object Lock, session tokens and file permissions.

use crate::repository::TestRepository;
use crate::shop::{self, admin, cql, number};
use anyhow::ensure;
use quorate_harness::bucket::{Bucket, write_credentials};
use quorate_tests::{Cluster, Setup, paths_below, until, with_cluster};
use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

fn setup(nodes: u8, bucket: &Bucket) -> Setup {
    Setup::nodes(nodes).set("num_tokens=8").set(&format!(
        "repositories={{ main = {{ {} }} }}",
        bucket.keys()
    ))
}

/// Creates the tables `k.t0`, `k.t1` and so on, with 30 rows each.
async fn create(cluster: &Cluster, tables: usize, row_bytes: usize) -> anyhow::Result<()> {
    cql(
        cluster,
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    )
    .await?;
    let value = "x".repeat(row_bytes);
    for table in 0..tables {
        cql(
            cluster,
            &format!("CREATE TABLE k.t{table} (k int PRIMARY KEY, v text)"),
        )
        .await?;
        for key in 0..30 {
            cql(
                cluster,
                &format!("INSERT INTO k.t{table} (k, v) VALUES ({key}, '{value}')"),
            )
            .await?;
        }
    }
    Ok(())
}

#[test]
fn requests_do_not_grow_with_tables_times_ranges() -> anyhow::Result<()> {
    let bucket = Bucket::start()?;
    with_cluster(setup(3, &bucket), async |cluster| {
        create(cluster, 4, 10).await?;
        admin(cluster, "backup init main --no-encryption").await?;
        for command in [
            "backup run main",
            "backup run main",
            "backup verify main --deep",
            "restore main k --as copy",
        ] {
            admin(cluster, command).await?;
            let mut requests = std::mem::take(&mut bucket.state().requests);
            requests.retain(|request| request.contains(" data/") || request.contains(" parts/"));
            ensure!(
                requests.len() <= 20,
                "{command} sent {} requests",
                requests.len()
            );
        }
        assert_eq!(number(cluster, "SELECT count(*) FROM copy.t3").await?, 30);
        Ok(())
    })
}

#[test]
fn a_bucket_with_object_lock_gets_checksums() -> anyhow::Result<()> {
    let bucket = Bucket::start()?;
    bucket.state().refusal = Some(Box::new(|request| {
        (request.method == "PUT" && !request.headers.contains_key("x-amz-checksum-sha256"))
            .then_some("InvalidRequest")
    }));
    back_up_and_verify(&bucket)
}

#[test]
fn checksums_can_be_turned_off_for_a_server_that_rejects_them() -> anyhow::Result<()> {
    let bucket = Bucket::start()?;
    bucket.state().refusal = Some(Box::new(|request| {
        request
            .headers
            .contains_key("x-amz-checksum-sha256")
            .then_some("InvalidRequest")
    }));
    let setup = Setup::nodes(1).set(&format!(
        "repositories={{ main = {{ {}, upload_checksums = false }} }}",
        bucket.keys()
    ));
    with_cluster(setup, async |cluster| {
        create(cluster, 1, 10).await?;
        admin(cluster, "backup init main --no-encryption").await?;
        admin(cluster, "backup run main").await.map(drop)
    })
}

#[test]
fn a_backup_outlasts_its_session_token() -> anyhow::Result<()> {
    let bucket = Bucket::start()?;
    let file = bucket.credentials().to_owned();
    bucket.state().refusal = Some(Box::new(move |request| {
        if request.key.starts_with("data/")
            && request.headers.get("x-amz-security-token")? == "first"
        {
            write_credentials(&file, "second").unwrap();
            return Some("ExpiredToken");
        }
        None
    }));
    back_up_and_verify(&bucket)
}

#[test]
fn a_backup_outlasts_throttling_with_status_400() -> anyhow::Result<()> {
    let bucket = Bucket::start()?;
    let mut is_throttled = false;
    bucket.state().refusal = Some(Box::new(move |request| {
        if !request.key.starts_with("data/") {
            return None;
        }
        is_throttled = !is_throttled;
        is_throttled.then_some("ThrottlingException")
    }));
    back_up_and_verify(&bucket)
}

fn back_up_and_verify(bucket: &Bucket) -> anyhow::Result<()> {
    with_cluster(setup(1, bucket), async |cluster| {
        create(cluster, 1, 10).await?;
        admin(cluster, "backup init main --no-encryption").await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "backup verify main").await.map(drop)
    })
}

/// Returns 24 KiB of random bytes in hexadecimal, which no compression shortens.
fn noise(rng: &mut u64) -> anyhow::Result<String> {
    let mut text = String::new();
    for _ in 0..3 << 10 {
        *rng ^= *rng << 13;
        *rng ^= *rng >> 7;
        *rng ^= *rng << 17;
        write!(text, "{rng:016x}")?;
    }
    Ok(text)
}

#[test]
#[ignore = "release tier: process"]
fn a_backup_and_a_restore_over_a_slow_link_repeat_no_transfer() -> anyhow::Result<()> {
    const ROWS: i64 = 300;
    let bucket = Bucket::start()?;
    with_cluster(setup(1, &bucket), async |cluster| {
        create(cluster, 0, 0).await?;
        cql(cluster, "CREATE TABLE k.t (k int PRIMARY KEY, v blob)").await?;
        let mut rng = 1;
        for key in 0..ROWS {
            let value = noise(&mut rng)?;
            cql(
                cluster,
                &format!("INSERT INTO k.t (k, v) VALUES ({key}, 0x{value})"),
            )
            .await?;
        }
        admin(cluster, "backup init main --no-encryption").await?;
        // A chunk that shares this link with the others takes over a minute.
        bucket.state().bytes_per_second = Some(80 << 10);
        for command in ["backup run main", "restore main k --as copy"] {
            admin(cluster, command).await?;
            let log = cluster.log(1)?;
            ensure!(!log.contains("the request timed out"), "{command}: {log}");
        }
        assert_eq!(number(cluster, "SELECT count(*) FROM copy.t").await?, ROWS);
        Ok(())
    })
}

#[test]
fn only_a_setgid_directory_is_shared_with_its_group() -> anyhow::Result<()> {
    for (mode, expected) in [(0o2770, 0o660), (0o770, 0o600)] {
        let repository = TestRepository::new()?;
        let root = repository.path("objects");
        fs::set_permissions(&root, Permissions::from_mode(mode))?;
        with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
            create(cluster, 1, 10).await?;
            admin(cluster, "backup init main").await?;
            admin(cluster, "backup run main").await?;
            admin(cluster, "backup verify main --deep").await.map(drop)
        })?;
        for path in paths_below(&root).into_iter().filter(|path| *path != root) {
            let mode = path.metadata()?.permissions().mode();
            ensure!(
                mode & 0o666 == expected,
                "{} has mode {mode:o}",
                path.display()
            );
        }
    }
    Ok(())
}

/// These tests need the node to send its next request within the bucket's delay.
mod real_time {
    use super::*;

    #[test]
    fn every_job_keeps_several_requests_in_flight() -> anyhow::Result<()> {
        let bucket = Bucket::start()?;
        with_cluster(setup(1, &bucket), async |cluster| {
            create(cluster, 1, 270_000).await?;
            admin(cluster, "backup init main --no-encryption").await?;
            bucket.state().delay = Duration::from_millis(200);
            let expect_concurrency = async |command| {
                bucket.state().in_flight_max = 0;
                let output = admin(cluster, command).await?;
                let peak = bucket.state().in_flight_max;
                ensure!(peak >= 4, "{command} sent {peak} requests at once");
                Ok(output)
            };
            let output = expect_concurrency("backup run main").await?;
            expect_concurrency("backup verify main").await?;
            expect_concurrency("restore main k --as copy").await?;
            assert_eq!(number(cluster, "SELECT count(*) FROM copy.t0").await?, 30);
            // Pruning deletes the parts of a complete backup at once.
            let id = output
                .get("backup")
                .and_then(|id| id.as_str())
                .unwrap_or_default();
            for part in 0..8 {
                let name = format!("parts/{id}/00000000-0000-0000-0000-{part:012}");
                bucket.state().objects.insert(name, [0].into());
            }
            expect_concurrency("backup prune main --keep 1")
                .await
                .map(drop)
        })
    }

    #[test]
    fn a_verification_overlaps_the_requests_around_its_checks() -> anyhow::Result<()> {
        let bucket = Bucket::start()?;
        with_cluster(setup(1, &bucket), async |cluster| {
            create(cluster, 1, 10).await?;
            for command in [
                "backup init main --no-encryption",
                "backup run main",
                "backup run main",
            ] {
                admin(cluster, command).await?;
            }
            // After a backup, the node stores its lineage and looks for copies in the background.
            until(
                "the node sends no more requests",
                shop::WITHIN,
                async || {
                    let state = bucket.state();
                    let last =
                        ["PUT manifests/", "PUT timelines/", "prefix=timelines/"].map(|text| {
                            state
                                .requests
                                .iter()
                                .rposition(|request| request.contains(text))
                        });
                    ensure!(
                        last.is_sorted() && state.in_flight == 0,
                        "{:?}",
                        state.requests
                    );
                    Ok(())
                },
            )
            .await?;
            // Each request waits long enough for all that do not depend on it to be sent.
            bucket.state().delay = Duration::from_millis(500);
            bucket.state().round_trips = 0;
            admin(cluster, "backup verify main").await?;
            // Two find the newest backup, one reads it, and two check its objects and the archive.
            let round_trips = bucket.state().round_trips;
            ensure!(round_trips <= 5, "{round_trips} round trips");
            Ok(())
        })
    }
}
