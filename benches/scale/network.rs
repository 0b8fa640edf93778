//! The sections that measure writes between nodes.

use crate::data::Data;
use crate::setup::{self, connect, wait_for};
use crate::usage::{self, metric, number_after, traffic_during};
use crate::{Figures, ratio, seconds};
use anyhow::ensure;
use quorate_benches::slow_disk::SlowDisk;
use quorate_frame::Response;
use quorate_types::ConsistencyLevel;
use std::time::Duration;
use std::{fs, thread};

const IDLE_TIME: Duration = Duration::from_secs(10);
const WORKERS: u64 = 4;
const HINT_SENDERS: u8 = 8;
const CLIENTS: usize = 16;

pub(crate) fn regions(rows: u64) -> anyhow::Result<Figures> {
    let cluster = setup::start(&[3, 3], "'dc1': 3, 'dc2': 3", &[])?;
    let mut connection = connect(&cluster, 1, ConsistencyLevel::LocalQuorum)?;
    let mut figures = Vec::new();
    for (label, table, row_bytes, is_compressible) in [
        (
            "Bytes between datacenters per random byte",
            "random",
            1_000,
            false,
        ),
        (
            "Bytes between datacenters per random byte, rows of 200 bytes",
            "small",
            200,
            false,
        ),
        (
            "Bytes between datacenters per compressible byte",
            "words",
            1_000,
            true,
        ),
    ] {
        let mut data = Data::create(&cluster, table, "")?;
        data.row_bytes = row_bytes;
        data.is_compressible = is_compressible;
        let crossed = traffic_during(
            &cluster,
            |sender, receiver| (sender <= 3) != (receiver <= 3),
            || {
                data.write(&mut connection, "", 0..rows)?;
                usage::wait_until_quiet(&cluster)?;
                wait_for("the delivery of hints", || {
                    Ok(metric(&cluster, "quorate_hints_waiting_bytes")? == 0)
                })
            },
        )?;
        data.verify(&cluster)?;
        figures.push((label, ratio(crossed, data.inserted_bytes())));
    }
    Ok(figures)
}

/// Makes every worker of every node write to all other nodes.
pub(crate) fn peers(nodes: u64) -> anyhow::Result<Figures> {
    ensure!(
        (2..=250).contains(&nodes),
        "QUORATE_BENCH_NODES must be from 20 to 250"
    );
    let workers = format!("worker_threads={WORKERS}");
    let cluster = setup::start(
        &[nodes as usize],
        &format!("'dc1': {nodes}"),
        &[&workers, "num_tokens=1"],
    )?;
    let mut data = Data::create(&cluster, "t", "")?;
    for node in 1..=nodes as u8 {
        // Connections that are open at the same time go to different workers.
        let mut connections = (0..WORKERS)
            .map(|_| connect(&cluster, node, ConsistencyLevel::All))
            .collect::<anyhow::Result<Vec<_>>>()?;
        for connection in &mut connections {
            data.write(connection, "", data.rows()..data.rows() + 5)?;
        }
    }
    let links = usage::links(&cluster)?;
    let inbound = (1..=nodes as u8)
        .map(|node| links.iter().filter(|link| link.callee == node).count() as u64)
        .max()
        .unwrap_or(0);
    let idle_bytes = traffic_during(
        &cluster,
        |_, _| true,
        || {
            thread::sleep(IDLE_TIME);
            Ok(())
        },
    )?;
    data.verify(&cluster)?;
    Ok(vec![
        ("Most inbound connections of a node", inbound.to_string()),
        ("Inbound connections per peer", ratio(inbound, nodes - 1)),
        (
            "Sent by an idle node, kB/s",
            ratio(idle_bytes, nodes * IDLE_TIME.as_secs() * 1_000),
        ),
    ])
}

pub(crate) fn hints(count: u64) -> anyhow::Result<Figures> {
    let disk = SlowDisk::new()?;
    let target = HINT_SENDERS + 1;
    let settings = ["num_tokens=1", "hint_dispatch_interval_ms=1s"];
    let mut cluster = setup::start(&[HINT_SENDERS.into(), 1], "'dc2': 1", &settings)?;
    let mut hinted = Data::create(&cluster, "hinted", "")?;
    hinted.row_bytes = 24;
    let mut direct = Data::create(&cluster, "direct", "")?;
    setup::stop(&mut cluster, target, "TERM")?;
    for sender in 1..=HINT_SENDERS {
        let rows = (u64::from(sender - 1)..count).step_by(HINT_SENDERS.into());
        hinted.write(
            &mut connect(&cluster, sender, ConsistencyLevel::Any)?,
            "",
            rows,
        )?;
    }
    disk.slow_by(Duration::from_millis(100))?;
    let node = cluster.node(target)?;
    node.settings.push("worker_threads=8".to_owned());
    node.start_under(&disk.launcher(), &[])?;
    let started_at = setup::wait_for_log(node, "serving host_id")?;
    ensure!(
        fs::read_to_string(format!("/proc/{}/maps", node.id()?))?.contains("slow_disk.so"),
        "the slow disk needs the dynamically linked binary"
    );
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let mut connection = connect(&cluster, target, ConsistencyLevel::One)?;
        clients.push((direct.prepare_insert(&mut connection, "")?, connection));
    }
    let mut failed = 0;
    wait_for("the delivery of hints", || {
        for _ in 0..5 {
            for (insert, connection) in &mut clients {
                connection.send(insert.execute(direct.append()))?;
            }
            for (_, connection) in &mut clients {
                failed += u64::from(matches!(connection.answer()?, Response::Error(_)));
            }
        }
        Ok(metric(&cluster, "quorate_hints_waiting_bytes")? == 0)
    })?;
    let elapsed = started_at.elapsed();
    let logs: String = cluster
        .nodes()
        .iter()
        .map(quorate_harness::Process::log)
        .collect();
    let rejected: u64 = logs
        .lines()
        .filter(|line| line.contains("failed to deliver hints"))
        .filter_map(|line| number_after(line, "count="))
        .sum();
    hinted.verify(&cluster)?;
    // A failed write may or may not have been applied.
    if failed == 0 {
        direct.verify(&cluster)?;
    }
    Ok(vec![
        (
            "Failed client writes",
            format!("{failed} of {}", direct.rows()),
        ),
        ("Failed deliveries of hints", rejected.to_string()),
        ("Time to deliver", seconds(elapsed)),
    ])
}
