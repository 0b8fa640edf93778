//! Rolling upgrades from earlier releases, under load: upgrade, roll back, upgrade again and finalize.

use crate::load::Load;
use crate::movement::host_id;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, old_release, program, rows_of, until, with_cluster};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);

/// Performs a schema change, an LWT, a logged batch and a counter update through one node.
async fn write_everything(cluster: &Cluster, number: u8, step: usize) -> anyhow::Result<()> {
    for statement in [
        format!("CREATE TABLE shop.step{step} (k int PRIMARY KEY, v set<int>)"),
        format!("INSERT INTO shop.step{step} (k, v) VALUES (1, {{1}}) IF NOT EXISTS"),
        format!(
            "BEGIN BATCH INSERT INTO shop.step{step} (k) VALUES (2); DELETE FROM shop.step{step} WHERE k = 3; APPLY BATCH"
        ),
        "UPDATE shop.steps SET n = n + 1 WHERE k = 0".to_owned(),
    ] {
        cluster
            .direct(number)?
            .execute(&statement, Vec::new(), Consistency::Quorum)
            .await?;
    }
    Ok(())
}

/// Options whose encoding differs between levels 5 and 6.
const OPTIONS: &str = "transactional_mode = 'full' AND cdc = {'enabled': true, 'streams': 2} \
    AND consistency = {'min_write_level': 'QUORUM'} AND per_partition_rate_limit = {'max_reads_per_second': 1000}";

/// Creates a table with the options of level 5 through one node, and writes it in a transaction with the first such
/// table. All nodes must describe it alike.
async fn write_level_5(cluster: &mut Cluster, number: u8, step: usize) -> anyhow::Result<()> {
    let node = cluster.direct(number)?;
    let create = format!(
        "CREATE TABLE shop.ledger{step} (k int PRIMARY KEY, v int CHECK v >= 0) WITH {OPTIONS}"
    );
    node.execute(&create, Vec::new(), Consistency::Quorum)
        .await?;
    cluster.wait_until_ready().await?;
    let transaction = format!(
        "BEGIN TRANSACTION INSERT INTO shop.ledger0 (k, v) VALUES ({step}, 1); \
         INSERT INTO shop.ledger{step} (k, v) VALUES (-1, 1); COMMIT TRANSACTION"
    );
    node.execute(&transaction, Vec::new(), Consistency::Quorum)
        .await?;

    let describe = format!("DESCRIBE TABLE shop.ledger{step}");
    let expected = rows_of(
        node.execute(&describe, Vec::new(), Consistency::One)
            .await?,
    );
    for number in 1..=3 {
        let node = cluster.direct(number)?;
        let described = node
            .execute(&describe, Vec::new(), Consistency::One)
            .await?;
        assert_eq!(rows_of(described), expected, "node {number}");
    }
    Ok(())
}

/// Checks that the feed of the first table of [`write_level_5`] has each of its changes once.
async fn check_level_5(cluster: &Cluster, steps: i64) -> anyhow::Result<()> {
    let output = tokio::process::Command::from(program()?)
        .args(["changes", "shop.ledger0", "--from=oldest", "--stop-at-end"])
        .args(["--host", &cluster.client_address(1)?])
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    let mut keys = Vec::new();
    for line in str::from_utf8(&output.stdout)?.lines() {
        let event: serde_json::Value = serde_json::from_str(line)?;
        keys.extend(event.pointer("/key/k").and_then(serde_json::Value::as_i64));
    }
    keys.sort_unstable();
    assert_eq!(keys, (-1..steps).collect::<Vec<_>>());
    Ok(())
}

async fn is_not_finalized(cluster: &Cluster, number: u8, why: &str) -> anyhow::Result<()> {
    let output = cluster.admin(number, &["finalize"]).await;
    ensure!(
        output
            .as_ref()
            .is_err_and(|output| output.to_string().contains(why)),
        "{output:?}"
    );
    Ok(())
}

#[test]
#[ignore = "release tier: upgrade"]
fn rolling_upgrade_from_the_latest_release_fails_no_request() -> anyhow::Result<()> {
    upgrade_roll_back_and_upgrade("0.5.0", 5)
}

#[test]
#[ignore = "release tier: upgrade"]
fn rolling_upgrade_from_level_4_fails_no_request() -> anyhow::Result<()> {
    upgrade_roll_back_and_upgrade("0.4.0", 4)
}

#[test]
#[ignore = "release tier: upgrade"]
fn rolling_upgrade_from_level_3_fails_no_request() -> anyhow::Result<()> {
    upgrade_roll_back_and_upgrade("0.3.0", 3)
}

/// Finalizes the upgrade, and checks that the old release then refuses to start.
async fn finalize(cluster: &mut Cluster, old: PathBuf) -> anyhow::Result<()> {
    let status = cluster.admin(1, &["status"]).await?;
    ensure!(status.contains("quorate admin finalize"));
    let level = async |cluster: &Cluster| cluster.metric(2, "quorate_level{of=\"cluster\"}").await;
    let before = level(cluster).await?;
    until("it is finalized", MINUTE, async || {
        cluster.admin(1, &["finalize"]).await?;
        ensure!(level(cluster).await? > before);
        Ok(())
    })
    .await?;

    // A downgrade is now impossible, and attempting it does not harm the data.
    cluster.stop(2).await?;
    cluster.install(2, Some(old))?;
    cluster.start(2)?;
    ensure!(!cluster.wait_for_exit(2, MINUTE).await?.success());
    cluster.install(2, None)?;
    cluster.start(2)?;
    cluster.wait_until_ready().await
}

/// Upgrades three nodes of `release`, whose level is `level`. Finalizes if this build has a higher level.
fn upgrade_roll_back_and_upgrade(release: &str, level: u32) -> anyhow::Result<()> {
    let old = old_release(release)?;
    // The old release is not optimized, and allocating many tokens could exceed the timeout of a Paxos round.
    let setup = Setup::nodes(3).set("num_tokens=2");
    let setup = setup.running(old.clone());
    with_cluster(setup, async |cluster| {
        let load = Load::begin(cluster).await?;
        let client = cluster.client().await?;
        client
            .execute("CREATE TABLE shop.steps (k int PRIMARY KEY, n counter)", ())
            .await?;
        let mut raises_level = false;
        let rounds = [None, Some(old.clone()), None];
        let steps = rounds
            .iter()
            .flat_map(|program| (1..=3).map(move |number| (program, number)));
        for (step, (program, number)) in steps.enumerate() {
            // Kill one node, so that the other build also has a commit log to replay.
            if number == 2 {
                cluster.kill(number)?;
            } else {
                cluster.stop(number).await?;
            }
            load.wait_for_requests(50).await?;
            if step == 3 && raises_level {
                is_not_finalized(cluster, 2, "is down").await?;
            }
            cluster.install(number, program.clone())?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
            write_everything(cluster, number, step).await?;
            if level >= 5 {
                write_level_5(cluster, number, step).await?;
            }
            if step == 0 {
                let status = cluster.direct(1)?.status().await?;
                assert_eq!(status.level, level);
                raises_level = status.build_level > level;
            }
            if number == 1 && raises_level {
                is_not_finalized(cluster, 1, "upgrade it first").await?;
                is_not_finalized(cluster, 2, "upgrade it first").await?;
            }
            load.wait_for_requests(50).await?;
        }
        if raises_level {
            finalize(cluster, old).await?;
        }
        ensure!(!cluster.admin(1, &["status"]).await?.contains("finalize"));
        let written = load.end().await?;
        if level >= 5 {
            check_level_5(cluster, 9).await?;
        }
        let number =
            async |text: &str| anyhow::Ok(client.execute(text, ()).await?.single::<i64>()?);
        assert_eq!(number("SELECT count(*) FROM shop.log").await?, written);
        assert_eq!(number("SELECT n FROM shop.steps").await?, 9);
        for step in 0..9 {
            assert_eq!(
                number(&format!("SELECT count(*) FROM shop.step{step}")).await?,
                2
            );
        }
        Ok(())
    })
}

/// Release 0.4.0 neither compresses its connections nor forwards writes.
#[test]
#[ignore = "release tier: upgrade"]
fn writes_reach_both_datacenters_at_every_step_of_an_upgrade() -> anyhow::Result<()> {
    let old = old_release("0.4.0")?;
    let setup = Setup::nodes(2).set("num_tokens=2").running(old.clone());
    with_cluster(setup, async |cluster| {
        for _ in 0..2 {
            let number = cluster.add_with(&["--set", "datacenter=dc2"])?;
            cluster.set(number, "datacenter=dc2")?;
            cluster.wait_until_ready().await?;
        }
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 2}",
            "CREATE TABLE shop.notes (k int PRIMARY KEY, v text)",
        ] {
            cluster
                .direct(1)?
                .execute(statement, Vec::new(), Consistency::All)
                .await?;
        }
        let mut written = 0;
        for upgraded in [Some(1), Some(3), Some(2), Some(4), None] {
            if let Some(number) = upgraded {
                cluster.stop(number).await?;
                cluster.install(number, None)?;
                cluster.start(number)?;
                cluster.wait_until_ready().await?;
            } else {
                finalize(cluster, old.clone()).await?;
            }
            for number in 1..=4 {
                let insert = format!(
                    "INSERT INTO shop.notes (k, v) VALUES ({written}, '{}')",
                    "tea ".repeat(500)
                );
                cluster
                    .direct(number)?
                    .execute(&insert, Vec::new(), Consistency::All)
                    .await?;
                written += 1;
            }
            for number in 1..=4 {
                let repair = cluster
                    .admin(number, &["repair", "shop", "--output", "json"])
                    .await?;
                ensure!(
                    repair.contains(r#""incomplete":0,"failed":0,"partitions":0"#),
                    "{repair}"
                );
                let rows = cluster
                    .direct(number)?
                    .read_all_pages("SELECT * FROM shop.notes", Consistency::All, 100)
                    .await?;
                assert_eq!(rows.len(), written);
            }
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: upgrade"]
fn encrypted_node_takes_part_in_an_upgrade_and_an_old_release_refuses_its_files()
-> anyhow::Result<()> {
    // The old release does not know this setting, so it is passed only to the new one.
    const KEY: &str = "encryption_key_command=echo,this-key-is-public-and-only-for-tests";
    let old = old_release("0.5.0")?;
    let setup = Setup::nodes(3).set("num_tokens=2").running(old.clone());
    with_cluster(setup, async |cluster| {
        let load = Load::begin(cluster).await?;
        let replaced = host_id(cluster, 3).await?;
        cluster.stop(3).await?;
        std::fs::remove_dir_all(cluster.data_directory(3)?)?;
        cluster.install(3, None)?;
        cluster.start_with(3, &["--set", KEY, "--replace", &replaced])?;
        until("the node is replaced", 4 * MINUTE, async || {
            cluster.wait_until_ready().await
        })
        .await?;
        load.wait_for_requests(50).await?;

        cluster.kill(3)?;
        cluster.install(3, Some(old.clone()))?;
        cluster.start(3)?;
        ensure!(!cluster.wait_for_exit(3, MINUTE).await?.success());
        cluster.install(3, None)?;
        cluster.start_with(3, &["--set", KEY])?;
        cluster.wait_until_ready().await?;

        for number in [1, 2] {
            cluster.stop(number).await?;
            cluster.install(number, None)?;
            cluster.start(number)?;
            cluster.wait_until_ready().await?;
        }
        finalize(cluster, old).await?;
        let written = usize::try_from(load.end().await?)?;
        let node = cluster.direct(3)?;
        let rows = node
            .read_all_pages("SELECT k FROM shop.log", Consistency::All, 500)
            .await?;
        assert_eq!(rows.len(), written);
        Ok(())
    })
}

#[test]
fn a_new_cluster_has_nothing_to_finalize() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let before = cluster.direct(1)?.status().await?;
        assert_eq!(before.level, before.build_level);
        cluster.admin(1, &["finalize"]).await?;
        assert_eq!(cluster.direct(1)?.status().await?.epoch, before.epoch);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: upgrade"]
fn a_node_that_is_upgraded_alone_does_not_change_the_metadata_of_legacy_nodes() -> anyhow::Result<()>
{
    let legacy = old_release("before-levels")?;
    with_cluster(Setup::nodes(0), async |cluster| {
        // The harness gives its nodes settings that a legacy build does not know.
        let directory = tempfile::tempdir()?;
        let seeds = format!("seeds={}:7000", cluster.host(1));
        let start = |number: u8, program: &Path| {
            let data = directory.path().join(format!("node{number}"));
            let mut command = tokio::process::Command::new(program);
            command.arg("serve").env_clear().kill_on_drop(true);
            for setting in [
                &format!("data_directory={}", data.display()),
                &format!("listen_address={}", cluster.host(number)),
                &seeds,
                "authentication=false",
                "gossip_interval_ms=100",
                "num_tokens=2",
            ] {
                command.args(["--set", setting]);
            }
            command
                .stdout(Stdio::null())
                .stderr(File::create(data.with_extension("log"))?);
            anyhow::Ok(command.spawn()?)
        };
        let logs = async |number: u8, text: &str| {
            let path = directory.path().join(format!("node{number}.log"));
            until(text, MINUTE, async || {
                let log = std::fs::read_to_string(&path)?;
                ensure!(log.contains(text), "node {number} logged:\n{log}");
                Ok(())
            })
            .await
        };
        let mut nodes = Vec::new();
        for number in 1..=3 {
            nodes.push(start(number, &legacy)?);
            logs(number, "serving").await?;
        }

        nodes.remove(2).kill().await?;
        let _upgraded = start(3, &quorate_tests::binary()?)?;
        logs(3, "runs a legacy build").await?;

        // A legacy build does not start once it has stored an entry of a later format.
        nodes.remove(1).kill().await?;
        let _restarted = start(2, &legacy)?;
        logs(2, "serving").await
    })
}

/// A reply of this build can stop at the bound of a range tombstone, whereas those of 0.3.0 stop only at rows.
#[test]
#[ignore = "release tier: upgrade"]
fn mixed_releases_read_past_range_deletions_that_fill_several_replies() -> anyhow::Result<()> {
    let setup = Setup::nodes(2).set("num_tokens=2");
    with_cluster(setup.running(old_release("0.3.0")?), async |cluster| {
        cluster.stop(1).await?;
        cluster.install(1, None)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let nodes = [cluster.direct(1)?, cluster.direct(2)?];
        let execute = async |text: &str| nodes[0].execute(text, Vec::new(), Consistency::All).await;
        let padding = "x".repeat(4_000);
        // With one replica, one of the coordinators reads only from the other release.
        for factor in [1, 2] {
            execute(&format!("CREATE KEYSPACE k{factor} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}")).await?;
            let table = format!("k{factor}.t");
            execute(&format!(
                "CREATE TABLE {table} (k int, c int, d text, e int, PRIMARY KEY (k, c, d, e))"
            ))
            .await?;
            for k in 0..6 {
                for c in [-1, 200, 400] {
                    execute(&format!(
                        "INSERT INTO {table} (k, c, d, e) VALUES ({k}, {c}, '{padding}', 0)"
                    ))
                    .await?;
                }
                for c in 0..400 {
                    execute(&format!(
                        "DELETE FROM {table} WHERE k = {k} AND c = {c} AND d = '{padding}'"
                    ))
                    .await?;
                }
                for (node, order) in [(0, "ASC"), (0, "DESC"), (1, "ASC"), (1, "DESC")] {
                    let select = format!("SELECT c FROM {table} WHERE k = {k} ORDER BY c {order}");
                    let rows = nodes[node].read_all_pages(&select, Consistency::All, 100);
                    assert_eq!(rows.await?.len(), 2, "{select}");
                }
            }
        }
        Ok(())
    })
}
