//! The sections in which a small change or fault should cause little repair.

use crate::data::Data;
use crate::setup::{self, connect, wait_for};
use crate::usage::{self, Work, disk_bytes, measure, metric, repair_rounds};
use crate::{Figures, megabytes, percent, seconds};
use anyhow::{Context, ensure};
use quorate_benches::nodes::Cluster;
use quorate_types::ConsistencyLevel;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// A repair is not recorded within a minute of the previous one.
const REPAIR_SPACING: Duration = Duration::from_secs(62);
/// Replicas notice a crash within this time, which exceeds the write timeout.
const GAP_DELAY: Duration = Duration::from_secs(20);

pub(crate) fn corruption(rows: u64) -> anyhow::Result<Figures> {
    let mut cluster = setup::start(&[3], "'dc1': 3", &[])?;
    let data = Data::loaded(&cluster, "t", "", rows)?;
    let replica_bytes = data.file_bytes(&cluster)? / 3;
    setup::stop(&mut cluster, 3, "TERM")?;
    let file = corrupt_largest_file(&cluster.node(3)?.data_directory().join("rocksdb"))?;
    setup::start_again(&mut cluster, 3)?;
    let mut connection = connect(&cluster, 3, ConsistencyLevel::All)?;
    // The scan finds the corrupt block, unless background work has already done so.
    let scan = connection.query("SELECT COUNT(*) FROM scale.t");
    ensure!(
        scan.is_err() || !file.exists(),
        "the scan did not notice the corruption"
    );
    let (work, time) = measure(&cluster, || {
        wait_for("the recovery", || {
            Ok(!file.exists() && cluster.metric(3, "quorate_condition")? < 1.0)
        })
    })?;
    let fetched = usage::traffic(&cluster, |_, receiver| receiver == 3)?;
    setup::wait_until_ready(&cluster)?;
    usage::wait_until_quiet(&cluster)?;
    data.verify(&cluster)?;
    Ok(vec![
        ("Files of one replica", megabytes(replica_bytes)),
        ("Received by the damaged node", megabytes(fetched)),
        ("Read by all nodes", megabytes(work.read)),
        ("Time to recover", seconds(time)),
    ])
}

fn corrupt_largest_file(directory: &Path) -> anyhow::Result<PathBuf> {
    let path = fs::read_dir(directory)?
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
        .max_by_key(|path| disk_bytes(path))
        .context("the node has no table file")?;
    let mut bytes = fs::read(&path)?;
    let middle = bytes.len() / 2;
    *bytes.get_mut(middle).context("the table file is empty")? ^= 0x10;
    fs::write(&path, bytes)?;
    Ok(path)
}

pub(crate) fn incremental(rows: u64) -> anyhow::Result<Figures> {
    let (repository, mut cluster) = setup::with_repository(&["hinted_handoff=false"])?;
    let mut data = Data::loaded(&cluster, "t", "", rows)?;
    let size = data.file_bytes(&cluster)?;
    let first_repair = background_repair(&cluster)?;
    let (first_backup, _) = measure(&cluster, || cluster.admin(1, "backup run main"))?;
    let stored = disk_bytes(repository.path());
    thread::sleep(REPAIR_SPACING);

    // Only repair can bring these writes to node 3.
    setup::stop(&mut cluster, 3, "TERM")?;
    let mut connection = connect(&cluster, 1, ConsistencyLevel::Quorum)?;
    data.write(&mut connection, "", (0..rows).step_by(1_000))?;
    setup::start_again(&mut cluster, 3)?;
    cluster.flush()?;
    let repair = background_repair(&cluster)?;
    let (backup, _) = measure(&cluster, || cluster.admin(1, "backup run main"))?;
    let uploaded = disk_bytes(repository.path()).saturating_sub(stored);
    data.verify(&cluster)?;
    data.verify_backup(&cluster)?;
    Ok(vec![
        ("Files of one replica", megabytes(size / 3)),
        ("Read by the first repair", percent(first_repair.read, size)),
        (
            "Read by a repair after 0.1% changed",
            percent(repair.read, size),
        ),
        ("Read by the first backup", percent(first_backup.read, size)),
        (
            "Read by a backup after 0.1% changed",
            percent(backup.read, size),
        ),
        ("Uploaded by that backup", percent(uploaded, stored)),
    ])
}

/// Turns background repair on until every node has finished a round.
fn background_repair(cluster: &Cluster) -> anyhow::Result<Work> {
    let rounds: Vec<u64> = cluster.nodes().iter().map(repair_rounds).collect();
    let before = Work::of(cluster.nodes())?;
    cluster.admin(1, "settings set repair_interval_ms 3s")?;
    for (node, rounds) in cluster.nodes().iter().zip(rounds) {
        wait_for("a round of repair", || Ok(repair_rounds(node) > rounds))?;
    }
    cluster.admin(1, "settings set repair_interval_ms 0")?;
    before.growth(cluster.nodes())
}

pub(crate) fn crash(rows: u64) -> anyhow::Result<Figures> {
    let mut cluster = setup::start(&[3, 1], "'dc1': 3", &[])?;
    let data = Data::loaded(
        &cluster,
        "t",
        "WITH consistency = {'max_staleness': '1s'}",
        rows,
    )?;
    let size = data.file_bytes(&cluster)?;
    wait_for_gaps_to_close(&cluster)?;
    let mut figures = vec![("Files of one replica", megabytes(size / 3))];
    for (label, node) in [
        ("Read after the crash of a node without replicas", 4),
        ("Read after the crash of a replica", 3),
    ] {
        // The counters of the killed node start again, so only the first two replicas are measured.
        let before = Work::of(cluster.nodes().split_at(2).0)?;
        setup::stop(&mut cluster, node, "KILL")?;
        setup::start_again(&mut cluster, node)?;
        wait_for_gaps_to_close(&cluster)?;
        let work = before.growth(cluster.nodes().split_at(2).0)?;
        figures.push((label, percent(work.read, size / 3 * 2)));
    }
    data.verify(&cluster)?;
    Ok(figures)
}

fn wait_for_gaps_to_close(cluster: &Cluster) -> anyhow::Result<()> {
    let started_at = Instant::now();
    wait_for("the repair of all gaps", || {
        Ok(started_at.elapsed() > GAP_DELAY && metric(cluster, "quorate_ranges_with_gap")? == 0)
    })?;
    usage::wait_until_quiet(cluster)
}
