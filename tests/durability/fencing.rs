//! A replica that has lost acknowledged writes stays out of quorums and repairs itself.

use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{
    Cluster, Random, Setup, copy_directory, fails_with, fails_with_any, until, with_cluster,
};
use std::fs;
use std::time::Duration;
use uuid::Uuid;

const ROWS: usize = 100;
const WITHIN: Duration = Duration::from_mins(1);
const FENCED: &str = "quorate_condition{condition=\"fenced\"}";

/// The errors of a request that lacks replicas. They depend on how much its coordinator knows yet.
const NO_QUORUM: [&str; 6] = [
    "Cannot achieve consistency level",
    "Operation failed",
    "Operation timed out",
    "CAS operation",
    STARTING,
    BOOTSTRAPPING,
];
/// The same for a schema change.
const NO_METADATA_MAJORITY: [&str; 5] = [
    "has no majority",
    "has just restarted",
    "the change timed out",
    STARTING,
    BOOTSTRAPPING,
];
const STARTING: &str = "cannot serve requests yet";
const BOOTSTRAPPING: &str = "Unavailable 0x1002";

/// Three nodes without hints, so that only recovery can restore a write.
fn setup() -> Setup {
    Setup::nodes(3)
        .set("hinted_handoff=false")
        .set("num_tokens=2")
}

async fn create_table(cluster: &mut Cluster) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.locks (k int PRIMARY KEY, owner text)",
    ] {
        client.execute(statement, ()).await?;
    }
    cluster.wait_until_ready().await
}

/// Takes every lock through node 1. With node 2 stopped, only nodes 1 and 3 have the result.
async fn take_locks(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for key in 0..ROWS {
        let insert =
            format!("INSERT INTO shop.locks (k, owner) VALUES ({key}, 'ada') IF NOT EXISTS");
        node.execute(&insert, Vec::new(), Consistency::Quorum)
            .await?;
    }
    Ok(())
}

async fn count(cluster: &Cluster, number: u8, level: Consistency) -> anyhow::Result<usize> {
    let node = cluster.direct(number)?;
    Ok(node
        .read_all_pages("SELECT k FROM shop.locks", level, 1_000)
        .await?
        .len())
}

pub(crate) async fn host_id(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let address = cluster.internode_address(number)?;
    let mut nodes = cluster.direct(number)?.status().await?.nodes.into_iter();
    let node = nodes
        .find(|node| node.address == address)
        .context("the node is not a member")?;
    Ok(Uuid::from_slice(&node.host_id)?.to_string())
}

pub(crate) async fn until_logged(cluster: &Cluster, number: u8, text: &str) -> anyhow::Result<()> {
    until(text, WITHIN, async || {
        ensure!(
            cluster.log(number)?.contains(text),
            "node {number} has not logged it"
        );
        Ok(())
    })
    .await
}

/// With node 1 down, checks that node 3 is fenced and forms no quorum with node 2.
async fn expect_no_quorum(cluster: &Cluster) -> anyhow::Result<()> {
    until("node 2 reports the fence", WITHIN, async || {
        let status = cluster.admin(2, &["status"]).await?;
        ensure!(status.contains("is fenced"), "{status}");
        Ok(())
    })
    .await?;
    let stale = count(cluster, 2, Consistency::Quorum).await;
    fails_with_any(stale, &NO_QUORUM)?;
    let (node, steal) = (
        cluster.direct(2)?,
        "INSERT INTO shop.locks (k, owner) VALUES (0, 'bob') IF NOT EXISTS",
    );
    fails_with_any(
        node.execute(steal, Vec::new(), Consistency::Quorum).await,
        &NO_QUORUM,
    )?;
    let (status, reason) = cluster.page(3, "/ready").await?;
    ensure!(status == 503 && reason.contains("fenced"), "{reason}");
    ensure!(cluster.metric(3, FENCED).await? > 0.0);
    until(
        "the fenced node answers admin commands",
        WITHIN,
        async || cluster.admin(3, &["status"]).await,
    )
    .await?;
    Ok(())
}

/// Waits until node 3 has recovered, and checks that it has every row itself.
async fn expect_recovery(cluster: &mut Cluster) -> anyhow::Result<()> {
    until_logged(cluster, 3, "no longer fenced").await?;
    cluster.wait_until_ready().await?;
    cluster.kill(1)?;
    cluster.kill(2)?;
    cluster.wait_until_ready().await?;
    assert_eq!(count(cluster, 3, Consistency::One).await?, ROWS);
    Ok(())
}

/// **FN2**.
#[test]
fn a_restored_copy_is_fenced_until_it_has_repaired_itself() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        let data = cluster.data_directory(3)?;
        let copy = data.with_extension("copy");
        cluster.stop(3).await?;
        copy_directory(&data, &copy)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        cluster.stop(2).await?;
        take_locks(cluster).await?;
        let (node, create) = (
            cluster.direct(1)?,
            "CREATE TABLE shop.first (k int PRIMARY KEY)",
        );
        node.execute(create, Vec::new(), Consistency::One).await?;

        cluster.kill(3)?;
        cluster.kill(1)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&copy, &data)?;
        cluster.start(2)?;
        cluster.start(3)?;
        expect_no_quorum(cluster).await?;
        let (node, create) = (
            cluster.direct(2)?,
            "CREATE TABLE shop.second (k int PRIMARY KEY)",
        );
        let forked = node.execute(create, Vec::new(), Consistency::One).await;
        fails_with_any(forked, &NO_METADATA_MAJORITY)?;

        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let verdict = cluster
            .admin(1, &["verify", "shop.locks", "--repair"])
            .await?;
        ensure!(verdict.contains("for quorum writes only"), "{verdict}");
        expect_recovery(cluster).await
    })
}

/// Leaves node 3 without the commit log that held its copy of the locks, and node 1 down.
async fn lose_commit_log(cluster: &mut Cluster) -> anyhow::Result<()> {
    create_table(cluster).await?;
    cluster.stop(2).await?;
    take_locks(cluster).await?;
    cluster.kill(3)?;
    cluster.kill(1)?;
    fs::remove_dir_all(cluster.data_directory(3)?.join("commitlog"))?;
    cluster.start(2)?;
    cluster.start(3)?;
    expect_no_quorum(cluster).await
}

/// **RC1**.
#[test]
fn a_lost_commit_log_fences_the_node_across_restarts() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        lose_commit_log(cluster).await?;
        cluster.kill(3)?;
        cluster.start(3)?;
        cluster.start(1)?;
        expect_recovery(cluster).await
    })
}

#[test]
fn skipping_a_corrupt_commit_log_record_fences_the_node() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        cluster.stop(2).await?;
        take_locks(cluster).await?;
        cluster.kill(3)?;
        cluster.kill(1)?;
        let (path, ..) = crate::corruption::fullest_segment(&cluster.data_directory(3)?)?;
        let mut bytes = fs::read(&path)?;
        // Corrupt a value, because a byte at a fixed position could be padding.
        let value = bytes.windows(3).position(|window| window == b"ada");
        let value = value.context("no lock is logged")?;
        *bytes.get_mut(value).context("no such byte")? ^= 0x10;
        fs::write(&path, bytes)?;

        cluster.start(3)?;
        ensure!(!cluster.wait_for_exit(3, WITHIN).await?.success());
        until_logged(cluster, 3, "--set commit_log_damage=skip").await?;
        cluster.start(2)?;
        cluster.start_with(3, &["--set", "commit_log_damage=skip"])?;
        expect_no_quorum(cluster).await?;
        cluster.start(1)?;
        expect_recovery(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn accept_data_loss_lifts_the_fence_without_the_missing_replica() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        let lost = host_id(cluster, 1).await?;
        lose_commit_log(cluster).await?;
        until_logged(cluster, 3, &format!("waiting for {lost}")).await?;
        cluster.kill(3)?;
        cluster.start_with(3, &["--accept-data-loss", &lost])?;
        cluster.wait_until_ready().await?;
        assert_eq!(count(cluster, 3, Consistency::Quorum).await?, 0);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_cluster_starts_from_copies_of_different_ages() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        for number in [3, 2, 1] {
            if number == 1 {
                take_locks(cluster).await?;
            }
            let data = cluster.data_directory(number)?;
            cluster.stop(number).await?;
            copy_directory(&data, &data.with_extension("copy"))?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
        }
        cluster.kill_all()?;
        for number in 1..=3 {
            let data = cluster.data_directory(number)?;
            fs::remove_dir_all(&data)?;
            fs::rename(data.with_extension("copy"), &data)?;
            cluster.start(number)?;
        }
        until_logged(cluster, 2, "no longer fenced").await?;
        until_logged(cluster, 3, "no longer fenced").await?;
        cluster.wait_until_ready().await?;
        cluster.kill(1)?;
        cluster.wait_until_ready().await?;
        assert_eq!(count(cluster, 3, Consistency::Quorum).await?, ROWS);
        let client = cluster.client().await?;
        client
            .execute("CREATE TABLE shop.later (k int PRIMARY KEY)", ())
            .await?;
        Ok(())
    })
}

#[test]
fn a_clone_does_not_serve_beside_its_original() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        let data = cluster.data_directory(3)?;
        let copy = data.with_extension("copy");
        cluster.stop(3).await?;
        copy_directory(&data, &copy)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let directory = format!("data_directory={}", copy.display());
        let as_node_3 = ["--set", &directory, "--set", "rack=rack3"];
        let clone = cluster.add_with(&as_node_3)?;
        ensure!(!cluster.wait_for_exit(clone, WITHIN).await?.success());
        until_logged(cluster, clone, "is a copy of the node that is running").await?;

        // While the original is frozen, the clone cannot be told from a node that has moved.
        cluster.pause(3)?;
        cluster.start_with(clone, &as_node_3)?;
        until_logged(cluster, clone, "no longer fenced").await?;
        take_locks(cluster).await?;
        cluster.resume(3)?;
        until_logged(cluster, 3, "this node is fenced").await?;
        let (status, reason) = cluster.page(3, "/ready").await?;
        ensure!(
            status == 503 && reason.contains("another process"),
            "{reason}"
        );
        cluster.kill(clone)?;
        expect_recovery(cluster).await
    })
}

/// Writes all rows, stops a node, and flips a bit in the middle of its table file.
async fn corrupt_table_file(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    let (node, mut random) = (cluster.direct(1)?, Random::new(Random::seed()));
    for key in 0..ROWS {
        let owner: Vec<String> = (0..50)
            .map(|_| random.below(u64::MAX).to_string())
            .collect();
        let insert = format!(
            "INSERT INTO shop.locks (k, owner) VALUES ({key}, '{}')",
            owner.concat()
        );
        node.execute(&insert, Vec::new(), Consistency::All).await?;
    }
    cluster.stop(number).await?;
    let data = cluster.data_directory(number)?;
    let files = quorate_tests::paths_below(&data.join("rocksdb")).into_iter();
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let largest = tables.max_by_key(|path| path.metadata().map_or(0, |file| file.len()));
    let path = largest.context("there is no SST file")?;
    let mut bytes = fs::read(&path)?;
    let middle = bytes.len() / 2;
    *bytes.get_mut(middle).context("the file is empty")? ^= 0x10;
    fs::write(&path, bytes)?;
    Ok(())
}

#[test]
fn a_table_with_a_corrupt_file_is_rebuilt_from_the_other_replicas() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        corrupt_table_file(cluster, 3).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;

        fails_with_any(count(cluster, 1, Consistency::All).await, &NO_QUORUM)?;
        expect_recovery(cluster).await?;
        assert_eq!(
            fs::read_dir(cluster.data_directory(3)?.join("quarantine"))?.count(),
            1
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_corrupt_source_does_not_keep_another_node_fenced() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        corrupt_table_file(cluster, 2).await?;
        cluster.kill(3)?;
        fs::remove_dir_all(cluster.data_directory(3)?.join("commitlog"))?;
        cluster.start(3)?;
        cluster.start(2)?;
        until_logged(cluster, 2, "no longer fenced").await?;
        expect_recovery(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_lost_node_can_be_replaced_while_another_has_a_corrupt_file() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        let lost = host_id(cluster, 2).await?;
        corrupt_table_file(cluster, 3).await?;
        cluster.kill(2)?;
        cluster.start(3)?;
        let replacement = cluster.add_with(&["--replace", &lost, "--set", "rack=rack2"])?;
        cluster.wait_until_ready().await?;
        until_logged(cluster, 3, "no longer fenced").await?;
        cluster.wait_until_ready().await?;
        assert_eq!(count(cluster, replacement, Consistency::All).await?, ROWS);
        Ok(())
    })
}

#[test]
fn a_batch_log_with_a_corrupt_file_is_rebuilt() -> anyhow::Result<()> {
    /// The start of the batch log's table id, which its SST files contain in the name of their column family.
    const BATCH_LOG: &[u8] = b"919a4bc5";
    let batch = |key| {
        let insert = "INSERT INTO shop.locks (k) VALUES";
        format!("BEGIN BATCH {insert} ({key}); {insert} (-{key}); APPLY BATCH")
    };
    with_cluster(setup(), async |cluster| {
        create_table(cluster).await?;
        let node = cluster.direct(1)?;
        for key in 1..ROWS {
            node.execute(&batch(key), Vec::new(), Consistency::All)
                .await?;
        }
        cluster.stop(3).await?;
        let mut files = quorate_tests::paths_below(&cluster.data_directory(3)?.join("rocksdb"));
        files.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
        for path in files {
            let mut bytes = fs::read(&path)?;
            if bytes
                .windows(BATCH_LOG.len())
                .any(|window| window == BATCH_LOG)
            {
                *bytes.get_mut(200).context("the file is too short")? ^= 0x10;
                fs::write(&path, bytes)?;
            }
        }
        cluster.start(3)?;

        until_logged(cluster, 3, "emptied the batch log").await?;
        until("node 3 is ready", WITHIN, async || {
            ensure!(cluster.page(3, "/ready").await?.0 == 200);
            Ok(())
        })
        .await?;
        cluster.wait_until_ready().await?;
        node.execute(&batch(ROWS), Vec::new(), Consistency::All)
            .await?;
        assert_eq!(count(cluster, 3, Consistency::All).await?, 2 * ROWS);
        Ok(())
    })
}

#[test]
fn a_joining_node_answers_operators_but_not_applications() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        // The replacement of a running node cannot proceed.
        let running = host_id(cluster, 1).await?;
        let joining = cluster.add_with(&["--replace", &running])?;
        until_logged(cluster, joining, "to confirm that node").await?;
        ensure!(
            cluster
                .admin(joining, &["status"])
                .await?
                .contains(&running)
        );
        fails_with(cluster.direct(joining)?.snapshot().await, STARTING)?;
        cluster.kill(joining)
    })
}
