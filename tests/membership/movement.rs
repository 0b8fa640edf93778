//! Tests range movements under load: nodes join, leave and are replaced, and rows reach their new replicas.

use crate::KEYSPACE;
use crate::hold::{FEW_SCANS, add_paused_node, hold_copying, wait_for_output};
use crate::load::Load;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{
    Cluster, ReplyGate, Setup, fails_with, fails_with_any, until, until_count, wire, with_cluster,
};
use std::time::Duration;
use uuid::Uuid;

/// A table whose ranges cannot move without every replica.
const STRICT_TABLE: &str =
    "CREATE TABLE shop.strict (k int PRIMARY KEY) WITH consistency = {'min_write_level': 'ALL'}";

pub(crate) async fn host_id(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let status = cluster.direct(number)?.status().await?;
    let address = cluster.internode_address(number)?;
    let mut nodes = status.nodes.iter();
    let node = nodes.find(|node| node.address == address);
    let id = Uuid::from_slice(&node.context("it is not in its own status")?.host_id)?;
    Ok(id.to_string())
}

/// Returns the number of rows read through a node at QUORUM.
async fn count(cluster: &Cluster, number: u8) -> anyhow::Result<usize> {
    let node = cluster.direct(number)?;
    let rows = node.read_all_pages("SELECT k FROM shop.log", Consistency::Quorum, 500);
    Ok(rows.await?.len())
}

#[test]
fn join_leave_and_replace_fail_no_request() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        let fourth = cluster.add()?;
        let fifth = cluster.add()?;
        cluster.wait_until_ready().await?;
        load.wait_for_requests(200).await?;
        let output = cluster.admin(2, &["leave"]).await?;
        ensure!(output.contains("can be stopped"), "{output}");
        cluster.stop(2).await?;
        cluster.wait_until_ready().await?;
        load.wait_for_requests(200).await?;
        let dead = host_id(cluster, 3).await?;
        cluster.kill(3)?;
        let sixth = cluster.add_with(&["--replace", &dead, "--set", "rack=rack3"])?;
        cluster.wait_until_ready().await?;
        load.wait_for_requests(200).await?;
        let written = usize::try_from(load.end().await?)?;
        for number in [1, fourth, fifth, sixth] {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        let output = cluster.admin(1, &["movement"]).await?;
        ensure!(
            output.trim() == "No range movement is in progress",
            "{output}"
        );
        Ok(())
    })
}

#[test]
fn replication_factor_changes_keep_every_row() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(5), async |cluster| {
        let load = Load::begin(cluster).await?;
        for factor in [1, 3, 5, 2] {
            let alter = format!(
                "ALTER KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
            );
            let node = cluster.direct(1)?;
            node.execute(&alter, Vec::new(), Consistency::Quorum)
                .await?;
            wait_for_movement_end(cluster).await?;
            load.wait_for_requests(100).await?;
        }
        let written = usize::try_from(load.end().await?)?;
        ensure!(count(cluster, 2).await? == written);
        Ok(())
    })
}

/// Waits until no movement is in progress. Asks node 1, which started it, since others may not know of it
/// yet.
async fn wait_for_movement_end(cluster: &Cluster) -> anyhow::Result<()> {
    until("nothing moves", Duration::from_mins(10), async || {
        let output = cluster.admin(1, &["movement"]).await?;
        ensure!(
            output.trim() == "No range movement is in progress",
            "{output}"
        );
        Ok(())
    })
    .await
}

/// Checks that a movement is at `step` on nodes 1 to 3, and that they see every node as up.
async fn expect_all_up(cluster: &Cluster, step: &str) -> anyhow::Result<()> {
    for asked in 1..=3 {
        let output = cluster.admin(asked, &["movement"]).await?;
        ensure!(
            output.contains(step) && !output.contains("Down"),
            "node {asked}: {output}"
        );
    }
    Ok(())
}

/// Starts a node while a movement is held at `step`, and waits until it counts as up.
async fn start_again(cluster: &mut Cluster, number: u8, step: &str) -> anyhow::Result<()> {
    cluster.start(number)?;
    until("all nodes are up", Duration::from_mins(1), async || {
        expect_all_up(cluster, step).await
    })
    .await
}

/// Kills a node during a movement, and waits until nodes 1 to 3 see it as down. Until then, they would also see it as up
/// after its restart, before it can serve.
async fn kill(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    cluster.kill(number)?;
    until("the node is down", Duration::from_mins(1), async || {
        for asked in (1..=3).filter(|asked| *asked != number) {
            let output = cluster.admin(asked, &["movement"]).await?;
            ensure!(output.contains("Down"), "node {asked}: {output}");
        }
        Ok(())
    })
    .await
}

/// Kills and restarts a node while the workload continues, and a movement is held at `step`.
async fn kill_and_start(
    cluster: &mut Cluster,
    load: &Load,
    number: u8,
    step: &str,
) -> anyhow::Result<()> {
    kill(cluster, number).await?;
    load.wait_for_requests(100).await?;
    start_again(cluster, number, step).await
}

/// Lets a movement stream without node 3, and waits until the repair of [`STRICT_TABLE`] needs that node.
async fn hold_settling(cluster: &mut Cluster, gate: &ReplyGate) -> anyhow::Result<()> {
    kill(cluster, 3).await?;
    gate.open();
    cluster.admin(2, &["movement", "resume"]).await?;
    wait_for_output(cluster, "settling").await?;
    wait_for_output(cluster, "to be up").await
}

/// Runs `admin leave` on node 3, and kills that command while its movement is held in `copying`.
async fn start_leave_and_disconnect(cluster: &Cluster, gate: &ReplyGate) -> anyhow::Result<()> {
    hold_copying(gate);
    tokio::select! {
        left = cluster.admin(3, &["leave"]) => anyhow::bail!("the command has ended: {left:?}"),
        seen = wait_for_output(cluster, "copying") => seen,
    }
}

#[test]
#[ignore = "release tier: process"]
fn movement_survives_crashes_in_every_step() -> anyhow::Result<()> {
    let gate = ReplyGate::default();
    with_cluster(Setup::nodes(3).with_gate(&gate, 1..=4), async |cluster| {
        let load = Load::begin(cluster).await?;
        cluster.client().await?.execute(STRICT_TABLE, ()).await?;
        let new = add_paused_node(cluster, &gate, FEW_SCANS).await?;
        for number in [new, 1] {
            kill_and_start(cluster, &load, number, "copying, paused").await?;
        }
        hold_settling(cluster, &gate).await?;
        cluster.admin(2, &["movement", "pause"]).await?;
        start_again(cluster, 3, "settling, paused").await?;
        for number in [new, 1] {
            kill_and_start(cluster, &load, number, "settling, paused").await?;
        }
        cluster.admin(2, &["movement", "resume"]).await?;
        cluster.wait_until_ready().await?;

        start_leave_and_disconnect(cluster, &gate).await?;
        cluster.admin(2, &["movement", "abort"]).await?;
        // After the abort, all four nodes remain members.
        cluster.wait_until_ready().await?;

        // The movement outlasts its command, and a crash of the leaving node.
        start_leave_and_disconnect(cluster, &gate).await?;
        hold_settling(cluster, &gate).await?;
        cluster.start(3)?;
        wait_for_output(cluster, "No range movement is in progress").await?;
        let status = cluster.admin(2, &["status"]).await?;
        ensure!(status.matches("UN").count() == 3, "{status}");
        cluster.stop(3).await?;
        let written = usize::try_from(load.end().await?)?;
        for number in [1, 2, new] {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn streaming_resumes_after_node_crashes() -> anyhow::Result<()> {
    const SCANS: i64 = 200;
    /// The new node gains about 150 large rows, so three such parts leave some to stream.
    const PAGES_PER_CRASH: u64 = 20;
    let gate = ReplyGate::default();
    with_cluster(Setup::nodes(3).with_gate(&gate, 1..=3), async |cluster| {
        let load = Load::begin(cluster).await?;
        Load::fill(cluster, SCANS).await?;
        hold_copying(&gate);
        let new = cluster.add()?;
        wait_for_output(cluster, "copying").await?;
        for number in [new, 1, new] {
            let target = gate.passed() + PAGES_PER_CRASH;
            gate.permit(PAGES_PER_CRASH);
            let passed = async || Ok(gate.passed());
            until_count("pages are streamed", Duration::from_mins(1), target, passed).await?;
            kill_and_start(cluster, &load, number, "copying").await?;
        }
        gate.open();
        cluster.wait_until_ready().await?;
        let written = usize::try_from(load.end().await?)?;
        for number in 1..=new {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        let scans = cluster.direct(new)?;
        let scans = scans.read_all_pages("SELECT k FROM shop.scans", Consistency::All, 50);
        ensure!(scans.await?.len() == SCANS as usize, "some scans are gone");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn row_larger_than_the_mutation_limit_is_streamed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let (node, one) = (cluster.direct(1)?, Consistency::One);
        for statement in [
            KEYSPACE,
            "CREATE TABLE shop.albums (k int PRIMARY KEY, pages map<int, blob>)",
        ] {
            node.execute(statement, Vec::new(), one).await?;
        }
        // The row grows larger than a commit log segment of this cluster.
        for page in 0..6 {
            let update = format!("UPDATE shop.albums SET pages[{page}] = ? WHERE k = 1");
            node.execute(&update, vec![wire(vec![page; 1 << 20])], one)
                .await?;
        }
        let new = cluster.add()?;
        cluster.wait_until_ready().await?;
        let output = cluster.admin(new, &["repair"]).await?;
        ensure!(output.contains(" 0 partitions"), "{output}");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn adding_and_removing_a_datacenter_keeps_every_row() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        load.wait_for_requests(300).await?;
        let there = ["--set", "datacenter=east"];
        let far = [cluster.add_with(&there)?, cluster.add_with(&there)?];
        cluster.wait_until_ready().await?;
        let replicate = async |factors: &str| -> anyhow::Result<()> {
            let alter = format!(
                "ALTER KEYSPACE shop WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
            );
            let node = cluster.direct(1)?;
            node.execute(&alter, Vec::new(), Consistency::Quorum)
                .await?;
            wait_for_movement_end(cluster).await?;
            load.wait_for_requests(100).await
        };
        replicate("'dc1': 3, 'east': 2").await?;
        // LOCAL_QUORUM reads only the replicas in the new datacenter.
        let rows = cluster.direct(far[0])?;
        let rows = rows.read_all_pages("SELECT k FROM shop.log", Consistency::LocalQuorum, 500);
        ensure!(rows.await?.len() > 400);
        replicate("'dc1': 3").await?;
        for number in far {
            cluster.admin(number, &["leave"]).await?;
            cluster.stop(number).await?;
        }
        let written = usize::try_from(load.end().await?)?;
        ensure!(count(cluster, 1).await? == written);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn movement_can_be_paused_and_resumed() -> anyhow::Result<()> {
    let gate = ReplyGate::default();
    with_cluster(Setup::nodes(3).with_gate(&gate, 1..=3), async |cluster| {
        let load = Load::begin(cluster).await?;
        let plan = cluster.admin(1, &["plan", "leave"]).await;
        fails_with(plan, "only 2 nodes would remain")?;
        let new = add_paused_node(cluster, &gate, FEW_SCANS).await?;
        // Only the pause holds the movement from here on.
        gate.open();
        load.wait_for_requests(300).await?;
        let output = cluster.admin(2, &["movement"]).await?;
        ensure!(output.contains("paused"), "{output}");
        cluster.admin(2, &["movement", "resume"]).await?;
        cluster.wait_until_ready().await?;
        let plan = cluster.admin(new, &["plan", "leave"]).await?;
        ensure!(plan.contains("would change replicas"), "{plan}");
        let written = usize::try_from(load.end().await?)?;
        ensure!(count(cluster, new).await? == written);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn rebalance_and_rack_change_succeed_under_load() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        // Add nodes one at a time. Removing the last two would restore an even ring, so earlier ones leave
        // below.
        for _ in 2..=5 {
            cluster.add()?;
            cluster.wait_until_ready().await?;
        }
        let load = Load::begin(cluster).await?;
        load.wait_for_requests(300).await?;
        for number in [2, 4] {
            cluster.admin(number, &["leave"]).await?;
            cluster.stop(number).await?;
        }
        cluster.wait_until_ready().await?;
        let plan = cluster.admin(1, &["plan", "rebalance"]).await?;
        let begin = plan.split("quorate admin ").nth(1);
        let begin: Vec<&str> = begin.context("it says how")?.split_whitespace().collect();
        cluster.admin(1, &begin).await?;
        let again = cluster.admin(1, &begin).await;
        fails_with(again, "the plan is out of date")?;
        let even = cluster.admin(3, &["plan", "rebalance"]).await;
        fails_with(even, "already as balanced")?;
        cluster.admin(3, &["apply", "rack", "cellar"]).await?;
        cluster.wait_until_ready().await?;
        let status = cluster.admin(1, &["status"]).await?;
        ensure!(status.contains("cellar"), "{status}");
        cluster.stop(3).await?;
        ensure!(cluster.start(3).is_ok());
        load.wait_for_requests(100).await?;
        let written = usize::try_from(load.end().await?)?;
        for number in [1, 5] {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        Ok(())
    })
}

/// Returns the numbers of the metadata replicas among nodes 1 to `nodes`.
async fn metadata_replicas(cluster: &Cluster, asked: u8, nodes: u8) -> anyhow::Result<Vec<u8>> {
    let described = cluster.admin(asked, &["describecluster", "--output", "json"]);
    let described = described.await?;
    let mut metadata_replicas = Vec::new();
    for number in 1..=nodes {
        let address = format!("\"{}\"", cluster.internode_address(number)?);
        let replicas = described.split("metadata_replicas").nth(1);
        let replicas = replicas.and_then(|rest| rest.split(']').next());
        if replicas.context("they are named")?.contains(&address) {
            metadata_replicas.push(number);
        }
    }
    ensure!(metadata_replicas.len() == 3, "{described}");
    Ok(metadata_replicas)
}

#[test]
#[ignore = "release tier: process"]
fn dead_metadata_replica_is_replaced_and_removal_restores_replication() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(4), async |cluster| {
        let load = Load::begin(cluster).await?;
        load.wait_for_requests(300).await?;
        let written = usize::try_from(load.end().await?)?;
        let dead = metadata_replicas(cluster, 1, 4).await?.remove(2);
        let id = host_id(cluster, dead).await?;
        cluster.kill(dead)?;
        until("another one decides", Duration::from_mins(3), async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            ensure!(!metadata_replicas(cluster, 1, 4).await?.contains(&dead));
            Ok(())
        })
        .await?;
        cluster.admin(1, &["remove", &id]).await?;
        cluster.wait_until_ready().await?;
        let output = cluster.admin(1, &["repair"]).await?;
        ensure!(output.contains(" 0 partitions"), "{output}");
        let node = cluster.direct(1)?;
        let rows = node.read_all_pages("SELECT k FROM shop.log", Consistency::Three, 500);
        ensure!(rows.await?.len() == written);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn recover_restores_metadata_after_losing_a_majority() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(5), async |cluster| {
        let mut metadata_replicas = metadata_replicas(cluster, 1, 5).await?;
        let lost = [metadata_replicas.remove(0), metadata_replicas.remove(0)];
        let left = metadata_replicas.remove(0);
        let ids = [
            host_id(cluster, lost[0]).await?,
            host_id(cluster, lost[1]).await?,
        ];
        let recover = ["recover", ids[0].as_str(), ids[1].as_str()];
        let refused = cluster.admin(left, &recover).await;
        fails_with(refused, "cannot be declared lost")?;
        for number in lost {
            cluster.kill(number)?;
        }
        let asked = cluster.direct(left)?;
        let create = async |name: &str| {
            let create = format!(
                "CREATE KEYSPACE {name} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}}"
            );
            asked.execute(&create, Vec::new(), Consistency::One).await
        };
        fails_with_any(
            create("before").await,
            &["has no majority", "the change timed out"],
        )?;
        until(
            "they are thought dead",
            Duration::from_mins(4),
            async || {
                tokio::time::sleep(Duration::from_millis(500)).await;
                cluster.admin(left, &recover).await
            },
        )
        .await?;
        create("after").await?;
        until("they are silent", Duration::from_mins(1), async || {
            cluster.admin(left, &["remove", &ids[0], &ids[1]]).await
        })
        .await?;
        cluster.wait_until_ready().await
    })
}
