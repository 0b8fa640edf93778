//! Nodes come with tables there, leave and are replaced, and rows go where they belong, under load.

use crate::KEYSPACE;
use crate::load::Load;
use anyhow::Context;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::until;
use quorate_tests::wire;
use quorate_tests::with_cluster;
use std::time::Duration;
use tokio::net::TcpStream;
use uuid::Uuid;

async fn host_id(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let status = cluster.direct(number)?.status().await?;
    let address = cluster.internode_address(number)?;
    let mut nodes = status.nodes.iter();
    let node = nodes.find(|node| node.address == address);
    let id = Uuid::from_slice(&node.context("it is not in its own status")?.host_id)?;
    Ok(id.to_string())
}

/// The rows that a node's clients can read at QUORUM.
async fn count(cluster: &Cluster, number: u8) -> anyhow::Result<usize> {
    let node = cluster.direct(number)?;
    let rows = node.every_row("SELECT k FROM shop.log", Consistency::Quorum, 500);
    Ok(rows.await?.len())
}

#[test]
fn nodes_come_leave_and_are_replaced_and_no_request_fails() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        let fourth = cluster.add()?;
        let fifth = cluster.add()?;
        cluster.settle().await?;
        load.some_more(200).await?;
        let said = cluster.admin(2, &["leave"]).await?;
        ensure!(said.contains("can be stopped"), "{said}");
        cluster.stop(2).await?;
        cluster.settle().await?;
        load.some_more(200).await?;
        let dead = host_id(cluster, 3).await?;
        cluster.kill(3)?;
        let sixth = cluster.add_with(&["--replace", &dead, "--set", "rack=rack3"])?;
        cluster.settle().await?;
        load.some_more(200).await?;
        let written = usize::try_from(load.end().await?)?;
        for number in [1, fourth, fifth, sixth] {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        let said = cluster.admin(1, &["movement"]).await?;
        ensure!(said.trim() == "No range movement is in progress", "{said}");
        Ok(())
    })
}

#[test]
fn replicas_become_more_and_fewer_and_every_row_stays() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(5), async |cluster| {
        let load = Load::begin(cluster).await?;
        for factor in [1, 3, 5, 2] {
            let alter = format!(
                "ALTER KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
            );
            let node = cluster.direct(1)?;
            node.execute(&alter, Vec::new(), Consistency::Quorum)
                .await?;
            until_nothing_moves(cluster).await?;
            load.some_more(100).await?;
        }
        let written = usize::try_from(load.end().await?)?;
        ensure!(count(cluster, 2).await? == written);
        Ok(())
    })
}

/// Waits until `admin movement` says something.
async fn until_said(cluster: &Cluster, what: &str) -> anyhow::Result<()> {
    until(what, Duration::from_mins(4), async || {
        let said = cluster.admin(2, &["movement"]).await?;
        ensure!(said.contains(what), "{said}");
        Ok(())
    })
    .await
}

/// Asks the node that has begun a movement: another one may not know of it yet.
async fn until_nothing_moves(cluster: &Cluster) -> anyhow::Result<()> {
    until("nothing moves", Duration::from_mins(10), async || {
        let said = cluster.admin(1, &["movement"]).await?;
        ensure!(said.trim() == "No range movement is in progress", "{said}");
        Ok(())
    })
    .await
}

/// Pauses a movement as soon as there is one: until then that is refused.
async fn pause_at_once(cluster: &Cluster, asked: u8) -> anyhow::Result<()> {
    until("a movement is paused", Duration::from_mins(4), async || {
        let said = cluster.admin(asked, &["movement", "pause"]).await?;
        ensure!(said.contains("paused"), "{said}");
        Ok(())
    })
    .await
}

/// Starts a node and waits until it is there for the three that serve.
async fn start_again(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    cluster.start(number)?;
    let address = cluster.internode_address(number)?;
    until("it listens", Duration::from_mins(1), async || {
        Ok(TcpStream::connect(&address).await?)
    })
    .await?;
    until("all take it for up", Duration::from_mins(1), async || {
        for asked in 1..=3 {
            let said = cluster.admin(asked, &["movement"]).await?;
            ensure!(!said.contains("Down"), "{said}");
        }
        Ok(())
    })
    .await
}

/// Kills a node and starts it again, while clients go on.
async fn kill_and_start(cluster: &mut Cluster, load: &Load, number: u8) -> anyhow::Result<()> {
    cluster.kill(number)?;
    until_said(cluster, "Down").await?;
    load.some_more(100).await?;
    start_again(cluster, number).await
}

/// Tells node 3 to leave, and kills the operator's program in a step.
async fn leave_and_look_away(cluster: &Cluster, step: &str) -> anyhow::Result<()> {
    tokio::select! {
        left = cluster.admin(3, &["leave"]) => anyhow::bail!("it has ended before {step}: {left:?}"),
        seen = until_said(cluster, step) => seen,
    }
}

#[test]
#[ignore = "release tier: process"]
fn a_movement_goes_on_whoever_is_killed_in_whichever_step() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        Load::fill(cluster).await?;
        let new = cluster.add()?;
        pause_at_once(cluster, 2).await?;
        until_said(cluster, "copying, paused").await?;
        kill_and_start(cluster, &load, new).await?;
        kill_and_start(cluster, &load, 1).await?;
        // Rows can be copied without a node that loses ranges, but not compared.
        cluster.kill(3)?;
        until_said(cluster, "Down").await?;
        cluster.admin(2, &["movement", "resume"]).await?;
        until_said(cluster, "settling").await?;
        until_said(cluster, "to be up").await?;
        cluster.admin(2, &["movement", "pause"]).await?;
        start_again(cluster, 3).await?;
        kill_and_start(cluster, &load, new).await?;
        kill_and_start(cluster, &load, 1).await?;
        cluster.admin(2, &["movement", "resume"]).await?;
        cluster.settle().await?;
        leave_and_look_away(cluster, "copying").await?;
        cluster.admin(2, &["movement", "abort"]).await?;
        // All four stay.
        cluster.settle().await?;
        leave_and_look_away(cluster, "settling").await?;
        until_said(cluster, "No range movement is in progress").await?;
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
fn copying_goes_on_after_nodes_died_in_the_middle_of_it() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        Load::fill(cluster).await?;
        let new = cluster.add()?;
        until_said(cluster, "copying").await?;
        for number in [new, 1, new] {
            cluster.kill(number)?;
            load.some_more(30).await?;
            start_again(cluster, number).await?;
        }
        cluster.settle().await?;
        let written = usize::try_from(load.end().await?)?;
        for number in 1..=new {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        let scans = cluster.direct(new)?;
        let scans = scans.every_row("SELECT k FROM shop.scans", Consistency::All, 50);
        ensure!(scans.await?.len() == 200, "some scans are gone");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_row_that_is_larger_than_any_write_moves_too() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let (node, one) = (cluster.direct(1)?, Consistency::One);
        for statement in [
            KEYSPACE,
            "CREATE TABLE shop.albums (k int PRIMARY KEY, pages map<int, blob>)",
        ] {
            node.execute(statement, Vec::new(), one).await?;
        }
        // More than a segment of the log has here.
        for page in 0..6 {
            let update = format!("UPDATE shop.albums SET pages[{page}] = ? WHERE k = 1");
            node.execute(&update, vec![wire(vec![page; 1 << 20])], one)
                .await?;
        }
        let new = cluster.add()?;
        cluster.settle().await?;
        let said = cluster.admin(new, &["repair"]).await?;
        ensure!(said.contains(" 0 partitions"), "{said}");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_datacenter_comes_and_goes_and_every_row_stays() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        load.some_more(300).await?;
        let there = ["--set", "datacenter=east"];
        let far = [cluster.add_with(&there)?, cluster.add_with(&there)?];
        cluster.settle().await?;
        let replicate = async |factors: &str| -> anyhow::Result<()> {
            let alter = format!(
                "ALTER KEYSPACE shop WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
            );
            let node = cluster.direct(1)?;
            node.execute(&alter, Vec::new(), Consistency::Quorum)
                .await?;
            until_nothing_moves(cluster).await?;
            load.some_more(100).await
        };
        replicate("'dc1': 3, 'east': 2").await?;
        // There, without asking anybody here.
        let rows = cluster.direct(far[0])?;
        let rows = rows.every_row("SELECT k FROM shop.log", Consistency::LocalQuorum, 500);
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
fn a_movement_waits_when_it_is_told_to() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        Load::fill(cluster).await?;
        let plan = cluster.admin(1, &["plan", "leave"]).await;
        ensure!(plan.is_err(), "three replicas need three nodes");
        let new = cluster.add()?;
        pause_at_once(cluster, 1).await?;
        load.some_more(300).await?;
        let said = cluster.admin(2, &["movement"]).await?;
        ensure!(said.contains("paused"), "{said}");
        cluster.admin(2, &["movement", "resume"]).await?;
        cluster.settle().await?;
        let plan = cluster.admin(new, &["plan", "leave"]).await?;
        ensure!(plan.contains("would change replicas"), "{plan}");
        let written = usize::try_from(load.end().await?)?;
        ensure!(count(cluster, new).await? == written);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn the_ring_is_evened_out_and_a_node_changes_its_rack_under_load() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        // One after the other: when the last two that came leave again, the ring is as even as it was before them.
        for _ in 2..=5 {
            cluster.add()?;
            cluster.settle().await?;
        }
        let load = Load::begin(cluster).await?;
        load.some_more(300).await?;
        for number in [2, 4] {
            cluster.admin(number, &["leave"]).await?;
            cluster.stop(number).await?;
        }
        cluster.settle().await?;
        let plan = cluster.admin(1, &["plan", "rebalance"]).await?;
        let begin = plan.split("quorate admin ").nth(1);
        let begin: Vec<&str> = begin.context("it says how")?.split_whitespace().collect();
        cluster.admin(1, &begin).await?;
        let again = cluster.admin(1, &begin).await;
        ensure!(again.is_err(), "the layout has changed since");
        let even = cluster.admin(3, &["plan", "rebalance"]).await;
        ensure!(even.is_err(), "it is even now");
        cluster.admin(3, &["apply", "rack", "cellar"]).await?;
        cluster.settle().await?;
        let status = cluster.admin(1, &["status"]).await?;
        ensure!(status.contains("cellar"), "{status}");
        cluster.stop(3).await?;
        ensure!(cluster.start(3).is_ok());
        load.some_more(100).await?;
        let written = usize::try_from(load.end().await?)?;
        for number in [1, 5] {
            ensure!(count(cluster, number).await? == written, "node {number}");
        }
        Ok(())
    })
}

/// Which of so many nodes decide about the metadata.
async fn deciders(cluster: &Cluster, asked: u8, nodes: u8) -> anyhow::Result<Vec<u8>> {
    let described = cluster.admin(asked, &["describecluster", "--output", "json"]);
    let described = described.await?;
    let mut deciders = Vec::new();
    for number in 1..=nodes {
        let address = format!("\"{}\"", cluster.internode_address(number)?);
        let replicas = described.split("metadata_replicas").nth(1);
        let replicas = replicas.and_then(|rest| rest.split(']').next());
        if replicas.context("they are named")?.contains(&address) {
            deciders.push(number);
        }
    }
    ensure!(deciders.len() == 3, "{described}");
    Ok(deciders)
}

#[test]
#[ignore = "release tier: process"]
fn another_node_decides_for_a_dead_one_and_its_rows_get_new_replicas_when_it_is_removed()
-> anyhow::Result<()> {
    with_cluster(Setup::nodes(4), async |cluster| {
        let load = Load::begin(cluster).await?;
        load.some_more(300).await?;
        let written = usize::try_from(load.end().await?)?;
        let dead = deciders(cluster, 1, 4).await?.remove(2);
        let id = host_id(cluster, dead).await?;
        cluster.kill(dead)?;
        until("another one decides", Duration::from_mins(3), async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            ensure!(!deciders(cluster, 1, 4).await?.contains(&dead));
            Ok(())
        })
        .await?;
        cluster.admin(1, &["remove", &id]).await?;
        cluster.settle().await?;
        let said = cluster.admin(1, &["repair"]).await?;
        ensure!(said.contains(" 0 partitions"), "{said}");
        let node = cluster.direct(1)?;
        let rows = node.every_row("SELECT k FROM shop.log", Consistency::Three, 500);
        ensure!(rows.await?.len() == written);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn when_most_of_those_that_decide_are_lost_the_others_go_on() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(5), async |cluster| {
        let mut deciders = deciders(cluster, 1, 5).await?;
        let lost = [deciders.remove(0), deciders.remove(0)];
        let left = deciders.remove(0);
        let ids = [
            host_id(cluster, lost[0]).await?,
            host_id(cluster, lost[1]).await?,
        ];
        let recover = ["recover", ids[0].as_str(), ids[1].as_str()];
        let refused = cluster.admin(left, &recover).await;
        ensure!(refused.is_err(), "they are up");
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
        ensure!(create("before").await.is_err(), "nobody can decide");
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
        cluster.settle().await
    })
}
