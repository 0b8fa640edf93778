//! The sections that move or read a whole replica.

use crate::data::Data;
use crate::setup::{self, connect, wait_for_log};
use crate::usage::{self, Work, measure, traffic};
use crate::{Figures, megabytes, percent, seconds};
use anyhow::{Context, ensure};
use quorate_benches::nodes::Cluster;
use quorate_types::ConsistencyLevel;
use std::time::Duration;

const ROUND_TRIP: Duration = Duration::from_millis(80);

/// The durations of a range movement.
struct Movement {
    streaming: Duration,
    /// Streaming and the post-streaming repair.
    total: Duration,
}

/// Follows the log of a node that has just been started, until the node serves requests.
fn follow_movement(cluster: &mut Cluster, number: u8) -> anyhow::Result<Movement> {
    let node = cluster.node(number)?;
    let started_at = wait_for_log(node, r#"step="copying""#)?;
    let movement = Movement {
        streaming: wait_for_log(node, r#"step="settling""#)? - started_at,
        total: wait_for_log(node, "serving host_id")? - started_at,
    };
    setup::wait_until_ready(cluster)?;
    Ok(movement)
}

pub(crate) fn sources(rows: u64) -> anyhow::Result<Figures> {
    let mut cluster = setup::start(&[2, 2], "'dc1': 2, 'dc2': 2", &[])?;
    let data = Data::loaded(&cluster, "t", "", rows)?;
    let new = cluster.add_with(&["datacenter=dc2".to_owned()])?;
    follow_movement(&mut cluster, new)?;
    let remote = traffic(&cluster, |sender, receiver| sender <= 2 && receiver == new)?;
    let received = traffic(&cluster, |_, receiver| receiver == new)?;
    data.verify(&cluster)?;
    Ok(vec![
        ("Received by the new node", megabytes(received)),
        ("From the other datacenter", percent(remote, received)),
    ])
}

pub(crate) fn delay(rows: u64) -> anyhow::Result<Figures> {
    let (bytes, near) = bootstrap(rows, Duration::ZERO)?;
    let (_, far) = bootstrap(rows, ROUND_TRIP)?;
    let rate = |time: Duration| format!("{:.1} MB/s", bytes as f64 / 1e6 / time.as_secs_f64());
    let share =
        |near: Duration, far: Duration| format!("{:.0}%", 100.0 * near.div_duration_f64(far));
    Ok(vec![
        ("Streamed", megabytes(bytes)),
        ("Streaming without delay", rate(near.streaming)),
        ("Streaming at 80 ms", rate(far.streaming)),
        (
            "Streaming, share of the rate without delay",
            share(near.streaming, far.streaming),
        ),
        ("Whole bootstrap without delay", seconds(near.total)),
        ("Whole bootstrap at 80 ms", seconds(far.total)),
        (
            "Whole bootstrap, share of the rate without delay",
            share(near.total, far.total),
        ),
    ])
}

/// Adds the third of three replicas, with a delay on all requests between nodes. Also returns the size of the rows.
fn bootstrap(rows: u64, round_trip: Duration) -> anyhow::Result<(u64, Movement)> {
    let mut cluster = setup::empty(3, &[])?;
    let mut delays = vec![cluster.add_behind_proxy()?, cluster.add_behind_proxy()?];
    setup::create_keyspace(&cluster, "'dc1': 3")?;
    let mut data = Data::create(&cluster, "t", "")?;
    data.load(&cluster, ConsistencyLevel::Quorum, rows)?;
    // Compactions would compete with streaming, and recent writes would make the sources throttle it.
    usage::wait_until_quiet(&cluster)?;
    delays.push(cluster.add_behind_proxy()?);
    for delay in &delays {
        delay.set(round_trip);
    }
    let movement = follow_movement(&mut cluster, 3)?;
    for delay in &delays {
        delay.set(Duration::ZERO);
    }
    data.verify(&cluster)?;
    Ok((data.inserted_bytes(), movement))
}

pub(crate) fn sizing(rows: u64) -> anyhow::Result<Figures> {
    let (_repository, mut cluster) = setup::with_repository(&[])?;
    let data = Data::loaded(&cluster, "t", "", rows)?;
    let replica_bytes = data.file_bytes(&cluster)? / 3;
    let per_gigabyte = |time: Duration, cpu: Duration| {
        let factor = 1e9 / replica_bytes as f64;
        format!(
            "{} / {}",
            seconds(time.mul_f64(factor)),
            seconds(cpu.mul_f64(factor))
        )
    };
    let mut figures = vec![("Files of one replica", megabytes(replica_bytes))];
    for (label, command) in [
        ("Full repair per GB, elapsed / CPU", "repair scale"),
        ("Full backup per GB, elapsed / CPU", "backup run main"),
    ] {
        let (work, time) = measure(&cluster, || cluster.admin(1, command))?;
        ensure!(
            work.read > replica_bytes / 2,
            "`{command}` read only {} bytes",
            work.read
        );
        figures.push((label, per_gigabyte(time, work.cpu)));
    }

    let local =
        connect(&cluster, 3, ConsistencyLevel::One)?.rows("SELECT host_id FROM system.local")?;
    let host_id = local
        .into_iter()
        .flatten()
        .flatten()
        .next()
        .context("no host ID")?;
    setup::stop(&mut cluster, 3, "KILL")?;
    let node = cluster.node(3)?;
    std::fs::remove_dir_all(node.data_directory())?;
    node.start(&["--replace", &uuid::Uuid::from_slice(&host_id)?.to_string()])?;
    // The wait that confirms the old node's death does not depend on the data.
    wait_for_log(node, r#"step="copying""#)?;
    let before = Work::of(cluster.nodes())?;
    let movement = follow_movement(&mut cluster, 3)?;
    usage::wait_until_quiet(&cluster)?;
    let cpu = before.growth(cluster.nodes())?.cpu;
    figures.push((
        "Replacement per GB, elapsed / CPU",
        per_gigabyte(movement.total, cpu),
    ));
    data.verify(&cluster)?;
    data.verify_backup(&cluster)?;
    Ok(figures)
}
